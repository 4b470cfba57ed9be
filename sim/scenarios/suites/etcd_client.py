"""Registers in etcd. The field numbers are those of etcd's rpc.proto.

Arguments: the hosts, the size of a bulk load, and the chance of a maintenance operation.
"""

import random
import sys
import time

import registers
from grpc_wire import Channel, Message, decode, encode
from harness import HOSTS, IS_FINAL, RUN, choose_maintenance, maintain, run_threads

MAINTENANCE = choose_maintenance(["compact", "defragment", "move_leader"])
BULK_BATCH = 250
bulk_batches = [] if RUN else list(range(int(sys.argv[2]) // BULK_BATCH))
bulk_start = time.monotonic() + random.uniform(0, 5)


class Session:
    def __init__(self, host: str) -> None:
        self.channel = Channel(host, 2379, timeout=1)

    def call(self, method: str, request: Message) -> Message:
        return self.channel.call("/etcdserverpb." + method, request)

    def read(self, key: str) -> int | None:
        response = self.call("KV/Range", {1: key.encode()})
        return int(decode(response[2])[5]) if 2 in response else None

    def write(self, key: str, value: int) -> None:
        self.call("KV/Put", {1: key.encode(), 2: b"%d" % value})

    def compare_and_set(self, key: str, old: int, new: int) -> bool:
        value_equals = encode({2: 3, 3: key.encode(), 7: b"%d" % old})
        put = encode({2: encode({1: key.encode(), 2: b"%d" % new})})
        return self.call("KV/Txn", {1: value_equals, 2: put}).get(2) == 1

    def compact(self) -> None:
        header = decode(self.call("KV/Range", {1: b"a"})[1])
        self.call("KV/Compact", {1: header[3]})

    def defragment(self) -> None:
        self.call("Maintenance/Defragment", {})

    def move_leader(self) -> None:
        """Fails unless this member is the leader."""
        header = decode(Session(random.choice(HOSTS)).call("Maintenance/Status", {})[1])
        self.call("Maintenance/MoveLeader", {1: header[2]})


def step(session: Session) -> None:
    if bulk_batches and time.monotonic() > bulk_start:
        batch = bulk_batches.pop()
        try:
            session.channel.call_many("/etcdserverpb.KV/Put", [{1: b"bulk"}] * BULK_BATCH)
        except OSError:
            bulk_batches.append(batch)
            raise
    elif random.random() < float(sys.argv[3]):
        maintain(MAINTENANCE, lambda name: getattr(session, name)())
    else:
        registers.random_operation(session)


if IS_FINAL:
    for host in HOSTS:
        registers.read_all(Session(host))
else:
    run_threads(6, Session, step, pause=0.06)
