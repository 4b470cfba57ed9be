"""A member of a PySyncObj cluster whose leader takes one snapshot of a large state."""

import argparse
import random
import time

from pysyncobj import SyncObj, SyncObjConf, replicated  # type: ignore[import-untyped, import-not-found, unused-ignore]

ROLES = ["follower", "candidate", "leader"]
# By then every member has started, and follows the leader.
SNAPSHOT_AT_COUNT = 20


class Counter(SyncObj):  # type: ignore[misc]
    """A replicated counter, and data that only makes its snapshots large."""

    def __init__(self, options: argparse.Namespace) -> None:
        data = random.Random(1).randbytes(int(options.megabytes * 500_000)).hex()
        shortest, longest = options.election_timeout
        settings = SyncObjConf(
            autoTick=False,
            onStateChanged=self.print_role,
            raftMinTimeout=shortest,
            raftMaxTimeout=longest,
            connectionRetryTime=0.2,
            connectionTimeout=max(10, longest),
            # With a file, the library compresses the snapshot in a forked process.
            fullDumpFile=options.dump_file or None,
        )
        super().__init__(options.address, options.peers.split(","), settings)
        self.data = data
        self.count = 0

    def print_role(self, _old: int, new: int) -> None:
        print(f"{ROLES[new]} in term {self.raftCurrentTerm}", flush=True)

    @replicated  # type: ignore[misc, untyped-decorator, unused-ignore]
    def increment(self) -> None:
        self.count += 1


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("address", help="HOST:PORT")
    parser.add_argument("peers", help="the other members, separated by commas")
    parser.add_argument("--megabytes", type=float, required=True, help="the size of the state")
    parser.add_argument("--election-timeout", type=float, nargs=2, default=[0.4, 1.4], metavar="SECONDS")
    parser.add_argument("--dump-file", help="where the library stores its snapshots")
    counter = Counter(parser.parse_args())
    is_due = True
    while True:
        is_leader = counter._isLeader()
        if is_leader:
            counter.increment()
        if is_due and counter.count >= SNAPSHOT_AT_COUNT:
            is_due = False
            if is_leader:
                counter.forceLogCompaction()
                started = time.monotonic()
                counter.doTick(0)
                print(f"the snapshot blocked this thread for {time.monotonic() - started:.3f} s", flush=True)
        counter.doTick(0.02)
        time.sleep(0.02)


if __name__ == "__main__":
    main()
