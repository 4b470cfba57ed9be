#!/usr/bin/env python3
"""Finds the state size at which a program loses its leader, natively and in simulation.

Each side is a staircase: the size shrinks after a trial that lost the leader, and grows after one that kept it, so it
settles where half of the trials lose it. The trials of the two sides alternate, and so see the same machine.
"""

import argparse
import os
import re
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
GALLERY = ROOT / "sim/examples/programs"
WAVETANK = os.environ.get("WAVETANK", str(ROOT / "target/release/wavetank"))
# The steps are coarse until the first change of direction. Only the later trials count.
COARSE_STEP = 1.6
FINE_STEP = 1.15

# Takes a size and a seed, and returns the log.
Trial = Callable[[float, int], str]


def free_ports(count: int) -> list[int]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [int(listener.getsockname()[1]) for listener in sockets]
    for listener in sockets:
        listener.close()
    return ports


def simulate(scenario: Path, seed: int, *settings: str) -> str:
    with tempfile.TemporaryDirectory() as state:
        command = [WAVETANK, "run", str(scenario), "--seed", str(seed), "--no-cure", "--trace", "full"]
        environment = {**os.environ, "WAVETANK_STATE": state}
        output = subprocess.run([*command, "--set", *settings], capture_output=True, text=True, env=environment)
    return (output.stdout + output.stderr).rpartition("\n  trace ")[2]


def native_pysyncobj(megabytes: float, _seed: int) -> str:
    addresses = [f"127.0.0.1:{port}" for port in free_ports(3)]
    member = ["/usr/bin/python3", str(GALLERY / "pysyncobj_member.py"), "--megabytes", str(megabytes)]
    with tempfile.NamedTemporaryFile("a") as log:
        peers = [",".join(other for other in addresses if other != own) for own in addresses]
        members = [subprocess.Popen([*member, *pair], stdout=log) for pair in zip(addresses, peers, strict=True)]
        deadline = time.monotonic() + 30
        while " blocked " not in Path(log.name).read_text() and time.monotonic() < deadline:
            time.sleep(0.1)
        time.sleep(0.3)
        for process in members:
            process.kill()
            process.wait()
        return Path(log.name).read_text()


def simulated_pysyncobj(megabytes: float, seed: int) -> str:
    return simulate(GALLERY / "pysyncobj_snapshot_starves_heartbeat.toml", seed, f"megabytes={megabytes}")


def native_sentinel(keys: float, _seed: int) -> str:
    command = ["/usr/bin/python3", str(HERE / "sentinel_save.py"), str(int(keys)), str(free_ports(1)[0])]
    return subprocess.run(command, capture_output=True, text=True, timeout=60).stdout


def simulated_sentinel(keys: float, seed: int) -> str:
    return simulate(HERE / "sentinel_save.toml", seed, f"vars.keys={int(keys)}")


@dataclass
class Subject:
    unit: str
    first_size: float
    # Matches the log of a trial that has lost its leader.
    loss: str
    native: Trial
    simulated: Trial


SUBJECTS = {
    "pysyncobj": Subject("MB", 5, r"(?s)leader in term.*candidate in term", native_pysyncobj, simulated_pysyncobj),
    "sentinel": Subject("keys", 500_000, r"\+sdown master", native_sentinel, simulated_sentinel),
}


class Staircase:
    def __init__(self, subject: Subject, trial: Trial) -> None:
        self.subject = subject
        self.trial = trial
        self.size = subject.first_size
        self.outcomes: set[bool] = set()
        self.sizes: list[float] = []
        self.seconds_per_unit: list[float] = []

    def step(self, seed: int) -> None:
        log = self.trial(self.size, seed)
        blocked = re.search(r" blocked .* for ([\d.]+) s", log)
        if not blocked:
            raise SystemExit(f"a trial with {self.size:g} {self.subject.unit} took no snapshot:\n{log}")
        is_lost = re.search(self.subject.loss, log) is not None
        self.outcomes.add(is_lost)
        has_turned = len(self.outcomes) == 2
        if has_turned:
            self.sizes.append(self.size)
            self.seconds_per_unit.append(float(blocked[1]) / self.size)
        self.size *= (FINE_STEP if has_turned else COARSE_STEP) ** (-1 if is_lost else 1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("subject", choices=SUBJECTS)
    parser.add_argument("--trials", type=int, default=24, help="on each side")
    arguments = parser.parse_args()
    subject = SUBJECTS[arguments.subject]
    sides = {"native": Staircase(subject, subject.native), "simulated": Staircase(subject, subject.simulated)}
    for seed in range(arguments.trials):
        for side in sides.values():
            side.step(seed)
        print(f"trial {seed + 1}:", ", ".join(f"{name} {side.size:.3g}" for name, side in sides.items()), flush=True)
    if not all(side.sizes for side in sides.values()):
        raise SystemExit("a staircase never changed its direction; raise --trials")
    thresholds = {name: statistics.geometric_mean(side.sizes) for name, side in sides.items()}
    for name, side in sides.items():
        blocked = statistics.median(side.seconds_per_unit) * thresholds[name]
        spread = f"{min(side.sizes):.3g} to {max(side.sizes):.3g} in {len(side.sizes)} trials"
        print(f"{name}: {thresholds[name]:.3g} {subject.unit} ({spread}), which block for {blocked:.2f} s")
    print(f"simulated / native: {thresholds['simulated'] / thresholds['native']:.2f}")


if __name__ == "__main__":
    main()
