"""Looks for damage before a write or a restart can repair it: after the heal, and in gaps of the load.

After the heal, every host must serve reads, and the replicas must converge. In a gap, faults may be active, so a host
may be unreachable or behind.
"""

import contextlib
import os
import random
import sys
import threading
import time
from collections.abc import Callable, Hashable
from typing import Any, TypeVar

import harness
from harness import CONVERGENCE_TIMEOUT, CUT_OFF, HOSTS, IS_FINAL, RUN, Rejected, differences, report, this_thread

T = TypeVar("T")

GAP_COUNT = random.choice([0, 0, 1, 3])
# The seconds for which a client retries reads after the heal. Then it exits, and the simulator restarts it for as long
# as recovery may take.
RETRY_TIMEOUT = 15.0
READ_BACK_MARKER = "has_read_back"
ACKNOWLEDGED_FILE = "acknowledged"

if IS_FINAL:
    open(READ_BACK_MARKER, "w").close()


def schedule(after_heal: Callable[[], object], in_gap: Callable[[], object]) -> None:
    """Call this before `run_threads`. In a client that was restarted to test recovery, it waits for `after_heal`."""
    if RUN == 0:
        threading.Thread(target=make_gaps, args=[in_gap], name="inspector").start()
    elif not CUT_OFF and not os.path.exists(READ_BACK_MARKER):
        after_heal()


def make_gaps(inspect: Callable[[], object]) -> None:
    this_thread.timeout = 0.25
    for _ in range(GAP_COUNT):
        time.sleep(random.uniform(0.5, 7 / GAP_COUNT))
        harness.load_is_on.clear()
        try:
            # Requests that are in flight get time to finish, but nothing relies on that.
            time.sleep(random.uniform(0.02, 0.3))
            inspect()
        finally:
            harness.load_is_on.set()


def on_every_host(read: Callable[[str], T], hosts: list[str] = HOSTS) -> dict[str, T]:
    """Returns what `read` returns for each host. Exits if a host keeps failing, which counts as no service."""
    deadline = time.monotonic() + RETRY_TIMEOUT
    results = {}
    for host in random.sample(hosts, len(hosts)):
        pause = 0.1
        while host not in results:
            try:
                results[host] = read(host)
            except (OSError, Rejected) as error:
                if time.monotonic() > deadline:
                    sys.exit(f"{host} serves no reads, so no write was tried: {error}")
                time.sleep(pause)
                pause = min(2 * pause, 2)
    return dict(sorted(results.items()))


def on_reachable_hosts(read: Callable[[str], T]) -> dict[str, T]:
    """Returns what `read` returns for each host on which it succeeds at the first try."""
    results = {}
    for host in random.sample(HOSTS, len(HOSTS)):
        with contextlib.suppress(OSError, Rejected):
            results[host] = read(host)
    return dict(sorted(results.items()))


def eventually(message: str, find_violation: Callable[[], Any], timeout: float = CONVERGENCE_TIMEOUT) -> None:
    """Asserts that `find_violation` returns something empty within `timeout` seconds of waiting.

    The time in which it waits for a host does not count, because a host cannot catch up before it is reachable.
    """
    pause = 0.05
    while (violation := find_violation()) and timeout > 0:
        time.sleep(pause)
        timeout -= pause
        pause = min(2 * pause, 2)
    report("always", not violation, message, violation or None)


def disagreement(states: dict[str, Any]) -> dict[str, Any]:
    """Returns the differences between the states, which are empty if all are equal."""
    first = next(iter(states.values()), None)
    return {} if all(state == first for state in states.values()) else differences(states)


def await_agreement(read_state: Callable[[str], object]) -> None:
    """Requires that the replicas converge. `read_state` returns a host's own state, or `None` if it has no replica."""

    def compare() -> dict[str, Any]:
        return disagreement({host: state for host, state in on_every_host(read_state).items() if state is not None})

    eventually("the replicas agree after the heal", compare)


def compare_at_same_position(read_replica: Callable[[str], tuple[Hashable, object]]) -> None:
    """Requires the same state of replicas that have applied the same part of the log, which holds under any fault.

    `read_replica` returns a host's position in the log and its state there, from one atomic read.
    """
    by_position: dict[Hashable, dict[str, object]] = {}
    for host, (position, state) in on_reachable_hosts(read_replica).items():
        by_position.setdefault(position, {})[host] = state
    for position, states in by_position.items():
        if len(states) > 1:
            found = disagreement(states)
            report("always", not found, "the replicas agree at the same position", {"position": position, **found})


def acknowledge(element: int) -> None:
    """Notes an element of a set for `await_acknowledged`. The history of a set is checked only in the read-back."""
    file = os.open(ACKNOWLEDGED_FILE, os.O_CREAT | os.O_WRONLY | os.O_APPEND)
    os.write(file, b"%d\n" % element)
    os.close(file)


def await_acknowledged(read_sets: Callable[[], dict[str, list[int]]]) -> None:
    """Requires that each set from `read_sets`, by host, gets every element that was passed to `acknowledge`."""
    with open(ACKNOWLEDGED_FILE, "a+") as file:
        file.seek(0)
        expected = set(map(int, file))

    def find_missing() -> dict[str, Any]:
        missing = {host: sorted(expected.difference(elements)) for host, elements in read_sets().items()}
        return {host: {"lacks": elements} for host, elements in missing.items() if elements}

    eventually("acknowledged writes are readable after the heal", find_missing)
