#!/usr/bin/python3
"""Ships each order of a topic, and records the shipments on its own disk. Usage: consumer.py BROKERS"""

import json
import os
import sqlite3
import sys
import time

from confluent_kafka import Consumer, KafkaError  # type: ignore


def ship(database: sqlite3.Connection, order: str, offset: int) -> None:
    shipped = "SELECT 1 FROM shipments WHERE kafka_offset = ?"
    if os.environ["DEDUPLICATE"] == "yes" and database.execute(shipped, [offset]).fetchone():
        return
    database.execute("INSERT INTO shipments VALUES (?, ?)", [order, offset])
    print(f"shipped {order} from offset {offset}", flush=True)
    time.sleep(0.04)  # Stands for the rest of the handler.


def consume(database: sqlite3.Connection, stop_at_end: bool) -> None:
    consumer = Consumer(
        {
            "bootstrap.servers": sys.argv[1],
            "group.id": "shipping",
            # A static member gets its partitions back without waiting for its old session to expire.
            "group.instance.id": "shipping-1",
            "allow.auto.create.topics": True,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "enable.partition.eof": stop_at_end,
        }
    )
    consumer.subscribe(["orders"])
    while True:
        record = consumer.poll()
        if not record.error():
            ship(database, record.value().decode(), record.offset())
            # After a crash before this commit, the record is delivered again.
            consumer.commit(record, asynchronous=False)
        elif record.error().code() != KafkaError._PARTITION_EOF:
            print(record.error().str(), file=sys.stderr)
        elif record.partition() == 0:  # The producer uses no other.
            consumer.close()
            return


def log(kind: str, orders: list[str] | None) -> None:
    print(json.dumps({"type": kind, "process": 0, "f": "read", "key": "shipments", "value": orders}), flush=True)


def main() -> None:
    database = sqlite3.connect("shipments.db", isolation_level=None)
    database.execute("PRAGMA journal_mode = WAL")
    database.execute("CREATE TABLE IF NOT EXISTS shipments (order_id TEXT, kafka_offset INTEGER)")
    consume(database, stop_at_end=os.environ["WAVETANK_PHASE"] == "after")
    log("invoke", None)
    log("ok", [order for (order,) in database.execute("SELECT order_id FROM shipments")])


if __name__ == "__main__":
    main()
