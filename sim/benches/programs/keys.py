#!/usr/bin/python3
"""Writes keys one by one, and reads them all back after the load. Arguments: the system, and the number of keys."""
import base64
import importlib
import io
import itertools
import json
import os
import socket
import sys
import time
from typing import Any

HOSTS = ["n1", "n2", "n3"]


class Nats:
    """A JetStream stream with three replicas, in which each key is a message."""

    def __init__(self) -> None:
        self.connection: io.BufferedRWPair | None = None
        self.hosts = itertools.cycle(HOSTS)

    def request(self, subject: str, body: str) -> Any:
        connection, self.connection = self.connection, None
        if connection is None:
            connection = socket.create_connection((next(self.hosts), 4222), 1).makefile("rwb")
            connection.write(b'CONNECT {"verbose":false}\r\nSUB inbox.* 1\r\n')
        inbox = f"inbox.{time.monotonic_ns()}"
        connection.write(f"PUB {subject} {inbox} {len(body)}\r\n{body}\r\n".encode())
        connection.flush()
        while words := connection.readline().split():
            if words[0] == b"PING":
                connection.write(b"PONG\r\n")
                connection.flush()
            payload = connection.read(int(words[-1]) + 2) if words[0] == b"MSG" else None
            if payload and words[1].decode() == inbox:
                self.connection = connection
                response = json.loads(payload)
                if "error" in response:
                    raise OSError(response["error"])
                return response
        raise OSError("the server closed the connection")

    def prepare(self) -> None:
        self.request("$JS.API.STREAM.CREATE.s", json.dumps({"name": "s", "subjects": ["s"], "num_replicas": 3}))

    def write(self, key: int) -> None:
        self.request("s", str(key))

    def read_all(self) -> set[int]:
        count = self.request("$JS.API.STREAM.INFO.s", "")["state"]["last_seq"]
        found = (self.request("$JS.API.STREAM.MSG.GET.s", json.dumps({"seq": 1 + n})) for n in range(count))
        return {int(base64.b64decode(response["message"]["data"])) for response in found}


class ZooKeeper:
    """Each key is a znode."""

    def __init__(self) -> None:
        self.client = importlib.import_module("kazoo.client").KazooClient(",".join(HOSTS), timeout=4)

    def prepare(self) -> None:
        self.client.start(5)
        self.client.ensure_path("/keys")

    def write(self, key: int) -> None:
        self.client.create_async(f"/keys/{key}").get(timeout=2)

    def read_all(self) -> set[int]:
        self.prepare()
        self.client.sync("/keys")
        return set(map(int, self.client.get_children("/keys")))


class MongoDb:
    """Each key is a document, which a majority acknowledges."""

    def __init__(self) -> None:
        self.pymongo = importlib.import_module("pymongo")
        limits = {"socketTimeoutMS": 2000, "serverSelectionTimeoutMS": 2000, "heartbeatFrequencyMS": 500}
        self.database = self.pymongo.MongoClient(HOSTS, replicaset="rs", w="majority", retryWrites=False, **limits).db

    def prepare(self) -> None:
        first = self.pymongo.MongoClient(HOSTS[0], directConnection=True).admin
        if "setName" not in first.command("hello"):
            members = [{"_id": n, "host": host, "priority": 1 + (n == 0)} for n, host in enumerate(HOSTS)]
            settings = {"electionTimeoutMillis": 2000, "heartbeatIntervalMillis": 500}
            first.command("replSetInitiate", {"_id": "rs", "members": members, "settings": settings})
        self.database.ready.insert_one({})

    def write(self, key: int) -> None:
        self.database.keys.insert_one({"_id": key})

    def read_all(self) -> set[int]:
        return {document["_id"] for document in self.database.keys.find()}


def main() -> None:
    systems: dict[str, type[Nats | ZooKeeper | MongoDb]] = {"nats": Nats, "zookeeper": ZooKeeper, "mongodb": MongoDb}
    system = systems[sys.argv[1]]()
    keys = range(int(sys.argv[2]))
    if os.environ["WAVETANK_PHASE"] == "after":
        found = system.read_all()
        for key in keys:
            print(json.dumps({"f": "read", "key": key, "out": key if key in found else None}), flush=True)
        return
    while True:
        try:
            system.prepare()
            break
        except Exception as error:
            print("not ready:", error, flush=True)
            time.sleep(0.5)
    for key in keys:
        try:
            system.write(key)
            status = "ok"
        except Exception:
            status = "unknown"
        print(json.dumps({"f": "write", "key": key, "in": key, "status": status}), flush=True)
        time.sleep(0.02)


main()
