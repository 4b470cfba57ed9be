#!/usr/bin/env python3
"""Measures the CPU time that the default tests need to find bugs that shipped in public releases.

Each arm searches the faulty version several times, from different seeds, and then the fixed version as a control.
The results are added to found/ARM.json after each search, and searches that are there already are skipped.
`--table` prints the tables of results/measured/shipped_bugs.md.
"""

import argparse
import fcntl
import json
import os
import statistics
import sys
import tomllib
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from replay import replay
from search import ROOT, RUNS_MAX, Bug, Search, open_subject, search

HERE = Path(__file__).resolve().parent
WAVETANK = os.environ.get("WAVETANK", str(ROOT / "target/release/wavetank"))
# `seeds` runs plain seeds, and `search` also aims faults.
ARMS = ["seeds", "search"]
# By set of bugs: the CPU seconds of a search, and the number of searches.
BUDGETS = {"tuned": (180, 3), "working": (180, 3), "untouched": (600, 1)}
CONTROL_SECONDS = 180
# The comparison of times leaves out the bugs that plain seeds find sooner than this.
HARD_SECONDS = 30

# By bug: the lists of searches of `faulty` and `fixed`.
Found = dict[str, dict[str, list[dict[str, Any]]]]


def load_bugs() -> dict[str, Bug]:
    bugs: dict[str, Bug] = {}
    for group in BUDGETS:
        for path in sorted(HERE.glob(f"*{group}.toml")):
            bugs |= {name: bug | {"set_of_bugs": group} for name, bug in tomllib.loads(path.read_text()).items()}
    return bugs


def load_found(arm: str) -> Found:
    path = HERE / f"found/{arm}.json"
    return json.loads(path.read_text()) if path.exists() else {}


def searches_of(found: Found, name: str, version: str) -> list[Search]:
    return [Search(**fields) for fields in found.get(name, {}).get(version, [])]


def scored_searches(found: Found, name: str, bug: Bug) -> list[Search]:
    """The searches of the faulty version. Those that only found another listed bug count as misses."""
    searches = searches_of(found, name, "faulty")
    if "symptom_caused_by" not in bug:
        return searches
    return [replace(it, with_symptom=[], cpu_seconds=BUDGETS[bug["set_of_bugs"]][0]) for it in searches]


def store(arm: str, name: str, version: str, result: Search) -> None:
    """Other invocations may be adding to the same file."""
    with open(__file__) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        found = load_found(arm)
        stored = found.setdefault(name, {}).setdefault(version, [])
        stored.append(asdict(result))
        stored.sort(key=lambda fields: fields["first_seed"])
        (HERE / "found").mkdir(exist_ok=True)
        (HERE / f"found/{arm}.json").write_text(json.dumps(found, indent=1, sort_keys=True) + "\n")


def measure(arm: str, name: str, bug: Bug, version: str, number: int) -> None:
    first_seed = number * RUNS_MAX
    if any(done.first_seed == first_seed for done in searches_of(load_found(arm), name, version)):
        return
    is_control = version == "fixed"
    budget = CONTROL_SECONDS if is_control else BUDGETS[bug["set_of_bugs"]][0]
    with open_subject(WAVETANK, bug, version) as subject:
        result = search(bug, subject, first_seed, budget, aims=arm == "search", is_control=is_control)
    store(arm, name, version, result)
    progress = f"{result.runs} runs in {result.cpu_seconds:.0f} CPU s, {len(result.with_symptom)} with the symptom"
    print(f"{name}, {version}, from seed {first_seed}: {progress}", file=sys.stderr, flush=True)


def mean_seconds(searches: list[Search]) -> float:
    return statistics.fmean(it.cpu_seconds for it in searches)


def table_row(name: str, bug: Bug, found: dict[str, Found]) -> list[str]:
    versions = ", ".join(bug[version].split()[0].split("=")[1] for version in ["faulty", "fixed"])
    cells = [f"{bug.get('suite') or bug['server']}: [{bug['title']}]({bug['source']})", versions]
    for arm in ARMS:
        searches = scored_searches(found[arm], name, bug)
        hits = sum(bool(it.with_symptom) for it in searches)
        cells.append(f"{hits} of {len(searches)}, {mean_seconds(searches):.0f} s" if searches else "")
    controls = searches_of(found["search"], name, "fixed")
    return [*cells, *([f"{len(it.with_symptom)}, {it.other_alarms} in {it.runs}" for it in controls] or [""])]


def print_ratio(bugs: dict[str, Bug], found: dict[str, Found]) -> None:
    """Compares the mean times of the arms, as a geometric mean over the bugs that take plain seeds long."""
    pairs = [[scored_searches(found[arm], name, bug) for arm in ARMS] for name, bug in bugs.items()]
    times = [(mean_seconds(plain), mean_seconds(aimed)) for plain, aimed in pairs if plain and aimed]
    if ratios := [aimed / plain for plain, aimed in times if plain > HARD_SECONDS]:
        mean = statistics.geometric_mean(ratios)
        print(f"search against seeds: {mean:.2f} of the time, over {len(ratios)} bugs above {HARD_SECONDS} s")


def print_tables(bugs: dict[str, Bug]) -> None:
    found = {arm: load_found(arm) for arm in ARMS}
    columns = ["bug", "faulty, fixed", *ARMS, "fixed: symptoms, other alarms"]
    for group in BUDGETS:
        names = [name for name, bug in bugs.items() if bug["set_of_bugs"] == group]
        rows = [columns, ["---"] * len(columns), *(table_row(name, bugs[name], found) for name in names)]
        print(f"\n{group}\n\n" + "\n".join("| " + " | ".join(row) + " |" for row in rows) + "\n")
        print_ratio({name: bugs[name] for name in names}, found)
    print("\nall\n")
    print_ratio(bugs, found)


def main() -> int:
    bugs = load_bugs()
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="BUG", help=f"bugs, or {', '.join(BUDGETS)} (default: all)")
    parser.add_argument("--arm", choices=ARMS, default="search", help="default: search")
    parser.add_argument("--control", action="store_true", help="search the fixed versions")
    parser.add_argument("--jobs", type=int, default=len(os.sched_getaffinity(0)), help="concurrent searches or replays")
    parser.add_argument("--table", action="store_true", help="only print the stored results")
    parser.add_argument("--replay", action="store_true", help="only check the plan of each bug that was found")
    parser.add_argument("--keep", action="store_true", help="with --replay, replace the plans that miss their bugs")
    arguments = parser.parse_args()
    if unknown := set(arguments.names) - set(bugs) - set(BUDGETS):
        parser.error(f"unknown bug `{unknown.pop()}`")
    wanted = set(arguments.names or BUDGETS)
    chosen = {name: bug for name, bug in bugs.items() if wanted & {name, bug["set_of_bugs"]}}
    if arguments.replay:
        found = load_found("search")
        names = [name for name in chosen if any(it.with_symptom for it in scored_searches(found, name, bugs[name]))]
        with ThreadPoolExecutor(arguments.jobs) as pool:
            replayed = list(pool.map(lambda name: replay(WAVETANK, name, bugs[name], keeps=arguments.keep), names))
        return 0 if replayed and all(replayed) else 1
    if not arguments.table:
        version = "fixed" if arguments.control else "faulty"
        counts = {name: 1 if arguments.control else BUDGETS[bug["set_of_bugs"]][1] for name, bug in chosen.items()}
        tasks = sorted((number, name) for name, count in counts.items() for number in range(count))
        with ThreadPoolExecutor(arguments.jobs) as pool:
            list(pool.map(lambda task: measure(arguments.arm, task[1], bugs[task[1]], version, task[0]), tasks))
    print_tables(chosen)
    return 0


if __name__ == "__main__":
    sys.exit(main())
