#!/usr/bin/env -S python3 -B
"""Measures how many random mutants of the nodes the default swarms catch.

Samples mutants from `cargo mutants --list`, compiles all of them into one simulator in a scratch
copy of the working tree, and sweeps the swarms with one mutant enabled at a time. See
results/measured/mutants.md.
"""

import argparse
import json
import sys
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from population import Mutant, list_in_random_order
from scratch import Scratch
from search import FailsWithoutMutant, SearchResult, search

PROJECT = Path(__file__).resolve().parents[2]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("draw", type=int, help="which of the disjoint samples to take, from 1")
    parser.add_argument("--count", type=int, default=40, help="the sample size (default: 40)")
    parser.add_argument(
        "--budget", type=float, default=120, help="CPU seconds for each mutant (default: 120)"
    )
    parser.add_argument("--only", type=int, nargs="+", metavar="N", help="sweep only these mutants")
    parser.add_argument("--list", action="store_true", help="build, and print the mutants as diffs")
    parser.add_argument("--jobs", type=int, default=2, help="concurrent sweeps (default: 2)")
    parser.add_argument("--format", choices=["markdown", "json"], default="markdown")
    parser.add_argument(
        "--scratch",
        type=Path,
        default=PROJECT / "target/mutants",
        help="the directory of the scratch copy (default: target/mutants)",
    )
    arguments = parser.parse_args()
    if any(not 0 <= number <= arguments.count for number in arguments.only or []):
        parser.error(f"--only takes numbers from 1 to {arguments.count}, or 0 for no mutant")
    return arguments


def format_row(number: int, mutant: Mutant | None, result: SearchResult, style: str) -> str:
    name = mutant.name if mutant else "no mutant"
    if style == "json":
        return json.dumps({"number": number, "mutant": name, **vars(result)})
    caught_by = f"`{result.check}` in `{result.swarm}`" if result.check else "not caught"
    cells = [str(number), f"`{name}`", caught_by, str(result.seeds), f"{result.cpu_seconds:.1f}"]
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def print_rows(rows: dict[int, Future[str]]) -> bool:
    """Prints the row of each mutant, or why it has none. Returns whether every mutant has a row."""
    all_swept = True
    for number, row in rows.items():
        try:
            print(row.result(), flush=True)
        except FailsWithoutMutant as error:
            print(f"no result for mutant {number}: {error}", file=sys.stderr)
            all_swept = False
    return all_swept


def main() -> None:
    arguments = parse_arguments()
    scratch = Scratch(PROJECT, arguments.scratch.resolve())
    candidates = list_in_random_order(PROJECT, arguments.draw)
    sample = dict(enumerate(scratch.build(candidates, arguments.count), start=1))
    if arguments.list:
        for number, mutant in sample.items():
            print(f"{number}. {mutant.name}\n{mutant.diff}")
        return

    def sweep(number: int) -> str:
        mutant = sample.get(number)
        result = search(scratch, number, mutant.nodes if mutant else None, arguments.budget)
        return format_row(number, mutant, result, arguments.format)

    if arguments.format == "markdown":
        print("| | mutant | result | seeds | CPU s |\n| ---: | --- | --- | ---: | ---: |")
    with ThreadPoolExecutor(arguments.jobs) as pool:
        rows = {number: pool.submit(sweep, number) for number in arguments.only or sample}
        try:
            all_swept = print_rows(rows)
        finally:
            pool.shutdown(cancel_futures=True)
    if not all_swept:
        sys.exit(1)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(130)
