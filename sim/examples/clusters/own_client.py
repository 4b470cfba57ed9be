"""The register workload for a server of your own, here redis. It runs under own_suite.toml."""

import registers
from harness import HOSTS, IS_FINAL, connect, receive_line, run_threads

COMPARE_AND_SET = b"\"return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('SET', KEYS[1], ARGV[2])\""


class Session:
    """An `OSError` leaves the outcome of a write open, and makes the harness reconnect."""

    def __init__(self, host: str) -> None:
        self.connection = connect(host, 6379)
        self.buffer = bytearray()

    def call(self, *words: bytes) -> bytes | None:
        self.connection.sendall(b" ".join(words) + b"\r\n")
        reply = receive_line(self.connection, self.buffer)
        if reply.startswith(b"-"):
            raise OSError(reply)
        if reply == b"$-1":
            return None
        return receive_line(self.connection, self.buffer) if reply.startswith(b"$") else reply

    def read(self, key: str) -> bytes | None:
        return self.call(b"GET", key.encode())

    def write(self, key: str, value: bytes) -> None:
        self.call(b"SET", key.encode(), value)

    def delete(self, key: str) -> None:
        self.call(b"DEL", key.encode())

    def compare_and_set(self, key: str, old: bytes, new: bytes) -> bool:
        return self.call(b"EVAL", COMPARE_AND_SET, b"1", key.encode(), old, new) is not None


if IS_FINAL:
    registers.read_all(Session(HOSTS[0]))
else:
    run_threads(4, Session, registers.random_operation, pause=0.02)
