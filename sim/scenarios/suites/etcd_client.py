"""Registers in etcd. The field numbers are those of etcd's rpc.proto.

Arguments: the hosts, the size of a bulk load, and the chance of a maintenance operation.
"""

import random
import sys
import time

import registers
from grpc_wire import Channel, Message, decode, decode_fields, encode
from harness import HOSTS, IS_FINAL, RUN, choose_maintenance, compare_replicas, maintain, run_threads

MAINTENANCE = choose_maintenance(["compact", "defragment", "move_leader", "change_members"])
BULK_BATCH = 250
bulk_batches = [] if RUN else list(range(int(sys.argv[2]) // BULK_BATCH))
bulk_start = time.monotonic() + random.uniform(0, 5)


class Session:
    def __init__(self, host: str) -> None:
        self.channel = Channel(host, 2379)

    def call(self, method: str, request: Message) -> Message:
        return self.channel.call("/etcdserverpb." + method, request)

    def read(self, key: str) -> bytes | None:
        response = self.call("KV/Range", {1: key.encode()})
        value = decode(response[2]).get(5, b"") if 2 in response else None
        assert not isinstance(value, int)
        return value

    def write(self, key: str, value: bytes) -> None:
        self.call("KV/Put", {1: key.encode(), 2: value})

    def delete(self, key: str) -> None:
        self.call("KV/DeleteRange", {1: key.encode()})

    def compare_and_set(self, key: str, old: bytes, new: bytes) -> bool:
        value_equals = encode({2: 3, 3: key.encode(), 7: old})
        put = encode({2: encode({1: key.encode(), 2: new})})
        return self.call("KV/Txn", {1: value_equals, 2: put}).get(2) == 1

    def state(self) -> dict[str, object]:
        """A linearizable count of all keys."""
        response = self.call("KV/Range", {1: b"\0", 2: b"\0", 9: 1})
        return {"revision": decode(response[1])[3], "keys": response.get(4, 0)}

    def compact(self) -> None:
        header = decode(self.call("KV/Range", {1: b"a"})[1])
        self.call("KV/Compact", {1: header[3]})

    def defragment(self) -> None:
        self.call("Maintenance/Defragment", {})

    def move_leader(self) -> None:
        """Fails unless this member is the leader."""
        header = decode(Session(random.choice(HOSTS)).call("Maintenance/Status", {})[1])
        self.call("Maintenance/MoveLeader", {1: header[2]})

    def change_members(self) -> None:
        """Adds a learner that never starts, or removes it."""
        listed = decode_fields(self.channel.call_many("/etcdserverpb.Cluster/MemberList", [{}])[0])
        members = [decode(member) for field, member in listed if field == 2]
        learners = [member[1] for member in members if member.get(5)]
        if learners:
            self.call("Cluster/MemberRemove", {1: learners[0]})
        else:
            self.call("Cluster/MemberAdd", {1: f"http://{HOSTS[0]}:2381".encode(), 2: 1})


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
    compare_replicas(lambda host: Session(host).state())
else:
    run_threads(6, Session, step, pause=0.06)
