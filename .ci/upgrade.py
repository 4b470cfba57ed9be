"""Runs the scenarios of the releases and the commands of their manuals with today's binary. `.ci/upgrade` calls it.

The inputs come from git, unedited. No released binary is needed, because each input states its own verdict, which
the CI of its release enforced:

- A scenario with `shows.symptoms` is `shown`, and any other is `pass`. One seed runs. Further seeds run only after a
  verdict that the release allowed in a share of the seeds.
  Profiles are today's, as for a user's scenario. If today's file of that name has the same settings, other steps
  sweep it, so a long run is stopped after `SWEPT_CPU_SECONDS`.
- Profiles, studies, and scenarios whose verdict depends on the seed or on a separately built program, must load.
- A command exits with 0, or with any verdict's code if it depends on a seed or on a user's program. A command that is
  still working after `COMMAND_CPU_SECONDS` is stopped. One that needs the user's files or machines must parse.

A different result fails, unless the upgrade page has the line `<!-- changed: CASE => RESULT -->`. Such a line fails
if its case gives any other result.
"""

import argparse
import contextlib
import json
import math
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import tomllib
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

REPOSITORY = Path(__file__).resolve().parent.parent
RELEASED_PATHS = ("README.md", "sim")
# What `.ci/incidents install` downloads, at the paths that the scenarios use.
INSTALLED_PATHS = ("target/incidents", "sim/examples/programs/kafkajs/node_modules")

RUN_PATTERNS = ("sim/scenarios/*.toml", "sim/scenarios/incidents/*.toml", "sim/examples/programs/*.toml")
LOAD_PATTERNS = (
    "sim/studies/*.toml",
    "sim/scenarios/suites/*.toml",
    "sim/examples/programs/openraft_*.toml",
    "sim/examples/programs/axum_*.toml",
    "sim/examples/bugs/*/*.toml",
    *(f"sim/examples/{directory}/*.toml" for directory in ("assertions", "clusters", "findings", "races")),
)
# Manifests, the faults that suites inherit, and the costs that profiles inherit.
FRAGMENTS = re.compile(r"Cargo\.toml|faults_of_.*|measured_.*")
# Keys that cannot change the verdict of a run.
IGNORED_KEYS = frozenset({"title", "about", "like", "varies", "incident", "claim", "measure", "ci"})
STOPPED = "stopped"

FIRST_SEED = 1
# The probability that a scenario which is shown in its share of the seeds misses all the seeds that run.
MISS_PROBABILITY = 0.001
# Sweeps tolerate a few seeds in which the faults left nothing to check.
UNDECIDED_SEEDS_MAX = 3
SWEPT_CPU_SECONDS = 3.0
COMMAND_CPU_SECONDS = 1.0
WALL_SECONDS_MAX = 600

COMMAND_PREFIX = re.compile(r"(?:\$ )?(?:(?:cargo )?(?:wavetank|tank) (?!=)|cargo run(?: --release)? *(?=#|$))")
# These measure the real machine, contact other machines or wait for a debugger.
REAL_WORLD_WORDS = frozenset({"probe", "compare", "--gdb", "--break-on"})
OUTPUT_FLAGS = frozenset({"--save", "--out", "--keep-plan"})
SEED_DEPENDENT_WORD = re.compile(r"--seed|--plant|storm|crash|check-program|redis|sqlite|postgresql|.*@\d+")
SUBSTITUTION = re.compile(r"\$\([^)]*\)|\$\{\w+\}")
VERDICT_EXIT_CODES = range(9)
ENTRY = re.compile(r"<!-- changed: (.*) => (.*) -->")


@dataclass(frozen=True)
class Result:
    """What a case gave, and the output that explains it."""

    summary: str
    output: str = ""


@dataclass(frozen=True)
class Case:
    """An input of a release. Inputs with equal `content` run once, under the name of the first."""

    content: str
    expected: str
    run: Callable[[], Result]


@dataclass(frozen=True)
class Release:
    """The files of one release, and the binary that runs them."""

    name: str
    tree: Path
    wavetank: Path
    # An empty directory outside any project, where names refer to today's built-in scenarios.
    scratch: Path

    def environment(self) -> dict[str, str]:
        inherited = {name: value for name, value in os.environ.items() if name != "MADSIM_TEST_SEED"}
        path = os.pathsep.join([os.environ["PATH"], "/usr/sbin", str(self.tree / "stand-ins")])
        return inherited | {"PATH": path, "NO_COLOR": "1"}

    def call(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs a command that simulates nothing."""
        command = [str(self.wavetank), *arguments]
        return subprocess.run(command, cwd=self.tree, env=self.environment(), capture_output=True, text=True)

    def simulate(self, arguments: list[str], directory: Path, cpu_seconds: float) -> tuple[int | None, str, str]:
        """Returns a command's exit code, stdout and stderr. The code is None if it used up `cpu_seconds`."""
        deadline = time.monotonic() + WALL_SECONDS_MAX
        with tempfile.TemporaryFile("w+") as stdout, tempfile.TemporaryFile("w+") as stderr:
            process = subprocess.Popen(
                [self.wavetank, *arguments],
                cwd=directory,
                env=self.environment() | {"WAVETANK_STATE": str(directory / "state")},
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
                start_new_session=True,
            )
            try:
                while process.poll() is None and sum(session_cpu_seconds(process.pid).values()) < cpu_seconds:
                    if time.monotonic() > deadline:
                        raise TimeoutError(f"`{shlex.join(arguments)}` took more than {WALL_SECONDS_MAX} s")
                    time.sleep(0.1)
                code = process.poll()
            finally:
                while process.poll() is None:
                    for pid in session_cpu_seconds(process.pid):
                        with contextlib.suppress(ProcessLookupError):
                            os.kill(pid, signal.SIGKILL)
            stdout.seek(0)
            stderr.seek(0)
            return code, stdout.read(), stderr.read()


def session_cpu_seconds(leader: int) -> dict[int, float]:
    """Returns the CPU time of each process in the session of `leader`, including its reaped children."""
    seconds = {}
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        with contextlib.suppress(OSError):
            if os.getsid(pid) == leader:
                fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
                seconds[pid] = sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
    return seconds


def extract(commit: str, tree: Path) -> None:
    """Writes the files of a release to `tree`, with hard links to the installed servers."""
    tree.mkdir()
    archive = subprocess.check_output(["git", "archive", commit, *RELEASED_PATHS], cwd=REPOSITORY)
    subprocess.run(["tar", "--extract", "--directory", tree], input=archive, check=True)
    # In their usual place, they would hide the built-in profiles.
    (tree / "sim/profiles").rename(tree / "profiles")
    # A simulated program cannot follow a symbolic link out of its project.
    for path in INSTALLED_PATHS:
        if (REPOSITORY / path).is_dir():
            shutil.copytree(REPOSITORY / path, tree / path, symlinks=True, copy_function=os.link)


def written_settings(tree: Path, file: Path) -> list[Any]:
    """Returns a file's settings, followed by those of its base and by the scripts that it names."""
    table = tomllib.loads(file.read_text())
    content: list[Any] = [{key: value for key, value in table.items() if key not in IGNORED_KEYS}]
    name = table.get("like", table.get("scenario", "")).removesuffix(".toml") + ".toml"
    bases = [path for path in (file.parent / name, tree / "sim/scenarios" / name) if path != file and path.is_file()]
    content += [written_settings(tree, base) for base in bases[:1]]
    for relative in re.findall(r"\{here\}/([\w./-]+)", json.dumps(content[0], default=str)):
        path = (file.parent / relative).resolve()
        if path.is_file() and path.is_relative_to(tree / "sim"):
            content.append(path.read_text(errors="replace"))
    return content


def effective_settings(release: Release, path: str) -> str:
    """Returns a text that is equal for scenarios that run alike, however they inherit their settings."""
    written = json.dumps(written_settings(release.tree, release.tree / path), sort_keys=True, default=str)
    table = release.call("show", path).stdout.partition("\n\n")[2].splitlines()
    if not table or not table[0].endswith(" origin"):
        return written
    origin_column = table[0].rindex("origin")
    rows = []
    key = ""
    for line in table:
        # A long list continues on lines without a key.
        key = key if line.startswith("   ") else line.strip().partition(" ")[0]
        if key.partition(".")[0] not in IGNORED_KEYS and not line[origin_column:].startswith("sim/profiles/"):
            rows += line[:origin_column].split()
    # `show` truncates long values, and does not show the scripts that a program runs.
    return written if "program" in rows or any(word.endswith("..") for word in rows) else " ".join(rows)


def run_scenario(release: Release, path: str, share: float, cpu_seconds: float) -> Result:
    """Returns the verdict of the first seed that is not a tolerated miss."""
    misses_max = 1 if share >= 1 else math.ceil(math.log(MISS_PROBABILITY) / math.log(1 - share))
    seeds_max = {"not_shown": misses_max, "vacuous": UNDECIDED_SEEDS_MAX, "unknown": UNDECIDED_SEEDS_MAX}
    verdicts: list[str] = []
    while True:
        arguments = ["run", path, "--seed", str(FIRST_SEED + len(verdicts)), "--no-cure", "--format", "json"]
        code, stdout, stderr = release.simulate(arguments, release.tree, cpu_seconds)
        if code is None:
            return Result(STOPPED)
        if not stdout:
            return Result(f"exit {code}", stderr)
        outcome = json.loads(stdout)
        verdict = outcome["verdict"]
        verdicts.append(verdict)
        if verdicts.count(verdict) >= seeds_max.get(verdict, 1):
            reasons = {key: outcome[key] for key in ("seed", "violations", "undecided", "mistake", "shown")}
            return Result(verdict, json.dumps(reasons))


def load_scenario(release: Release, *arguments: str) -> Result:
    """Validates a file. `true` stands in for each program that is not installed."""
    while (done := release.call("show", *arguments)).returncode != 0:
        missing = re.search(r"there is no (?:file|program) `([^`]+)`", done.stderr)
        stand_in = (release.tree / "stand-ins" / missing[1]).resolve() if missing else None
        if stand_in is None or stand_in.exists() or not stand_in.is_relative_to(release.tree):
            return Result(f"exit {done.returncode}", done.stderr)
        stand_in.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy("/bin/true", stand_in)
    return Result("loads")


def run_case(release: Release, path: str) -> Case:
    content = effective_settings(release, path)
    today = replace(release, tree=REPOSITORY)
    is_swept = (REPOSITORY / path).is_file() and content == effective_settings(today, path)
    shows = tomllib.loads((release.tree / path).read_text()).get("shows", {})
    share = float(shows.get("share", "100%").removesuffix("%")) / 100
    run = partial(run_scenario, release, path, share, SWEPT_CPU_SECONDS if is_swept else math.inf)
    return Case(content, "shown" if shows.get("symptoms") else "pass", run)


def load_case(release: Release, path: str) -> Case:
    content = json.dumps(written_settings(release.tree, release.tree / path), sort_keys=True, default=str)
    return Case(content, "loads", partial(load_scenario, release, path))


def file_cases(release: Release) -> Iterator[tuple[str, Callable[[], Case]]]:
    """Yields the path of each file, and a function that makes its case."""

    def matching(patterns: tuple[str, ...]) -> set[str]:
        files = (file for pattern in patterns for file in release.tree.glob(pattern))
        return {str(file.relative_to(release.tree)) for file in files if not FRAGMENTS.fullmatch(file.name)}

    loaded = matching(LOAD_PATTERNS)
    # The scenarios that run come first, so that they never meet a stand-in.
    for path in sorted(matching(RUN_PATTERNS) - loaded):
        yield path, partial(run_case, release, path)
    for path in sorted(loaded):
        yield path, partial(load_case, release, path)
    for path in sorted(matching(("profiles/*.toml",))):
        load = partial(load_scenario, release, "leader_crash", "--set", f"profile={release.tree / path}")
        yield f"sim/{path}", partial(Case, (release.tree / path).read_text(), "loads", load)


def manual_commands(page: str) -> Iterator[list[str]]:
    """Yields the arguments of each command in the code blocks of a page."""
    for block in page.split("```")[1::2]:
        for line in block.replace("\\\n", " ").splitlines():
            if prefix := COMMAND_PREFIX.match(line.strip()):
                # The manuals use a command substitution or a variable only for a seed.
                words = shlex.split(SUBSTITUTION.sub("0", line.strip()[prefix.end() :]), comments=True)
                yield words[: next((i for i, word in enumerate(words) if word in {">", "|"}), len(words))]


def can_run(words: list[str]) -> bool:
    """Whether the command needs nothing but built-in files and packaged servers."""
    inputs = [word for before, word in zip(["", *words], words, strict=False) if before not in OUTPUT_FLAGS]
    files = [word for word in inputs if word.endswith(".toml") or word.startswith("./") or "=/" in word]
    # This suite runs the etcd on the user's PATH. `.ci/suites` tests it with one of its own.
    needs_etcd = words[1:2] == ["etcd"]
    return REAL_WORLD_WORDS.isdisjoint(words) and not files and not needs_etcd


def parse_command(release: Release, words: list[str]) -> Result:
    """Checks the names and values of the arguments: `--help` takes effect once those before it are accepted."""
    end = words.index("--") if "--" in words else len(words)
    done = release.call(*words[:end], "--help")
    return Result("parses") if done.returncode == 0 else Result(f"exit {done.returncode}", done.stderr)


def run_command(release: Release, words: list[str]) -> Result:
    allowed = VERDICT_EXIT_CODES if any(map(SEED_DEPENDENT_WORD.fullmatch, words)) else range(1)
    with tempfile.TemporaryDirectory(dir=release.scratch) as directory:
        code, stdout, stderr = release.simulate(words, Path(directory), COMMAND_CPU_SECONDS)
    if code is None:
        return Result(STOPPED)
    return Result("runs") if code in allowed else Result(f"exit {code}", stdout + stderr)


def command_cases(release: Release) -> Iterator[tuple[str, Callable[[], Case]]]:
    """Yields each command line, and a function that makes its case."""
    guide = sorted(release.tree.glob("sim/docs/guide/*.md"))
    for page in [*guide, release.tree / "README.md", *sorted(release.tree.glob("sim/docs/*.md"))]:
        for words in manual_commands(page.read_text()):
            line = shlex.join(["wavetank", *words])
            # A command of the guide needs the files that the steps before it have made.
            is_run = can_run(words) and page not in guide
            expected, run = ("runs", run_command) if is_run else ("parses", parse_command)
            yield line, partial(Case, f"{expected} {line}", expected, partial(run, release, words))


def all_cases(releases: list[Release]) -> dict[str, Callable[[], Case]]:
    cases = {}
    for release in releases:
        for find in (file_cases, command_cases):
            found = {f"{release.name} {name}": make for name, make in find(release)}
            if not found:
                sys.exit(f"FAILED   {find.__name__} found nothing in {release.name}")
            cases.update(found)
    return cases


def select(cases: dict[str, Callable[[], Case]], filters: list[str]) -> dict[str, Case]:
    """Returns the distinct cases whose names contain one of `filters`, or all of them."""
    by_content: dict[str, tuple[str, Case]] = {}
    for name, make in cases.items():
        if not filters or any(text in name for text in filters):
            case = make()
            by_content.setdefault(case.content, (name, case))
    if not by_content:
        sys.exit(f"FAILED   no case matches {shlex.join(filters)}")
    return dict(by_content.values())


def problem_with(name: str, case: Case, result: Result, entry: str | None) -> str | None:
    if result.summary in (case.expected, STOPPED):
        return None if entry is None else "its result is as released, so its entry no longer applies; remove it"
    if result.summary == entry:
        return None
    return (
        f"expected `{entry or case.expected}`, got `{result.summary}`\n{result.output.strip()[-1500:]}\n"
        "         Restore the behaviour, or describe the change on the upgrade page and add to its entry:\n"
        f"<!-- changed: {name} => {result.summary} -->"
    )


def check(cases: dict[str, Callable[[], Case]], page: Path, filters: list[str]) -> int:
    """Runs the selected cases, and returns the number of failures."""
    entries = dict(ENTRY.findall(page.read_text()))
    selected = select(cases, filters)
    unknown = sorted(entries.keys() - (cases.keys() if filters else selected.keys()))
    for name in unknown:
        print(f"FAILED   {page} has an entry for `{name}`, which is not a case, or repeats an earlier one")
    failures = len(unknown)
    results: Counter[str] = Counter()
    for name, case in selected.items():
        result = case.run()
        results[result.summary] += 1
        if problem := problem_with(name, case, result, entries.get(name)):
            print(f"FAILED   {name}: {problem}", flush=True)
            failures += 1
    counts = ", ".join(f"{count} {summary}" for summary, count in sorted(results.items()))
    changed = len(entries.keys() & selected.keys())
    print(f"{len(selected)} cases ({counts}); {changed} on the upgrade page; {failures} failed")
    return failures


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--wavetank", type=Path, required=True)
    parser.add_argument("--page", type=Path, required=True)
    parser.add_argument("--releases", nargs="+", required=True)
    parser.add_argument("filters", nargs="*")
    arguments = parser.parse_args()
    target = REPOSITORY / "target"
    target.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="upgrade.", dir=target) as trees, tempfile.TemporaryDirectory() as scratch:
        releases = []
        for commit in arguments.releases:
            tree = Path(trees, commit[:7]).resolve()
            extract(commit, tree)
            releases.append(Release(commit[:7], tree, arguments.wavetank.resolve(strict=True), Path(scratch)))
        return 1 if check(all_cases(releases), arguments.page, arguments.filters) else 0


if __name__ == "__main__":
    sys.exit(main())
