"""A replicated key-value store on PySyncObj. Usage: `server ID HOST,HOST,...`, with ids from 1.

Reads go through the log like writes, since the library has no other linearizable read.

PySyncObj never calls fsync, so its files survive a kill but not a power loss. This server therefore saves a copy of
them atomically before each message that it sends, and restores that copy after a reboot. To the library, a power loss
then looks like a kill.
"""

import importlib
import marshal
import os
import queue
import random
import shutil
import sys
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any, NoReturn

import resp

# With an import statement, mypy would take this file for the library.
library: Any = importlib.import_module("pysyncobj")
transport: Any = importlib.import_module("pysyncobj.transport")

PORT = 7001
REQUEST_TIMEOUT_SECONDS = 1
TICK_SECONDS = 0.05
CHUNK_BYTES = 2**16
JOURNAL = "raft/journal"
DUMP = "raft/dump"


def read_if_present(path: str) -> bytes | None:
    """This runs for each message, so it avoids the extra syscalls of `open`."""
    try:
        descriptor = os.open(path, os.O_RDONLY)
    except FileNotFoundError:
        return None
    chunks = [os.read(descriptor, CHUNK_BYTES)]
    while len(chunks[-1]) == CHUNK_BYTES:
        chunks.append(os.read(descriptor, CHUNK_BYTES))
    os.close(descriptor)
    return b"".join(chunks)


class Checkpoint:
    """A durable copy of the library's files."""

    def __init__(self) -> None:
        self.saved: dict[str, bytes | None] = {}
        self.directory = os.open(".", os.O_RDONLY)
        boot_id = Path("/proc/sys/kernel/random/boot_id").read_bytes()
        if read_if_present("raft/boot_id") == boot_id:
            return
        shutil.rmtree("raft", ignore_errors=True)
        os.mkdir("raft")
        if checkpoint := read_if_present("checkpoint"):
            for path, content in marshal.loads(checkpoint).items():
                if content is not None:
                    Path(path).write_bytes(content)
        Path("raft/boot_id").write_bytes(boot_id)

    def save(self) -> None:
        files = {path: read_if_present(path) for path in [JOURNAL, JOURNAL + ".meta", DUMP]}
        if files == self.saved:
            return
        with open("checkpoint.tmp", "wb", buffering=CHUNK_BYTES) as file:
            file.write(marshal.dumps(files))
            file.flush()
            os.fsync(file.fileno())
        os.rename("checkpoint.tmp", "checkpoint")
        os.fsync(self.directory)
        self.saved = files


class Map(library.SyncObjConsumer):  # type: ignore[misc]
    def __init__(self) -> None:
        super().__init__()
        self.values: dict[bytes, bytes] = {}

    @library.replicated  # type: ignore[untyped-decorator]
    def get(self, key: bytes) -> bytes | None:
        return self.values.get(key)

    @library.replicated  # type: ignore[untyped-decorator]
    def put(self, key: bytes, value: bytes) -> None:
        self.values[key] = value

    @library.replicated  # type: ignore[untyped-decorator]
    def delete(self, key: bytes) -> bool:
        return self.values.pop(key, None) is not None


def commit(method: Callable[..., None], *arguments: bytes) -> Any:
    """Returns the result of a replicated method once this member has applied it."""
    outcomes: queue.SimpleQueue[tuple[Any, int | None]] = queue.SimpleQueue()
    method(*arguments, callback=lambda result, reason: outcomes.put((result, reason)))
    try:
        result, reason = outcomes.get(timeout=REQUEST_TIMEOUT_SECONDS)
    except queue.Empty:
        result = reason = None
    if reason == library.FAIL_REASON.MISSING_LEADER:
        raise RuntimeError("there is no leader")
    if reason != library.FAIL_REASON.SUCCESS:
        # An error reply would say that the command has no effect. This ends the thread and closes its connection.
        raise SystemExit
    return result


class Store:
    def __init__(self, replica: Map) -> None:
        self.replica = replica

    def get(self, key: bytes) -> bytes | None:
        value: bytes | None = commit(self.replica.get, key)
        return value

    def put(self, key: bytes, value: bytes) -> None:
        commit(self.replica.put, key, value)

    def delete(self, key: bytes) -> bool:
        return bool(commit(self.replica.delete, key))


def sample_settings() -> dict[str, Any]:
    return {
        "appendEntriesUseBatch": random.choice([True, False]),
        "appendEntriesBatchSizeBytes": random.choice([2**12, 2**16]),
        "logCompactionMinEntries": random.choice([20, 100, 5000]),
        "logCompactionBatchSize": random.choice([256, 2**12, 2**16]),
        "useFork": random.choice([True, False]),
    }


def create_member(address: str, addresses: list[str], replica: Map, checkpoint: Checkpoint) -> Any:
    class DurableTransport(transport.TCPTransport):  # type: ignore[misc]
        def send(self, node: Any, message: Any) -> Any:
            checkpoint.save()
            return super().send(node, message)

    settings = sample_settings()
    print(settings, flush=True)
    conf = library.SyncObjConf(
        autoTick=False,
        bindAddress=address,
        journalFile=JOURNAL,
        fullDumpFile=DUMP,
        appendEntriesPeriod=0.05,
        raftMinTimeout=0.2,
        raftMaxTimeout=0.5,
        connectionTimeout=1.5,
        connectionRetryTime=0.2,
        leaderFallbackTimeout=2,
        commandsWaitLeader=False,
        **settings,
    )
    others = [other for other in addresses if other != address]
    return library.SyncObj(address, others, conf, consumers=[replica], transportClass=DurableTransport)


def run(member: Any) -> NoReturn:
    """Runs the library's event loop, with maintenance between ticks."""
    names = [name for name in ["forceLogCompaction", "transferLeadership"] if random.random() < 0.5]
    maintenance = [getattr(member, name) for name in names if hasattr(member, name)]
    next_maintenance = time.monotonic() + random.uniform(0.5, 4)
    while True:
        member.doTick(TICK_SECONDS)
        if maintenance and time.monotonic() > next_maintenance:
            random.choice(maintenance)()
            next_maintenance = time.monotonic() + random.uniform(0.5, 4)


def main() -> None:
    addresses = [f"{host}:{PORT}" for host in sys.argv[2].split(",")]
    replica = Map()
    member = create_member(addresses[int(sys.argv[1]) - 1], addresses, replica, Checkpoint())
    threading.Thread(target=resp.serve, args=(Store(replica),), daemon=True).start()
    try:
        run(member)
    except Exception as error:
        traceback.print_exc()
        # A report quotes one line of a program that exits.
        function = traceback.extract_tb(error.__traceback__)[-1].name
        print(f"fatal error: {error!r} in {function}", file=sys.stderr, flush=True)
        os._exit(1)


if __name__ == "__main__":
    main()
