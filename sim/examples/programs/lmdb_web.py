#!/usr/bin/env python3
"""Keys and values by HTTP, in one LMDB environment with the default flags, which sync every commit.

Needs `pip install lmdb`.
"""

import http.server

import lmdb  # type: ignore[import-not-found, unused-ignore]

environment = lmdb.open("store", map_size=64 << 20)


class Store(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_PUT(self) -> None:
        length = int(self.headers["Content-Length"])
        value = self.rfile.read(length)
        if len(value) < length:  # The client disconnected before it had sent the whole value.
            self.close_connection = True
            return
        with environment.begin(write=True) as transaction:
            transaction.put(self.path.encode(), value)
        self.answer(200, b"")

    def do_GET(self) -> None:
        with environment.begin() as transaction:
            value = transaction.get(self.path.encode())
        if value is None:
            self.answer(404, b"")
        else:
            self.answer(200, bytes(value))

    def answer(self, status: int, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


http.server.ThreadingHTTPServer(("", 8080), Store).serve_forever()
