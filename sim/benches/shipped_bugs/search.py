"""One search for one bug: the commands of an arm, and the CPU time until the first symptom."""

import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from install import install

ROOT = Path(__file__).resolve().parents[3]
# The most runs of a search, and so the distance between the first seeds of two.
RUNS_MAX = 100_000
# The part of a path in a message that depends on the machine.
LOCAL_DIRECTORY = re.compile(rf"{re.escape(str(ROOT))}/|/\S*/registry/src/[^/]+/")

# The setting with which a suite uses the version in a prefix, where that is not `path`.
VERSION_SETTINGS = {
    "nats": "path={0}/bin:{0}/usr/sbin",
    "sqlite": "library={0}/lib/libsqlite3.so.0",
    "zookeeper": "classpath={0}/usr/share/java/zookeeper-jute.jar:{0}/usr/share/java/zookeeper.jar"
    ":/usr/share/java/slf4j-simple.jar",
}

Bug = dict[str, Any]
Result = dict[str, Any]


@dataclass
class Subject:
    """One version of a bug's program, as one build tests it."""

    wavetank: str
    # The scenario and its settings.
    arguments: list[str]
    directory: Path


@dataclass
class Search:
    """What the runs from one seed on did."""

    first_seed: int
    runs: int = 0
    cpu_seconds: float = 0
    passed: int = 0
    # The arguments of `run` that replay each run with the symptom.
    with_symptom: list[str] = field(default_factory=list)
    # The number of runs that failed in another way, and the first violation of a few.
    other_alarms: int = 0
    examples: dict[str, str] = field(default_factory=dict)


@contextlib.contextmanager
def open_subject(wavetank: str, bug: Bug, version: str) -> Iterator[Subject]:
    """Outside the repository, a build uses the suites and profiles that were compiled into it."""
    prefix = install(bug[version], bug.get("server"))
    with tempfile.TemporaryDirectory() as work:
        if "suite" in bug:
            choice = VERSION_SETTINGS.get(bug["suite"], "path={0}/bin").format(prefix)
            yield Subject(wavetank, [bug["suite"], "--set", choice, *bug.get("set", [])], Path(work))
            return
        scenario = f"{work}/storm.toml"
        options = ["--speaks", "redis", "--port", "7000", *bug.get("storm", []), "--seed", "0", "--save", scenario]
        server = [f"{prefix}/bin/server", *bug.get("arguments", [])]
        settings = ["--set", *bug["set"]] if "set" in bug else []
        storm = [wavetank, "storm", *options, *settings, "--", *server]
        subprocess.run(storm, cwd=ROOT, capture_output=True, check=False)
        yield Subject(wavetank, [scenario, *settings], ROOT)


def run_once(subject: Subject, replay: str) -> tuple[Result, float]:
    """Returns the result and its CPU time, which includes that of the simulated programs."""
    line = [subject.wavetank, "run", *replay.split(), *subject.arguments]
    options = ["--format", "json", "--trace", "off", "--log", "off"]
    process = subprocess.Popen(
        [*line, *options], cwd=subject.directory, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
    )
    assert process.stdout
    output = process.stdout.read()
    _, process.returncode, usage = os.wait4(process.pid, 0)
    if not output.startswith(b"{"):
        sys.exit(f"error: `{' '.join(line)}` gave no result; run it to see why")
    return json.loads(output.splitlines()[0]), usage.ru_utime + usage.ru_stime


def sampled_runs(subject: Subject, first_seed: int) -> Iterator[tuple[Result, float]]:
    """Yields each seed's result and the CPU time so far. A sweep's second runs are not charged."""
    total = 0.0
    for seed in range(first_seed, first_seed + RUNS_MAX):
        result, seconds = run_once(subject, f"--seed {seed}")
        total += seconds
        yield result, total


def tree_cpu_seconds(root: int) -> float:
    """The CPU time of a process and its descendants, whether they are running or have been reaped."""
    ticks = 0
    pending = [root]
    while pending:
        process = Path(f"/proc/{pending.pop()}")
        with contextlib.suppress(OSError):
            ticks += sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:15]))
            for children in process.glob("task/*/children"):
                pending += map(int, children.read_text().split())
    return ticks / os.sysconf("SC_CLK_TCK")


def searched_runs(subject: Subject, first_seed: int) -> Iterator[tuple[Result, float]]:
    """Like `sampled_runs` for `sweep --search`. Everything but the second runs is charged."""
    with tempfile.TemporaryDirectory() as out:
        options = ["--search", "--seeds", f"{first_seed}..{first_seed + RUNS_MAX}", "--jobs", "1", "--out", out]
        line = [subject.wavetank, "sweep", *options, "--format", "json", *subject.arguments]
        process = subprocess.Popen(
            line, cwd=subject.directory, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True
        )
        assert process.stdout
        spent = charged = 0.0
        try:
            for text in process.stdout:
                seconds = max(0, tree_cpu_seconds(process.pid) - spent)
                spent += seconds
                result = json.loads(text)
                # A search repeats a run immediately, and only then prints its result.
                charged += seconds / 2 if result.get("again") else seconds
                if "seed" in result:
                    yield result, charged
            sys.exit(f"error: `{' '.join(line)}` ended early; run it to see why")
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def has_symptom(bug: Bug, result: Result) -> bool:
    fault_kinds = {fault["kind"] for fault in result["faults"] if fault["effects"]}
    texts = [f"{violation['check']}: {violation['text']}" for violation in result["violations"]]

    def matches(key: str) -> bool:
        return key in bug and any(re.search(bug[key], text) for text in texts)

    if matches("other_bug") or bug.get("other_bug_needs") in fault_kinds:
        return False
    has_right_faults = ("sync_error" in fault_kinds) == bug.get("needs_fsync_error", False)
    return matches("symptom") and (has_right_faults or bug.get("allows_fsync_error", False))


def search(bug: Bug, subject: Subject, first_seed: int, budget: float, *, aims: bool, is_control: bool) -> Search:
    """Runs until the budget of CPU seconds is spent or, except in a control, until the first symptom.

    A symptom that comes after the budget is a miss.
    """
    found = Search(first_seed)
    runs = searched_runs(subject, first_seed) if aims else sampled_runs(subject, first_seed)
    for result, seconds in runs:
        if seconds > budget and not is_control:
            found.cpu_seconds = budget
            break
        found.runs += 1
        found.cpu_seconds = round(seconds, 2)
        found.passed += result["verdict"] == "pass"
        replay = f"--seed {result.get('replay_seed', result['seed'])}"
        if has_symptom(bug, result):
            found.with_symptom.append(replay)
        elif result["violations"]:
            found.other_alarms += 1
            if len(found.examples) < 3:
                text = "{check}: {text}".format_map(result["violations"][0])
                found.examples[replay] = LOCAL_DIRECTORY.sub("", text)[:200]
        if seconds > budget or (found.with_symptom and not is_control):
            break
    return found
