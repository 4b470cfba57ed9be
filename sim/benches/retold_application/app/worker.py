"""Delivers the orders in the outbox to the archive's webhook."""

import threading
import time
from contextlib import closing
from typing import Any

import bugs
import database
import psycopg2  # type: ignore[import-untyped]
import web
from psycopg2.extensions import cursor as Cursor  # type: ignore[import-untyped]

MAX_ATTEMPTS = 3


def post(values: list[str]) -> bool:
    try:
        web.request(web.address("archive", 8000), "POST", "/orders", values)
    except OSError as error:
        web.log(f"webhook: {error!r}")
        return False
    return True


def deliver(values: list[str]) -> bool:
    if bugs.GIVE_UP_DELIVERY:
        for attempt in range(1, MAX_ATTEMPTS + 1):
            if post(values):
                return True
            time.sleep(attempt * attempt)
        return False
    # The archive ignores repeats, so trying again is safe.
    while not post(values):
        time.sleep(1)
    return True


def drain(cursor: Cursor) -> None:
    while True:
        cursor.execute("SELECT id, value FROM outbox WHERE NOT failed ORDER BY id LIMIT 500")
        rows = cursor.fetchall()
        if not rows:
            time.sleep(0.5)
        elif deliver([value for _, value in rows]):
            cursor.execute("DELETE FROM outbox WHERE id = ANY(%s)", [[number for number, _ in rows]])
        else:
            cursor.execute("UPDATE outbox SET failed = true WHERE id = ANY(%s)", [[number for number, _ in rows]])


def no_route(_method: str, path: str, _body: Any) -> object:
    raise LookupError(path)


def main() -> None:
    web.exit_on_sigterm()
    threading.Thread(target=web.serve, args=("worker", no_route), daemon=True).start()
    while True:
        try:
            with closing(database.connect()) as connection:
                # No transaction may stay open during a delivery.
                connection.autocommit = True
                drain(connection.cursor())
        except psycopg2.Error as error:
            web.log(f"outbox: {error!r}")
            time.sleep(1)


if __name__ == "__main__":
    main()
