#!/usr/bin/python3
"""Reads, writes and compares-and-sets one key of etcd for 12 s, and prints the history. Arguments: the members."""
import base64
import contextlib
import http.client
import json
import os
import random
import sys
import time
from typing import Any

CLIENT = int(os.environ["WAVETANK_CLIENT"])


def encode(value: object) -> str:
    return base64.b64encode(str(value).encode()).decode()


def call(path: str, body: object) -> Any:
    with contextlib.closing(http.client.HTTPConnection(sys.argv[1 + CLIENT], 2379, timeout=1)) as member:
        member.request("POST", f"/v3/kv/{path}", json.dumps(body))
        response = member.getresponse()
        answer = json.loads(response.read())
    if response.status != 200:
        raise OSError(answer)
    return answer


def execute(f: str, value: Any) -> tuple[str, Any]:
    """Returns the type and the value of the operation's completion."""
    key = {"key": encode("register")}
    if f == "read":
        found = call("range", key).get("kvs")
        return "ok", int(base64.b64decode(found[0]["value"])) if found else None
    if f == "write":
        call("put", {**key, "value": encode(value)})
        return "ok", value
    compare = {**key, "target": "VALUE", "value": encode(value[0])}
    answer = call("txn", {"compare": [compare], "success": [{"requestPut": {**key, "value": encode(value[1])}}]})
    return "ok" if answer.get("succeeded") else "fail", value


def record(process: int, kind: str, f: str, value: object) -> None:
    print(json.dumps({"process": process, "type": kind, "f": f, "value": value}), flush=True)


def main() -> None:
    if os.environ["WAVETANK_PHASE"] == "after":
        record(CLIENT, "invoke", "read", None)
        record(CLIENT, "ok", "read", execute("read", None)[1])
        return
    process, last_read, new_value = CLIENT, 0, CLIENT
    deadline = time.monotonic() + 12
    while time.monotonic() < deadline:
        new_value += 10
        f, value = random.choice([("read", None)] * 2 + [("write", new_value), ("cas", [last_read, new_value])])
        record(process, "invoke", f, value)
        try:
            kind, value = execute(f, value)
        except (OSError, http.client.HTTPException):
            kind = "fail" if f == "read" else "info"
        record(process, kind, f, value)
        if kind == "info":
            process += 10
        if f == "read" and isinstance(value, int):
            last_read = value
        time.sleep(random.uniform(0, 0.1))


main()
