"""A key-value server on DuckDB: one table, in autocommit mode. A commit fsyncs the WAL."""

import random
import threading
import time
import traceback
from typing import Any

import duckdb  # type: ignore[import-not-found]
import resp


class Store:
    def __init__(self) -> None:
        settings = {"threads": "1", "checkpoint_threshold": random.choice(["16KB", "256KB", "16MB"])}
        self.connection = duckdb.connect("store.duckdb", config=settings)
        # A connection is not thread-safe, and concurrent writes of one row would conflict.
        self.lock = threading.Lock()
        self.query("CREATE TABLE IF NOT EXISTS store (key BLOB PRIMARY KEY, value BLOB)")

    def query(self, statement: str, *parameters: bytes) -> list[Any]:
        with self.lock:
            return list(self.connection.execute(statement, parameters).fetchall())

    def get(self, key: bytes) -> bytes | None:
        rows = self.query("SELECT value FROM store WHERE key = ?", key)
        return bytes(rows[0][0]) if rows else None

    def put(self, key: bytes, value: bytes) -> None:
        self.query("INSERT OR REPLACE INTO store VALUES (?, ?)", key, value)

    def delete(self, key: bytes) -> bool:
        return bool(self.query("DELETE FROM store WHERE key = ?", key)[0][0])

    def checkpoint_periodically(self) -> None:
        while True:
            time.sleep(random.uniform(0.2, 5))
            try:
                self.query("CHECKPOINT")
            except duckdb.Error:
                traceback.print_exc()


store = Store()
if random.random() < 0.5:
    threading.Thread(target=store.checkpoint_periodically, daemon=True).start()
resp.serve(store)
