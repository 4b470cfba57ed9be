"""A key-value server on ZODB: one BTree in a FileStorage, which fsyncs each commit."""

import random
import threading
import time
import traceback
from collections.abc import Callable
from typing import Any, TypeVar

import resp
from BTrees.OOBTree import OOBTree  # type: ignore[import-not-found]
from ZODB import DB  # type: ignore[import-not-found]
from ZODB.POSException import ConflictError  # type: ignore[import-not-found]

ATTEMPTS = 10

T = TypeVar("T")


class Store:
    def __init__(self) -> None:
        self.database = DB("store.fs", cache_size=random.choice([10, 400, 5000]))
        with self.database.transaction() as connection:
            if "values" not in connection.root():
                connection.root()["values"] = OOBTree()

    def transact(self, operation: Callable[[Any], T]) -> T:
        """Runs the operation on the tree, with a connection from the pool, and repeats it after a conflict."""
        attempts_left = ATTEMPTS
        while True:
            try:
                with self.database.transaction() as connection:
                    return operation(connection.root()["values"])
            except ConflictError:
                attempts_left -= 1
                if not attempts_left:
                    raise

    def get(self, key: bytes) -> bytes | None:
        value: bytes | None = self.transact(lambda tree: tree.get(key))
        return value

    def put(self, key: bytes, value: bytes) -> None:
        self.transact(lambda tree: tree.update({key: value}))

    def delete(self, key: bytes) -> bool:
        return self.transact(lambda tree: tree.pop(key, None)) is not None

    def pack_periodically(self) -> None:
        while True:
            time.sleep(random.uniform(0.2, 5))
            try:
                self.database.pack()
            except Exception:
                traceback.print_exc()


store = Store()
if random.random() < 0.5:
    threading.Thread(target=store.pack_periodically, daemon=True).start()
resp.serve(store)
