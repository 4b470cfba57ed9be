"""Uploads one file to SeaweedFS' filer. After the final fault, it looks for that file."""

import json
import os
from http import HTTPStatus
from http.client import HTTPConnection


def request(method: str, path: str, body: str | None = None) -> HTTPStatus:
    connection = HTTPConnection("n1", 8888, timeout=30)
    connection.request(method, path, body)
    return HTTPStatus(connection.getresponse().status)


def log(kind: str, f: str, value: object) -> None:
    print(json.dumps({"type": kind, "process": 0, "f": f, "value": value}), flush=True)


if os.environ["WAVETANK_PHASE"] == "after":
    log("invoke", "read", None)
    log("ok", "read", {HTTPStatus.OK: [1], HTTPStatus.NOT_FOUND: []}[request("GET", "/files/1")])
else:
    log("invoke", "add", 1)
    log("ok" if request("PUT", "/files/1?fsync=true", "contents") == HTTPStatus.CREATED else "info", "add", 1)
