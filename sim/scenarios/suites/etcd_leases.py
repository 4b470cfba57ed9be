"""Leases in etcd. Each has one key, which must stay for the TTL, and must go after a revoke or an expiry.

A leader starts the TTL when it applies the grant, measures it with its monotonic clock, and starts it again when it is
elected. Pauses, clock steps and restarts can therefore only delay an expiry. No lease is renewed: a revoke that an old
leader has proposed may commit after the new leader has acknowledged a renewal.
"""

import json
import os
import random
import time
from collections.abc import Callable
from typing import Any, Protocol

from grpc_wire import Message
from harness import RUN, report, unique_values
from inspection import eventually, on_every_host

# A later run takes none, because it must only write once.
CHANCE = 0 if RUN else random.choice([0, 0.05])
# These leases outlast the run, so only a revoke ends them.
LONG_TTL_SECONDS = 86400
# A server's clock may run fast, so only this share of a TTL is certain.
CERTAIN_SHARE = 0.9
# The seconds that an expiry may be late: etcd 3.4 orders leases by the wall clock, which the suite steps by up to 10 s,
# and it retries a failed revoke after 7 s.
EXPIRY_DELAY_MAX = 30.0
JOURNAL_FILE = "leases"


class Session(Protocol):
    def call(self, method: str, request: Message) -> Message: ...

    def scan(self, start: bytes, end: bytes) -> tuple[int, list[Message]]: ...


# What is known of each lease, by its ID. Later runs of the client load it from the journal.
leases: dict[int, dict[str, Any]] = {}
journal = os.open(JOURNAL_FILE, os.O_CREAT | os.O_RDWR | os.O_APPEND)
for line in os.read(journal, os.fstat(journal).st_size).splitlines():
    lease_id, known = json.loads(line)
    leases.setdefault(lease_id, {}).update(known)


def note(lease: int, **facts: float) -> None:
    os.write(journal, json.dumps([lease, facts]).encode() + b"\n")
    leases.setdefault(lease, {}).update(facts)


def having(fact: str) -> set[int]:
    return {lease for lease, facts in list(leases.items()) if fact in facts}


def grant(session: Session) -> None:
    # The IDs that etcd chooses come from its wall clock, so they may repeat after a step.
    lease = next(unique_values)
    requested_at = time.time()
    ttl = session.call("Lease/LeaseGrant", {1: random.choice([1, 2, LONG_TTL_SECONDS]), 2: lease})[3]
    assert isinstance(ttl, int)
    note(lease, ttl=ttl, requested_at=requested_at)
    session.call("KV/Put", {1: b"lease/%d" % lease, 3: lease})
    note(lease, has_key=True)


def revoke(session: Session, lease: int) -> None:
    note(lease, may_be_revoked=True)
    session.call("Lease/LeaseRevoke", {1: lease})
    note(lease, is_revoked=True)


def certain_seconds_left(lease: int) -> float:
    return float(leases[lease]["requested_at"] + CERTAIN_SHARE * leases[lease]["ttl"] - time.time())


def check(session: Session) -> set[int]:
    """Asserts what holds under any fault, and returns the leases whose keys exist."""
    # Only what was acknowledged before the read starts must be visible to it.
    attached = having("has_key")
    revoked = having("is_revoked")
    _, pairs = session.scan(b"lease/", b"lease0")
    present = {int(key[len("lease/") :]) for pair in pairs if isinstance(key := pair[1], bytes)}
    gone = attached - present - having("may_be_revoked")
    early = {lease: leases[lease] for lease in gone if certain_seconds_left(lease) > 0}
    report("always", not early, "a lease's key stays for the TTL", early)
    report("always", not revoked & present, "a revoke deletes the lease's key", sorted(revoked & present))
    return present


def random_operation(session: Session) -> None:
    # etcd answers the revoke of an expired lease with an error.
    live = sorted(lease for lease in having("has_key") - having("may_be_revoked") if certain_seconds_left(lease) > 0)
    choice = random.random()
    if choice < 0.4:
        grant(session)
    elif choice < 0.55 and live:
        revoke(session, random.choice(live))
    check(session)


def await_expiry(open_session: Callable[[str], Session]) -> None:
    """Requires that the keys of all short leases vanish on every member. All faults must be healed."""
    short = {lease: facts["ttl"] for lease, facts in leases.items() if facts["ttl"] < LONG_TTL_SECONDS}

    def find_remaining() -> dict[str, list[int]]:
        remaining = on_every_host(lambda host: sorted(check(open_session(host)) & set(short)))
        return {host: keys for host, keys in remaining.items() if keys}

    if leases:
        timeout = EXPIRY_DELAY_MAX + 2 * max(short.values(), default=0)
        eventually("an expired lease's key vanishes on every member", find_remaining, timeout)
