"""A server that stops replying for a time, and its clients.

`writer.py serve SECONDS` stalls once, at its fifth request. `writer.py HABIT` is a client.
"""

import itertools
import json
import socket
import sys
import time


def serve(stall: float) -> None:
    listener = socket.create_server(("", 7000))
    _subscriptions = socket.create_server(("", 7001))
    for number in itertools.count(1):
        with listener.accept()[0] as connection:
            connection.recv(1)
            time.sleep(stall if number == 5 else 0)
            connection.send(b"k")


def request(timeout: float | None) -> None:
    with socket.create_connection(("n1", 7000), timeout) as connection:
        connection.send(b"w")
        connection.recv(1)


def retry() -> None:
    while True:
        try:
            return request(0.1)
        except OSError:
            time.sleep(0.1)


def write(habit: str) -> None:
    for number in range(1, 9):
        if habit == "retries":
            retry()
        else:
            request(0.5 if habit == "exits" else None)
        print(json.dumps({"f": "write", "key": "a", "in": number}), flush=True)
        time.sleep(1.2 if habit == "pauses" else 0.05)


def log(kind: str, f: str, value: int | None) -> None:
    print(json.dumps({"type": kind, "process": 0, "f": f, "key": f, "value": value}), flush=True)


def write_after(step: str) -> None:
    """Prints invocations. Only the step before each write reaches the server."""
    for number in range(1, 9):
        if step == "read":
            log("invoke", "read", None)
            request(0.5)
            log("ok", "read", None)
        elif step == "backoff":
            try:
                request(0.3)
            except OSError:
                time.sleep(1.7)
        elif step == "retried_login":
            retry()
        else:
            request(0.5 if step == "failing_login" else None)
        log("invoke", "write", number)
        time.sleep(0.001)
        log("ok", "write", number)
        time.sleep(0.05)


if sys.argv[1] == "after":
    write_after(sys.argv[2])
elif sys.argv[1] == "serve":
    serve(float(sys.argv[2]))
elif sys.argv[1] == "subscribes":
    subscription = socket.create_connection(("n1", 7001))
    subscription.send(b"s")
    write("waits")
    time.sleep(1000)
else:
    write(sys.argv[1])
