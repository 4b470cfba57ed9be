"""Publishes to a replicated JetStream stream. Arguments: the hosts, and optionally `setup`."""

import base64
import json
import random
import sys
import time
from typing import Any

import harness
import inspection
from harness import HOSTS, IS_FINAL, connect, receive, receive_line, record, unique_values

MAINTENANCE = harness.choose_maintenance(["step_down", "change_replicas"])
PADDING_MAX = random.choice([200, 200, 1000, 20000])
STREAM = {"name": "values", "subjects": ["values"], "num_replicas": len(HOSTS), "storage": "file"}
MESSAGE_NOT_FOUND = 10037


class Session:
    """Requests and replies: docs.nats.io/reference/reference-protocols/nats-protocol."""

    def __init__(self, host: str) -> None:
        self.connection = connect(host, 4222)
        self.buffer = bytearray()
        self.inbox = f"inbox.{random.getrandbits(64)}"
        self.connection.sendall(f'CONNECT {{"verbose": false}}\r\nSUB {self.inbox}.* 1\r\n'.encode())

    def request(self, subject: str, body: str = "", accepted_error: int = 0) -> dict[str, Any]:
        reply_to = f"{self.inbox}.{next(unique_values)}"
        self.connection.sendall(f"PUB {subject} {reply_to} {len(body)}\r\n{body}\r\n".encode())
        while True:
            words = receive_line(self.connection, self.buffer).decode().split()
            if words[0] == "PING":
                self.connection.sendall(b"PONG\r\n")
            elif words[0] == "MSG":
                reply: dict[str, Any] = json.loads(receive(self.connection, self.buffer, int(words[-1]) + 2))
                if words[1] == reply_to:
                    break
        if "error" in reply and reply["error"].get("err_code") != accepted_error:
            raise OSError(reply["error"])
        return reply

    def publish(self, value: int) -> int:
        # Sizes differ, so that replicas with different messages are unlikely to have the same total.
        self.request("values", str(value) + " " * random.randint(0, PADDING_MAX))
        return value

    def step_down(self) -> None:
        self.request("$JS.API.STREAM.LEADER.STEPDOWN.values")

    def change_replicas(self) -> None:
        """Removes a replica, and adds it again."""
        self.request("$JS.API.STREAM.UPDATE.values", json.dumps(STREAM | {"num_replicas": max(1, len(HOSTS) - 1)}))
        time.sleep(random.uniform(0, 0.5))
        self.request("$JS.API.STREAM.UPDATE.values", json.dumps(STREAM))

    def read_all(self) -> list[int]:
        last = self.request("$JS.API.STREAM.INFO.values")["state"]["last_seq"]
        requests = [json.dumps({"seq": sequence}) for sequence in range(1, last + 1)]
        replies = [self.request("$JS.API.STREAM.MSG.GET.values", body, MESSAGE_NOT_FOUND) for body in requests]
        return [int(base64.b64decode(reply["message"]["data"])) for reply in replies if "message" in reply]


def read_replica(host: str) -> tuple[int, dict[str, int]]:
    """The last sequence number and the size of the host's own copy of the stream, from its monitoring port."""
    connection = connect(host, 8222)
    connection.sendall(b"GET /jsz?accounts=true&streams=true HTTP/1.0\r\n\r\n")
    response = b"".join(iter(lambda: connection.recv(65536), b""))
    try:
        accounts = json.loads(response.partition(b"\r\n\r\n")[2]).get("account_details", [])
    except ValueError:
        raise OSError("the monitoring port sent an incomplete response") from None
    states = [stream["state"] for account in accounts for stream in account.get("stream_detail", [])]
    state = states[0] if states else {}
    return state.get("last_seq", 0), {name: state.get(name, 0) for name in ["messages", "bytes"]}


def read_replica_of_peer(host: str) -> object:
    """Asks the stream's leader through the host. If `change_replicas` was interrupted, the host may have no replica."""
    group = Session(host).request("$JS.API.STREAM.INFO.values").get("cluster", {})
    peers = [group.get("leader", host), *(replica["name"] for replica in group.get("replicas", []))]
    return read_replica(host) if host in peers else None


def inspect_after_heal() -> None:
    inspection.await_agreement(read_replica_of_peer)
    # Only the leader serves messages, whichever host is asked.
    hosts = [random.choice(HOSTS)]
    inspection.await_acknowledged(lambda: inspection.on_every_host(lambda host: Session(host).read_all(), hosts))


def step(session: Session) -> None:
    if random.random() < 0.005:
        harness.maintain(MAINTENANCE, lambda name: getattr(session, name)())
    else:
        value = next(unique_values)
        record("add", None, value, lambda: session.publish(value))
        inspection.acknowledge(value)


if sys.argv[2:] == ["setup"]:
    Session(HOSTS[0]).request("$JS.API.STREAM.CREATE.values", json.dumps(STREAM))
elif IS_FINAL:
    record("read", None, None, Session(random.choice(HOSTS)).read_all)
    # A fault may have interrupted `change_replicas`.
    Session(random.choice(HOSTS)).request("$JS.API.STREAM.UPDATE.values", json.dumps(STREAM))
    harness.compare_replicas(read_replica)
else:
    inspection.schedule(inspect_after_heal, lambda: inspection.compare_at_same_position(read_replica))
    harness.run_threads(3, Session, step, pause=0.1)
