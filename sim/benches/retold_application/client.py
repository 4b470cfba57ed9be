#!/usr/bin/python3
"""The workload: adds to four sets in turn, or reads them when WAVETANK_PHASE is `after`."""

import itertools
import json
import os
import socket
import time
from contextlib import suppress
from typing import Any

API = os.environ.get("API_HOST", "api"), int(os.environ.get("API_PORT", "8000"))
KEYS = ["orders", "clicks", "notes", "samples"]


class NotSentError(OSError):
    pass


def request(method: str, path: str, body: object = None) -> Any:
    data = json.dumps(body).encode()
    try:
        connection = socket.create_connection(API, timeout=2)
    except OSError as error:
        raise NotSentError(str(error)) from error
    with connection, connection.makefile("rb") as stream:
        connection.sendall(f"{method} /{path} HTTP/1.0\r\nContent-Length: {len(data)}\r\n\r\n".encode() + data)
        head, _, answer = stream.read().partition(b"\r\n\r\n")
    if not head.startswith(b"HTTP/1.0 200"):
        raise ConnectionError(answer)
    return json.loads(answer)


def report(kind: str, function: str, key: str, value: object) -> None:
    print(json.dumps({"type": kind, "process": 0, "f": function, "key": key, "value": value}), flush=True)


def add_forever() -> None:
    prefix = f"{os.environ.get('WAVETANK_CLIENT', '0')}-{os.environ.get('WAVETANK_RUN', '0')}"
    for number, key in enumerate(itertools.cycle(KEYS)):
        value = f"{prefix}-{number}"
        report("invoke", "add", key, value)
        try:
            request("POST", key, value)
            outcome = "ok"
        except NotSentError:
            outcome = "fail"
        except (OSError, ValueError):
            outcome = "info"
        report(outcome, "add", key, value)
        time.sleep(0.1)


def read(key: str) -> bool:
    report("invoke", "read", key, None)
    try:
        values = request("GET", key)
    except (OSError, ValueError):
        report("fail", "read", key, None)
        return False
    report("ok", "read", key, values)
    return True


def read_all() -> None:
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        with suppress(OSError, ValueError):
            if request("GET", "backlog") == 0:
                break
        time.sleep(0.5)
    for key in KEYS:
        while not read(key) and time.monotonic() < deadline:
            time.sleep(0.5)


if __name__ == "__main__":
    if os.environ.get("WAVETANK_PHASE") == "after":
        read_all()
    else:
        add_forever()
