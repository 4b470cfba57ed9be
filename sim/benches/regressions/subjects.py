"""The injected bugs and the harmless edits with which plans.py and causes.py measure."""

import os
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
WAVETANK = os.environ.get("WAVETANK", str(ROOT / "target/release/wavetank"))
EDITS = range(1, 6)

# The edits of the Rust nodes, which the variable EDIT selects: a file, its text, and what replaces that.
IS_EDIT = 'std::env::var("EDIT").is_ok_and(|it| it == "{}")'
SLEEP = "if {} {{ {}.clock().sleep(std::time::Duration::from_micros({})).await; }}\n"
OPEN_TABLE = "let table = SharedTable::create_empty"
RUN_STEPS = "async fn run_steps(&mut self) -> io::Result<()> {\n"
APPEND = "let at = open.file.append(WAL_IO_CLASS, data).await?;"
RUST_EDITS = [
    # A slower start.
    ("nodes/store/src/server.rs", OPEN_TABLE, SLEEP.format(IS_EDIT.format(1), "host", 2500) + OPEN_TABLE),
    # More time before each write to the log.
    ("nodes/raft/src/wal/writer.rs", RUN_STEPS, RUN_STEPS + SLEEP.format(IS_EDIT.format(2), "self.host", 120)),
    # A needless fsync before each append.
    (
        "nodes/raft/src/wal/writer.rs",
        APPEND,
        f"if {IS_EDIT.format(3)} {{ fsync_file(&open.file, self.ignores_fsync_errors).await?; }}\n{APPEND}",
    ),
    # A background task.
    (
        "nodes/store/src/server.rs",
        OPEN_TABLE,
        f"if {IS_EDIT.format(4)} {{ let clock = host.clock(); "
        'host.thread("main").spawn("statistics", async move { loop { '
        "clock.sleep(std::time::Duration::from_millis(7)).await; } }); }\n" + OPEN_TABLE,
    ),
    # Other random numbers, and so other election timeouts.
    (
        "sim/host/src/lib.rs",
        "pub fn rng(&self, stream: &'static str, key: u64) -> Rng {\n",
        "pub fn rng(&self, stream: &'static str, key: u64) -> Rng {\n"
        f"let key = key ^ if self.name().starts_with('n') && {IS_EDIT.format(5)} {{ 1 << 40 }} else {{ 0 }};\n",
    ),
]


@dataclass
class Subject:
    """A system with some bugs, in a directory of its own."""

    directory: Path
    # The scenario, and the options that are not bugs.
    arguments: list[str]
    bug_arguments: list[str] = field(default_factory=list)
    wavetank: str = WAVETANK
    edit: int = 0

    def run(self, command: str, *options: str) -> subprocess.CompletedProcess[str]:
        variables = os.environ | {"WAVETANK_STATE": str(self.directory / "state"), "EDIT": str(self.edit)}
        line = [self.wavetank, command, *self.arguments, *self.bug_arguments, *options]
        result = subprocess.run(line, cwd=self.directory, env=variables, capture_output=True, text=True, check=False)
        if result.returncode >= os.EX_USAGE:
            raise SystemExit(f"error: `{' '.join(line)}` exited with {result.returncode}:\n{result.stderr}")
        return result


def compile_c(sources: Sequence[Path], output: Path, macros: Sequence[str], edit: int) -> None:
    options = ["-O1", "-w", "-include", str(HERE / "edits.h"), f"-DEDIT={edit}", *(f"-D{it}" for it in macros)]
    subprocess.run(["cc", *options, "-o", output, *sources], check=True)


def store(directory: Path, bugs: Sequence[str], edit: int) -> Subject:
    """store.c with the macros `bugs`."""
    compile_c([HERE / "store.c"], directory / "store", bugs, edit)
    shutil.copy(HERE / "store.toml", directory)
    return Subject(directory, ["store.toml"])


def raft_server(directory: Path, bugs: Sequence[str], edit: int) -> Subject:
    """Three hosts of the retold Raft server, in the scenario that `storm` generates for the correct one."""
    server = directory / "raftkv"
    compile_c(sorted(HERE.parent.glob("shipped_bugs/retold/src/*.c")), server, [], edit)
    command = f"{server} --id {{id}} --peers {{peers:7000}} --election-ms 150"
    if not (directory / "raft.toml").exists():
        cluster = ["--hosts", "3", "--spread-clients", "--speaks", "redis", "--port", "6379"]
        Subject(directory, cluster).run("storm", "--seed", "0", "--save", "raft.toml", "--", *command.split())
    scenario = directory / "raft.toml"
    before, _, after = scenario.read_text().partition("--election-ms 150")
    rest = after[min(after.index(quote) for quote in "\"'" if quote in after) :]
    scenario.write_text(f"{before}--election-ms 150{''.join(f' --bug {bug}' for bug in bugs)}{rest}")
    return Subject(directory, ["raft.toml"])


def build_edited_nodes() -> str:
    """Builds a copy of the repository with RUST_EDITS, and returns its binary."""
    copy = ROOT / "target/regressions/tree"
    names = subprocess.run(["git", "ls-files"], cwd=ROOT, capture_output=True, text=True, check=True).stdout
    for name in names.splitlines():
        text = (ROOT / name).read_bytes()
        for file, old, new in RUST_EDITS:
            if file == name:
                assert old.encode() in text, f"{name} no longer has `{old}`"
                text = text.replace(old.encode(), new.encode(), 1)
        # Cargo rebuilds what has a new time.
        if not (copy / name).exists() or (copy / name).read_bytes() != text:
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            (copy / name).write_bytes(text)
            shutil.copymode(ROOT / name, copy / name)
    subprocess.run(["cargo", "build", "--quiet", "--bin", "wavetank"], cwd=copy, check=True)
    return str(copy / "target/debug/wavetank")
