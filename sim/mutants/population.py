"""The mutants that `cargo mutants` proposes for the replication code, in a seeded random order."""

import hashlib
import json
import re
import shutil
import subprocess
import sys
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# Each area's crate under nodes/, and its modules with their submodules.
AREAS = {
    "Raft driver": ("raft", "*"),
    "store: sessions": ("store", "session"),
    "broker: replication": (
        "broker",
        "follow partition replica replicas waits watermark log/epochs log/truncate",
    ),
    "broker: groups": ("broker", "groups control/groups serve/groups serve/commits"),
    "broker: log writer": ("broker", "log/writer log/commit log/producers"),
    "broker: produce and fetch": ("broker", "serve/produce serve/fetch"),
    "broker: metadata image": (
        "broker",
        "control/image control/alter_partition control/eligible_replicas control/liveness",
    ),
}
# The nodes that contain each mutated package.
NODES_BY_PACKAGE = {"raft-driver": ("store", "broker"), "store": ("store",), "broker": ("broker",)}
# Tests, and code that only checks or injected bugs use.
EXCLUDED_SUFFIXES = ("tests.rs", "/audit.rs", "/injected_bugs.rs")
ORDER_SEED = 1
# More than a sample needs, because some do not compile.
CANDIDATES_PER_DRAW = 200


@dataclass(frozen=True)
class Span:
    """A range of characters in a source file."""

    start: int
    end: int


@dataclass(frozen=True)
class Mutant:
    """One change to a function."""

    name: str
    diff: str
    file: str
    nodes: tuple[str, ...]
    # None for a change to a constant.
    function: Span | None
    replaced: Span
    replacement: str


def files_by_area(project: Path) -> dict[str, list[str]]:
    """Returns the source files of each area, relative to the project."""
    areas = {}
    for area, (crate, modules) in AREAS.items():
        globs = [module + end for module in modules.split() for end in (".rs", "/**/*.rs")]
        paths = [path for glob in globs for path in project.glob(f"nodes/{crate}/src/{glob}")]
        names = sorted(str(path.relative_to(project)) for path in paths)
        areas[area] = [name for name in names if not name.endswith(EXCLUDED_SUFFIXES)]
    return areas


def list_in_random_order(project: Path, draw: int) -> list[Mutant]:
    """Returns the candidates of a draw, which no other draw shares.

    The order is that of a hash without line numbers, so most edits leave a sample unchanged.
    """
    if not shutil.which("cargo-mutants"):
        sys.exit("error: cargo-mutants is not on PATH; run `cargo install --locked cargo-mutants`")
    command = ["cargo", "mutants", "--list", "--json"]
    command += [f"--package={package}" for package in NODES_BY_PACKAGE]
    command += [f"--file={file}" for files in files_by_area(project).values() for file in files]
    occurrences: Counter[str] = Counter()
    mutants_by_hash = {}
    for entry in json.loads(subprocess.check_output(command, cwd=project)):
        description = re.sub(r":\d+:\d+", "", entry["name"], count=1)
        occurrences[description] += 1
        key = f"{ORDER_SEED} {description} {occurrences[description]}"
        mutants_by_hash[hashlib.sha256(key.encode()).digest()] = parse(project, entry)
    ordered = [mutant for _, mutant in sorted(mutants_by_hash.items())]
    candidates = ordered[(draw - 1) * CANDIDATES_PER_DRAW :][:CANDIDATES_PER_DRAW]
    if draw < 1 or len(candidates) < CANDIDATES_PER_DRAW:
        sys.exit(f"error: the draw must be between 1 and {len(ordered) // CANDIDATES_PER_DRAW}")
    print(f"cargo mutants proposes {len(ordered)} mutants", file=sys.stderr)
    return candidates


def parse(project: Path, entry: dict[str, Any]) -> Mutant:
    lines = (project / entry["file"]).read_text().split("\n")

    def offset(position: dict[str, int]) -> int:
        return sum(len(line) + 1 for line in lines[: position["line"] - 1]) + position["column"] - 1

    def span(item: dict[str, Any]) -> Span:
        return Span(offset(item["span"]["start"]), offset(item["span"]["end"]))

    return Mutant(
        name=entry["name"].removeprefix("nodes/").replace("/src/", "/", 1),
        diff=entry["diff"],
        file=entry["file"],
        nodes=NODES_BY_PACKAGE[entry["package"]],
        function=span(entry["function"]) if entry["function"] else None,
        replaced=span(entry),
        replacement=entry["replacement"],
    )
