#!/usr/bin/env python3
"""Looks for the bugs of bugs.toml with the general suites, and prints the table of results/measured/shipped_bugs.md.

Seeds run from 0 on the faulty version until one shows the symptom, and then on the fixed version. The versions are
installed in target/shipped_bugs with micromamba and apt-get. The results are kept in found.json after each bug.
"""

import argparse
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections import deque
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
INSTALLS = ROOT / "target/shipped_bugs"
FOUND = HERE / "found.json"
WAVETANK = os.environ.get("WAVETANK", str(ROOT / "target/release/wavetank"))

# The setting with which a suite uses the version in a prefix, where that is not `path`.
VERSION_SETTINGS = {
    "sqlite": "library={0}/lib/libsqlite3.so.0",
    "zookeeper": "classpath={0}/usr/share/java/zookeeper-jute.jar:{0}/usr/share/java/zookeeper.jar"
    ":/usr/share/java/slf4j-simple.jar",
}

Bug = dict[str, Any]


@dataclass
class Search:
    """What the seeds from 0 on did on one version."""

    seeds: int = 0
    cpu_seconds: float = 0
    passed: int = 0
    with_symptom: list[int] = field(default_factory=list)
    # The seeds that failed in another way, each with its first violation.
    other_alarms: dict[str, str] = field(default_factory=dict)


def extract_debian_package(release: str, package: str, prefix: Path) -> None:
    """Takes the package from this machine's Debian mirror, without changing the machine's package lists."""
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]
    mirror = subprocess.run(query, check=True, capture_output=True, text=True).stdout.split()[0]
    with tempfile.TemporaryDirectory() as work:
        keyring = "/usr/share/keyrings/debian-archive-keyring.gpg"
        Path(work, "sources.list").write_text(f"deb [signed-by={keyring}] {mirror} {release} main\n")
        Path(work, "lists").mkdir()
        options = {"Etc::SourceList": "sources.list", "Etc::SourceParts": "lists", "State::Lists": "lists", "Cache": ""}
        apt = ["apt-get", "-qq", *(f"-oDir::{name}={work}/{path}" for name, path in options.items())]
        subprocess.run([*apt, "update"], check=True)
        subprocess.run([*apt, "download", package + "*"], cwd=work, check=True)
        subprocess.run(["dpkg-deb", "--extract", next(Path(work).glob("*.deb")), prefix], check=True)
    (prefix / "bin").symlink_to("usr/bin")


def install(version: str) -> Path:
    """Returns the prefix in which the version is installed."""
    prefix = INSTALLS / re.sub("[:=]", "-", version)
    done = prefix / "installed"
    if done.exists():
        return prefix
    print(f"installing {version}", file=sys.stderr)
    shutil.rmtree(prefix, ignore_errors=True)
    INSTALLS.mkdir(parents=True, exist_ok=True)
    release, _, package = version.rpartition(":")
    if release:
        extract_debian_package(release, package, prefix)
    else:
        create = ["micromamba", "create", "--quiet", "--yes", "--channel", "conda-forge", "--prefix", str(prefix)]
        subprocess.run([*create, version], check=True, stdout=subprocess.DEVNULL)
    done.touch()
    return prefix


def command(bug: Bug, version: str, seed: int) -> list[str]:
    choice = VERSION_SETTINGS.get(bug["suite"], "path={0}/bin").format(install(bug[version]))
    return [WAVETANK, "run", bug["suite"], "--seed", str(seed), "--set", choice, *bug.get("set", [])]


def run_seed(line: list[str]) -> tuple[dict[str, Any], float]:
    """Returns the result and its CPU time, which includes that of the simulated programs."""
    options = ["--format", "json", "--trace", "off", "--log", "off"]
    process = subprocess.Popen([*line, *options], cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    assert process.stdout
    output = process.stdout.read()
    _, process.returncode, usage = os.wait4(process.pid, 0)
    if not output.startswith(b"{"):
        sys.exit(f"error: `{' '.join(line)}` gave no result; run it to see why")
    return json.loads(output.splitlines()[0]), usage.ru_utime + usage.ru_stime


def has_symptom(bug: Bug, result: dict[str, Any]) -> bool:
    had_fsync_error = any(fault["kind"] == "sync_error" and fault["effects"] for fault in result["faults"])
    texts = [f"{violation['check']}: {violation['text']}" for violation in result["violations"]]
    matches = any(re.search(bug["symptom"], text) for text in texts)
    return matches and had_fsync_error == bug.get("needs_fsync_error", False)


def results_in_order(bug: Bug, version: str) -> Iterator[tuple[dict[str, Any], float]]:
    jobs = len(os.sched_getaffinity(0))
    with ThreadPoolExecutor(jobs) as pool:
        futures = (pool.submit(run_seed, command(bug, version, seed)) for seed in itertools.count())
        pending = deque(itertools.islice(futures, 2 * jobs))
        try:
            while True:
                yield pending.popleft().result()
                pending.append(next(futures))
        finally:
            pool.shutdown(cancel_futures=True)


def search(bug: Bug, version: str, cpu_seconds: float, seeds_min: int = 0) -> Search:
    """Runs seeds for the CPU time. On the faulty version it stops at the first symptom."""
    found = Search()
    for result, seconds in results_in_order(bug, version):
        found.seeds += 1
        found.cpu_seconds = round(found.cpu_seconds + seconds, 2)
        found.passed += result["verdict"] == "pass"
        if has_symptom(bug, result):
            found.with_symptom.append(result["seed"])
        elif result["violations"]:
            found.other_alarms[str(result["seed"])] = result["violations"][0]["text"][:200]
        is_spent = found.cpu_seconds >= cpu_seconds and found.seeds >= seeds_min
        if is_spent or (found.with_symptom and version == "faulty"):
            break
    return found


def measure(bug: Bug, cpu_seconds: float, control_seconds: float) -> dict[str, Any]:
    faulty = search(bug, "faulty", cpu_seconds)
    # The control covers at least the seeds that found the bug.
    fixed = search(bug, "fixed", control_seconds, faulty.seeds) if faulty.with_symptom else Search()
    return {"faulty": asdict(faulty), "fixed": asdict(fixed)}


def replay(name: str, bug: Bug, stored: dict[str, Any], cpu_seconds: float) -> bool:
    """Whether the stored seed still shows the symptom on the faulty version only."""
    seed = stored["faulty"]["with_symptom"][0]
    if not has_symptom(bug, run_seed(command(bug, "faulty", seed))[0]):
        # A seed depends on the build, the CPU and the system's libraries.
        print(f"moved    {name}: seed {seed} no longer shows the symptom; searching again", flush=True)
        seeds = search(bug, "faulty", cpu_seconds).with_symptom
        if not seeds:
            print(f"FAILED   {name}: not found within {cpu_seconds / 60:g} CPU minutes")
            return False
        seed = seeds[0]
    control = run_seed(command(bug, "fixed", seed))[0]
    if has_symptom(bug, control) or control["verdict"] not in ["pass", "fail"]:
        print(f"FAILED   {name}: on {bug['fixed']}, seed {seed} shows the symptom too, or tests nothing")
        return False
    print(f"ok       {name}: seed {seed}", flush=True)
    return True


def table_row(bug: Bug, stored: dict[str, Any]) -> str:
    faulty = Search(**stored["faulty"])
    fixed = Search(**stored["fixed"])
    cells = [
        f"{bug['suite']}: [{bug['title']}]({bug['source']})",
        ", ".join(bug[version].split("=")[1] for version in ["faulty", "fixed"]),
        f"seed {faulty.with_symptom[0]}" if faulty.with_symptom else f"no, in {faulty.seeds} seeds",
        f"{faulty.cpu_seconds / 60:.1f}",
    ]
    control = [f"{fixed.passed} of {fixed.seeds}", str(len(fixed.with_symptom)), str(len(fixed.other_alarms))]
    cells += control if fixed.seeds else [""] * len(control)
    return "| " + " | ".join(cells) + " |"


def main() -> int:
    bugs = tomllib.loads((HERE / "bugs.toml").read_text())
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="BUG", help=f"one of {', '.join(bugs)} (default: all)")
    parser.add_argument("--minutes", type=float, default=15, help="CPU minutes per bug (default: 15)")
    parser.add_argument("--control-minutes", type=float, default=3, help="the same on the fixed version (default: 3)")
    parser.add_argument("--table", action="store_true", help="only print the table of found.json")
    parser.add_argument("--replay", action="store_true", help="only check the seeds in found.json")
    arguments = parser.parse_args()
    if unknown := set(arguments.names) - set(bugs):
        parser.error(f"unknown bug `{unknown.pop()}`")
    stored = json.loads(FOUND.read_text()) if FOUND.exists() else {}
    names = arguments.names or list(bugs)
    if arguments.replay:
        names = [name for name in names if name in stored and stored[name]["faulty"]["with_symptom"]]
        replayed = [replay(name, bugs[name], stored[name], 60 * arguments.minutes) for name in names]
        return 0 if replayed and all(replayed) else 1
    columns = ["bug", "faulty, fixed", "found", "CPU minutes", "fixed: passed", "with the symptom", "other alarms"]
    print("| " + " | ".join(columns) + " |\n" + "| --- " * len(columns) + "|", flush=True)
    for name in names:
        if not arguments.table:
            stored[name] = measure(bugs[name], 60 * arguments.minutes, 60 * arguments.control_minutes)
            FOUND.write_text(json.dumps(stored, indent=1) + "\n")
        print(table_row(bugs[name], stored[name]), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
