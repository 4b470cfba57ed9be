"""What the clients of all suites share: threads that reconnect, the history, and assertions.

The first argument of a client lists the servers, separated by commas.
"""

import itertools
import json
import os
import random
import socket
import sys
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any

HOSTS = sys.argv[1].split(",")
IS_FINAL = os.environ.get("WAVETANK_PHASE") == "after"
# A client is restarted to test recovery. In the read-back, this is the number of earlier runs.
RUN = int(os.environ.get("WAVETANK_RUN", "0"))
# The hosts that stay partitioned from the other servers, while a restarted client must be served by the rest.
CUT_OFF = [host for host in os.environ.get("WAVETANK_CUT_OFF", "").split(",") if host]

# The seconds that a client waits for a server in the read-back, in tests of recovery, and for maintenance.
LONG_TIMEOUT = 5.0
# The seconds that replicas get to agree, once nothing is written any more.
CONVERGENCE_TIMEOUT = 20.0

unique_values = itertools.count(1 + RUN * 1_000_000)


class ThreadSettings(threading.local):
    timeout = LONG_TIMEOUT


this_thread = ThreadSettings()
# While this is cleared, the threads of `run_threads` start no step.
load_is_on = threading.Event()
load_is_on.set()


class Rejected(Exception):
    """The operation certainly had no effect, and the connection is still usable."""


def connect(host: str, port: int) -> socket.socket:
    connection = socket.create_connection((host, port), this_thread.timeout)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def receive(connection: socket.socket, buffer: bytearray, size: int) -> bytes:
    """Removes `size` bytes from `buffer`, which it fills from the connection as needed."""
    if connection.gettimeout() != this_thread.timeout:
        connection.settimeout(this_thread.timeout)
    while len(buffer) < size:
        data = connection.recv(65536)
        if not data:
            raise ConnectionError("the server closed the connection")
        buffer += data
    data = bytes(buffer[:size])
    del buffer[:size]
    return data


def receive_line(connection: socket.socket, buffer: bytearray) -> bytes:
    while b"\n" not in buffer:
        buffer[:0] = receive(connection, buffer, len(buffer) + 1)
    return receive(connection, buffer, buffer.index(b"\n") + 1).rstrip()


def record(f: str, key: Any, value: Any, request: Callable[[], Any]) -> Any:
    """Prints an operation's invocation, calls `request`, and prints and returns its result."""

    def log(kind: str, value: Any) -> None:
        event = {"type": kind, "process": threading.current_thread().name, "f": f, "value": value}
        if key is not None:
            event["key"] = key
        os.write(1, json.dumps(event).encode() + b"\n")

    log("invoke", value)
    try:
        result = request()
    except Exception as error:
        log("fail" if f == "read" or isinstance(error, Rejected) else "info", value)
        raise
    log("ok", result)
    return result


def record_many(f: str, values: dict[str, Any], request: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    """Like `record`, for concurrent operations on several keys. `request` returns the result for each key."""

    def log(kind: str, values: dict[str, Any]) -> None:
        thread = threading.current_thread().name
        events = [{"type": kind, "process": f"{thread}/{k}", "f": f, "key": k, "value": v} for k, v in values.items()]
        # A larger write to a pipe could be interleaved with the lines of other threads.
        for start in range(0, len(events), 20):
            os.write(1, "".join(json.dumps(event) + "\n" for event in events[start : start + 20]).encode())

    log("invoke", values)
    try:
        results = request()
    except Exception:
        log("fail" if f == "read" else "info", values)
        raise
    log("ok", results)
    return results


def report(assert_type: str, condition: bool, message: str, details: Any = None) -> None:
    """Reports an `always` or a `sometimes` in the protocol of the Antithesis SDKs."""
    fields = {"assert_type": assert_type, "condition": condition, "message": message, "details": details}
    with open(os.environ["ANTITHESIS_OUTPUT_DIR"] + "/sdk.jsonl", "a") as file:
        file.write(json.dumps({"antithesis_assert": {"hit": True, "must_hit": True, **fields}}) + "\n")


def choose_maintenance(names: Sequence[str]) -> list[str]:
    """Declares operations that some seed of a sweep must complete, and returns those of this seed.

    Seeds leave some out, because one operation can repair the damage of another (swarm testing).
    """
    distinct = sorted(set(names))
    for name in distinct:
        report("sometimes", False, name)
    chosen = random.sample(distinct, random.randint(1, len(distinct)))
    return [name for name in names if name in chosen]


def maintain(names: Sequence[str], perform: Callable[[str], object]) -> None:
    """Performs a random maintenance operation, often several times in a row, as a retrying operator does.

    A later run performs none, because it could repair what the read-back is about to find.
    """
    if RUN > 0:
        return
    name = random.choice(names)
    usual_timeout, this_thread.timeout = this_thread.timeout, LONG_TIMEOUT / 3
    try:
        for _ in range(random.choice([1, 2, 4])):
            perform(name)
            report("sometimes", True, name)
    finally:
        this_thread.timeout = usual_timeout


def differences(states: dict[str, Any]) -> dict[str, Any]:
    """Lists a few elements of each set that are not in all, because a report shows only the start of its details."""
    if not all(isinstance(state, set) for state in states.values()):
        return states
    common = set.intersection(*states.values())
    return {host: {"size": len(state), "not on all": sorted(state - common)[:4]} for host, state in states.items()}


def compare_replicas(read_state: Callable[[str], object]) -> None:
    """Requires that `read_state` returns the same for every host, once the followers have caught up."""
    deadline = time.monotonic() + CONVERGENCE_TIMEOUT
    pause = 0.05
    while True:
        states = {host: read_state(host) for host in HOSTS}
        agree = all(state == states[HOSTS[0]] for state in states.values())
        if agree or time.monotonic() > deadline:
            report("always", agree, "the replicas agree at the end", None if agree else differences(states))
            return
        time.sleep(pause)
        pause *= 2


def run_threads(count: int, open_session: Callable[[str], Any], step: Callable[[Any], None], pause: float) -> None:
    """Calls `step` on `count` threads until the client is killed. Each has a session with one server.

    A host that has lost power sends no reset, so half of the threads give up quickly and keep the load going.
    The others still see the late responses of a server that was paused.
    """
    hosts = [host for host in HOSTS if host not in CUT_OFF] or HOSTS

    def work(number: int) -> None:
        host = hosts[number % len(hosts)]
        if RUN == 0:
            this_thread.timeout = random.choice([1.0, 2.0] if number % 2 else [0.25, 0.6])
        session = None
        while True:
            load_is_on.wait()
            try:
                session = session or open_session(host)
                step(session)
            except Rejected:
                pass
            except OSError:
                session = None
                time.sleep(0.05)
            time.sleep(random.uniform(0, 2 * pause))

    def fail(arguments: threading.ExceptHookArgs) -> None:
        report("always", False, "the client handles every response", repr(arguments.exc_value))

    threading.excepthook = fail
    for number in range(count):
        threading.Thread(target=work, args=[number], name=str(number)).start()
