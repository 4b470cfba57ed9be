"""Prints how the kernel treats shared futexes, stopped processes, locks, splice, limits and socket options.

A test runs this on the real machine and on a simulated host, and both must print the same.
"""

import ctypes
import errno
import fcntl
import mmap
import os
import resource
import select
import shutil
import signal
import socket
import struct
import sys
import time

LIBC = ctypes.CDLL(None, use_errno=True)
SYS_FUTEX, FUTEX_WAIT, FUTEX_WAKE = 202, 0, 1
MAP_FIXED = 0x10
UDP_SEGMENT, IP_RECVERR, PR_SET_CHILD_SUBREAPER = 103, 11, 36


def outcome(action, *arguments):
    try:
        return action(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]


def case(function):
    """Runs a case in a separate process."""
    assert exit_code(fork(lambda: print(f"{function.__name__}: {function()}", flush=True))) == 0


def fork(action):
    return os.fork() or os._exit(int(action() or 0))


def exit_code(pid):
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def fork_until_blocked(action):
    pid = fork(action)
    while True:
        time.sleep(0.05)
        with open(f"/proc/{pid}/stat") as stat:
            if ") S " in stat.read():
                return pid


def stop(pid):
    os.kill(pid, signal.SIGSTOP)
    os.waitpid(pid, os.WUNTRACED)


def futex(memory, operation, value):
    address = memory if isinstance(memory, int) else ctypes.addressof(ctypes.c_char.from_buffer(memory))
    return LIBC.syscall(SYS_FUTEX, ctypes.c_void_p(address), operation, value, None)


def tcp_pair():
    listener = socket.create_server(("127.0.0.1", 0))
    return socket.create_connection(listener.getsockname()), listener.accept()[0]


def udp_socket():
    sock = socket.socket(type=socket.SOCK_DGRAM)
    sock.bind(("127.0.0.1", 0))
    return sock


def is_readable(file, seconds=0):
    return bool(select.select([file], [], [], seconds)[0])


@case
def futex_in_other_memory_at_the_same_address():
    child = fork_until_blocked(lambda: futex(mmap.mmap(-1, 4096), FUTEX_WAIT, 0))
    woken = futex(mmap.mmap(-1, 4096), FUTEX_WAKE, 1)
    os.kill(child, signal.SIGKILL)
    return woken


@case
def futex_in_the_same_memory_at_another_address():
    LIBC.shmat.restype = ctypes.c_void_p
    segment = LIBC.shmget(0, 4096, 0o600)
    first, second = LIBC.shmat(segment, None, 0), LIBC.shmat(segment, None, 0)
    LIBC.shmctl(segment, 0, None)
    child = fork_until_blocked(lambda: futex(first, FUTEX_WAIT, 0))
    return futex(second, FUTEX_WAKE, 1), exit_code(child)


@case
def inherited_signalfd():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    fd = LIBC.signalfd(-1, struct.pack("Q120x", 1 << signal.SIGUSR1 - 1), 0)
    os.kill(os.getpid(), signal.SIGUSR1)
    child = fork_until_blocked(lambda: is_readable(fd, 30) and os.read(fd, 128)[0])
    os.kill(child, signal.SIGUSR1)
    return exit_code(child), is_readable(fd)


@case
def stopped_process_reads_nothing_and_survives_sigterm():
    reader, writer = os.pipe()
    child = fork_until_blocked(lambda: len(os.read(reader, 1)))
    stop(child)
    os.write(writer, b"x")
    os.kill(child, signal.SIGTERM)
    time.sleep(0.05)
    seen = is_readable(reader), os.waitpid(child, os.WNOHANG)
    os.kill(child, signal.SIGCONT)
    return seen, exit_code(child)


@case
def stopped_process_takes_no_wake():
    memory = mmap.mmap(-1, 4096)
    first, second = (fork_until_blocked(lambda: futex(memory, FUTEX_WAIT, 0)) for _ in range(2))
    stop(first)
    futex(memory, FUTEX_WAKE, 1)
    os.kill(first, signal.SIGKILL)
    return exit_code(second)


@case
def stop_interrupts_epoll_but_not_a_sleep():
    def interrupted(action):
        child = fork_until_blocked(lambda: action() and ctypes.get_errno())
        stop(child)
        os.kill(child, signal.SIGCONT)
        return exit_code(child)

    epoll = interrupted(lambda: LIBC.epoll_wait(LIBC.epoll_create1(0), ctypes.create_string_buffer(12), 1, -1))
    return epoll, interrupted(lambda: LIBC.sleep(2))


@case
def flock_on_files_of_the_real_machine():
    def lock(path):
        return outcome(fcntl.flock, os.open(path, os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)

    return [(lock(path), lock(path)) for path in [__file__, os.path.dirname(__file__)]]


@case
def record_locks_merge_and_detect_a_deadlock():
    fd = os.open("locked", os.O_RDWR | os.O_CREAT)
    fcntl.lockf(fd, fcntl.LOCK_EX, 1, 0)
    child = fork_until_blocked(lambda: any(fcntl.lockf(fd, fcntl.LOCK_EX, 1, start) for start in [9, 6, 5, 0]))
    first = struct.unpack("hhqq8x", fcntl.fcntl(fd, fcntl.F_GETLK, struct.pack("hhqq8x", fcntl.F_WRLCK, 0, 0, 0)))
    deadlock = outcome(fcntl.lockf, fd, fcntl.LOCK_EX, 1, 5)
    os.close(fd)
    return first, deadlock, exit_code(child)


@case
def adjacent_record_locks_keep_their_modes():
    fd = os.open("adjacent", os.O_RDWR | os.O_CREAT)
    for start, mode in enumerate([fcntl.LOCK_EX, fcntl.LOCK_SH, fcntl.LOCK_EX]):
        fcntl.lockf(fd, mode, 1, start)

    def is_refused(start):
        return outcome(fcntl.lockf, fd, fcntl.LOCK_SH | fcntl.LOCK_NB, 1, start) is not None

    return [exit_code(fork(lambda start=start: is_refused(start))) for start in range(3)]


@case
def splice_and_tee():
    near, far = tcp_pair()
    (reader, writer), (copy_reader, copy_writer) = os.pipe(), os.pipe()
    file = os.open("spliced", os.O_RDWR | os.O_CREAT)
    near.sendall(b"hello")
    return [
        outcome(os.splice, reader, file, 9, None, None, os.SPLICE_F_NONBLOCK),
        outcome(os.splice, far.fileno(), file, 9),
        outcome(os.splice, reader, file, 9, 0),
        os.splice(far.fileno(), writer, 9),
        LIBC.tee(reader, copy_writer, 4, 0),
        os.read(copy_reader, 9),
        os.splice(reader, file, 9, None, 2),
        os.splice(file, writer, 9),
        os.splice(reader, far.fileno(), 9),
        near.recv(9),
    ]


@case
def splice_to_a_full_socket_loses_nothing():
    near, far = tcp_pair()
    near.setblocking(False)
    reader, writer = os.pipe()
    block, sent, moved = bytes(range(251)) * 200, b"", None
    while moved in [None, len(block)]:
        sent += block[: os.write(writer, block)]
        moved = outcome(os.splice, reader, near.fileno(), len(block))
    near.close()
    return far.makefile("rb").read() + os.read(reader, len(block)) == sent


@case
def second_small_write_waits_for_a_delayed_ack():
    def stalls(option=None, flags=0):
        near, far = tcp_pair()
        times = []
        for _ in range(9):
            began = time.monotonic()
            if option:
                near.setsockopt(socket.IPPROTO_TCP, option, 1)
            near.send(b"a", flags)
            near.send(b"b")
            near.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
            far.send(far.recv(2, socket.MSG_WAITALL))
            near.recv(2)
            times.append(time.monotonic() - began)
        return sorted(times)[4] > 0.035

    return stalls(), stalls(socket.TCP_NODELAY), stalls(socket.TCP_CORK), stalls(flags=socket.MSG_MORE)


@case
def forgotten_cork_delays_data():
    near, far = tcp_pair()
    near.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
    began = time.monotonic()
    near.send(b"a")
    return far.recv(1), time.monotonic() - began > 0.19


@case
def low_water_mark():
    near, far = tcp_pair()
    far.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 3)
    return near.send(b"ab"), is_readable(far, 0.05), near.send(b"c"), is_readable(far, 30), far.recv(9)


@case
def udp_segmentation():
    sender, receiver = udp_socket(), udp_socket()
    sender.setsockopt(socket.IPPROTO_UDP, UDP_SEGMENT, 4)
    sender.sendto(b"abcdef", receiver.getsockname())
    sender.sendmsg([b"ghi"], [(socket.IPPROTO_UDP, UDP_SEGMENT, struct.pack("H", 2))], 0, receiver.getsockname())
    return [receiver.recv(9) for _ in range(4)]


@case
def udp_error_queue():
    sender = udp_socket()
    sender.setsockopt(socket.IPPROTO_IP, IP_RECVERR, 1)
    sender.sendto(b"lost", udp_socket().getsockname())
    return outcome(sender.recv, 9), sender.recvmsg(9, 99, socket.MSG_ERRQUEUE)[:3]


@case
def unknown_options():
    levels = [socket.SOL_SOCKET, socket.IPPROTO_IP, socket.IPPROTO_TCP, socket.IPPROTO_UDP]
    return [outcome(socket.socket().setsockopt, level, 9999, 1) for level in levels], LIBC.prctl(9999, 0, 0, 0, 0)


@case
def sigio():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGIO])
    reader, writer = os.pipe()
    fcntl.fcntl(reader, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(reader, fcntl.F_SETFL, os.O_ASYNC)
    os.write(writer, b"x")
    return signal.sigtimedwait([signal.SIGIO], 5).si_signo, fcntl.fcntl(reader, fcntl.F_GETOWN) == os.getpid()


@case
def subreaper_adopts_an_orphan():
    LIBC.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    return exit_code(fork(lambda: fork(lambda: time.sleep(0.05) or 7) and 0)), exit_code(-1)


@case
def limits_on_file_size_and_memory():
    resource.setrlimit(resource.RLIMIT_FSIZE, (4, 4))
    resource.setrlimit(resource.RLIMIT_AS, (1 << 29, 1 << 29))
    fd = os.open("limited", os.O_RDWR | os.O_CREAT)
    writes = os.write(fd, b"abcdef"), outcome(os.write, fd, b"g"), outcome(os.ftruncate, fd, 5)
    return writes, outcome(mmap.mmap, -1, 1 << 29)


@case
def executable_that_is_being_written():
    os.open(shutil.copy("/bin/false", "busy"), os.O_WRONLY)
    return outcome(os.execv, "./busy", ["busy"])


@case
def pipes_have_distinct_inodes():
    return len({os.fstat(fd).st_ino for fd in [*os.pipe(), *os.pipe(), sys.stdout.fileno()]})


@case
def sealed_memfd():
    fd = os.memfd_create("sealed", os.MFD_ALLOW_SEALING)
    os.write(fd, b"ab")
    fcntl.fcntl(fd, fcntl.F_ADD_SEALS, fcntl.F_SEAL_SHRINK | fcntl.F_SEAL_WRITE)
    return outcome(os.write, fd, b"c"), outcome(os.ftruncate, fd, 1), outcome(mmap.mmap, fd, 2), os.ftruncate(fd, 9)


@case
def deferred_accept():
    listener = socket.create_server(("127.0.0.1", 0))
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, 60)
    client = socket.create_connection(listener.getsockname())
    return is_readable(listener, 0.05), client.send(b"a"), is_readable(listener, 30), listener.accept()[0].recv(9)


@case
def udp_burst_overflows_the_receive_buffer():
    sender, receiver = udp_socket(), udp_socket()
    receiver.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    for _ in range(50):
        sender.sendto(bytes(1000), receiver.getsockname())
    return 2 < [outcome(receiver.recv, 1, socket.MSG_DONTWAIT) for _ in range(50)].count(b"\0") < 9


@case
def exclusive_epoll_wakes_one_worker():
    reader, writer = os.pipe()

    def worker():
        poller = select.epoll()
        poller.register(reader, select.EPOLLIN | select.EPOLLEXCLUSIVE)
        return len(poller.poll(2))

    workers = [fork_until_blocked(worker) for _ in range(3)]
    os.write(writer, b"x")
    return sum(map(exit_code, workers))


@case
def small_writes_fill_a_buffer_early():
    def writes_that_fit(fd, size):
        os.set_blocking(fd, False)
        return [outcome(os.write, fd, bytes(size)) for _ in range(500)].count(size)

    pairs = [socket.socketpair(type=kind) for kind in [socket.SOCK_STREAM, socket.SOCK_DGRAM]]
    for near, _ in pairs:
        near.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 104 << 10)
    return writes_that_fit(os.pipe()[1], 2100), [200 < writes_that_fit(near.fileno(), 1) < 300 for near, _ in pairs]


@case
def mapping_keeps_a_lock():
    first, second = (os.open("mapped", os.O_RDWR | os.O_CREAT) for _ in range(2))
    fcntl.flock(first, fcntl.LOCK_EX)
    LIBC.mmap.restype = ctypes.c_void_p
    address = LIBC.mmap(None, 4096, mmap.PROT_READ, mmap.MAP_SHARED, first, None)
    os.close(first)
    # These fail, and must leave the mapping as it is.
    assert LIBC.mremap(ctypes.c_void_p(address), 4096, 0, 0) == LIBC.munmap(ctypes.c_void_p(address), 0) == -1
    LIBC.mmap(ctypes.c_void_p(address), 4096, mmap.PROT_READ, mmap.MAP_SHARED | MAP_FIXED, first, None)
    while_mapped = outcome(fcntl.flock, second, fcntl.LOCK_EX | fcntl.LOCK_NB)
    LIBC.munmap(ctypes.c_void_p(address), 4096)
    return while_mapped, fcntl.flock(second, fcntl.LOCK_EX | fcntl.LOCK_NB)


@case
def socket_file_gets_the_mode_of_its_socket():
    umask = os.umask(0o022)
    with socket.socket(socket.AF_UNIX) as server:
        os.fchmod(server.fileno(), 0o660)
        server.bind("private")
        modes = oct(os.fstat(server.fileno()).st_mode), oct(os.stat("private").st_mode)
    os.unlink("private")
    os.umask(umask)
    return modes


@case
def unix_datagrams_count_against_their_sender():
    receiver, *senders = (socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) for _ in range(3))
    receiver.bind("datagrams")
    counts = []
    for sender, size in zip(senders, [16_000, 100_000], strict=True):
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, size)
        sender.connect("datagrams")
        counts.append([outcome(sender.send, bytes(size), socket.MSG_DONTWAIT) for _ in range(5)].count(size))
    os.unlink("datagrams")
    if counts != [2, 2]:
        return counts
    child = fork_until_blocked(lambda: senders[0].send(b"x"))
    return counts, receiver.recv(1), receiver.recv(1), exit_code(child)
