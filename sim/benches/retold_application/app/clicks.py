"""The list of clicks in Redis."""

import io
import socket
from typing import Any

import bugs
import web

TIMEOUT = 5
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


def send(words: tuple[str, ...]) -> Any:
    command = f"*{len(words)}\r\n" + "".join(f"${len(word.encode())}\r\n{word}\r\n" for word in words)
    with socket.create_connection(web.address("redis", 6379), TIMEOUT) as server, server.makefile("rb") as stream:
        server.sendall(command.encode())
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
