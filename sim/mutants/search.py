"""Sweeps the default swarms with one mutant enabled, until a sweep fails."""

import json
import os
import subprocess
import tempfile
import tomllib
from dataclasses import dataclass
from typing import Any

from scratch import SWITCH_VARIABLE, Scratch

# A mutant may loop forever or allocate without bound.
SEED_LIMITS = ["--seed-timeout=20s", "--memory=2GiB"]
# The exit codes of a sweep that could not start, or was interrupted.
FIRST_USAGE_EXIT_CODE = 64


class FailsWithoutMutant(Exception):
    """A failing sweep says nothing about the mutant, because the same seeds fail without it."""


@dataclass
class SearchResult:
    seeds: int = 0
    cpu_seconds: float = 0
    # What caught the mutant, or None.
    swarm: str | None = None
    check: str | None = None
    seed: int | None = None


@dataclass
class SwarmProgress:
    name: str
    weight: int
    next_seed: int = 0
    cpu_seconds: float = 0
    # Whether the last sweep failed only because it never reached a `sometimes` check.
    missed_coverage: bool = False


def search(
    scratch: Scratch, number: int, nodes: tuple[str, ...] | None, budget: float
) -> SearchResult:
    """Shares `budget` CPU seconds among the swarms of `nodes` by `ci.weight`, in growing sweeps."""
    swarms = []
    for path in sorted(scratch.project.glob("sim/scenarios/swarm*.toml")):
        scenario = tomllib.loads(path.read_text())
        weight = scenario["ci"].get("weight", 0)
        if weight and (nodes is None or scenario["cluster"]["node"] in nodes):
            swarms.append(SwarmProgress(path.stem, weight))
    result = SearchResult()
    while result.cpu_seconds < budget and not result.check:
        swarm = min(swarms, key=lambda swarm: swarm.cpu_seconds / swarm.weight)
        seeds = range(swarm.next_seed, swarm.next_seed + 2 + swarm.next_seed // 4)
        summary, cpu_seconds = sweep(scratch, number, swarm.name, seeds)
        swarm.next_seed = seeds.stop
        swarm.cpu_seconds += cpu_seconds
        result.seeds += len(seeds)
        result.cpu_seconds += cpu_seconds
        missed_coverage_before = swarm.missed_coverage
        swarm.missed_coverage = False
        if not summary["exit"]:
            continue
        if sweep(scratch, 0, swarm.name, seeds)[0]["kinds"]:
            where = f"{swarm.name} fails in seeds {seeds.start}..{seeds.stop}"
            raise FailsWithoutMutant(f"{where} without a mutant")
        if not summary["kinds"] and summary["passed"]:
            # One sweep can miss a `sometimes` check by chance.
            swarm.missed_coverage = True
            if not missed_coverage_before:
                continue
        result.swarm = swarm.name
        if summary["kinds"]:
            kind = min(summary["kinds"], key=lambda kind: kind["first_seed"])
            result.check = kind["check"] or kind["class"]
            result.seed = kind["first_seed"]
        else:
            result.check = "sometimes" if summary["passed"] else "vacuous"
    return result


def sweep(scratch: Scratch, number: int, swarm: str, seeds: range) -> tuple[dict[str, Any], float]:
    """Returns the JSON summary of a sweep, and the CPU seconds of all its processes."""
    with tempfile.TemporaryDirectory() as out:
        command = [str(scratch.binary), "sweep", swarm, f"--seeds={seeds.start}..{seeds.stop}"]
        command += ["--jobs=1", "--format=json", f"--out={out}", *SEED_LIMITS]
        environment = {**os.environ, SWITCH_VARIABLE: str(number)}
        process = subprocess.Popen(
            command, cwd=scratch.directory, env=environment, stdout=subprocess.PIPE, text=True
        )
        assert process.stdout
        lines = process.stdout.readlines()
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    if not 0 <= process.returncode < FIRST_USAGE_EXIT_CODE:
        raise subprocess.CalledProcessError(process.returncode, command)
    return json.loads(lines[-1])["summary"], usage.ru_utime + usage.ru_stime
