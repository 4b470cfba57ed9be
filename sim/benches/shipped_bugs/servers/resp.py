"""A server of the Redis protocol (SET, GET and DEL) over a key-value store, with one thread per connection."""

import os
import socket
import threading
import traceback
from typing import BinaryIO, NoReturn, Protocol


class Store(Protocol):
    """Threads call these methods concurrently. A write is acknowledged when its method returns."""

    def get(self, key: bytes) -> bytes | None: ...

    def put(self, key: bytes, value: bytes) -> None: ...

    def delete(self, key: bytes) -> bool:
        """Returns whether the key existed."""


def read_line(stream: BinaryIO) -> bytes:
    line = stream.readline()
    if not line.endswith(b"\n"):
        raise EOFError
    return line


def read_command(stream: BinaryIO) -> list[bytes]:
    """Reads an array of bulk strings, or an inline command."""
    line = read_line(stream)
    if not line.startswith(b"*"):
        return line.split()
    command = []
    for _ in range(int(line[1:])):
        length = int(read_line(stream)[1:])
        argument = stream.read(length + 2)
        if len(argument) < length + 2:
            raise EOFError
        command.append(argument[:length])
    return command


def execute(store: Store, command: list[bytes]) -> bytes:
    match [command[0].upper(), *command[1:]]:
        case [b"GET", key]:
            found = store.get(key)
            return b"$-1\r\n" if found is None else b"$%d\r\n%b\r\n" % (len(found), found)
        case [b"SET", key, value]:
            store.put(key, value)
            return b"+OK\r\n"
        case [b"DEL", key]:
            return b":%d\r\n" % store.delete(key)
        case [b"PING"]:
            return b"+PONG\r\n"
        case _:
            return b"-ERR unknown command\r\n"


def serve_connection(store: Store, connection: socket.socket) -> None:
    with connection, connection.makefile("rb") as stream:
        try:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                command = read_command(stream)
                if not command:
                    continue
                try:
                    reply = execute(store, command)
                except Exception as error:
                    traceback.print_exc()
                    reply = f"-ERR {' '.join(repr(error).split())}\r\n".encode()
                connection.sendall(reply)
        except (EOFError, OSError, ValueError):
            return


def serve(store: Store) -> NoReturn:
    """Listens on port 7000, or on the one in the variable PORT."""
    listener = socket.create_server(("0.0.0.0", int(os.environ.get("PORT", "7000"))))  # Sets SO_REUSEADDR.
    while True:
        connection, _ = listener.accept()
        threading.Thread(target=serve_connection, args=(store, connection), daemon=True).start()
