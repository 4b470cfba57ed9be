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


def post(body: object) -> bool:
    timeout = None if bugs.WAIT_FOREVER else 3
    try:
        web.request(web.address("archive", 8000), "POST", "/orders", body, timeout)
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
    body = {"stamp": time.time(), "values": values} if bugs.STAMP_ONCE else values
    # The archive ignores repeats, so trying again is safe.
    while not post(body):
        time.sleep(1)
    return True


def next_batch(cursor: Cursor) -> list[tuple[int, str]]:
    if bugs.DEQUEUE_FOR_GOOD:
        waiting = "SELECT id FROM outbox WHERE NOT dequeued ORDER BY id LIMIT 500"
        cursor.execute(f"UPDATE outbox SET dequeued = true WHERE id IN ({waiting}) RETURNING id, value")
    else:
        # The rows stay as they are until they are delivered, so the next worker finds them again.
        cursor.execute("SELECT id, value FROM outbox WHERE NOT failed ORDER BY id LIMIT 500")
    return list(cursor.fetchall())


def drain(cursor: Cursor) -> None:
    while True:
        rows = next_batch(cursor)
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
    health = threading.Thread(target=web.serve, args=("worker", no_route), daemon=True)
    health.start()
    while True:
        try:
            with closing(database.connect()) as connection:
                # No transaction may stay open during a delivery.
                connection.autocommit = True
                drain(connection.cursor())
        except psycopg2.Error as error:
            web.log(f"outbox: {error!r}")
            if bugs.END_LOOP_ON_ERROR:
                break
            time.sleep(1)
    health.join()


if __name__ == "__main__":
    main()
