"""A key-value server on py-lmdb. By default, a commit fsyncs its data and then the meta page."""

import lmdb  # type: ignore[import-not-found]
import resp


class Store:
    def __init__(self) -> None:
        self.environment = lmdb.open("store", map_size=1 << 30)
        # Frees the reader slots of a killed process.
        self.environment.reader_check()

    def get(self, key: bytes) -> bytes | None:
        with self.environment.begin() as transaction:
            value: bytes | None = transaction.get(key)
            return value

    def put(self, key: bytes, value: bytes) -> None:
        with self.environment.begin(write=True) as transaction:
            transaction.put(key, value)

    def delete(self, key: bytes) -> bool:
        with self.environment.begin(write=True) as transaction:
            return bool(transaction.delete(key))


resp.serve(Store())
