"""List-append transactions in PostgreSQL. Arguments: the host, and optionally `setup FILLFACTOR PADDING`."""

import random
import struct
import sys
import threading
from typing import Any

import lists
from harness import HOSTS, IS_FINAL, Rejected, choose_maintenance, connect, maintain, receive, report, run_threads

# The SQLSTATEs of a serialization failure, a deadlock and a duplicate key.
CONFLICTS = ["40001", "40P01", "23505"]
# The SQLSTATEs of corrupt data and of a corrupt index.
CORRUPTION = ["XX001", "XX002"]
INTERNAL_ERROR = "XX000"
# The messages with that SQLSTATE that only pass on an injected error.
AFTER_DISK_ERROR = ("checkpoint request failed", "could not write init file")
MAINTENANCE = choose_maintenance(["CHECKPOINT", "VACUUM lists", "CREATE INDEX CONCURRENTLY extra ON lists (k)"])
MAINTENANCE_CHANCE = random.choice([0.02, 0.1, 0.3])
SAVEPOINT_CHANCE = random.choice([0, 0.01])
# The size of the rows, with negative keys, that the table has before the load.
COLD_BYTES = 1 << 20
# Pauses make transactions overlap, which tests isolation. But an open snapshot keeps PostgreSQL from removing dead rows
# during maintenance, so the other mixes have none. Those think longer, because transactions take most of the CPU time.
THREAD_COUNT, THINK_SECONDS, PAUSE_CHANCE = random.choice([(6, 0.005, 0.2), (6, 0.025, 0), (3, 0.01, 0)])

maintenance_lock = threading.Lock()


class Session:
    """The simple query protocol: postgresql.org/docs/current/protocol-flow.html."""

    def __init__(self, host: str) -> None:
        self.connection = connect(host, 5432)
        self.buffer = bytearray()
        self.exchange(b"", struct.pack(">I", 3 << 16) + b"user\0user\0database\0postgres\0\0")

    def begin(self) -> None:
        self.execute("BEGIN ISOLATION LEVEL SERIALIZABLE")

    def execute(self, sql: str) -> list[list[Any]]:
        return self.exchange(b"Q", sql.encode() + b"\0")

    def exchange(self, kind: bytes, body: bytes) -> list[list[Any]]:
        self.connection.sendall(kind + struct.pack(">I", len(body) + 4) + body)
        rows = []
        conflict = None
        while kind != b"Z":
            kind, length = struct.unpack(">cI", receive(self.connection, self.buffer, 5))
            body = receive(self.connection, self.buffer, length - 4)
            if kind == b"D":
                rows.append(parse_row(body))
            elif kind == b"E":
                fields = {field[0]: field[1:] for field in body.decode().split("\0") if field}
                if fields["C"] in CORRUPTION:
                    report("always", False, "PostgreSQL finds no corruption", fields["M"])
                if fields["C"] == INTERNAL_ERROR and not fields["M"].startswith(AFTER_DISK_ERROR):
                    report("always", False, "PostgreSQL has no internal error", fields["M"])
                if fields["C"] not in CONFLICTS:
                    raise OSError(fields["M"])
                conflict = fields["M"]
        if conflict:
            raise Rejected(conflict)
        return rows


def parse_row(body: bytes) -> list[str]:
    columns = []
    offset = 2
    while offset < len(body):
        length = max(0, struct.unpack_from(">i", body, offset)[0])
        columns.append(body[offset + 4 : offset + 4 + length].decode())
        offset += 4 + length
    return columns


def check_index(session: Session, index: str) -> None:
    """From version 11 on, amcheck also verifies that the index has every row."""
    has_heap_check = int(session.execute("SHOW server_version_num")[0][0]) >= 110000
    session.execute(f"SELECT bt_index_check('{index}'{', true' if has_heap_check else ''})")
    report("always", True, "PostgreSQL finds no corruption")


def perform(session: Session, command: str) -> None:
    builds_index = command.startswith("CREATE")
    if builds_index:
        session.execute("DROP INDEX CONCURRENTLY IF EXISTS extra")
    session.execute(command)
    if builds_index:
        check_index(session, "extra")


def step(session: Session) -> None:
    if random.random() < MAINTENANCE_CHANCE and maintenance_lock.acquire(blocking=False):
        try:
            maintain(MAINTENANCE, lambda command: perform(session, command))
        finally:
            maintenance_lock.release()
    else:
        lists.random_transaction(session, SAVEPOINT_CHANCE, PAUSE_CHANCE)


def set_up(session: Session, fillfactor: str, padding: str) -> None:
    # Recovery fsyncs every file, and the templates have two thirds of them.
    session.execute("UPDATE pg_database SET datistemplate = false")
    for template in ["template0", "template1"]:
        session.execute(f"DROP DATABASE IF EXISTS {template}")
    columns = f"k int PRIMARY KEY, v text, padding text DEFAULT repeat('x', {padding})"
    session.execute(f"CREATE EXTENSION amcheck; CREATE TABLE lists ({columns}) WITH (fillfactor = {fillfactor})")
    # A scan of a table that fits the cache takes no virtual time, so no transaction could run during it.
    while int(session.execute("SELECT pg_relation_size('lists')")[0][0]) < COLD_BYTES:
        keys = "(SELECT coalesce(min(k), 0) FROM lists) - generate_series(1, 50)"
        session.execute(f"INSERT INTO lists SELECT {keys}, '', repeat('x', 1500)")
    # Otherwise the catalogs, which the load hardly changes, would get most of the failed fsyncs.
    session.execute("CHECKPOINT")


if sys.argv[2:3] == ["setup"]:
    set_up(Session(HOSTS[0]), *sys.argv[3:])
elif IS_FINAL:
    lists.read_all(Session(HOSTS[0]))
    check_index(Session(HOSTS[0]), "lists_pkey")
else:
    run_threads(THREAD_COUNT, Session, step, THINK_SECONDS)
