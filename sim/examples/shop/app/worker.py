"""Charges the orders in the queue. Jobs are delivered at least once, and an account has one writer at a time."""

import os
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

from backends import BUG, UNAVAILABLE, Database, Redis

LEASE_MS = 150
PRICING_SECONDS = 0.06
REDELIVERY_SECONDS = 1
DELETE_IF_OWNER = "if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('DEL', KEYS[1]) end"

database = Database()
redis = Redis(timeout_seconds=REDELIVERY_SECONDS + 1)


@contextmanager
def lease(customer: str) -> Iterator[None]:
    key = f"lease:{customer}"
    owner = os.urandom(8).hex()
    while not redis.call("SET", key, owner, "NX", "PX", str(LEASE_MS)):
        time.sleep(0.02)
    try:
        yield
    finally:
        redis.call("EVAL", DELETE_IF_OWNER, "1", key, owner)


def charge(customer: str, order: str) -> None:
    """Adds an order to an account, whose lease the caller has acquired."""
    [(token, charges)] = database.query(
        "UPDATE accounts SET fencing_token = fencing_token + 1 WHERE customer = %s RETURNING fencing_token, charges",
        customer,
    )
    # double_charge: assumes that a pending order is not charged yet, but the acknowledgement may have failed.
    if BUG != "double_charge" and order in charges:
        return

    time.sleep(PRICING_SECONDS)  # Stands for a call to a pricing service.
    charges.append(order)

    update = "UPDATE accounts SET charges = %s WHERE customer = %s"
    if BUG == "no_fencing":
        # If the lease has expired, this overwrites the charges of its later holders.
        database.query(update, charges, customer)
    elif not database.query(update + " AND fencing_token = %s RETURNING true", charges, customer, token):
        raise TimeoutError(f"the lease on {customer} expired before {order} was charged")
    print(f"charged {customer} for {order} with token {token}", flush=True)


def is_pending(customer: str, order: str) -> bool:
    return bool(database.query("SELECT true FROM outbox WHERE customer = %s AND order_id = %s", customer, order))


def acknowledge(customer: str, order: str) -> None:
    database.query("DELETE FROM outbox WHERE customer = %s AND order_id = %s", customer, order)


def run_job(job: str) -> None:
    customer, order = job.split()
    try:
        with lease(customer):
            if is_pending(customer, order):
                charge(customer, order)
                acknowledge(customer, order)
    except UNAVAILABLE:
        if BUG == "lost_job":
            # Treats a failed job as finished, as an acknowledgement in `finally` does.
            acknowledge(customer, order)
        raise


def redeliver(previous_jobs: set[str]) -> set[str]:
    """Queues those of `previous_jobs` that are still in the outbox, and returns the outbox's other jobs."""
    jobs = {f"{customer} {order}" for customer, order in database.query("SELECT customer, order_id FROM outbox")}
    if overdue := sorted(jobs & previous_jobs):
        print(f"redelivering {', '.join(overdue)}", flush=True)
        redis.call("LPUSH", "jobs", *overdue)
    return jobs - previous_jobs


def main() -> None:
    # As pid 1, a process ignores SIGTERM unless it has a handler.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    seen_jobs: set[str] = set()
    next_scan = time.monotonic()
    while True:
        try:
            if time.monotonic() >= next_scan:
                seen_jobs = redeliver(seen_jobs)
                next_scan = time.monotonic() + REDELIVERY_SECONDS
            if popped := redis.call("BRPOP", "jobs", str(REDELIVERY_SECONDS)):
                run_job(popped[1])
        except UNAVAILABLE as error:
            print("error:", str(error).partition("\n")[0], flush=True)
            time.sleep(0.2)


if __name__ == "__main__":
    main()
