"""The regression test of each bug: its plan in plans/ shows the symptom, on the faulty version only."""

import re
import tempfile
from pathlib import Path

from search import Bug, Result, Subject, has_symptom, open_subject, run_once, search

PLANS = Path(__file__).resolve().parent / "plans"
SEARCH_SECONDS = 900


def record(subject: Subject, run: str) -> str:
    """The plan of a failing run, without its settings: they name this machine's copy of the faulty version."""
    with tempfile.TemporaryDirectory() as work:
        run_once(subject, f"{run} --keep-plan {work}/plan.toml")
        return re.sub(r"^sets = .*\n", "", Path(work, "plan.toml").read_text(), flags=re.MULTILINE)


def without_anchors(plan: str) -> str:
    return re.sub(r"^anchor = .*\n|^\[anchors.*\n(.+\n)*", "", plan, flags=re.MULTILINE)


def has_held_conclusively(result: Result) -> bool:
    """The search around the anchors may instead have run out of time, or ended at another failure."""
    report = result["replay"]["search"]
    return bool(report) and not report["failed"] and report["runs"] >= report["planned_runs"]


def replay(wavetank: str, name: str, bug: Bug, *, keeps: bool) -> bool:
    """With `keeps`, a plan that is absent or has missed its bug is replaced."""
    path = PLANS / f"{name}.toml"
    with open_subject(wavetank, bug, "faulty") as subject:
        result = run_once(subject, f"--plan {path}")[0] if path.exists() else None
        if result and has_symptom(bug, result):
            plan = path.read_text()
        elif not keeps and (result is None or has_held_conclusively(result)):
            print(f"FAILED   {name}: its plan is absent or disarmed; --keep replaces it", flush=True)
            return False
        else:
            print(f"missed   {name}: its plan does not show the symptom; searching again", flush=True)
            runs = search(bug, subject, 0, SEARCH_SECONDS, aims=True, is_control=False).with_symptom
            if not runs:
                print(f"FAILED   {name}: not found within {SEARCH_SECONDS} CPU s")
                return False
            plan = record(subject, runs[0])
            if keeps:
                path.write_text(plan)
    version = "replay_control" if "replay_control" in bug else "fixed"
    with open_subject(wavetank, bug, version) as subject, tempfile.TemporaryDirectory() as work:
        # One run is enough here, because `--control` searches the fixed versions.
        Path(work, "plan.toml").write_text(without_anchors(plan))
        control = run_once(subject, f"--plan {work}/plan.toml")[0]
    if has_symptom(bug, control) or control["verdict"] not in ["pass", "fail"]:
        print(f"FAILED   {name}: on {bug[version]}, its plan shows the symptom too, or tests nothing")
        return False
    print(f"ok       {name}", flush=True)
    return True
