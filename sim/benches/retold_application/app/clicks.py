"""The list of clicks in Redis."""

import io
import socket
import threading
import time
from contextlib import suppress
from typing import Any

import bugs
import web

TIMEOUT = 5
PING_SECONDS = 10
DATABASE = "1"
# A script, so that the list and its counter change together.
SCRIPT = "redis.call('RPUSH', KEYS[1], ARGV[1]) return redis.call('INCR', KEYS[2])"


class RedisError(Exception):
    pass


def parse(stream: io.BufferedIOBase) -> Any:
    line = stream.readline()
    if not line.endswith(b"\r\n"):
        raise ConnectionError("truncated reply")
    kind, text = line[:1], line[1:-2].decode()
    if kind == b"-":
        raise RedisError(text)
    if kind == b"*":
        return [parse(stream) for _ in range(int(text))]
    if kind == b"$":
        data = stream.read(int(text) + 2)
        if len(data) < int(text) + 2:
            raise ConnectionError("truncated reply")
        return data[:-2].decode()
    return text


def encode(words: tuple[str, ...]) -> bytes:
    return (f"*{len(words)}\r\n" + "".join(f"${len(word.encode())}\r\n{word}\r\n" for word in words)).encode()


class Replies(io.RawIOBase):
    """What Redis sends. Unlike the result of makefile, it can be read again after a timeout."""

    def __init__(self, server: socket.socket) -> None:
        self.server = server

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self.server.recv_into(buffer)


class Session:
    """One lasting connection for all commands."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.link: tuple[socket.socket, io.BufferedIOBase] | None = None
        self.selected = False
        threading.Thread(target=self.keep_alive, daemon=True).start()

    def keep_alive(self) -> None:
        # Redis closes a connection that is idle for 30 s.
        while True:
            time.sleep(PING_SECONDS)
            with suppress(OSError, RedisError):
                self.send(("PING",))

    def exchange(self, words: tuple[str, ...]) -> Any:
        if self.link is None:
            server = socket.create_connection(web.address("redis", 6379), TIMEOUT)
            self.link = server, io.BufferedReader(Replies(server))
        server, stream = self.link
        try:
            server.sendall(encode(words))
            return parse(stream)
        except OSError as error:
            if not (bugs.REUSE_AFTER_TIMEOUT and isinstance(error, TimeoutError)):
                self.link = None
                server.close()
            raise

    def send(self, words: tuple[str, ...]) -> Any:
        with self.lock:
            if bugs.SELECT_ONCE and not self.selected:
                self.exchange(("SELECT", DATABASE))
                self.selected = True
            return self.exchange(words)


session = Session() if bugs.SELECT_ONCE or bugs.REUSE_AFTER_TIMEOUT else None


def send(words: tuple[str, ...]) -> Any:
    if session:
        return session.send(words)
    # A connection for each command carries nothing over from the last one.
    with socket.create_connection(web.address("redis", 6379), TIMEOUT) as server, server.makefile("rb") as stream:
        server.sendall(encode(words))
        return parse(stream)


def call(*words: str) -> Any:
    try:
        return send(words)
    except TimeoutError:
        if bugs.RESEND_COMMAND:
            return send(words)
        # Redis may still run the command, so the caller has to learn that the outcome is unknown.
        raise


class Clicks:
    def __init__(self) -> None:
        self.digest = ""

    def add(self, value: str) -> None:
        self.digest = self.digest or call("SCRIPT", "LOAD", SCRIPT)
        arguments = ("2", "clicks", "click-count", value)
        try:
            call("EVALSHA", self.digest, *arguments)
        except RedisError as error:
            if bugs.LOAD_SCRIPT_ONCE or not str(error).startswith("NOSCRIPT"):
                raise
            # Nothing ran, and EVAL fills the script cache again.
            call("EVAL", SCRIPT, *arguments)

    def read(self) -> list[str]:
        return list(call("LRANGE", "clicks", "0", "-1"))
