"""Runs `pool.js` of the gallery for real. Of three runs the median is shown. What else runs on the machine is measured
too, unless it is made to wait."""

import argparse
import datetime
import json
import os
import platform
import statistics
import subprocess
from pathlib import Path

from brokers import Brokers

PROGRAM = Path("sim/examples/programs/kafkajs/pool.js")
BATCHING = f"lingerMs:25,batchSize:{16 << 20},bufferMemory:{4 << 30}"

CASES = [
    ("1 worker", "workers=1"),
    ("2 workers", "workers=2"),
    ("4 workers", "workers=4"),
    ("`lingerMs` 25, `batchSize` 16 MiB, `bufferMemory` 4 GiB", f"workers=1 options={BATCHING}"),
    ("1 record each", "workers=1 records=1 sends=400"),
    ("100 records each", "workers=1 records=100 sends=400"),
    ("10,000 records each", "workers=1 records=10000 sends=16 partitions=32"),
    ("100,000 records each", "workers=1 records=100000 sends=4 partitions=32"),
    ("acks=1", "workers=1 acks=1"),
    ("acks=0", "workers=1 acks=0"),
    ("gzip", "workers=1 compression=GZIP"),
    ("snappy", "workers=1 compression=Snappy"),
]
RUNS = 3


def go_first():
    """In a session of its own that has nearly all of the processor."""
    os.setsid()
    Path("/proc/self/autogroup").write_text("-19")


def run(brokers, case, topic):
    used = brokers.processor(1)
    command = ["node", PROGRAM, brokers.bootstrap, "sends=100", f"topic={topic}", *case.split()]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=True)
    told = json.loads(done.stdout)
    told["broker"] = (brokers.processor(1) - used) * 1e6 / told["stored"]
    return told


def median(runs):
    return {key: statistics.median(run[key] for run in runs) for key in runs[0]}


def table(measured):
    print("| what | records/s | median `send` | requests each | worker | process | broker |\n" + "| --- " * 7 + "|")
    for name, told in measured.items():
        print(f"| {name} | {told['rate']:,.0f} | {told['send_p50_ms']:.1f} ms | {told['requests_per_send']:g} "
              f"| {told['thread_us_per_record']:.1f} us | {told['process_us_per_record']:.1f} us "
              f"| {told['broker']:.1f} us |")


def prices(measured):
    """Name, price, whether it is for each or for a million, and what for; times in ns."""
    one, few, many = (measured[f"{n} record{s} each"] for n, s in [("1", ""), ("10,000", "s"), ("100,000", "s")])

    def own(told, records):
        """Of a record, on its worker's thread, without collections."""
        collected = (told["young_ms"] + told["full_ms"]) * 1000 / told["records"]
        return (told["thread_us_per_record"] - collected) * records * 1000

    full = [told["full_ms"] * 1e6 / max(told["full"], 1) for told in [few, many]]
    # What lives is reckoned as `sim/systems/broker/src/workloads/v8.rs` does: so much for each record of a `send`.
    per_mb = max(full[1] - full[0], 0) / (90_000 * 240 / 1e6)
    yield "kafkajs_send", "base", own(one, 1), "One `send`, whatever it holds."
    yield "kafkajs_record", "per_mb", own(few, 1e6), "A million records through `send`, 10,000 at a time."
    yield "kafkajs_record_cold", "per_mb", own(many, 1e6), "The same, 100,000 at a time: more than caches hold."
    helpers = few["process_us_per_record"] - few["thread_us_per_record"]
    yield "v8_helpers", "per_mb", helpers * 1e9, "What other threads of the process do for a million records."
    yield "v8_scavenge", "per_mb", many["young_ms"] / many["young"] * 1e12, "A million collections of the young."
    yield "v8_mark_compact", "base", full[0] - per_mb * 8.4, "A full collection, however little lives."
    yield "v8_mark_compact", "per_mb", per_mb, "And for each million bytes that live."


def write(path, measured):
    version = subprocess.run(["node", "--version"], capture_output=True, text=True, check=True).stdout.strip()
    model = next(line for line in Path("/proc/cpuinfo").read_text().splitlines() if line.startswith("model name"))
    origin = (f"Measured by `.ci/kafka/pool` on {datetime.date.today()} on {model.partition(': ')[2]}, "
              f"{os.cpu_count()} cores, Node.js {version[1:]}, kafkajs 2.2.4, {platform.system()}; median of {RUNS} runs.")
    text = ("# What V8 and kafkajs cost on one machine, values of 37 bytes. Written by `.ci/kafka/pool --costs`, not by hand;"
            "\n# a profile takes it by `measured = NAME`. Records and collections are counted as bytes.\n")
    for kind, part, ns, about in prices(measured):
        text += (f'\n[cost.{kind}.{part}]\nvalue = "{max(round(ns), 0)}ns"\nabout = "{about}"\n'
                 f'origin = "{origin}"\nfitted_on = []\n')
    Path(path).write_text(text)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--costs", metavar="FILE", help="write measured prices there")
    parser.add_argument("--first", action="store_true", help="make all else on this machine wait meanwhile (as root)")
    asked = parser.parse_args()
    if asked.first:
        go_first()
    measured = {}
    with Brokers(1) as brokers:
        for at, (name, case) in enumerate(CASES):
            measured[name] = median([run(brokers, case, f"pool{at}-{n}") for n in range(RUNS)])
    table(measured)
    if asked.costs:
        write(asked.costs, measured)


main()
