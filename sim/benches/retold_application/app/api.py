"""The public service. It also forwards requests to the archive and rolls up samples."""

import socket
import threading
import time
from typing import Any

import bugs
import database
import psycopg2  # type: ignore[import-untyped]
import web
from clicks import Clicks

SAMPLE_LOCK = 2
pool = database.Pool()
clicks = Clicks()


def find_archive() -> web.Address:
    host, port = web.address("archive", 8000)
    while bugs.RESOLVE_ONCE:
        try:
            return socket.gethostbyname(host), port
        except OSError:
            time.sleep(1)
    # With a name, each connection looks up the current address.
    return host, port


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


def keep_rolling_up() -> None:
    while True:
        time.sleep(1)
        try:
            roll_up()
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
            web.request(archive, method, path, [body])
        case "GET", "/orders" | "/notes":
            return web.request(archive, method, path)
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
    threading.Thread(target=keep_rolling_up, daemon=True).start()
    web.serve("api", lambda method, path, body: route(archive, method, path, body))


if __name__ == "__main__":
    main()
