#!/usr/bin/env python3
"""Measures how many saved plans still fail after harmless edits, and that none fails once its bug is fixed.

Each plan is shrunk from the first failure of a search. `exact` is the same plan without its anchors.
"""

import argparse
import json
import re
import sys
import tempfile
from dataclasses import dataclass, replace
from pathlib import Path

from subjects import EDITS, Subject, build_edited_nodes, raft_server, store


@dataclass
class Bug:
    name: str
    # `store`, `raft`, or the swarm of a Rust node.
    system: str
    # The check that would catch it before it needs any fault.
    muted: str = ""


BUGS = {
    "tuned": [
        Bug("ACK_BEFORE_SYNC", "store"),
        Bug("TRUNCATE_FIRST", "store"),
        Bug("WRITE_ERROR_IGNORED", "store"),
        Bug("LAST_RECORD_DROPPED", "store"),
        Bug("read_without_quorum", "raft"),
        Bug("vote_before_fsync", "swarm", "fsync_before_use"),
        Bug("session_forgotten", "swarm"),
        Bug("vote_for_stale_log", "swarm"),
        Bug("append_without_match", "swarm"),
        Bug("log_end_taken_for_committed", "swarm"),
    ],
    "untouched": [
        Bug("SNAPSHOT_NOT_SYNCED", "store"),
        Bug("LOG_NOT_SYNCED", "store"),
        Bug("DELETE_NOT_LOGGED", "store"),
        Bug("snapshot_merges_state", "raft"),
        Bug("candidate_votes_again", "swarm"),
        Bug("session_not_in_snapshot", "swarm"),
        Bug("heartbeat_commit_unchecked", "swarm"),
        Bug("snapshot_mark_too_late", "swarm"),
        Bug("recovery_rewrites_tail", "swarm_busy"),
        Bug("lease_survives_transfer", "swarm_busy"),
    ],
}
RESULTS = {0: "held", 6: "unreached"}


def subject_of(bug: Bug, directory: Path, edit: int, is_fixed: bool) -> Subject:
    bugs = [] if is_fixed else [bug.name]
    if bug.system in ["store", "raft"]:
        return (store if bug.system == "store" else raft_server)(directory, bugs, edit)
    muted = ["--mute", bug.muted] if bug.muted else []
    subject = Subject(directory, [bug.system, *muted], [word for name in bugs for word in ["--plant", name]])
    return replace(subject, wavetank=build_edited_nodes(), edit=edit) if edit else subject


def find_plan(subject: Subject) -> str:
    for count in [4, 8, 16, 32, 64, 128, 256, 512]:
        lines = subject.run("sweep", "--search", "--seeds", f"0..{count}", "--out", "found", "--format", "json")
        for run in map(json.loads, lines.stdout.splitlines()):
            if run.get("verdict") == "fail":
                seed = str(run.get("replay_seed", run["seed"]))
                subject.run("shrink", "--seed", seed, "--runs", "150", "--jobs", "2", "--keep")
                return next(subject.directory.glob("faults/plans/*.toml")).read_text()
    raise SystemExit(f"error: the search finds no failure of {subject.bug_arguments or subject.arguments}")


def without_anchors(plan: str) -> str:
    return re.sub(r"^anchor = .*\n|^\[anchors.*\n(.+\n)*", "", plan, flags=re.MULTILINE)


def replay(subject: Subject, plan: str) -> str:
    """`fails`, `held` or `unreached`, and the number of runs of the search."""
    # The subject decides which bugs there are, and the plan the interleaving.
    (subject.directory / "plan.toml").write_text(re.sub(r"^plants = .*\n", "", plan, flags=re.MULTILINE))
    result = subject.run("run", "--plan", "plan.toml", "--format", "json", "--log", "off")
    search = json.loads(result.stdout)["replay"]["search"]
    return f"{RESULTS.get(result.returncode, 'fails')}:{search['runs'] if search else 0}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="BUG", help="bugs, tuned or untouched (default: all)")
    wanted = set(parser.parse_args().names or BUGS)
    bugs = [bug for group, bugs in BUGS.items() for bug in bugs if wanted & {group, bug.name}]
    exact: list[str] = []
    anchored: list[str] = []
    fixed: list[str] = []
    for bug in bugs:
        with tempfile.TemporaryDirectory() as name:
            plan = find_plan(subject_of(bug, Path(name), 0, is_fixed=False))
            for edit in EDITS:
                subject = subject_of(bug, Path(name), edit, is_fixed=False)
                exact.append(replay(subject, without_anchors(plan)))
                anchored.append(replay(subject, plan))
            fixed.append(replay(subject_of(bug, Path(name), 0, is_fixed=True), plan))
        exact_count = sum(it.startswith("fails") for it in exact[-len(EDITS) :])
        results = " ".join(f"{it:10}" for it in anchored[-len(EDITS) :])
        print(f"{bug.name:28} exact {exact_count}  anchored {results} fixed {fixed[-1]}", flush=True)
    for label, results_of_all in [("exact", exact), ("anchored", anchored), ("fixed", fixed)]:
        print(f"{label}: {sum(it.startswith('fails') for it in results_of_all)} of {len(results_of_all)} fail")
    return 0


if __name__ == "__main__":
    sys.exit(main())
