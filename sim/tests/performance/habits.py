"""Servers and a client with habits that can mislead an explanation. The argument names one."""

import asyncio
import json
import os
import random
import socket
import string
import sys
import threading
import time
from collections.abc import Callable


def log(kind: str, number: int) -> None:
    print(json.dumps({"type": kind, "process": number, "f": "write", "key": number, "value": 1}), flush=True)


def client() -> None:
    """Sends a request every 8 ms, without waiting for the answers."""
    if os.environ["WAVETANK_PHASE"] != "load":
        return
    connection = socket.create_connection(("n1", 7000))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def receive() -> None:
        for number in range(40):
            connection.recv(1)
            log("ok", number)

    threading.Thread(target=receive).start()
    for number in range(40):
        log("invoke", number)
        connection.sendall(b"?")
        time.sleep(0.008)


def serve(handle: Callable[[], None]) -> None:
    connection, _ = socket.create_server(("", 7000)).accept()
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    while connection.recv(1):
        handle()
        connection.sendall(b"!")
    time.sleep(100)


def sync(path: str, times: int = 1) -> None:
    with open(path, "wb", buffering=0) as file:
        for _ in range(times):
            file.write(b"x")
            os.fsync(file)


def event_loop() -> None:
    async def on_connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while await reader.read(1):
            asyncio.get_running_loop().call_later(0.02, writer.write, b"!")

    async def main() -> None:
        await (await asyncio.start_server(on_connection, "0.0.0.0", 7000)).serve_forever()

    asyncio.run(main())


def overloaded() -> None:
    serve(lambda: time.sleep(0.012))


def polling() -> None:
    def handle() -> None:
        worker = threading.Thread(target=sync, args=("log", 5))
        worker.start()
        while worker.is_alive():
            time.sleep(0.0005)

    serve(handle)


def spinning() -> None:
    def handle() -> None:
        until = time.monotonic() + 0.002
        while time.monotonic() < until:
            pass

    serve(handle)


def directory_per_user() -> None:
    def handle() -> None:
        user = "".join(random.choices(string.ascii_lowercase[6:], k=8))
        os.mkdir(user)
        sync(f"{user}/inbox")

    serve(handle)


globals()[sys.argv[1]]()
