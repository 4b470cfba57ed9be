"""Registers in redis. The argument is the host."""

import random

import registers
from harness import HOSTS, IS_FINAL, choose_maintenance, connect, maintain, receive_line, run_threads

COMPARE_AND_SET = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('set', KEYS[1], ARGV[2]) end"
MAINTENANCE = choose_maintenance(["BGREWRITEAOF", "BGSAVE"])


class Session:
    def __init__(self, host: str) -> None:
        self.connection = connect(host, 6379)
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

    def read(self, key: str) -> bytes | None:
        return self.call(f"GET {key}")

    def write(self, key: str, value: bytes) -> None:
        self.call(f"SET {key} {value.decode()}")

    def delete(self, key: str) -> None:
        self.call(f"DEL {key}")

    def compare_and_set(self, key: str, old: bytes, new: bytes) -> bool:
        return self.call(f'EVAL "{COMPARE_AND_SET}" 1 {key} {old.decode()} {new.decode()}') is not None


def step(session: Session) -> None:
    if random.random() < 0.01:
        maintain(MAINTENANCE, session.call)
    else:
        registers.random_operation(session)


if IS_FINAL:
    registers.read_all(Session(HOSTS[0]))
else:
    run_threads(3, Session, step, pause=0.01)
