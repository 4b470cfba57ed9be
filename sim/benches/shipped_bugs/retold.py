#!/usr/bin/env python3
"""Measures the CPU time that the default `storm` needs to find the bugs of the Raft server in retold/.

Everything is charged, including the probes. `correct` runs the server without a bug, and counts the alarms.
"""

import argparse
import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator, Sequence
from pathlib import Path

from search import ROOT, RUNS_MAX, Result, tree_cpu_seconds

SOURCES = Path(__file__).resolve().parent / "retold"
SERVER = ROOT / "target/shipped_bugs/raftkv"
WAVETANK = os.environ.get("WAVETANK", str(ROOT / "target/release/wavetank"))
HALVES = ["working", "untouched"]


def build_server() -> None:
    sources = sorted(SOURCES.glob("src/*.c"))
    if not SERVER.exists() or SERVER.stat().st_mtime < max(path.stat().st_mtime for path in sources):
        SERVER.parent.mkdir(parents=True, exist_ok=True)
        subprocess.run(["cc", "-O2", "-o", SERVER, *sources], check=True)


def bugs_of(name: str) -> list[str]:
    if name not in HALVES:
        return [name]
    return [bug["name"] for bug in tomllib.loads((SOURCES / f"{name}.toml").read_text())["bug"]]


def storm(options: Sequence[str], server_options: Sequence[str]) -> Iterator[tuple[Result, float]]:
    """Yields the result of each run, and the CPU time so far."""
    with tempfile.TemporaryDirectory() as state:
        cluster = ["--hosts", "3", "--spread-clients", "--speaks", "redis", "--port", "6379"]
        server = [str(SERVER), "--id", "{id}", "--peers", "{peers:7000}", *server_options]
        line = [WAVETANK, "storm", *cluster, "--search", "--jobs", "1", "--format", "json", *options, "--", *server]
        environment = os.environ | {"WAVETANK_STATE": state}
        process = subprocess.Popen(
            line, cwd=state, env=environment, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, process_group=0
        )
        assert process.stdout
        try:
            for text in process.stdout:
                yield json.loads(text), tree_cpu_seconds(process.pid)
            if process.wait() >= os.EX_USAGE:
                sys.exit(f"error: `{' '.join(line)}` exited with {process.returncode}; run it to see why")
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def describe(result: Result) -> str:
    violations = [f"{it['check']}: {it['text'].splitlines()[0]}" for it in result["violations"]]
    return f"--seed {result.get('replay_seed', result['seed'])}  {(violations or [result['verdict']])[0][:110]}"


def find(runs: Iterator[tuple[Result, float]], budget: float) -> tuple[bool, str]:
    count = 0
    for count, (result, seconds) in enumerate(runs, 1):
        if seconds > budget:
            break
        if result["verdict"] == "fail":
            return True, f"{seconds:5.1f} s, {count:4} runs  {describe(result)}"
    return False, f" missed, {count:4} runs"


def count_alarms(runs: Iterator[tuple[Result, float]]) -> tuple[bool, str]:
    results = list(runs)
    alarms = [describe(result) for result, _ in results if result["verdict"] != "pass"]
    summary = f"{len(alarms)} of {len(results)} runs did not pass, in {results[-1][1]:.0f} CPU s"
    return not alarms, "\n    ".join([summary, *alarms])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="+", metavar="BUG", help="bugs, working, untouched or correct")
    parser.add_argument("--election-ms", nargs="+", default=["150", "1000"], help="default: 150 1000")
    parser.add_argument("--followers", choices=["forward", "redirect"], default="forward")
    parser.add_argument("--budget", type=float, default=60, help="CPU seconds for each bug (default: 60)")
    parser.add_argument("--runs", type=int, default=1000, help="runs of the correct server (default: 1000)")
    parser.add_argument("--search-number", type=int, default=0, help="selects the seeds (default: 0)")
    parser.add_argument("--set", nargs="+", default=[], metavar="KEY=VALUE", help="passed to storm")
    arguments = parser.parse_args()
    build_server()
    first = arguments.search_number * RUNS_MAX
    settings = ["--set", *arguments.set] if arguments.set else []
    has_miss = False
    for timeout in arguments.election_ms:
        server_options = ["--election-ms", timeout, "--followers", arguments.followers]
        for bug in [bug for name in arguments.names for bug in bugs_of(name)]:
            if bug == "correct":
                runs = storm(["--seeds", f"{first}..{first + arguments.runs}", *settings], server_options)
                is_right, text = count_alarms(runs)
            else:
                runs = storm(["--seeds", f"{first}..{first + RUNS_MAX}", *settings], [*server_options, "--bug", bug])
                is_right, text = find(runs, arguments.budget)
            has_miss |= not is_right
            print(f"{timeout:>5} ms  {bug:32} {text}", flush=True)
    return int(has_miss)


if __name__ == "__main__":
    sys.exit(main())
