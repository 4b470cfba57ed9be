"""Creates znodes in ZooKeeper. The argument lists the hosts. Message layouts: zookeeper.jute."""

import itertools
import random
import struct

import harness
import inspection
from harness import HOSTS, IS_FINAL, connect, maintain, receive, record, run_threads, unique_values

MAINTENANCE = harness.choose_maintenance(["reconfig", "change_role"])
DATA_BYTES_MAX = random.choice([0, 0, 1000, 20000])
CREATE, SYNC, GET_CHILDREN_AND_STAT, RECONFIG = 1, 9, 12, 16
ALL_PERMISSIONS = 31
SESSION_TIMEOUT_MS = 4000


def string(text: str) -> bytes:
    return struct.pack(">i", len(text)) + text.encode()


class Session:
    def __init__(self, host: str) -> None:
        self.connection = connect(host, 2181)
        self.buffer = bytearray()
        self.request_ids = itertools.count(1)
        self.exchange(struct.pack(">iqiq", 0, 0, SESSION_TIMEOUT_MS, 0) + string("\0" * 16))

    def exchange(self, request: bytes) -> bytes:
        self.connection.sendall(struct.pack(">i", len(request)) + request)
        (length,) = struct.unpack(">i", receive(self.connection, self.buffer, 4))
        return receive(self.connection, self.buffer, length)

    def call(self, operation: int, body: bytes) -> bytes:
        reply = self.exchange(struct.pack(">ii", next(self.request_ids), operation) + body)
        _, _, error = struct.unpack_from(">iqi", reply)
        if error:
            raise OSError(f"error {error}")
        return reply[16:]

    def create(self, value: int) -> int:
        acl = struct.pack(">ii", 1, ALL_PERMISSIONS) + string("world") + string("anyone")
        data = string("x" * random.randint(0, DATA_BYTES_MAX))
        self.call(CREATE, string(f"/{value}") + data + acl + struct.pack(">i", 0))
        return value

    def reconfigure(self, roles: list[str]) -> None:
        """Commits a new version of the configuration for each role, in which one member joins again."""
        host = random.choice(HOSTS)
        for role in roles:
            joining = string(f"server.{host[1:]}={host}:2888:3888:{role};2181")
            self.call(RECONFIG, joining + struct.pack(">iiq", -1, -1, -1))

    def read_all(self) -> list[int]:
        self.call(SYNC, string("/"))
        return sorted(self.replica()[1])

    def replica(self) -> tuple[int, set[int]]:
        """The zxid that last changed the root's children, and those children, as this server has them."""
        reply = self.call(GET_CHILDREN_AND_STAT, string("/") + b"\0")
        names = []
        offset = 4
        for _ in range(struct.unpack_from(">i", reply)[0]):
            (length,) = struct.unpack_from(">i", reply, offset)
            names.append(reply[offset + 4 : offset + 4 + length])
            offset += 4 + length
        (pzxid,) = struct.unpack(">q", reply[-8:])
        return pzxid, {int(name) for name in names if name.isdigit()}


def step(session: Session) -> None:
    if random.random() < 0.005:
        roles = {"reconfig": ["participant"], "change_role": ["observer", "participant"]}
        maintain(MAINTENANCE, lambda name: session.reconfigure(roles[name]))
    else:
        value = next(unique_values)
        record("add", None, value, lambda: session.create(value))
        inspection.acknowledge(value)


def inspect_after_heal() -> None:
    # A deposed leader may still answer a sync, so a read need not be fresh at the first try.
    inspection.await_acknowledged(lambda: inspection.on_every_host(lambda host: Session(host).read_all()))
    inspection.await_agreement(lambda host: set(Session(host).read_all()))


def inspect_in_gap() -> None:
    inspection.compare_at_same_position(lambda host: Session(host).replica())


if IS_FINAL:
    for host in HOSTS:
        record("read", None, None, Session(host).read_all)
    harness.compare_replicas(lambda host: set(Session(host).read_all()))
else:
    inspection.schedule(inspect_after_heal, inspect_in_gap)
    run_threads(3, Session, step, pause=0.05)
