"""Registers in redis. The argument is the host."""

import random

import inspection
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
        return self.receive_reply()

    def call_many(self, commands: list[str]) -> list[bytes | None]:
        self.connection.sendall("".join(command + "\r\n" for command in commands).encode())
        return [self.receive_reply() for _ in commands]

    def receive_reply(self) -> bytes | None:
        reply = receive_line(self.connection, self.buffer)
        if reply.startswith(b"-"):
            raise OSError(reply.decode())
        if reply == b"$-1":
            return None
        return receive_line(self.connection, self.buffer) if reply.startswith(b"$") else reply

    def read(self, key: str) -> bytes | None:
        return self.call(f"GET {key}")

    def write(self, key: str, value: bytes) -> None:
        self.write_many({key: value})

    def read_many(self, keys: list[str]) -> dict[str, bytes | None]:
        return dict(zip(keys, self.call_many([f"GET {key}" for key in keys]), strict=True))

    def write_many(self, values: dict[str, bytes]) -> None:
        # An APPEND that is applied twice, as by a replay of the log, leaves a damaged value. A SET would hide that.
        verbs = {key: "APPEND" if key.startswith(registers.ONCE_PREFIX) else "SET" for key in values}
        self.call_many([f"{verbs[key]} {key} {value.decode()}" for key, value in values.items()])

    def delete(self, key: str) -> None:
        self.call(f"DEL {key}")

    def compare_and_set(self, key: str, old: bytes, new: bytes) -> bool:
        return self.call(f'EVAL "{COMPARE_AND_SET}" 1 {key} {old.decode()} {new.decode()}') is not None


workload = registers.Workload(Session)


def step(session: Session) -> None:
    if random.random() < 0.01:
        maintain(MAINTENANCE, session.call)
    else:
        workload.step(session, HOSTS[0])


def read_registers(host: str) -> None:
    registers.read_all_in_batch(Session(host))


if IS_FINAL:
    read_registers(HOSTS[0])
else:
    inspection.schedule(
        after_heal=lambda: inspection.on_every_host(read_registers),
        in_gap=lambda: inspection.on_reachable_hosts(read_registers),
    )
    workload.start_readers()
    run_threads(3, Session, step, pause=0.01)
