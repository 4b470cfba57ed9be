#!/usr/bin/python3 -S
"""Places orders, and reads back the charges. Each customer is a set that must have every accepted order once."""

import itertools
import json
import os
import socket
import sys
import time
from typing import Any

CUSTOMERS = ("alice", "bob")


def request(method: str, path: str) -> Any:
    with socket.create_connection(("api", 8080), timeout=1) as connection:
        connection.sendall(f"{method} {path} HTTP/1.0\r\n\r\n".encode())
        head, _, body = connection.makefile().read().partition("\n\n")
    if not head.startswith("HTTP/1.0 2"):
        raise OSError(f"{head.splitlines()[0]}: {body}" if head else "the API closed the connection")
    return json.loads(body)


def log(kind: str, f: str, customer: str, value: object) -> None:
    print(json.dumps({"type": kind, "process": 0, "f": f, "key": customer, "value": value}), flush=True)


def place_order(customer: str, order: str) -> None:
    log("invoke", "add", customer, order)
    # The request is idempotent, so it is retried until the API accepts it.
    while True:
        try:
            request("PUT", f"/customers/{customer}/orders/{order}")
            break
        except (OSError, ValueError) as error:
            print(f"{order}: {error}", file=sys.stderr)
            time.sleep(0.1)
    log("ok", "add", customer, order)


def read_charges(customer: str) -> None:
    log("invoke", "read", customer, None)
    while (account := request("GET", f"/customers/{customer}/charges"))["pending"]:
        time.sleep(0.5)
    log("ok", "read", customer, account["charged"])


def main() -> None:
    if os.environ["WAVETANK_PHASE"] == "after":
        for customer in CUSTOMERS:
            read_charges(customer)
        return
    client = int(os.environ["WAVETANK_CLIENT"])
    for number in itertools.count():
        customer = CUSTOMERS[(client + number) % len(CUSTOMERS)]
        place_order(customer, f"order-{client}.{os.environ['WAVETANK_RUN']}.{number}")
        time.sleep(0.05)


if __name__ == "__main__":
    try:
        main()
    except OSError as error:
        sys.exit(f"cannot read the charges: {error}")
