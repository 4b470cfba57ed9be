"""A store behind HTTP whose costs are its arguments. On n2 it is a service that n1 asks about each write."""

import os
import random
import socket
import sys
import threading
import time
from collections.abc import Callable

COSTS = {name: int(value) for name, value in (word.split("=") for word in sys.argv[1:])}
lock = threading.Lock()
values: dict[bytes, bytes] = {}


def accept(port: int, serve: Callable[[socket.socket], None]) -> None:
    listener = socket.create_server(("", port))
    while True:
        connection, _ = listener.accept()
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        threading.Thread(target=serve, args=(connection,)).start()


def approve(connection: socket.socket) -> None:
    while connection.recv(1):
        time.sleep(COSTS["approve_us"] / 1e6)
        connection.sendall(b"y")


def checkpoint() -> None:
    table = os.open("table", os.O_CREAT | os.O_WRONLY)
    pauses = random.Random(1)
    while True:
        time.sleep(pauses.uniform(0, 0.04))
        with lock:
            for _ in range(COSTS["checkpoint_syncs"]):
                os.pwrite(table, b"x", 0)
                os.fsync(table)


def serve(connection: socket.socket) -> None:
    requests = connection.makefile("rb")
    approver = socket.create_connection(("n2", 8001))
    journal = os.open("journal", os.O_CREAT | os.O_WRONLY)
    while line := requests.readline():
        method, key, _ = line.split()
        headers = dict(line.lower().split(b": ") for line in iter(requests.readline, b"\r\n"))
        body = values.get(key)
        if method == b"PUT":
            body, values[key] = b"", requests.read(int(headers[b"content-length"]))
            approver.sendall(b"?")
            approver.recv(1)
            for _ in range(COSTS["stats"]):
                os.stat("journal")
            with lock:
                for _ in range(COSTS["journal_syncs"]):
                    os.pwrite(journal, b"x", 0)
                    os.fsync(journal)
        status = 404 if body is None else 200
        connection.sendall(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body or b""), body or b""))


if socket.gethostname() == "n2":
    accept(8001, approve)
threading.Thread(target=checkpoint).start()
accept(8000, serve)
