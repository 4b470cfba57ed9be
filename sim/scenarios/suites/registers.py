"""The register workload: reads, writes, deletes and compare-and-sets of unique values on a few keys.

It also writes keys that nothing overwrites, because a later write would hide the loss of an earlier one.
A session may lack `delete` and `compare_and_set`. `Workload` adds patterns of access that need more of a session.
"""

import itertools
import os
import random
import threading
import time
from collections.abc import Callable
from typing import Generic, Protocol, TypeVar

from harness import HOSTS, RUN, Rejected, load_is_on, record, record_many, report, this_thread, unique_values

# The last digit of a value selects the size to which it is padded.
SIZES = [0, 200, 2000, 7000]
LARGEST_SIZE_INDEX = random.choice([0, 0, 1, 2, 3])
DELETE_CHANCE = random.choice([0, 0, 0.1])
NEW_KEY_CHANCE = random.choice([0.05, 0.15])
# A later run has a fresh key, so that it overwrites no loss.
KEYS = [f"new{RUN}"] if RUN else ["a", "b", "c"]
# The keys that the read-back has to read. A client's disk is not affected by faults.
KEYS_FILE = "written_keys"
# The start of the keys that are written only once.
ONCE_PREFIX = "once"

keys_file = os.open(KEYS_FILE, os.O_CREAT | os.O_WRONLY | os.O_APPEND)
new_key_numbers = itertools.count()
declared_keys: set[str] = set()
last_read: dict[str, int | None] = {}


class Registers(Protocol):
    def read(self, key: str) -> bytes | None: ...

    def write(self, key: str, value: bytes) -> None: ...

    def delete(self, key: str) -> None: ...

    def compare_and_set(self, key: str, old: bytes, new: bytes) -> bool: ...


class BatchRegisters(Registers, Protocol):
    def read_many(self, keys: list[str]) -> dict[str, bytes | None]:
        """Reads each key linearizably."""

    def write_many(self, values: dict[str, bytes]) -> None:
        """Sends all writes before it waits for a response."""


def encode(value: int) -> bytes:
    word = b"%d." % value
    return word * max(1, SIZES[value % 10] // len(word))


def decode(data: bytes | None) -> int | None:
    if data is None:
        return None
    word = data.partition(b".")[0]
    if not word.isdigit() or int(word) % 10 >= len(SIZES) or encode(int(word)) != data:
        report("always", False, "values are read back intact", f"{data[:60]!r}, {len(data)} bytes")
        raise OSError("a damaged value")
    return int(word)


def read(session: Registers, key: str) -> None:
    last_read[key] = record("read", key, None, lambda: decode(session.read(key)))


def new_key() -> str:
    return f"{ONCE_PREFIX}{RUN}-{next(new_key_numbers)}"


def declare(key: str) -> str:
    if key not in declared_keys:
        os.write(keys_file, key.encode() + b"\n")
        declared_keys.add(key)
    return key


def random_key() -> str:
    return declare(new_key() if random.random() < NEW_KEY_CHANCE else random.choice(KEYS))


def random_operation(session: Registers) -> None:
    key = random_key()
    if not key.startswith(ONCE_PREFIX) and random.random() < 0.5:
        read(session, key)
    else:
        mutate(session, key)


def mutate(session: Registers, key: str) -> None:
    old = last_read.get(key)
    new = 10 * next(unique_values) + random.randint(0, LARGEST_SIZE_INDEX)

    def write() -> int:
        session.write(key, encode(new))
        return new

    def compare_and_set(old: int) -> list[int] | bool:
        """In the history, `false` says that the key had another value."""
        return [old, new] if session.compare_and_set(key, encode(old), encode(new)) else False

    if key.startswith(ONCE_PREFIX):
        record("write", key, new, write)
    elif random.random() < DELETE_CHANCE and hasattr(session, "delete"):
        record("delete", key, None, lambda: session.delete(key))
    elif random.random() < 0.5 or old is None or not hasattr(session, "compare_and_set"):
        record("write", key, new, write)
    else:
        record("cas", key, [old, new], lambda: compare_and_set(old))


def all_keys() -> list[str]:
    with open(KEYS_FILE) as file:
        return list(dict.fromkeys(["a", "b", "c", *file.read().split()]))


def read_all(session: Registers) -> None:
    for key in all_keys():
        read(session, key)


def read_all_in_batch(session: BatchRegisters) -> None:
    """Like `read_all`, at a small part of its cost."""
    # Otherwise a host that is still recovering would add a failed read of every key to the service's error rate.
    session.read("a")
    keys = all_keys()
    record_many("read", dict.fromkeys(keys), lambda: {k: decode(v) for k, v in session.read_many(keys).items()})


S = TypeVar("S", bound=BatchRegisters)


class Workload(Generic[S]):
    """`random_operation`, with patterns of access that each seed picks from. Every host must serve fresh reads."""

    def __init__(self, open_session: Callable[[str], S]) -> None:
        self.open_session = open_session
        # A later run is only there to write.
        self.read_after_write_chance = 0 if RUN else random.choice([0, 0, 0.5])
        self.burst_chance = 0 if RUN else random.choice([0, 0, 0.02])
        self.revisit_chance = 0 if RUN else random.choice([0, 0.2])
        self.reads_while_writers_wait = RUN == 0 and random.random() < 0.33
        # The keys with a write whose outcome is unknown, once for each read that they are yet to get.
        self.uncertain_keys: list[str] = []
        # The key and the start time of the write that each thread is waiting for.
        self.pending_writes: dict[int, tuple[str, float]] = {}
        # The further sessions of each thread, by thread and host.
        self.sessions: dict[tuple[int, str], S] = {}

    def start_readers(self) -> None:
        if self.reads_while_writers_wait:
            for host in HOSTS:
                threading.Thread(target=self.read_while_writers_wait, args=[host], name=f"reader-{host}").start()

    def step(self, session: S, host: str) -> None:
        """Performs an operation on `session`, which is connected to `host`."""
        if random.random() < self.burst_chance:
            self.write_burst(session)
        elif random.random() < self.revisit_chance and (uncertain := self.take_uncertain_key()):
            read(session, uncertain)
        elif not (key := random_key()).startswith(ONCE_PREFIX) and random.random() < 0.5:
            read(session, key)
        else:
            self.track([key], lambda: mutate(session, key))
            if random.random() < self.read_after_write_chance:
                self.read_through(random.choice([other for other in HOSTS if other != host] or HOSTS), key)

    def take_uncertain_key(self) -> str | None:
        try:
            return self.uncertain_keys.pop(random.randrange(len(self.uncertain_keys)))
        except (IndexError, ValueError):
            # The list is empty, or another thread has just shortened it.
            return None

    def track(self, keys: list[str], write: Callable[[], object]) -> None:
        thread = threading.get_ident()
        self.pending_writes[thread] = (keys[0], time.monotonic())
        try:
            write()
        except OSError:
            # It takes two reads to see a write appear and vanish again.
            self.uncertain_keys += 2 * keys
            raise
        finally:
            del self.pending_writes[thread]

    def write_burst(self, session: S) -> None:
        """The keys differ, because many writes of unknown outcome to one key make a history slow to check."""
        keys = [*KEYS, *(new_key() for _ in range(random.choice([5, 20])))]
        # The values are small, so that all requests fit a flow-control window.
        values = {declare(key): 10 * next(unique_values) + min(1, LARGEST_SIZE_INDEX) for key in keys}

        def write() -> dict[str, int]:
            session.write_many({key: encode(value) for key, value in values.items()})
            return values

        self.track(keys, lambda: record_many("write", values, write))

    def read_through(self, host: str, key: str) -> None:
        """An error closes only this session, and not the one that the thread uses for its other operations."""
        slot = (threading.get_ident(), host)
        try:
            if slot not in self.sessions:
                self.sessions[slot] = self.open_session(host)
            read(self.sessions[slot], key)
        except (OSError, Rejected):
            self.sessions.pop(slot, None)

    def read_while_writers_wait(self, host: str) -> None:
        """Once writes stall, every other thread soon waits for one, and none would see what the servers return."""
        this_thread.timeout = random.choice([0.25, 2.0])
        while True:
            time.sleep(random.uniform(0.02, 0.1))
            load_is_on.wait()
            stalled = [key for key, since in list(self.pending_writes.values()) if time.monotonic() - since > 0.02]
            if stalled:
                self.read_through(host, random.choice(stalled))
