"""The shop's HTTP API. It accepts orders, which the workers charge later."""

import json
import signal
import sys
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

from backends import UNAVAILABLE, Database, Redis

database = Database()
redis = Redis(timeout_seconds=0.2)


def place_order(customer: str, order: str) -> tuple[int, object]:
    database.query("INSERT INTO outbox VALUES (%s, %s) ON CONFLICT DO NOTHING", customer, order)
    # If this fails, a worker finds the order in the outbox.
    with suppress(OSError):
        redis.call("LPUSH", "jobs", f"{customer} {order}")
    return 202, "accepted"


def list_charges(customer: str) -> tuple[int, object]:
    rows = database.query(
        """SELECT charges, ARRAY(SELECT order_id FROM outbox WHERE outbox.customer = accounts.customer)
           FROM accounts WHERE customer = %s""",
        customer,
    )
    if not rows:
        return 404, f"unknown customer {customer}"
    charges, pending = rows[0]
    return 200, {"charged": charges, "pending": pending}


def route(method: str, path: str) -> tuple[int, object]:
    match method, path.split("/")[1:]:
        case "PUT", ["customers", customer, "orders", order] if order:
            return place_order(customer, order)
        case "GET", ["customers", customer, "charges"]:
            return list_charges(customer)
        case "GET", ["health"]:
            return 200, "ok"
        case _:
            return 404, f"no route for {method} {path}"


class Handler(BaseHTTPRequestHandler):
    wbufsize = -1  # Sends the headers and the body in one write.

    def respond(self) -> None:
        try:
            status, result = route(self.command, self.path)
        except UNAVAILABLE as error:
            status = 503
            result = str(error).partition("\n")[0]
            print(f"{self.command} {self.path}: {result}", flush=True)
        body = json.dumps(result).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = respond


class Server(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128


if __name__ == "__main__":
    # As pid 1, a process ignores SIGTERM unless it has a handler.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    Server(("", 8080), Handler).serve_forever(poll_interval=5)
