"""Prints the results of seeded random file syscalls. Run on a real and on a simulated host, it must print the same.

Usage: random_files.py FIRST_SEED SEED_COUNT STEPS

Arguments are sampled from the current tree, so only the first differing line of a seed is meaningful.

Each seed runs in seedN/top and cannot leave seedN: a path never applies `..` to `top`, and a symlink target contains
`..` only as `../NAME`, which from `top` is a missing entry of the read-only seedN.
"""

import ctypes
import errno
import fcntl
import hashlib
import os
import random
import shutil
import stat
import struct
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, NamedTuple

USER_ID = 1000
FOREIGN_ID = 54321
PAGE = 4096
UNMAP_DELAY_S = 0.11  # The simulator notices an munmap within 100 ms.
FDS = range(100, 108)
NAMES = [b"a", b"b", b"c", b"d", b"e", b"f", b"\xff\xfe", b"n" * 255]
TOO_LONG = b"n" * 256
MODES = [0o755] * 12 + [0o700, 0o777, 0o1777, 0o2755, 0o4755, 0o644, 0o600, 0o555, 0o444, 0o311, 0o200, 0]
TMPFS_MAGIC = 0x01021994
XFS_MAGIC = 0x58465342
ERRNO_NAMES = {**errno.errorcode, errno.EOPNOTSUPP: "EOPNOTSUPP"}
OPEN_FLAGS = "WRONLY RDWR CREAT EXCL TRUNC APPEND NONBLOCK DSYNC DIRECTORY NOFOLLOW PATH TMPFILE"
EVENT_NAMES = "ACCESS MODIFY ATTRIB CLOSE_WRITE CLOSE_NOWRITE OPEN MOVED_FROM MOVED_TO CREATE DELETE DELETE_SELF"
EVENTS = {name: 1 << bit for bit, name in enumerate(EVENT_NAMES.split())}
EVENTS |= {"MOVE_SELF": 0x800, "Q_OVERFLOW": 0x4000, "IGNORED": 0x8000, "ISDIR": 1 << 30}
CONSTANTS = {name: value for name, value in (vars(os) | vars(fcntl)).items() if isinstance(value, int)}
CONSTANTS |= {"0": 0, "INVALID": 1 << 20, "AT_FDCWD": -100, "AT_SYMLINK_NOFOLLOW": 0x100, "AT_REMOVEDIR": 0x200}
CONSTANTS |= {"AT_SYMLINK_FOLLOW": 0x400, "RENAME_NOREPLACE": 1, "RENAME_EXCHANGE": 2, "MS_ASYNC": 1, "MS_SYNC": 4}
CONSTANTS |= {"KEEP_SIZE": 1, "PUNCH_HOLE": 2, "ZERO_RANGE": 0x10, "PROT_READ": 1, "PROT_WRITE": 2, "MAP_SHARED": 1}
CONSTANTS |= {"IN_ALL_EVENTS": 0xFFF, "IN_ONLYDIR": 1 << 24, "IN_DONT_FOLLOW": 1 << 25}
CONSTANTS |= {"UTIME_NOW": (1 << 30) - 1, "UTIME_OMIT": (1 << 30) - 2}

libc = ctypes.CDLL(None, use_errno=True)
libc.mmap.restype = ctypes.c_long


class Arg(NamedTuple):
    """A syscall argument and the text that stands for it in the output."""

    value: Any
    text: str


class Mapping(NamedTuple):
    address: int
    length: int
    offset: int
    writable: bool
    fd: int  # A private duplicate, to read the file's size.


def flags(text: str) -> Arg:
    return Arg(sum(CONSTANTS[name] for name in set(text.split("|"))), text)


def quote(path: bytes) -> str:
    return repr(path.replace(TOO_LONG, b"<256>").replace(NAMES[-1], b"<255>"))[1:]


def digest(data: bytes) -> str:
    return f"{len(data)}:{hashlib.sha256(data).hexdigest()[:12]}"


def describe(status: os.stat_result) -> str:
    size = "" if stat.S_ISDIR(status.st_mode) else f" size={status.st_size}"
    owner = "" if (status.st_uid, status.st_gid) == (os.getuid(), os.getgid()) else " foreign owner"
    return f"{stat.filemode(status.st_mode)} nlink={status.st_nlink}{size}{owner}"


def probe(target: bytes | int, dir_fd: int | None = None, follow: bool = True) -> os.stat_result | None:
    with suppress(OSError):
        return os.stat(target, dir_fd=dir_fd, follow_symlinks=follow)
    return None


def file_type(target: bytes | int, dir_fd: int | None = None) -> int:
    status = probe(target, dir_fd)
    return stat.S_IFMT(status.st_mode) if status else 0


def same_inode(first: os.stat_result | None, second: os.stat_result | None) -> bool:
    return first is not None and second is not None and os.path.samestat(first, second)


def walk(prefix: bytes = b"", unlock: bool = False) -> Iterator[tuple[bytes, os.stat_result]]:
    """Yields the accessible entries in sorted order. `unlock` makes every directory accessible."""
    with suppress(PermissionError):
        for name in sorted(os.listdir(prefix or b".")):
            status = os.lstat(prefix + name)
            yield prefix + name, status
            if stat.S_ISDIR(status.st_mode):
                if unlock:
                    os.chmod(prefix + name, 0o755)
                yield from walk(prefix + name + b"/", unlock)


def runs_on(magic: int) -> bool:
    statfs = (ctypes.c_long * 32)()
    return bool(libc.statfs(b".", statfs) == 0 and statfs[0] == magic)


class Sampler:
    """Samples arguments, mostly valid ones."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.top = os.stat(".")
        self.tree = list(walk())

    def percent(self, probability: int) -> bool:
        return self.random.randrange(100) < probability

    def flags(self, choices: str) -> Arg:
        return flags(self.random.choice(choices.split()))

    def name(self) -> bytes:
        return TOO_LONG if self.percent(3) else self.random.choice(NAMES)

    def mode(self, target: os.stat_result | None = None) -> Arg:
        mode = self.random.choice(MODES) | (0o700 if same_inode(target, self.top) else 0)
        return Arg(mode, f"0{mode:o}")

    def length(self) -> int:
        return self.random.choice([0, 1, 100, PAGE, PAGE, 2 * PAGE, *self.random.sample(range(1, 3 * PAGE), 6)])

    def offset(self) -> int:
        return -2 if self.percent(4) else self.length() * self.random.choice([0, 1, 1, 2])

    def fd(self, kind: int = stat.S_IFREG) -> int:
        matching = [fd for fd in FDS if file_type(fd) == kind]
        return self.random.choice(matching if matching and self.percent(82) else FDS)

    def free_fd(self) -> int:
        return self.random.choice([fd for fd in FDS if not probe(fd)] or FDS)

    def path(self, kind: int = 0, new: bool = False, relative: bool = True) -> tuple[Arg, Arg]:
        """Returns a dirfd and a path: usually of an entry of type `kind` (0 = any) or, if `new`, in a directory."""
        dirfd = flags("AT_FDCWD")
        entries = self.tree
        fd = self.fd(stat.S_IFDIR)
        if relative and self.percent(25 if file_type(fd) == stat.S_IFDIR else 5):
            dirfd = Arg(fd, str(fd))
            base = probe(fd)
            prefixes = [path + b"/" for path, status in [(b".", self.top), *entries] if same_inode(status, base)]
            if prefixes != [b"./"]:
                entries = [(path.removeprefix(p), st) for p in prefixes for path, st in entries if path.startswith(p)]
        wanted = 0 if self.percent(12) else stat.S_IFDIR if new else kind
        paths = [path for path, status in entries if wanted in (0, stat.S_IFMT(status.st_mode))]
        if new:
            path = self.random.choice([b"", b"", *(path + b"/" for path in paths)]) + self.name()
        else:
            path = self.random.choice(paths) if paths and self.percent(93) else self.name()
        if self.percent(16):
            forms = [b"", b".", b"./" + path, path + b"/", path + b"//", path + b"/.", path + b"/" + self.name()]
            for directory in [path, b"."]:
                if not same_inode(probe(directory, dirfd.value), self.top):
                    forms += [directory + b"/..", directory + b"/../" + self.name()]
            path = self.random.choice(forms)
        return dirfd, Arg(path, quote(path))


class Run:
    """One seed. Each `do_` method makes one step; a failed syscall ends the step by raising `OSError`."""

    def __init__(self, seed: int) -> None:
        self.pick = Sampler(seed)
        self.random = self.pick.random
        self.mappings: list[Mapping] = []
        self.inotify: int = libc.inotify_init1(os.O_NONBLOCK)
        self.watches: list[int] = [libc.inotify_add_watch(self.inotify, b".", CONSTANTS["IN_ALL_EVENTS"])]
        self.call_text = ""
        self.unstable_events = 0  # Events of this step that depend on the kernel version.

    def record(self, name: str, *args: Arg | int) -> None:
        self.call_text = f"{name}({', '.join(arg.text if isinstance(arg, Arg) else str(arg) for arg in args)})"

    def call(self, name: str, *args: Arg | int) -> int:
        self.record(name, *args)
        values = [arg.value if isinstance(arg, Arg) else arg for arg in args]
        result: int = getattr(libc, name)(*(ctypes.c_long(v) if isinstance(v, int) else v for v in values))
        if result == -1:
            raise OSError(ctypes.get_errno(), name)
        return result

    def io_fd(self) -> int:
        fd = self.pick.fd(stat.S_IFIFO if self.pick.percent(6) else stat.S_IFREG)
        if file_type(fd) == stat.S_IFIFO:
            self.unstable_events |= EVENTS["ACCESS"] | EVENTS["MODIFY"]
        return fd

    def before_close(self, fd: int) -> None:
        if probe(fd) and fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_PATH:
            self.unstable_events |= EVENTS["CLOSE_NOWRITE"]

    def do_open(self) -> object:
        """Opens a file and moves it to a descriptor of the pool, closing that descriptor if it is open."""
        files = "O_RDWR " * 6 + "O_RDONLY O_WRONLY"
        kind, new, choices = self.random.choice(
            [(0, True, files.replace("O_", "O_CREAT|O_"))] * 5
            + [(stat.S_IFREG, False, files)] * 3
            + [(stat.S_IFDIR, False, "O_RDONLY O_RDONLY|O_DIRECTORY O_PATH|O_DIRECTORY")] * 2
            + [(stat.S_IFDIR, False, "O_TMPFILE|O_RDWR O_TMPFILE|O_RDWR O_TMPFILE|O_WRONLY O_TMPFILE")]
            + [(0, False, "O_RDONLY O_WRONLY O_RDWR O_PATH O_CREAT|O_RDWR O_DIRECTORY")] * 2
        )
        dirfd, path = self.pick.path(kind, new)
        names = [self.pick.flags(choices).text]
        names += [name for name in ["O_EXCL", "O_TRUNC", "O_APPEND", "O_NOFOLLOW", "O_DSYNC"] if self.pick.percent(12)]
        if file_type(path.value, dirfd.value) == stat.S_IFIFO:
            names.append("O_NONBLOCK")
        if "O_PATH" in names[0]:
            self.unstable_events |= EVENTS["OPEN"]
        opened = self.call("openat", dirfd, path, flags("|".join(names)), self.pick.mode())
        fd = self.pick.free_fd()
        self.before_close(fd)
        os.dup2(opened, fd)
        os.close(opened)
        return fd

    def do_descriptor(self) -> object:
        fd = self.random.choice(FDS)
        if self.pick.percent(65):
            self.before_close(fd)
            return self.call("close", fd)
        target = self.pick.free_fd()
        self.before_close(target)
        return self.call("dup2", fd, target)

    def do_fcntl(self) -> object:
        fd = self.random.choice(FDS)
        if self.pick.percent(50):
            value = self.call("fcntl", fd, flags("F_GETFL"))
            bits = {name: CONSTANTS[f"O_{name}"] for name in OPEN_FLAGS.split()}
            return "|".join(f"O_{name}" for name, mask in bits.items() if value & mask == mask) or "O_RDONLY"
        blocking = "" if file_type(fd) == stat.S_IFIFO else " 0 O_APPEND O_DSYNC O_RDWR|O_TRUNC"
        return self.call("fcntl", fd, flags("F_SETFL"), self.pick.flags("O_NONBLOCK O_NONBLOCK|O_APPEND" + blocking))

    def do_read(self) -> object:
        buffer = ctypes.create_string_buffer(self.pick.length())
        args = (self.io_fd(), Arg(buffer, "_"), len(buffer))
        count = self.call("read", *args) if self.pick.percent(40) else self.call("pread", *args, self.pick.offset())
        return digest(buffer.raw[:count])

    def do_write(self) -> object:
        fd = self.io_fd()
        data = self.random.randbytes(16 if file_type(fd) == stat.S_IFIFO else self.pick.length())
        name = self.random.choice(["write", "pwrite", "writev", "pwritev2"])
        if name in ("write", "pwrite"):
            return self.call(name, fd, Arg(data, "_"), len(data), *([self.pick.offset()] if name == "pwrite" else []))
        buffer = ctypes.create_string_buffer(data)
        split = self.random.randint(0, len(data))
        address = ctypes.addressof(buffer)
        rest = len(data) - split
        iov = Arg(struct.pack("PNPN", address, split, address + split, rest), f"{split}+{rest}")
        if name == "writev":
            return self.call(name, fd, iov, 2)
        offset = -1 if self.pick.percent(30) else self.pick.offset()
        return self.call(name, fd, iov, 2, offset, self.pick.flags("0 RWF_APPEND RWF_DSYNC RWF_APPEND|RWF_DSYNC"))

    def do_lseek(self) -> object:
        fd = self.pick.fd()
        if file_type(fd) == stat.S_IFDIR:  # Other directory offsets depend on the file system.
            return self.call("lseek", fd, 0, flags("SEEK_SET"))
        offset = self.pick.offset() * self.random.choice([0, 1, 1, -1])
        return self.call("lseek", fd, offset, self.pick.flags("SEEK_SET SEEK_CUR SEEK_END " * 4 + "INVALID"))

    def do_truncate(self) -> object:
        if self.pick.percent(50):
            return self.call("ftruncate", self.pick.fd(), self.pick.offset())
        return self.call("truncate", self.pick.path(stat.S_IFREG, relative=False)[1], self.pick.offset())

    def do_fallocate(self) -> object:
        fd = self.pick.fd()
        valid = "0 KEEP_SIZE PUNCH_HOLE|KEEP_SIZE ZERO_RANGE ZERO_RANGE|KEEP_SIZE "
        mode = self.pick.flags(valid * 3 + "PUNCH_HOLE INVALID")
        extent = (self.pick.offset(), self.pick.length())
        try:
            if "ZERO_RANGE" in mode.text and runs_on(TMPFS_MAGIC):  # tmpfs lacks ZERO_RANGE; emulate it.
                self.call("fallocate", fd, flags("PUNCH_HOLE|KEEP_SIZE"), *extent)
                return self.call("fallocate", fd, mode.value & CONSTANTS["KEEP_SIZE"], *extent)
            return self.call("fallocate", fd, mode, *extent)
        finally:
            self.record("fallocate", fd, mode, *extent)

    def do_sync(self) -> object:
        fd = self.random.choice(FDS)
        if self.pick.percent(65):
            return self.call(self.random.choice(["fsync", "fdatasync"]), fd)
        return self.call("sync_file_range", fd, self.pick.offset(), self.pick.length(), self.random.randrange(9))

    def do_copy(self) -> object:
        source = self.pick.fd()
        target = self.pick.fd()
        count = self.pick.length() + 1
        offsets = [self.random.choice([None, self.pick.length()]) for _ in range(2)]
        cells = [None if offset is None else ctypes.pointer(ctypes.c_long(offset)) for offset in offsets]
        first, second = (Arg(cell, str(offset)) for cell, offset in zip(cells, offsets, strict=True))
        self.unstable_events |= EVENTS["ACCESS"]
        # sendfile passes page references, so its result is unspecified for a pipe and within one file.
        aliased = same_inode(probe(source), probe(target)) or stat.S_IFIFO in (file_type(source), file_type(target))
        if aliased or self.pick.percent(40):
            copied = self.call("copy_file_range", source, first, target, second, count, 0)
            if not aliased and 0 < copied < count and runs_on(XFS_MAGIC):  # A reflink stops at a block boundary.
                copied += max(0, libc.copy_file_range(source, cells[0], target, cells[1], count - copied, 0))
        else:
            copied = self.call("sendfile", target, source, first, count)
        return f"{copied} offsets={[cell[0] if cell else None for cell in cells]}"

    def do_create(self) -> object:
        dirfd, path = self.pick.path(new=True)
        if self.pick.percent(60):
            return self.call("mkdirat" if self.pick.percent(80) else "mkfifoat", dirfd, path, self.pick.mode())
        name = self.pick.name()
        own_name = os.path.basename(path.value).strip(b".")
        target = self.random.choice([name, name, name, name + b"/", name + b"/a", b"../" + name, b".", own_name])
        return self.call("symlinkat", Arg(target, quote(target)), dirfd, path)

    def do_remove(self) -> object:
        if self.pick.percent(35):
            return self.call("unlinkat", *self.pick.path(stat.S_IFDIR), flags("AT_REMOVEDIR"))
        return self.call("unlinkat", *self.pick.path(self.random.choice([0, stat.S_IFREG])), 0)

    def do_rename(self) -> object:
        mode = self.pick.flags("0 0 RENAME_NOREPLACE RENAME_EXCHANGE " * 5 + "RENAME_NOREPLACE|RENAME_EXCHANGE")
        paths = (*self.pick.path(), *self.pick.path(new=self.pick.percent(15 if "EXCHANGE" in mode.text else 65)))
        return self.call("renameat2", *paths, mode) if mode.value else self.call("renameat", *paths)

    def do_link(self) -> object:
        target = self.pick.path(new=True)
        tmpfiles = [fd for fd in filter(probe, FDS) if fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_TMPFILE == os.O_TMPFILE]
        if self.pick.percent(65 if tmpfiles else 12):
            path = b"/proc/self/fd/%d" % self.random.choice(tmpfiles or FDS)
            return self.call("linkat", flags("AT_FDCWD"), Arg(path, quote(path)), *target, flags("AT_SYMLINK_FOLLOW"))
        source = self.pick.path(self.random.choice([0, stat.S_IFREG]))
        return self.call("linkat", *source, *target, self.pick.flags("0 0 AT_SYMLINK_FOLLOW"))

    def do_readlink(self) -> object:
        buffer = ctypes.create_string_buffer(self.random.choice([2, 300, 300]))
        count = self.call("readlinkat", *self.pick.path(stat.S_IFLNK), Arg(buffer, "_"), len(buffer))
        return quote(buffer.raw[:count])

    def do_stat(self) -> object:
        if self.pick.percent(35):
            self.record("fstat", fd := self.random.choice(FDS))
            status = os.fstat(fd)
        else:
            dirfd, path = self.pick.path()
            follow = self.pick.percent(60)
            self.record("stat" if follow else "lstat", dirfd, path)
            status = os.stat(path.value, dir_fd=dirfd.value, follow_symlinks=follow)
        aliases = [quote(path) for path, other in self.pick.tree if same_inode(status, other)]
        return f"{describe(status)} same=[{', '.join(aliases)}]"

    def do_access(self) -> object:
        return self.call("faccessat", *self.pick.path(), self.pick.flags("F_OK R_OK W_OK X_OK R_OK|W_OK"), 0)

    def do_chmod(self) -> object:
        if self.pick.percent(35):
            return self.call("fchmod", fd := self.random.choice(FDS), self.pick.mode(probe(fd)))
        dirfd, path = self.pick.path()
        return self.call("fchmodat", dirfd, path, self.pick.mode(probe(path.value, dirfd.value)), 0)

    def do_chown(self) -> object:
        choices: list[list[Arg | int]] = [[-1, Arg(own, "self")] * 3 for own in (os.getuid(), os.getgid())]
        ids = [self.random.choice([*allowed, FOREIGN_ID]) for allowed in choices]
        if self.pick.percent(35):
            return self.call("fchown", self.random.choice(FDS), *ids)
        return self.call("fchownat", *self.pick.path(), *ids, self.pick.flags("0 AT_SYMLINK_NOFOLLOW"))

    def do_utimensat(self) -> object:
        dirfd, path = self.pick.path()
        mode = self.pick.flags("0 AT_SYMLINK_NOFOLLOW")
        seconds = self.random.randrange(10**9)
        choices = [flags("UTIME_NOW"), flags("UTIME_OMIT"), *(Arg(ns, str(ns)) for ns in [0, 1, 999_999_999])] * 4
        atime, mtime = self.random.choices([*choices, Arg(10**9, "INVALID")], k=2)
        times = struct.pack("4l", seconds, atime.value, seconds + 1, mtime.value)
        before = probe(path.value, dirfd.value, not mode.value)
        self.call("utimensat", dirfd, path, Arg(times, f"{seconds}s+{atime.text} {seconds + 1}s+{mtime.text}"), mode)
        after = probe(path.value, dirfd.value, not mode.value)
        if not before or not after:
            return 0
        # Resolving the path may update the atime of a symlink.
        shown = f" atime={after.st_atime_ns}" if atime.text.isdigit() and not stat.S_ISLNK(after.st_mode) else ""
        # The simulator sets the mtime for a store to a mapping only when it notices the store.
        if mtime.text == "UTIME_OMIT" and not any(same_inode(after, probe(it.fd)) for it in self.mappings):
            return f"0{shown} mtime kept={before.st_mtime_ns == after.st_mtime_ns}"
        return f"0{shown}" + (f" mtime={after.st_mtime_ns}" if mtime.text.isdigit() else "")

    def do_listdir(self) -> object:
        dirfd, path = self.pick.path(stat.S_IFDIR)
        self.record("listdir", dirfd, path)
        self.unstable_events |= EVENTS["ACCESS"]
        fd = os.open(path.value, os.O_DIRECTORY, dir_fd=dirfd.value)
        names = sorted(map(os.fsencode, os.listdir(fd)))
        os.close(fd)
        return f"[{', '.join(map(quote, names))}]"

    def do_mapping(self) -> object:
        if self.pick.percent(80 - 25 * len(self.mappings)) or not self.mappings:
            fd = self.pick.fd()
            length = self.random.randint(1, 4) * PAGE
            offset = self.random.choice([0, 0, 0, PAGE])
            protection = self.pick.flags("PROT_READ" + " PROT_READ|PROT_WRITE" * 4)
            address = self.call("mmap", 0, length, protection, flags("MAP_SHARED"), fd, offset)
            self.mappings.append(Mapping(address, length, offset, "WRITE" in protection.text, os.dup(fd)))
            return f"map{len(self.mappings) - 1}"
        index = self.random.randrange(len(self.mappings))
        mapping = self.mappings[index]
        base = Arg(mapping.address, f"map{index}")
        backed = min(mapping.length, os.fstat(mapping.fd).st_size - mapping.offset)
        if self.pick.percent(15 if backed > 0 else 70):
            is_deleted = os.fstat(mapping.fd).st_nlink == 0
            os.close(self.mappings.pop(index).fd)
            result = self.call("munmap", base, mapping.length)
            time.sleep(UNMAP_DELAY_S if is_deleted else 0)
            return result
        if backed <= 0 or self.pick.percent(20):
            return self.call("msync", base, mapping.length, self.pick.flags("MS_SYNC MS_SYNC MS_ASYNC"))
        start = self.random.randrange(backed)
        count = min(self.pick.length() + 1, backed - start)
        store = mapping.writable and self.pick.percent(65)
        self.record("store" if store else "load", base, start, count)
        if store:
            ctypes.memmove(mapping.address + start, self.random.randbytes(count), count)
        return digest(ctypes.string_at(mapping.address, backed))

    def do_watch(self) -> object:
        inotify = Arg(self.inotify, "inotify")
        if len(self.watches) > 3 and self.pick.percent(40):
            index = self.random.randrange(1, len(self.watches))
            return self.call("inotify_rm_watch", inotify, Arg(self.watches[index], f"w{index}"))
        mask = self.pick.flags("IN_ALL_EVENTS " * 3 + "IN_ALL_EVENTS|IN_ONLYDIR IN_ALL_EVENTS|IN_DONT_FOLLOW")
        watch = self.call("inotify_add_watch", inotify, self.pick.path(relative=False)[1], mask)
        if watch not in self.watches:
            self.watches.append(watch)
        return f"w{self.watches.index(watch)}"

    def read_events(self) -> list[str]:
        """Returns the queued events, sorted by watch and without repeats. Paired events get the same cookie number."""
        data = b""
        with suppress(BlockingIOError):
            while True:
                data += os.read(self.inotify, 65536)
        events = []
        while data:
            watch, mask, cookie, length = struct.unpack_from("iIII", data)
            name = data[16 : 16 + length].rstrip(b"\0")
            data = data[16 + length :]
            mask &= ~self.unstable_events
            if mask & ~EVENTS["ISDIR"]:
                # The name of an O_TMPFILE is `#` and its inode number.
                events.append((self.watches.index(watch), mask, cookie, b"#" if name.startswith(b"#") else name))
        events = sorted(dict.fromkeys(events), key=lambda event: event[0])
        cookies = list(dict.fromkeys([0, *(event[2] for event in events)]))
        return [
            f"w{index} {'|'.join(event for event, bit in EVENTS.items() if mask & bit)} {quote(name)}"
            + (f" cookie={cookies.index(cookie)}" if cookie else "")
            for index, mask, cookie, name in events
        ]

    def step(self) -> str:
        changes_tree: dict[Callable[[], object], int] = {self.do_open: 15, self.do_create: 9, self.do_remove: 6}
        changes_tree |= {self.do_rename: 7, self.do_link: 4, self.do_chmod: 4}
        weights = changes_tree | {self.do_write: 14, self.do_read: 7, self.do_mapping: 9, self.do_stat: 7}
        weights |= dict.fromkeys([self.do_descriptor, self.do_truncate, self.do_fallocate, self.do_copy], 4)
        weights |= dict.fromkeys([self.do_fcntl, self.do_lseek, self.do_sync, self.do_watch, self.do_utimensat], 3)
        weights |= dict.fromkeys([self.do_readlink, self.do_access, self.do_chown, self.do_listdir], 2)
        action = self.random.choices(list(weights), list(weights.values()))[0]
        self.call_text = action.__name__
        # Only some kernels report that a change of the contents has cleared the setuid bit.
        changes_contents = (self.do_open, self.do_write, self.do_truncate, self.do_fallocate, self.do_copy)
        self.unstable_events = EVENTS["ATTRIB"] if action in changes_contents else 0
        try:
            result = action()
        except OSError as error:
            result = ERRNO_NAMES[error.errno or 0]
        if result == "EEXIST" and self.call_text.startswith("renameat(") and runs_on(XFS_MAGIC):
            result = "ENOTEMPTY"  # POSIX allows either.
        events = self.read_events()
        if action in changes_tree:
            self.pick.tree = list(walk())
            self.read_events()  # Discards the events of the walk.
        return " ; ".join([f"{self.call_text} = {result}", *events])

    def close(self) -> None:
        os.close(self.inotify)
        for mapping in self.mappings:
            self.call("munmap", mapping.address, mapping.length)
            os.close(mapping.fd)
        for fd in filter(probe, FDS):
            os.close(fd)


def run_seed(seed: int, steps: int) -> None:
    os.mkdir(f"seed{seed}")
    os.chdir(f"seed{seed}")
    os.chmod(".", 0o755)  # Clears an inherited setgid bit.
    os.mkdir("top")
    os.chmod(".", 0o555)
    os.chdir("top")
    run = Run(seed)
    for step in range(steps):
        print(seed, step, run.step())
    run.close()
    for path, status in [(b".", os.stat(".")), *walk(unlock=True)]:
        content = f" -> {quote(os.readlink(path))}" if stat.S_ISLNK(status.st_mode) else ""
        if stat.S_ISREG(status.st_mode):
            os.chmod(path, 0o644)
            with open(path, "rb") as file:
                content = f" {digest(file.read())}"
        print(seed, "tree", quote(path), describe(status) + content)
    os.chmod("..", 0o755)
    os.chdir("../..")
    shutil.rmtree(f"seed{seed}")


def main() -> None:
    if len(sys.argv) != 4 or not all(arg.isdecimal() for arg in sys.argv[1:]):
        sys.exit("Usage: random_files.py FIRST_SEED SEED_COUNT STEPS")
    first_seed, seed_count, steps = map(int, sys.argv[1:])
    if os.getuid() == 0:
        if os.listdir("."):
            sys.exit(f"{os.getcwd()} is not empty and would be chowned to uid {USER_ID}; run in an empty directory")
        os.chown(".", USER_ID, USER_ID)
        os.setgroups([])
        os.setgid(USER_ID)
        os.setuid(USER_ID)
    os.umask(0o022)
    for seed in range(first_seed, first_seed + seed_count):
        run_seed(seed, steps)


if __name__ == "__main__":
    main()
