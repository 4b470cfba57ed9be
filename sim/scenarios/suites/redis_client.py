"""Registers in redis. The argument is the host."""

import random

import registers
from harness import HOSTS, IS_FINAL, choose_maintenance, connect, maintain, receive_line, run_threads

COMPARE_AND_SET = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('set', KEYS[1], ARGV[2]) end"
MAINTENANCE = choose_maintenance(["BGREWRITEAOF", "BGSAVE"])


class Session:
    def __init__(self, host: str) -> None:
        self.connection = connect(host, 6379, timeout=2)
        self.buffer = bytearray()

    def call(self, command: str) -> bytes | None:
        """Sends an inline command, and returns its status or string."""
        self.connection.sendall(command.encode() + b"\r\n")
        reply = receive_line(self.connection, self.buffer)
        if reply.startswith(b"-"):
            raise OSError(reply.decode())
        if reply == b"$-1":
            return None
        return receive_line(self.connection, self.buffer) if reply.startswith(b"$") else reply

    def read(self, key: str) -> int | None:
        value = self.call(f"GET {key}")
        return None if value is None else int(value)

    def write(self, key: str, value: int) -> None:
        self.call(f"SET {key} {value}")

    def compare_and_set(self, key: str, old: int, new: int) -> bool:
        return self.call(f'EVAL "{COMPARE_AND_SET}" 1 {key} {old} {new}') is not None


def step(session: Session) -> None:
    if random.random() < 0.01:
        maintain(MAINTENANCE, session.call)
    else:
        registers.random_operation(session)


if IS_FINAL:
    registers.read_all(Session(HOSTS[0]))
else:
    run_threads(3, Session, step, pause=0.01)
