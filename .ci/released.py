"""Checks the commands and the input files of a release with today's binary. `.ci/released` calls it."""

import argparse
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

# Commands and flags of the release that no longer exist. The changelog must name each, in backquotes.
REMOVED = os.environ.get("REMOVED", "").split()

NOT_USER_PAGES = {"architecture.md", "internals.md", "invariants.md", "developing.md", "upgrading.md"}
# Manifests, fragments that other files inherit, and scenarios that only an example's own binary can load.
NOT_INPUTS = re.compile(r"Cargo\.toml|/faults_of_|/measured_|/(primary_backup|madsim_kv|openraft_kv)/")
COMMAND = re.compile(r"(?:\$ )?(?:\w+=\S+ )*(?:(?:cargo )?wavetank(?= [a-z-])|cargo run (?:--release )?.*?--(?= ))")
# The pages use a command substitution or a variable only for a number.
SUBSTITUTION = re.compile(r"\$\([^)]*\)|\$\{\w+\}")
# A scenario is quick if its `[ci]` table budgets at most this much time for a seed.
QUICK_SECONDS = 3
# A symptom that is declared for 90% of the seeds misses three of them once in 1,000 builds.
SHARE_PERCENT_MIN = 90
SEEDS = ("1", "2", "3")

# A name, and a function that returns the problem, if there is one.
type Case = tuple[str, Callable[[], str | None]]


def wavetank(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = [os.environ["WAVETANK"], *arguments]
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600)


def code_blocks() -> Iterator[tuple[Path, str, str]]:
    """Yields the page, the language and the text of each code block in the user pages."""
    for page in [Path("README.md"), *sorted(Path("sim/docs").rglob("*.md"))]:
        if page.name not in NOT_USER_PAGES:
            for language, text in re.findall(r"^ *```(\w*).*?\n(.*?)^ *```", page.read_text(), re.M | re.S):
                yield page, language, text


def parse(words: list[str]) -> str | None:
    """Runs nothing: `--help` takes effect once the parser has accepted the arguments before it."""
    end = words.index("--") if "--" in words else len(words)
    done = wavetank(*words[:end], "--help")
    # `diff` has a second parser for the arguments of each run, whose help is a usage error.
    return None if done.returncode == 0 or "-h, --help" in done.stderr else done.stderr or "no output"


def parse_flag(command: str, flag: str) -> str | None:
    """The flag has no value here, so the parser may refuse it for any reason other than its name."""
    problem = parse([command, flag])
    return problem if problem and ("unexpected argument" in problem or "error:" not in problem) else None


def commands() -> Iterator[Case]:
    reference = Path("sim/docs/reference/commands.md")
    for page, _, text in code_blocks():
        for line in text.replace("\\\n", " ").splitlines():
            if page != reference and (prefix := COMMAND.match(line.strip())):
                words = shlex.split(SUBSTITUTION.sub("0", line.strip()[prefix.end() :]), comments=True)
                words = words[: next((i for i, word in enumerate(words) if word in {">", "|", "..."}), len(words))]
                yield f"wavetank {shlex.join(words)}", partial(parse, words)
    # The reference has no command lines, but lists every command with its flags.
    for section in reference.read_text().split("\n### "):
        if usage := re.search(r"^wavetank ([a-z-]+)", section, re.M):
            yield usage[0], partial(parse, [usage[1]])
            for flag in re.findall(r"^- \*\*`(?:-\w, )?(--[\w-]+)", section, re.M):
                yield f"{usage[0]} {flag}", partial(parse_flag, usage[1], flag)


def load(*arguments: str) -> str | None:
    """Validates a file. `true` stands in for each program that is not installed."""
    while (done := wavetank("show", *arguments)).returncode != 0:
        missing = re.search(r"there is no (?:file|program) `([^`]+)`", done.stderr)
        stand_in = Path("stand-ins", missing[1]).resolve() if missing else None
        if stand_in is None or stand_in.exists() or not stand_in.is_relative_to(Path.cwd()):
            return f"exit code {done.returncode}\n{done.stderr}"
        stand_in.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy("/bin/true", stand_in)
    return None


def run(expected: str, *arguments: str) -> str | None:
    """Tries a further seed only after a verdict that sweeps tolerate in some seeds."""
    for seed in SEEDS:
        done = wavetank("run", *arguments, "--seed", seed, "--no-cure", "--format", "json")
        verdict = json.loads(done.stdout)["verdict"] if done.stdout else f"exit code {done.returncode}"
        if verdict not in ("not_shown", "vacuous", "unknown"):
            break
    return None if verdict == expected else f"expected `{expected}`, got `{verdict}` with seed {seed}\n{done.stderr}"


def load_plan(path: Path) -> str | None:
    """Only a run reads a plan. Its verdict depends on the build, so any verdict will do."""
    scenario = tomllib.loads(path.read_text())["plan"]["scenario"]
    done = wavetank("run", scenario, "--plan", str(path), "--faults-only", "--format", "json")
    return None if '"verdict"' in done.stdout else f"exit code {done.returncode}\n{done.stderr}"


def files() -> Iterator[Case]:
    # In their usual place, the profiles would hide today's built-in ones from the scenarios.
    Path("sim/profiles").rename("profiles")
    Path("shown").mkdir()
    for number, (page, language, text) in enumerate(code_blocks()):
        # The other blocks are excerpts.
        if language == "toml" and text.startswith(("title =", "[plan]")):
            Path("shown", f"{page.stem}_{number}.toml").write_text(text)
    for directory in ("profiles", "sim/scenarios", "sim/studies", "sim/examples", "faults/plans", "shown"):
        paths = sorted(path for path in Path(directory).rglob("*.toml") if not NOT_INPUTS.search(str(path)))
        if not paths:
            sys.exit(f"FAILED   the release has no files in {directory}")
        for path in paths:
            table = tomllib.loads(path.read_text())
            if directory == "profiles":
                yield f"load {path}", partial(load, "leader_crash", "--set", f"profile={path.resolve()}")
            else:
                yield f"load {path}", partial(load_plan, path) if "plan" in table else partial(load, str(path))
    for path in sorted(Path("sim/scenarios").glob("*.toml")):
        table = tomllib.loads(path.read_text())
        budget = table.get("ci", {})
        shows = table.get("shows", {})
        is_quick = "seconds" in budget and budget["seconds"] <= QUICK_SECONDS * budget["seeds"]
        if is_quick and float(shows.get("share", "100%").removesuffix("%")) >= SHARE_PERCENT_MIN:
            yield f"run {path}", partial(run, "shown" if shows.get("symptoms") else "pass", str(path))


def main() -> int:
    parts = {"commands": commands, "files": files}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("changelog", type=Path)
    parser.add_argument("part", choices=parts)
    parser.add_argument("text", help="check only the cases whose names contain this")
    arguments = parser.parse_args()
    for name in REMOVED:
        if f"`{name}`" not in arguments.changelog.read_text():
            sys.exit(f"FAILED   `{name}` is listed as removed, but {arguments.changelog} does not name it")
    cases = {name: check for name, check in parts[arguments.part]() if arguments.text in name}
    if not cases:
        sys.exit(f"FAILED   no case of `{arguments.part}` matches `{arguments.text}`")
    passed = 0
    failed = 0
    for name, check in cases.items():
        if not set(name.split()).isdisjoint(REMOVED):
            print(f"removed  {name}")
        elif problem := check():
            print(f"FAILED   {name}: {problem.strip()}", flush=True)
            failed += 1
        else:
            passed += 1
    print(f"{arguments.part}: {passed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
