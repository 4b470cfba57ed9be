"""Keeps orders and notes in a journal of JSON lines."""

import json
import os
import signal
import threading
import time
from contextlib import suppress
from typing import Any

import bugs
import web

DIRECTORY = os.environ.get("DATA", "/data")
PATH = f"{DIRECTORY}/journal.jsonl"
STATE_PATH = f"{DIRECTORY}/state.json"
PID_PATH = f"{DIRECTORY}/archive.pid"
MAX_AGE_SECONDS = 300
lock = threading.Lock()
seen: set[tuple[str, str]] = set()


def contents() -> bytes:
    try:
        with open(PATH, "rb") as file:
            return file.read()
    except FileNotFoundError:
        return b""


def read(key: str) -> list[str]:
    values = []
    # What follows the last newline was never acknowledged, and neither were lines that a power loss damaged.
    for line in contents().split(b"\n")[:-1]:
        with suppress(ValueError, KeyError, TypeError):
            record = json.loads(line)
            if record["key"] == key:
                values.append(record["value"])
    # Senders repeat a delivery whose outcome they do not know.
    return list(dict.fromkeys(values))


class Journal:
    def __init__(self) -> None:
        self.file: int | None = None
        self.size = 0
        self.error: str | None = None

    def open(self) -> int:
        """Runs at the first append, so that the service can start on a full disk."""
        if self.file is None:
            self.size = contents().rfind(b"\n") + 1
            self.file = os.open(PATH, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
            try:
                directory = os.open(DIRECTORY, os.O_RDONLY)
                try:
                    os.fsync(directory)
                finally:
                    os.close(directory)
            except OSError:
                file, self.file = self.file, None
                os.close(file)
                raise
        return self.file

    def append(self, data: bytes) -> None:
        if self.error:
            raise OSError(self.error)
        try:
            self.write(data)
        except OSError as error:
            # Otherwise the next append tries the disk again.
            if bugs.KEEP_WRITE_ERROR:
                self.error = str(error)
            raise

    def write(self, data: bytes) -> None:
        file = self.open()
        # A failed append or a crash can leave half a line, which would swallow the next record.
        if not bugs.KEEP_TORN_TAIL and os.fstat(file).st_size != self.size:
            os.ftruncate(file, self.size)
        written = 0
        while written < len(data):
            written += os.write(file, data[written:])
        if not bugs.SKIP_SYNC:
            os.fsync(file)
        self.size += len(data)


class Tally:
    """The number of records in the journal, for GET /tally."""

    def __init__(self) -> None:
        self.records = 0
        if bugs.REWRITE_IN_PLACE:
            with suppress(FileNotFoundError), open(STATE_PATH) as file:
                self.records = json.load(file)["records"]

    def add(self, count: int) -> None:
        if bugs.REWRITE_IN_PLACE:
            self.records += count
            with open(STATE_PATH, "w") as file:
                json.dump({"records": self.records}, file)

    def read(self) -> int:
        # Counting the journal needs no second file that could be damaged.
        return self.records if bugs.REWRITE_IN_PLACE else contents().count(b"\n")


journal = Journal()
tally = Tally()


def unwrap(delivery: dict[str, Any]) -> list[str]:
    """Refuses an old delivery, which could be a replay."""
    if time.time() - delivery["stamp"] > MAX_AGE_SECONDS:
        raise PermissionError("the delivery is too old")
    return list(delivery["values"])


def route(method: str, path: str, body: Any) -> object:
    if (method, path) == ("GET", "/tally"):
        return tally.read()
    if path not in {"/orders", "/notes"}:
        raise LookupError(path)
    key = path[1:]
    with lock:
        if method == "GET":
            return read(key)
        if bugs.STAMP_ONCE and key == "orders":
            body = unwrap(body)
        if bugs.MARK_SEEN_FIRST:
            body = [value for value in body if (key, value) not in seen]
            seen.update((key, value) for value in body)
        journal.append("".join(json.dumps({"key": key, "value": value}) + "\n" for value in body).encode())
        tally.add(len(body))
    return "stored"


def remove_pid_file_and_exit(*_: object) -> None:
    with suppress(OSError):
        os.remove(PID_PATH)
    os._exit(0)


def claim_pid_file() -> None:
    with suppress(OSError, ValueError), open(PID_PATH) as file:
        pid = int(file.read())
        os.kill(pid, 0)  # Fails unless a process has this number.
        raise SystemExit(f"process {pid} holds {PID_PATH}")
    signal.signal(signal.SIGTERM, remove_pid_file_and_exit)
    with suppress(OSError), open(PID_PATH, "w") as file:
        file.write(str(os.getpid()))


if __name__ == "__main__":
    web.exit_on_sigterm()
    if bugs.TRUST_PID_FILE:
        claim_pid_file()
    web.serve("archive", route)
