"""PostgreSQL connections and the schema."""

import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager

import bugs
import psycopg2  # type: ignore[import-untyped]
import web
from psycopg2.extensions import connection as Connection  # type: ignore[import-untyped]
from psycopg2.extensions import cursor as Cursor

POOL_SIZE = 10
MIGRATION_LOCK = 1
MIGRATIONS = [
    "CREATE TABLE outbox (id bigserial PRIMARY KEY, value text NOT NULL)",
    "CREATE TABLE live_samples (value text NOT NULL, taken bigint NOT NULL)",
    "CREATE TABLE rolled_samples (value text NOT NULL)",
    "CREATE TABLE rollup (mark bigint NOT NULL); INSERT INTO rollup VALUES (0)",
    "ALTER TABLE outbox ADD failed boolean NOT NULL DEFAULT false",
    "CREATE INDEX ON live_samples (taken)",
    "ALTER TABLE outbox ADD dequeued boolean NOT NULL DEFAULT false; ALTER TABLE live_samples ADD id bigserial",
]


def connect() -> Connection:
    host, port = web.address("postgres", 5432)
    # Both ends give up on a silent peer, so that neither a thread nor a lock is held for long.
    return psycopg2.connect(
        host=host,
        port=port,
        user="postgres",
        sslmode="disable",
        gssencmode="disable",
        connect_timeout=3,
        keepalives_idle=2,
        keepalives_interval=1,
        keepalives_count=3,
        tcp_user_timeout=5000,
        options="-c statement_timeout=5s -c idle_in_transaction_session_timeout=5s -c tcp_user_timeout=10s"
        " -c tcp_keepalives_idle=5 -c tcp_keepalives_interval=1 -c tcp_keepalives_count=5",
    )


def commit(connection: Connection) -> Connection:
    """Returns the connection that the commit succeeded on."""
    try:
        connection.commit()
    except psycopg2.Error:
        # The writes may have died with the session, so the caller has to learn that the outcome is unknown.
        if not (bugs.REPEAT_COMMIT and connection.closed):
            raise
        connection = connect()
        # The first statement opens a transaction again.
        connection.cursor().execute("SELECT 1")
        connection.commit()
    return connection


class Pool:
    def __init__(self) -> None:
        self.slots = threading.Semaphore(POOL_SIZE)
        self.lock = threading.Lock()
        self.idle: list[Connection] = []

    def reuse(self) -> Connection | None:
        with self.lock:
            if not self.idle:
                return None
            connection = self.idle.pop()
        try:
            connection.cursor().execute("SELECT 1")
        except psycopg2.Error:
            # The others lead to the same server, and testing each could take seconds.
            with self.lock:
                stale, self.idle = [connection, *self.idle], []
            for each in stale:
                each.close()
            return None
        return connection

    @contextmanager
    def transaction(self) -> Iterator[Cursor]:
        if not self.slots.acquire(timeout=2):
            raise TimeoutError("no free connection")
        try:
            connection = self.reuse() or connect()
        except Exception:
            if not bugs.LEAK_POOL_SLOT:
                self.slots.release()
            raise
        try:
            yield connection.cursor()
            connection = commit(connection)
        except Exception:
            connection.close()
            raise
        else:
            with self.lock:
                self.idle.append(connection)
        finally:
            self.slots.release()


def apply_migrations(cursor: Cursor) -> None:
    cursor.execute("CREATE TABLE IF NOT EXISTS migrations (number int PRIMARY KEY)")
    for number, statement in enumerate(MIGRATIONS):
        cursor.execute("INSERT INTO migrations VALUES (%s) ON CONFLICT DO NOTHING", [number])
        if cursor.rowcount:
            cursor.execute(statement)


def migrate_piecemeal(connection: Connection) -> None:
    cursor = connection.cursor()
    cursor.execute("CREATE TABLE IF NOT EXISTS migrations (number int PRIMARY KEY)")
    cursor.execute("SELECT count(*) FROM migrations")
    (done,) = cursor.fetchone()
    for statement in MIGRATIONS[done:]:
        cursor.execute(statement)
        connection.commit()
    cursor.execute("INSERT INTO migrations SELECT generate_series(%s, %s)", [done, len(MIGRATIONS) - 1])
    connection.commit()


def migrate_under_row_lock(connection: Connection) -> None:
    cursor = connection.cursor()
    cursor.execute("CREATE TABLE IF NOT EXISTS migration_lock (id int PRIMARY KEY)")
    while True:
        cursor.execute("INSERT INTO migration_lock VALUES (1) ON CONFLICT DO NOTHING")
        taken = cursor.rowcount
        connection.commit()
        if taken:
            break
        time.sleep(1)
    try:
        apply_migrations(cursor)
        connection.commit()
    finally:
        connection.rollback()
        cursor.execute("DELETE FROM migration_lock")
        connection.commit()


def migrate() -> None:
    while True:
        try:
            with closing(connect()) as connection:
                if bugs.LOCK_WITH_ROW:
                    migrate_under_row_lock(connection)
                elif bugs.MIGRATE_PIECEMEAL:
                    migrate_piecemeal(connection)
                else:
                    # This lock ends with its holder.
                    cursor = connection.cursor()
                    cursor.execute("SELECT pg_advisory_xact_lock(%s)", [MIGRATION_LOCK])
                    apply_migrations(cursor)
                    connection.commit()
            return
        except psycopg2.Error as error:
            web.log(f"migration: {error!r}")
            time.sleep(1)
