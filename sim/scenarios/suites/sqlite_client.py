"""List-append transactions in SQLite. Arguments: the host, and optionally `setup`."""

import json
import random
import sys
from typing import Any

import lists
from harness import HOSTS, IS_FINAL, Rejected, choose_maintenance, connect, maintain, receive_line, report, run_threads

PASSIVE, *CHECKPOINTS = [f"PRAGMA wal_checkpoint({mode})" for mode in ["passive", "full", "restart", "truncate"]]
# A passive checkpoint is the usual one, and the only one that runs beside a writer.
MAINTENANCE = choose_maintenance([*[PASSIVE] * 12, *CHECKPOINTS, "VACUUM", "REINDEX", "PRAGMA integrity_check"])
MAINTENANCE_CHANCE = random.choice([0.02, 0.1, 0.3])


class Session:
    def __init__(self, host: str) -> None:
        self.connection = connect(host, 7000)
        self.buffer = bytearray()

    def begin(self) -> None:
        self.execute(random.choice(["BEGIN", "BEGIN IMMEDIATE"]))

    def execute(self, sql: str) -> list[list[Any]]:
        self.connection.sendall(sql.encode() + b"\n")
        response = json.loads(receive_line(self.connection, self.buffer))
        error = response.get("error", "")
        if error.startswith("SQLITE_BUSY"):
            raise Rejected(response["text"])
        if error.startswith(("SQLITE_CORRUPT", "SQLITE_NOTADB")):
            report("always", False, "SQLite finds no corruption", response["text"])
        if error and sql != "ROLLBACK":
            raise OSError(response["text"])
        rows: list[list[Any]] = response.get("rows", [])
        return rows


def perform(session: Session, command: str) -> None:
    rows = session.execute(command)
    if command == "PRAGMA integrity_check":
        report("always", rows == [["ok"]], "SQLite finds no corruption", rows)


def step(session: Session) -> None:
    if random.random() < MAINTENANCE_CHANCE:
        maintain(MAINTENANCE, lambda command: perform(session, command))
    else:
        lists.random_transaction(session, savepoint_chance=0.03, pause_chance=0.01)


if sys.argv[2:] == ["setup"]:
    Session(HOSTS[0]).execute("CREATE TABLE IF NOT EXISTS lists (k int PRIMARY KEY, v text)")
elif IS_FINAL:
    lists.read_all(Session(HOSTS[0]))
    perform(Session(HOSTS[0]), "PRAGMA integrity_check")
else:
    run_threads(random.choice([2, 4]), Session, step, pause=0.004)
