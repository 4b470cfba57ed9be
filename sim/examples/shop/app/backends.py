"""Clients for PostgreSQL and redis. Both time out on a silent peer, and reconnect after an error."""

import io
import os
import queue
import socket
import threading
from typing import Any

import psycopg2  # type: ignore[import-untyped]

BUGS = ("none", "double_charge", "lost_job", "pool_leak", "no_fencing")
BUG = os.environ.get("BUG", "none")
if BUG not in BUGS:
    raise SystemExit(f"unknown BUG={BUG}; use one of {', '.join(BUGS)}")

# After one of these errors, a request may or may not have taken effect.
UNAVAILABLE = (OSError, psycopg2.Error)


class Database:
    """A pool of PostgreSQL connections. Each statement is a transaction."""

    def __init__(self, pool_size: int = 2) -> None:
        # None is a slot without a connection.
        self.pool: queue.LifoQueue[Any] = queue.LifoQueue()
        for _ in range(pool_size):
            self.pool.put(None)

    def query(self, statement: str, *parameters: object) -> list[Any]:
        try:
            connection = self.pool.get(timeout=0.5)
        except queue.Empty:
            raise TimeoutError("the connection pool is exhausted") from None
        try:
            connection = connection or self.connect()
            with connection.cursor() as cursor:
                cursor.execute(statement, parameters)
                rows = cursor.fetchall() if cursor.description else []
        except Exception:
            if connection:
                connection.close()
            # pool_leak: the broken connection is discarded, and its slot with it.
            if BUG != "pool_leak":
                self.pool.put(None)
            raise
        self.pool.put(connection)
        return rows

    @staticmethod
    def connect() -> Any:
        connection = psycopg2.connect(
            os.environ["DATABASE_URL"],
            gssencmode="disable",
            sslmode="disable",
            connect_timeout=2,
            keepalives_idle=1,
            keepalives_interval=1,
            tcp_user_timeout=3000,
        )
        connection.autocommit = True
        return connection


class Redis:
    """One redis connection, which threads may share."""

    def __init__(self, timeout_seconds: float) -> None:
        self.timeout_seconds = timeout_seconds
        self.lock = threading.Lock()
        self.stream: io.BufferedRWPair | None = None

    def call(self, *arguments: str) -> Any:
        request = f"*{len(arguments)}\r\n" + "".join(f"${len(text.encode())}\r\n{text}\r\n" for text in arguments)
        with self.lock:
            stream = self.stream or self.connect()
            # The stream is kept only after a success, or a late reply would answer the next request.
            self.stream = None
            stream.write(request.encode())
            stream.flush()
            reply = read_reply(stream)
            self.stream = stream
            return reply

    def connect(self) -> io.BufferedRWPair:
        with socket.create_connection((os.environ["REDIS_HOST"], 6379), self.timeout_seconds) as connection:
            return connection.makefile("rwb")


def read_reply(stream: io.BufferedRWPair) -> Any:
    """Parses a RESP2 reply whose strings contain no line breaks."""
    line = read_line(stream)
    if line in ("$-1", "*-1"):
        return None
    match line[0]:
        case "-":
            raise OSError(f"redis replied {line}")
        case "*":
            return [read_reply(stream) for _ in range(int(line[1:]))]
        case "$":
            return read_line(stream)
        case _:
            return line[1:]


def read_line(stream: io.BufferedRWPair) -> str:
    line = stream.readline()
    if not line.endswith(b"\r\n"):
        raise ConnectionError("redis closed the connection")
    return line[:-2].decode()
