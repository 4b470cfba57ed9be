"""The register workload: reads, writes and compare-and-sets of unique values on a few keys."""

import random
from typing import Protocol

from harness import RUN, record, unique_values


def keys_of_run(run: int) -> list[str]:
    """A later run has a fresh key, so that it overwrites no loss."""
    return [f"new{run}"] if run else ["a", "b", "c"]


KEYS = keys_of_run(RUN)

last_read: dict[str, int | None] = {}


class Registers(Protocol):
    def read(self, key: str) -> int | None: ...

    def write(self, key: str, value: int) -> None: ...

    def compare_and_set(self, key: str, old: int, new: int) -> bool: ...


def read(session: Registers, key: str) -> None:
    last_read[key] = record("read", key, None, lambda: session.read(key))


def random_operation(session: Registers) -> None:
    key = random.choice(KEYS)
    old = last_read.get(key)
    new = next(unique_values)

    def write() -> int:
        session.write(key, new)
        return new

    def compare_and_set(old: int) -> list[int] | bool:
        """In the history, `false` says that the key had another value."""
        return [old, new] if session.compare_and_set(key, old, new) else False

    choice = random.random()
    if choice < 0.5:
        read(session, key)
    elif choice < 0.75 or old is None:
        record("write", key, new, write)
    else:
        record("cas", key, [old, new], lambda: compare_and_set(old))


def read_all(session: Registers) -> None:
    for run in range(max(RUN, 1)):
        for key in keys_of_run(run):
            read(session, key)
