"""Puts jobs into beanstalkd. After the final fault, it reserves them all."""

import json
import os
import socket
import sys

connection = socket.create_connection(("n1", 11300), timeout=1).makefile("rwb")


def call(command: str) -> list[bytes]:
    connection.write(command.encode() + b"\r\n")
    connection.flush()
    return connection.readline().split()


def log(kind: str, f: str, value: object) -> None:
    print(json.dumps({"type": kind, "process": 0, "f": f, "value": value}), flush=True)


if os.environ["WAVETANK_PHASE"] == "after":
    log("invoke", "read", None)
    jobs = {}
    while (reply := call("reserve-with-timeout 0"))[0] == b"RESERVED":
        jobs[int(reply[1])] = connection.read(int(reply[2]) + 2)
    log("ok", "read", [int(body) for body in jobs.values() if body.endswith(b"\r\n")])
    for job, body in jobs.items():
        if not body.endswith(b"\r\n"):
            sys.exit(f"job {job} has the body {body!r}")
else:
    for value in range(10, 30):
        log("invoke", "add", value)
        is_inserted = call(f"put 0 0 1000 2\r\n{value}")[:1] == [b"INSERTED"]
        log("ok" if is_inserted else "info", "add", value)
