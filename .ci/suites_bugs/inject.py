"""Runs a suite's client, and alters its traffic so that a correct server seems to have a bug.

Arguments: the hosts, the name of the bug, and the client's script. `.ci/suites` requires that the client notices.
"""

import os
import re
import runpy
import socket
import sys
from typing import Any

HOSTS, BUG, SCRIPT = sys.argv[1:]
SUITE = os.path.basename(SCRIPT).removesuffix("_client.py")
FAULTY_HOST = HOSTS.split(",")[-1]
# etcd's client gets no bulk load and no maintenance.
sys.argv = [SCRIPT, HOSTS, "0", "0"]
sys.path.insert(0, os.path.dirname(SCRIPT))
if BUG == "cut_off" and os.environ["WAVETANK_RUN"] != "0":
    os.environ["WAVETANK_CUT_OFF"] = FAULTY_HOST

import grpc_wire  # noqa: E402
import harness  # noqa: E402
import inspection  # noqa: E402

# A pattern in the faulty host's responses, and its damaged form.
DAMAGE = {
    "etcd": (rb"once0-0", b"once0-x"),
    "nats": (rb'"messages": ', b'"messages": 1'),
    "redis": (rb"\.\r\n", b"x\r\n"),
    "zookeeper": (rb"\x00\x00\x00\x011", b"\0\0\0\1x"),
}
WRITE = re.compile(rb"KV/Put|PUB values|SET |APPEND |anyone")
LEASE_GRANT = "/etcdserverpb.Lease/LeaseGrant"
REFUSAL_MARKER = "was_refused"

has_written = False


def is_unrepaired() -> bool:
    """Whether a bug shows that appears at the heal, and that the next write or the final power loss repairs."""
    return harness.RUN > 0 and not has_written and not os.path.exists(inspection.READ_BACK_MARKER)


class Connection(socket.socket):
    host: str

    def sendall(self, data: Any, flags: int = 0) -> None:
        global has_written
        is_write = bool(WRITE.search(data))
        has_written |= is_write
        is_faulty = self.host == FAULTY_HOST
        # A client that also fails without a fault would be blamed itself.
        if BUG == "no_reads_until_write" and is_faulty and is_unrepaired() and os.path.exists(REFUSAL_MARKER):
            raise ConnectionResetError("an injected bug")
        if BUG == "cut_off" and is_faulty and harness.CUT_OFF and not harness.IS_FINAL:
            harness.report("always", False, "a host that is cut off is left alone")
        if BUG == "append_twice":
            data = re.sub(rb"(APPEND \S+ )(\S+)", rb"\1\2\2", data)
        super().sendall(data, flags)

    def recv(self, size: int, flags: int = 0) -> bytes:
        data = super().recv(size, flags)
        if BUG == "loss_until_write" and is_unrepaired():
            return data.replace(b'"message":', b'"nothing":')
        is_damaged = {"damage_until_write": is_unrepaired(), "damage_in_load": harness.RUN == 0}.get(BUG)
        return re.sub(*DAMAGE[SUITE], data) if is_damaged and self.host == FAULTY_HOST else data


def create_connection(address: tuple[str, int], timeout: float) -> Connection:
    connection = Connection()
    connection.host = address[0]
    connection.settimeout(timeout)
    try:
        connection.connect(address)
    except ConnectionRefusedError:
        open(REFUSAL_MARKER, "w").close()
        raise
    return connection


def call_many(channel: grpc_wire.Channel, method: str, requests: list[grpc_wire.Message]) -> list[bytes]:
    if BUG in ("put_again", "put_retried") and method.endswith("Put"):
        first = correct_call_many(channel, method, requests)
        second = correct_call_many(channel, method, requests)
        return first if BUG == "put_again" else second
    if BUG == "ignored_revoke" and method.endswith("LeaseRevoke"):
        return [b""]
    if BUG in ("early_expiry", "no_expiry") and method == LEASE_GRANT:
        correct_call_many(channel, method, [requests[0] | {1: 1 if BUG == "early_expiry" else 1000}])
        return [grpc_wire.encode({3: requests[0][1]})]
    return correct_call_many(channel, method, requests)


correct_call_many = grpc_wire.Channel.call_many
vars(socket)["create_connection"] = create_connection
setattr(grpc_wire.Channel, "call_many", call_many)  # noqa: B010

# A seed leaves some of the checks out.
inspection.GAP_COUNT = 10
if SUITE == "etcd" and harness.RUN == 0:
    import etcd_leases

    etcd_leases.CHANCE = 0.2
runpy.run_path(SCRIPT)
