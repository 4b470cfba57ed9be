"""The register workload: reads, writes, deletes and compare-and-sets of unique values on a few keys.

It also writes keys that nothing overwrites, because a later write would hide the loss of an earlier one.
A session may lack `delete` and `compare_and_set`.
"""

import itertools
import os
import random
from typing import Protocol

from harness import RUN, record, report, unique_values

# The last digit of a value selects the size to which it is padded.
SIZES = [0, 200, 2000, 7000]
LARGEST_SIZE_INDEX = random.choice([0, 0, 1, 2, 3])
DELETE_CHANCE = random.choice([0, 0, 0.1])
NEW_KEY_CHANCE = random.choice([0.05, 0.15])
# A later run has a fresh key, so that it overwrites no loss.
KEYS = [f"new{RUN}"] if RUN else ["a", "b", "c"]
# The keys that the read-back has to read. A client's disk is not affected by faults.
KEYS_FILE = "written_keys"

keys_file = os.open(KEYS_FILE, os.O_CREAT | os.O_WRONLY | os.O_APPEND)
new_key_numbers = itertools.count()
declared_keys: set[str] = set()
last_read: dict[str, int | None] = {}


class Registers(Protocol):
    def read(self, key: str) -> bytes | None: ...

    def write(self, key: str, value: bytes) -> None: ...

    def delete(self, key: str) -> None: ...

    def compare_and_set(self, key: str, old: bytes, new: bytes) -> bool: ...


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


def random_operation(session: Registers) -> None:
    is_new = random.random() < NEW_KEY_CHANCE
    key = f"once{RUN}-{next(new_key_numbers)}" if is_new else random.choice(KEYS)
    if key not in declared_keys:
        os.write(keys_file, key.encode() + b"\n")
        declared_keys.add(key)
    old = last_read.get(key)
    new = 10 * next(unique_values) + random.randint(0, LARGEST_SIZE_INDEX)

    def write() -> int:
        session.write(key, encode(new))
        return new

    def compare_and_set(old: int) -> list[int] | bool:
        """In the history, `false` says that the key had another value."""
        return [old, new] if session.compare_and_set(key, encode(old), encode(new)) else False

    choice = random.random()
    if is_new:
        record("write", key, new, write)
    elif choice < 0.5:
        read(session, key)
    elif random.random() < DELETE_CHANCE and hasattr(session, "delete"):
        record("delete", key, None, lambda: session.delete(key))
    elif choice < 0.75 or old is None or not hasattr(session, "compare_and_set"):
        record("write", key, new, write)
    else:
        record("cas", key, [old, new], lambda: compare_and_set(old))


def read_all(session: Registers) -> None:
    with open(KEYS_FILE) as file:
        for key in dict.fromkeys(["a", "b", "c", *file.read().split()]):
            read(session, key)
