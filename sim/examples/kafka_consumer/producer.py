#!/usr/bin/python3
"""Produces 50 orders, each as an `add` to the set of shipments. Usage: producer.py BROKERS"""

import json
import os
import sys
import time
from typing import Any

from confluent_kafka import Producer  # type: ignore


def log(kind: str, order: str) -> None:
    print(json.dumps({"type": kind, "process": 0, "f": "add", "key": "shipments", "value": order}), flush=True)


def on_delivery(error: object, record: Any) -> None:
    log("info" if error else "ok", record.value().decode())


def main() -> None:
    # Idempotence keeps retries out of the topic, so any duplicate is the consumer's.
    producer = Producer({"bootstrap.servers": sys.argv[1], "enable.idempotence": True})
    for number in range(50):
        order = f"order-{number}"
        log("invoke", order)
        producer.produce("orders", order, partition=0, on_delivery=on_delivery)
        producer.flush()
        time.sleep(0.06)


if __name__ == "__main__" and os.environ["WAVETANK_PHASE"] == "load":
    main()
