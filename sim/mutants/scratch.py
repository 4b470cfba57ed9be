"""A copy of the project in which an environment variable enables one of many mutants.

The body of each mutated function becomes `match active_mutant() { N => MUTATED, _ => ORIGINAL }`.
"""

import json
import re
import subprocess
import sys
from itertools import groupby
from pathlib import Path

from population import Mutant, Span

SWITCH_VARIABLE = "WAVETANK_MUTANT"
SWITCH_SOURCE = f"""
pub(crate) fn active_mutant() -> u32 {{
    static NUMBER: std::sync::OnceLock<u32> = std::sync::OnceLock::new();
    *NUMBER.get_or_init(|| std::env::var("{SWITCH_VARIABLE}").map_or(0, |n| n.parse().unwrap()))
}}
"""
CRATE_ROOTS = ["nodes/raft/src/lib.rs", "nodes/store/src/lib.rs", "nodes/broker/src/lib.rs"]
# Names the mutant to blame for compile errors in the code that follows; 0 is none. Errors in the
# signature or the original body mean that the switch cannot be used, as in a `const fn`.
MARKER = re.compile(r"/\* mutant (\d+) \*/")


class Scratch:
    def __init__(self, project: Path, directory: Path) -> None:
        self.project = project
        self.directory = directory
        self.binary = directory / "target/release/wavetank"

    def build(self, candidates: list[Mutant], count: int) -> list[Mutant]:
        """Builds the simulator with the first `count` candidates that compile, and returns them."""
        self.directory.mkdir(parents=True, exist_ok=True)
        # Remembering the rejects lets a second run reuse the first one's build.
        rejects_file = self.directory / "rejects.json"
        rejects = set(json.loads(rejects_file.read_text())) if rejects_file.exists() else set()
        while True:
            viable = (m for m in candidates if m.function and m.diff not in rejects)
            sample = [mutant for mutant, _ in zip(viable, range(count), strict=False)]
            self.write_sources(sample)
            broken = self.find_compile_errors()
            if not broken:
                break
            rejects |= {sample[number - 1].diff for number in broken}
            rejects_file.write_text(json.dumps(sorted(rejects)))
        skipped = candidates.index(sample[-1]) + 1 - len(sample)
        print(f"sampled {len(sample)}; skipped {skipped} constants or compile errors", file=sys.stderr)
        self.compile()
        return sample

    def compile(self) -> None:
        build = ["cargo", "build", "--release", "--quiet", "--message-format=json", "--bin=wavetank"]
        subprocess.run(build, cwd=self.directory, check=True, stdout=subprocess.DEVNULL)

    def write_sources(self, sample: list[Mutant]) -> None:
        """Copies the working tree with the sample compiled in. Unchanged files keep their mtime."""
        listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        names = subprocess.check_output(listing, cwd=self.project, text=True).split("\0")
        for name in names:
            source = self.project / name
            # A sweep replays the saved plans, which have injected bugs.
            if not source.is_file() or name.startswith("faults/plans/"):
                continue
            content = source.read_bytes()
            numbered = [(n, m) for n, m in enumerate(sample, start=1) if m.file == name]
            if numbered:
                content = switch_mutants_in(content.decode(), numbered).encode()
            if sample and name in CRATE_ROOTS:
                content += SWITCH_SOURCE.encode()
            copy = self.directory / name
            if not copy.exists() or copy.read_bytes() != content:
                copy.parent.mkdir(parents=True, exist_ok=True)
                copy.write_bytes(content)
                copy.chmod(source.stat().st_mode)

    def find_compile_errors(self) -> set[int]:
        """Returns the numbers of mutants that do not compile. Later errors may still be hidden."""
        command = ["cargo", "check", "--quiet", "--keep-going", "--message-format=json"]
        command += ["--package=store", "--package=broker"]
        check = subprocess.run(
            command, cwd=self.directory, stdout=subprocess.PIPE, text=True, check=False
        )
        messages = [json.loads(line).get("message") for line in check.stdout.splitlines()]
        errors = [message for message in messages if message and message["level"] == "error"]
        broken = set()
        for error in errors:
            for span in error["spans"]:
                if span["is_primary"]:
                    broken |= self.mutant_at(span["file_name"], span["byte_start"])
        if check.returncode and not broken:
            rendered = "".join(error["rendered"] for error in errors)
            sys.exit(f"{rendered}error: {self.directory} does not compile, whichever the mutants")
        return broken

    def mutant_at(self, file: str, byte: int) -> set[int]:
        """Returns the mutant to blame for an error at `byte`, if any."""
        path = self.directory / file
        markers = MARKER.findall(path.read_bytes()[:byte].decode()) if path.exists() else []
        return {int(number) for number in markers[-1:]} - {0}


def switch_mutants_in(source: str, numbered: list[tuple[int, Mutant]]) -> str:
    """Rewrites the mutated functions of one file, from the last to the first."""

    def function_of(entry: tuple[int, Mutant]) -> tuple[int, int]:
        function = entry[1].function
        assert function, "a sample has no mutants of constants"
        return function.start, function.end

    for (start, end), entries in groupby(sorted(numbered, key=function_of)[::-1], function_of):
        body = find_body(source, Span(start, end))
        mutants = dict(entries)
        first = min(mutants)
        arms = ""
        for number, mutant in mutants.items():
            head = source[body.start : mutant.replaced.start]
            tail = source[mutant.replaced.end : body.end]
            arms += f"/* mutant {number} */ {number} => {head}{mutant.replacement}{tail}\n"
        arms += f"/* mutant {first} */ _ => {source[body.start : body.end]}"
        signature = f"/* mutant {first} */ {source[start : body.start]}"
        switch = f"{{ match crate::active_mutant() {{\n{arms} }} }} /* mutant 0 */"
        source = source[:start] + signature + switch + source[end:]
    return source


def find_body(source: str, function: Span) -> Span:
    """Returns a function's body: from the first brace after its parameters, to its end."""
    keyword = re.compile(r"^[ \w()]*\bfn ", re.MULTILINE)
    line_start = source.rfind("\n", 0, function.start) + 1
    signature = keyword.search(source, line_start, function.end)
    assert signature, "every function has a signature"
    depth = 0
    for index in range(signature.end(), function.end):
        depth += {"(": 1, ")": -1}.get(source[index], 0)
        if source[index] == "{" and depth == 0:
            return Span(index, function.end)
    raise AssertionError("a mutated function has a body")
