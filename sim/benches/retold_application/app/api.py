"""The public service. It also forwards requests to the archive and rolls up samples."""

import os
import signal
import socket
import threading
import time
from collections.abc import Callable
from typing import Any

import bugs
import database
import psycopg2  # type: ignore[import-untyped]
import web
from clicks import Clicks
from upstream import Upstream

SAMPLE_LOCK = 2
CHECKPOINT_SECONDS = 10
pool = database.Pool()
clicks = Clicks()
upstream = Upstream()


def find_archive() -> web.Address:
    host, port = web.address("archive", 8000)
    while bugs.RESOLVE_ONCE:
        try:
            return socket.gethostbyname(host), port
        except OSError:
            time.sleep(1)
    # With a name, each connection looks up the current address.
    return host, port


def forward(archive: web.Address, method: str, path: str, body: object = None) -> Any:
    if bugs.DROP_UPSTREAM:
        return upstream.request(archive, method, path, body)
    # Every request tries the archive, so the first one after an outage succeeds.
    return web.request(archive, method, path, body)


def add_sample(value: str) -> None:
    with pool.transaction() as cursor:
        # The clock is read under the lock, so that a slow commit cannot fall behind a rollup.
        cursor.execute("SELECT pg_advisory_xact_lock_shared(%s)", [SAMPLE_LOCK])
        cursor.execute("INSERT INTO live_samples VALUES (%s, %s)", [value, int(time.time())])


def roll_up() -> None:
    move = "WITH moved AS (DELETE FROM live_samples {} RETURNING value) INSERT INTO rolled_samples TABLE moved"
    with pool.transaction() as cursor:
        cursor.execute("SELECT pg_advisory_xact_lock(%s)", [SAMPLE_LOCK])
        if bugs.ROLL_UP_BY_CLOCK:
            boundary = int(time.time())
            cursor.execute(move.format("WHERE taken >= (SELECT mark FROM rollup) AND taken < %s"), [boundary])
            cursor.execute("UPDATE rollup SET mark = greatest(mark, %s)", [boundary])
        else:
            cursor.execute(move.format(""))


class Stream:
    """A rollup that follows the live samples by their ids. A checkpoint removes those that it has passed."""

    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.position = 0
        self.saved = time.monotonic()

    def advance(self) -> None:
        with self.lock:
            if time.monotonic() - self.saved >= CHECKPOINT_SECONDS:
                self.checkpoint()
            with pool.transaction() as cursor:
                cursor.execute("SELECT pg_advisory_xact_lock(%s)", [SAMPLE_LOCK])
                copy = "INSERT INTO rolled_samples SELECT value FROM live_samples WHERE id > %s"
                cursor.execute(copy, [self.position])
                cursor.execute("SELECT greatest(max(id), %s) FROM live_samples", [self.position])
                (position,) = cursor.fetchone()
            self.position = position

    def checkpoint(self) -> None:
        with pool.transaction() as cursor:
            cursor.execute("DELETE FROM live_samples WHERE id <= %s", [self.position])
        self.saved = time.monotonic()

    def stop(self, *_: object) -> None:
        with self.lock:
            try:
                self.checkpoint()
            finally:
                os._exit(0)


def keep_rolling_up(step: Callable[[], None]) -> None:
    while True:
        time.sleep(1)
        try:
            step()
        except (psycopg2.Error, OSError) as error:
            web.log(f"rollup: {error!r}")


def column(query: str) -> list[Any]:
    with pool.transaction() as cursor:
        cursor.execute(query)
        return [row[0] for row in cursor.fetchall()]


def route(archive: web.Address, method: str, path: str, body: Any) -> object:
    match method, path:
        case "POST", "/orders":
            with pool.transaction() as cursor:
                cursor.execute("INSERT INTO outbox (value) VALUES (%s)", [body])
        case "POST", "/samples":
            add_sample(body)
        case "POST", "/clicks":
            clicks.add(body)
        case "POST", "/notes":
            forward(archive, method, path, [body])
        case "GET", "/orders" | "/notes":
            return forward(archive, method, path)
        case "GET", "/samples":
            return column("SELECT value FROM rolled_samples")
        case "GET", "/clicks":
            return clicks.read()
        case "GET", "/backlog":
            orders = column("SELECT count(*) FROM outbox WHERE NOT failed")
            return sum(orders + column("SELECT count(*) FROM live_samples"))
        case _:
            raise LookupError(path)
    return "stored"


def main() -> None:
    web.exit_on_sigterm()
    database.migrate()
    archive = find_archive()
    step: Callable[[], None] = roll_up
    if bugs.CHECKPOINT_APART:
        stream = Stream()
        step = stream.advance
        signal.signal(signal.SIGTERM, stream.stop)
    threading.Thread(target=keep_rolling_up, args=(step,), daemon=True).start()
    web.serve("api", lambda method, path, body: route(archive, method, path, body))


if __name__ == "__main__":
    main()
