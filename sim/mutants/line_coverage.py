#!/usr/bin/env python3
"""Measures which lines of the replication code the default swarms run.

The files are those that mutants are drawn from. Needs llvm-profdata and llvm-cov on PATH, of the
LLVM version that `rustc -vV` prints.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from population import files_by_area
from scratch import Scratch

PROJECT = Path(__file__).resolve().parents[2]
# Async and generic code is compiled in the crate that uses it, so `catalog` needs counters too.
# Relocated counters live in a mapped file, and so survive when a sweep kills its workers.
RUSTC_WRAPPER = """#!/usr/bin/env bash
flags=(-C instrument-coverage -C llvm-args=-runtime-counter-relocation)
case $CARGO_CRATE_NAME in
raft_driver | store | broker | catalog | wavetank) exec "$@" "${flags[@]}" -C opt-level=1 ;;
esac
exec "$@"
"""


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", default="0..60", help="of each swarm (default: 0..60)")
    parser.add_argument("--format", choices=["markdown", "json"], default="markdown")
    parser.add_argument(
        "--scratch",
        type=Path,
        default=PROJECT / "target/coverage",
        help="the directory of the scratch copy and of unreached.txt (default: target/coverage)",
    )
    return parser.parse_args()


def sweep_with_counters(scratch: Scratch, swarm: str, seeds: str) -> dict[tuple[str, int], bool]:
    """Returns whether each executable line ran, by file and line number."""
    out = scratch.directory / "target/profiles" / swarm
    shutil.rmtree(out, ignore_errors=True)
    command = [str(scratch.binary), "sweep", swarm, f"--seeds={seeds}", f"--out={out}/sweep"]
    environment = {**os.environ, "LLVM_PROFILE_FILE": f"{out}/%p%c.profraw"}
    sweep = subprocess.run(
        command, cwd=scratch.directory, env=environment, capture_output=True, text=True, check=False
    )
    if sweep.returncode:
        print(f"warning: {swarm} fails\n{sweep.stdout}{sweep.stderr}", file=sys.stderr)
    merged = out / "merged.profdata"
    subprocess.run(["llvm-profdata", "merge", "-o", merged, *out.glob("*.profraw")], check=True)
    export = ["llvm-cov", "export", "--format=lcov", "--skip-functions", f"-instr-profile={merged}"]
    export += [str(scratch.binary), str(scratch.directory / "nodes")]
    ran = {}
    file = ""
    for line in subprocess.check_output(export, text=True).splitlines():
        kind, _, value = line.partition(":")
        if kind == "SF":
            file = os.path.relpath(value, scratch.directory)
        elif kind == "DA":
            number, count = value.split(",")
            ran[file, int(number)] = count != "0"
    return ran


def main() -> None:
    arguments = parse_arguments()
    for tool in ["llvm-profdata", "llvm-cov"]:
        if not shutil.which(tool):
            sys.exit(f"error: {tool} is not on PATH; rustup and conda-forge have it in llvm-tools")
    scratch = Scratch(PROJECT, arguments.scratch.resolve())
    scratch.write_sources([])
    (scratch.directory / ".cargo/rustc-wrapper").write_text(RUSTC_WRAPPER)
    scratch.compile()

    areas = files_by_area(scratch.directory)
    files = {file for area in areas.values() for file in area}
    swarms_by_line: dict[tuple[str, int], list[str]] = {}
    for path in sorted(scratch.directory.glob("sim/scenarios/swarm*.toml")):
        print(f"sweeping {path.stem}", file=sys.stderr)
        for line, ran in sweep_with_counters(scratch, path.stem, arguments.seeds).items():
            if line[0] in files:
                swarms_by_line.setdefault(line, []).extend([path.stem] if ran else [])

    sources = {file: (scratch.directory / file).read_text().split("\n") for file in files}
    unreached = sorted(line for line, swarms in swarms_by_line.items() if not swarms)
    listing = (f"{file}:{number}: {sources[file][number - 1]}\n" for file, number in unreached)
    (scratch.directory / "unreached.txt").write_text("".join(listing))

    if arguments.format == "markdown":
        print("| code | lines | reached | share |\n| --- | ---: | ---: | ---: |")
    for area, area_files in {**areas, "all": sorted(files)}.items():
        lines = [swarms for (file, _), swarms in swarms_by_line.items() if file in area_files]
        reached = sum(map(bool, lines))
        if arguments.format == "json":
            print(json.dumps({"code": area, "lines": len(lines), "reached": reached}))
        else:
            print(f"| {area} | {len(lines)} | {reached} | {reached / len(lines):.1%} |")


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(130)
