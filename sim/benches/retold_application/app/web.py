"""JSON over HTTP/1.0. http.server and urllib would triple the start-up time."""

import io
import json
import os
import signal
import socket
import socketserver
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import bugs

Address = tuple[str, int]


def log(message: str) -> None:
    # A log that cannot be written must not fail a request.
    with suppress(OSError):
        os.write(sys.stderr.fileno(), f"{message}\n".encode())


def address(service: str, port: int) -> Address:
    """Variables such as REDIS_PORT let the services run outside Compose."""
    prefix = service.upper()
    return os.environ.get(f"{prefix}_HOST", service), int(os.environ.get(f"{prefix}_PORT", port))


def exit_on_sigterm() -> None:
    # PID 1 has no default action. Everything acknowledged is on disk already, so there is nothing to flush.
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))


def encode(first_line: str, body: object) -> bytes:
    data = json.dumps(body).encode()
    return f"{first_line}\r\nContent-Type: application/json\r\nContent-Length: {len(data)}\r\n\r\n".encode() + data


def decode(stream: io.BufferedIOBase) -> tuple[list[str], Any]:
    first_line = stream.readline().decode().split()
    length = 0
    while (line := stream.readline()) != b"\r\n":
        if not line:
            raise ConnectionError("truncated header")
        name, _, value = line.partition(b":")
        if name.lower() == b"content-length":
            length = int(value)
    data = stream.read(length)
    if len(data) < length:
        raise ConnectionError("truncated body")
    return first_line, json.loads(data) if data else None


def request(server: Address, method: str, path: str, body: object = None, timeout: float | None = 3) -> Any:
    with socket.create_connection(server, timeout) as connection, connection.makefile("rb") as stream:
        connection.sendall(encode(f"{method} {path} HTTP/1.0", body))
        status, answer = decode(stream)
    if bugs.IGNORE_STATUS and method == "POST":
        return answer
    if status[1] != "200":
        raise ConnectionError(f"{server[0]} answered {status[1]}: {answer}")
    return answer


def serve(service: str, route: Callable[[str, str, Any], object]) -> None:
    class Handler(socketserver.StreamRequestHandler):
        timeout = 10

        def handle(self) -> None:
            with suppress(OSError, ValueError):  # The caller left, or did not speak HTTP.
                (method, path, _), body = decode(self.rfile)
                try:
                    status, answer = "200 OK", "alive" if path == "/health" else route(method, path, body)
                except LookupError as error:
                    status, answer = "404 Not Found", repr(error)
                except Exception as error:  # noqa: BLE001 - one request must not end the service.
                    log(f"{method} {path}: {error!r}")
                    status, answer = "503 Service Unavailable", repr(error)
                self.wfile.write(encode(f"HTTP/1.0 {status}", answer))

    class Server(socketserver.ThreadingTCPServer):
        allow_reuse_address = True
        daemon_threads = True
        request_queue_size = 128

    Server((os.environ.get("BIND", "0.0.0.0"), address(service, 8000)[1]), Handler).serve_forever()
