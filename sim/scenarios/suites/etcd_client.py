"""Registers and leases in etcd. The field numbers are those of etcd's rpc.proto.

Arguments: the hosts, the size of a bulk load, and the chance of a maintenance operation.
"""

import random
import sys
import time
import zlib

import etcd_leases
import inspection
import registers
from grpc_wire import Channel, Message, decode, decode_fields, encode
from harness import HOSTS, IS_FINAL, RUN, choose_maintenance, compare_replicas, maintain, report, run_threads

MAINTENANCE = choose_maintenance(["compact", "defragment", "move_leader", "change_members"])
BULK_BATCH = 250
bulk_batches = [] if RUN else list(range(int(sys.argv[2]) // BULK_BATCH))
bulk_start = time.monotonic() + random.uniform(0, 5)
# The revision that each host first reported for each value. Hosts that differ are left to the comparison of replicas.
revisions: dict[tuple[str, bytes], int | bytes] = {}


def note_revision(host: str, value: bytes, revision: int | bytes) -> None:
    name = value.partition(b".")[0]
    first = revisions.setdefault((host, name), revision)
    if first != revision:
        report("always", False, "a write is applied once", {"value": name.decode(), "revisions": [first, revision]})


def checked_value(host: str, pair: Message) -> bytes:
    """Returns the value of a register's KeyValue. Only its metadata shows a put that was applied twice."""
    key = pair[1]
    value = pair.get(5, b"")
    assert isinstance(key, bytes) and isinstance(value, bytes)
    if key.startswith(registers.ONCE_PREFIX.encode()) and pair[4] != 1:
        report("always", False, "a write is applied once", {"key": key.decode(), "version": pair[4]})
    note_revision(host, value, pair[3])
    return value


def describe(pair: Message) -> str:
    key = pair[1]
    value = pair.get(5, b"")
    assert isinstance(key, bytes) and isinstance(value, bytes)
    metadata = f"created {pair[2]!r} modified {pair[3]!r} version {pair[4]!r} lease {pair.get(6, 0)!r}"
    return f"{key.decode()} crc {zlib.crc32(value):x} {metadata}"


class Session:
    def __init__(self, host: str) -> None:
        self.host = host
        self.channel = Channel(host, 2379)

    def call(self, method: str, request: Message) -> Message:
        return self.channel.call("/etcdserverpb." + method, request)

    def read(self, key: str) -> bytes | None:
        response = self.call("KV/Range", {1: key.encode()})
        return checked_value(self.host, decode(response[2])) if 2 in response else None

    def scan(self, start: bytes, end: bytes, is_serializable: bool = False) -> tuple[int, list[Message]]:
        """Returns the revision and the KeyValues of a range. Either kind of read uses the member's own store."""
        request: Message = {1: start, 2: end, 7: int(is_serializable)}
        fields = decode_fields(self.channel.call_many("/etcdserverpb.KV/Range", [request])[0])
        revision = decode(dict(fields)[1])[3]
        assert isinstance(revision, int)
        return revision, [decode(pair) for field, pair in fields if field == 2]

    def read_many(self, keys: list[str]) -> dict[str, bytes | None]:
        pairs = {pair[1]: pair for pair in self.scan(b"\0", b"\0")[1]}
        return {key: checked_value(self.host, pair) if (pair := pairs.get(key.encode())) else None for key in keys}

    def write(self, key: str, value: bytes) -> None:
        self.write_many({key: value})

    def write_many(self, values: dict[str, bytes]) -> None:
        requests: list[Message] = [{1: key.encode(), 2: value} for key, value in values.items()]
        responses = self.channel.call_many("/etcdserverpb.KV/Put", requests)
        for value, response in zip(values.values(), responses, strict=True):
            note_revision(self.host, value, decode(decode(response)[1])[3])

    def delete(self, key: str) -> None:
        self.call("KV/DeleteRange", {1: key.encode()})

    def compare_and_set(self, key: str, old: bytes, new: bytes) -> bool:
        value_equals = encode({2: 3, 3: key.encode(), 7: old})
        put = encode({2: encode({1: key.encode(), 2: new})})
        return self.call("KV/Txn", {1: value_equals, 2: put}).get(2) == 1

    def replica(self, is_serializable: bool) -> tuple[int, set[str]]:
        """The member's revision and keys. HashKV would also depend on how far the member has got with a compaction."""
        revision, pairs = self.scan(b"\0", b"\0", is_serializable)
        return revision, set(map(describe, pairs))

    def state(self) -> set[str]:
        """The member's revision, keys and leases, once it has applied all that was committed."""
        revision, keys = self.replica(is_serializable=False)
        fields = decode_fields(self.channel.call_many("/etcdserverpb.Lease/LeaseLeases", [{}])[0])
        leases = {f"lease {decode(lease)[1]!r}" for field, lease in fields if field == 2}
        # The parenthesis sorts the revision first in a report.
        return {f"(revision {revision})", *keys, *leases}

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


workload = registers.Workload(Session)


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
    elif random.random() < etcd_leases.CHANCE:
        etcd_leases.random_operation(session)
    else:
        workload.step(session, session.host)


def read_registers(host: str) -> None:
    registers.read_all_in_batch(Session(host))


def inspect_after_heal() -> None:
    inspection.on_every_host(read_registers)
    inspection.await_agreement(lambda host: Session(host).state())
    etcd_leases.await_expiry(Session)


def inspect_in_gap() -> None:
    inspection.compare_at_same_position(lambda host: Session(host).replica(is_serializable=True))
    inspection.on_reachable_hosts(read_registers)


if IS_FINAL:
    for host in HOSTS:
        read_registers(host)
    compare_replicas(lambda host: Session(host).state())
    etcd_leases.await_expiry(Session)
else:
    inspection.schedule(inspect_after_heal, inspect_in_gap)
    workload.start_readers()
    run_threads(6, Session, step, pause=0.06)
