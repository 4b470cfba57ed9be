#!/usr/bin/env python3
"""Measures both errors of `--new-only`: second bugs that it excuses, and unchanged builds that it blames.

Main has one bug, and remembers its failures. A pull request has a second bug too, or else only a harmless edit or
another swarm; it always runs other seeds. `by kind` is the decision without causes.
"""

import argparse
import json
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from subjects import EDITS, Subject, store

STORE_BUGS = [
    "LOG_NOT_SYNCED",
    "SNAPSHOT_NOT_SYNCED",
    "DELETE_NOT_LOGGED",
    "ACK_BEFORE_SYNC",
    "WRITE_ERROR_IGNORED",
    "TRUNCATE_FIRST",
    "KEY_EVICTED",
    "LAST_RECORD_DROPPED",
]
NODE_BUGS = [
    "append_without_match",
    "log_end_taken_for_committed",
    "snapshot_mark_too_late",
    "session_forgotten",
    "session_not_in_snapshot",
    "heartbeat_commit_unchecked",
    "vote_for_stale_log",
    "candidate_votes_again",
]
# Those of the pull requests without a second bug. Main sweeps the first.
SWARMS = ["swarm", "swarm_small", "swarm_lagging"]
# Those of a pull request. Main runs twice as many.
STORE_SEED_COUNT = 120
NODE_SEED_COUNT = 50


@dataclass
class Decision:
    is_blamed: bool
    is_blamed_by_kind: bool
    has_passed: bool
    has_main_swept: bool


def subject_of(directory: Path, bugs: list[str], variant: int) -> Subject:
    if bugs[0] in STORE_BUGS:
        return store(directory, bugs, edit=EDITS[variant % len(EDITS)] if variant else 0)
    return Subject(directory, [SWARMS[variant % len(SWARMS)]], [word for bug in bugs for word in ["--plant", bug]])


def options(is_store: bool, number: int, *, is_main: bool = False) -> list[str]:
    count = (STORE_SEED_COUNT if is_store else NODE_SEED_COUNT) * (2 if is_main else 1)
    return [*(["--search"] if is_store else []), "--seeds", f"{number * 1000}..{number * 1000 + count}"]


def sweep(subject: Subject, number: int, mode: str) -> Decision:
    seeds = options(subject.arguments == ["store.toml"], number, is_main=mode == "--remember")
    known = (subject.directory / "known.jsonl").read_text() if mode == "--new-only" else ""
    output = subject.run("sweep", *seeds, "--known", "known.jsonl", mode, "--format", "json")
    summary = json.loads(output.stdout.splitlines()[-1])["summary"]
    is_more_frequent = any(kind["more_frequent"] for kind in summary["kinds"])
    is_own = f'"scenario":"{summary["scenario"]}"' in known
    return Decision(
        is_more_frequent or not all(cause["seen_before"] for cause in summary["causes"]),
        is_more_frequent or not all(kind["seen_before"] and is_own for kind in summary["kinds"]),
        output.returncode == 0,
        is_own,
    )


def print_rate(label: str, decisions: list[Decision]) -> None:
    by_kind = sum(it.is_blamed_by_kind for it in decisions)
    print(f"{label}: {sum(it.is_blamed for it in decisions)} of {len(decisions)}; by kind {by_kind}", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("systems", nargs="+", choices=["store", "nodes"])
    parser.add_argument("--partners", type=int, default=2, help="second bugs for each first (default: 2)")
    parser.add_argument("--unchanged", type=int, default=2, help="unchanged builds for each bug (default: 2)")
    parser.add_argument("--search-number", type=int, default=1, help="selects the seeds and the pairs (default: 1)")
    arguments = parser.parse_args()
    number = arguments.search_number * 100
    for system in arguments.systems:
        bugs = STORE_BUGS if system == "store" else NODE_BUGS
        pairs: list[Decision] = []
        unchanged: list[Decision] = []
        for index, bug in enumerate(bugs):
            with tempfile.TemporaryDirectory() as name:
                sweep(subject_of(Path(name), [bug], 0), number, "--remember")
                if not Path(name, "known.jsonl").read_text():
                    print(f"{bug}: main has no failure, so nothing is known", flush=True)
                    continue
                for variant in range(1, arguments.unchanged + 1):
                    subject = subject_of(Path(name), [bug], index + variant if system == "store" else variant - 1)
                    unchanged.append(sweep(subject, number + variant, "--new-only"))
                    if unchanged[-1].is_blamed:
                        print(f"{bug}: blamed in {subject.arguments[0]}, variant {variant}", flush=True)
                for step in range(arguments.partners):
                    offset = 1 + (arguments.search_number * arguments.partners + step) % (len(bugs) - 1)
                    second = bugs[(index + offset) % len(bugs)]
                    seeds = number + 50 + step
                    decision = sweep(subject_of(Path(name), [bug, second], 0), seeds, "--new-only")
                    if not decision.is_blamed:
                        alone = subject_of(Path(name), [second], 0)
                        if alone.run("sweep", *options(system == "store", seeds)).returncode == 0:
                            print(f"{bug}: {second} shows in none of the seeds even alone, and does not count")
                            continue
                        outcome = "excuses" if decision.has_passed else "ends too many seeds to pass, and hides"
                        print(f"{bug}: {outcome} {second}", flush=True)
                    pairs.append(decision)
        print_rate(f"{system}, second bugs reported", pairs)
        print(f"{system}, second bugs that pass: {sum(it.has_passed for it in pairs)} of {len(pairs)}")
        print_rate(f"{system}, unchanged builds blamed", [it for it in unchanged if it.has_main_swept])
        if elsewhere := [it for it in unchanged if not it.has_main_swept]:
            print_rate(f"{system}, unchanged builds blamed in a swarm that main has not swept", elsewhere)
    return 0


if __name__ == "__main__":
    sys.exit(main())
