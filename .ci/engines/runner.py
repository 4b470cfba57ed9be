"""Plays a workflow of GitHub's through: each job in an empty folder, its `run` steps in bash with GitHub's variables,
and copies of folders in the place of checkout, cache and artifacts. It knows what github.yml uses and fails over the rest."""

import fnmatch
import hashlib
import os
import re
import shutil
import subprocess
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

import yaml


def copy(source, target):
    shutil.copytree(source, target, symlinks=True, dirs_exist_ok=True)


def folder():
    return Path(tempfile.mkdtemp(dir=".")).resolve()


@dataclass
class Job:
    """One job of a matrix. `said` has what each named step printed, `codes` its exit code."""

    here: Path = field(default_factory=folder)
    summary: Path = field(default_factory=lambda: folder() / "summary.md")
    failed: bool = False
    said: dict = field(default_factory=dict)
    codes: dict = field(default_factory=dict)


class Run:
    """One attempt of a workflow. `caches` outlives it: (ref, key, folder), the latest last. Jobs in `lost` get no machine."""

    def __init__(self, workflow, caches, files, github, lost=()):
        self.workflow, self.caches, self.files, self.github = workflow, caches, files, github
        self.jobs, self.artifacts, results = {}, {}, {}
        for name, job in workflow["jobs"].items():
            needs = {job["needs"]: results[job["needs"]]} if "needs" in job else {}
            context = {"github": github, "env": workflow["env"], "needs": needs}
            if not self.holds(job, context, Job(failed=any(need["result"] != "success" for need in needs.values()))):
                results[name] = {"result": "skipped"}
                continue
            ((axis, values),) = job.get("strategy", {}).get("matrix", {None: [None]}).items()
            names = [f"{name} {value}" if axis else name for value in values]
            for full, value in zip(names, values):
                more = {"matrix": {axis: value}, "strategy": {"job-total": len(values)}, "steps": {}}
                self.jobs[full] = Job(failed=True) if full in lost else self.play(job, context | more)
            results[name] = {"result": "failure" if any(self.jobs[n].failed for n in names) else "success"}
        self.failed = [name for name, job in self.jobs.items() if job.failed]

    def value(self, expression, context, job):
        def look(path):
            found = context
            for part in path.split("."):
                found = found[part]
            return found

        def hash_files(name):
            return hashlib.sha256((job.here / name).read_bytes()).hexdigest() if (job.here / name).exists() else ""

        def python(token):
            if re.fullmatch(r"\w+(\.[\w-]+)+", token[0]):
                return f"look({token[0]!r})"
            return {"&&": " and ", "||": " or ", "!": " not "}.get(token[0], token[0])

        known = {"look": look, "hashFiles": hash_files, "always": lambda: True, "cancelled": lambda: False, "failure": lambda: job.failed}
        return eval(re.sub(r"'[^']*'|[\w.-]+|&&|\|\||!=?", python, expression).strip(), {"__builtins__": {}}, known)

    def filled(self, table, context, job):
        def fill(text):
            return re.sub(r"\$\{\{(.*?)}}", lambda found: str(self.value(found[1], context, job)), str(text))

        return {name: fill(text) for name, text in table.items()}

    def holds(self, step, context, job):
        condition = step.get("if", "True").removeprefix("${{").removesuffix("}}")
        if job.failed and not re.search(r"(always|cancelled|failure)\(\)", condition):
            return False
        return self.value(condition, context, job)

    def play(self, written, context):
        job = Job()
        job.summary.touch()
        for step in written["steps"]:
            outcome, outputs = "skipped", {}
            if self.holds(step, context, job):
                if "run" in step:
                    is_fine = self.shell(step, context, job)
                elif "/.github/actions/" in step["uses"]:
                    is_fine = self.composite(step, context, job)
                else:
                    outputs = self.action(step["uses"].split("@")[0], self.filled(step.get("with", {}), context, job), job)
                    is_fine = True
                outcome = "success" if is_fine else "failure"
                job.failed |= not is_fine
            context["steps"][step.get("id")] = {"outcome": outcome, "outputs": outputs}
        return job

    def shell(self, step, context, job):
        env = {"PATH": os.environ["PATH"], "HOME": str(folder()), "CI": "true", "GITHUB_ACTIONS": "true"}
        env |= {"GITHUB_WORKSPACE": str(job.here), "GITHUB_STEP_SUMMARY": str(job.summary)}
        env |= {f"GITHUB_{name.upper()}": str(value) for name, value in self.github.items()}
        env |= self.filled(self.workflow["env"] | step.get("env", {}), context, job)
        assert "${{" not in step["run"], "values reach a script by `env`"
        ran = subprocess.run(["bash", "-ec", step["run"]], cwd=job.here, env=env, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        job.said[step["name"]], job.codes[step["name"]] = ran.stdout, ran.returncode
        return ran.returncode == 0

    def composite(self, step, context, job):
        """Plays an action of this repository, as if `uses` named it."""
        repository, name, ref = re.fullmatch(r"(.*)/\.github/actions/(.*)@(.*)", step["uses"]).groups()
        path = Path(__file__).resolve().parents[2] / ".github/actions" / name
        action = yaml.safe_load((path / "action.yml").read_text())
        inputs = self.filled(step["with"], context, job)
        assert inputs.keys() <= action["inputs"].keys(), inputs
        github = self.github | {"action_repository": repository, "action_ref": ref}
        context = context | {"github": github, "inputs": dict.fromkeys(action["inputs"], "") | inputs}
        env = {"GITHUB_ACTION_PATH": path, "GITHUB_PATH": folder() / "path", "RUNNER_TEMP": folder()}
        return all(self.shell(inner | {"env": inner["env"] | env}, context, job) for inner in action["runs"]["steps"])

    def action(self, name, inputs, job):
        ref = self.github["ref"]
        match name:
            case "actions/checkout":
                for path, text in self.files.items():
                    (job.here / path).parent.mkdir(parents=True, exist_ok=True)
                    (job.here / path).write_text(text)
            case "actions/cache/restore":
                # A branch sees its own caches, and then main's.
                seen = [(key, kept) for scope in (ref, "refs/heads/main") for of, key, kept in reversed(self.caches) if of == scope]
                exact = [kept for key, kept in seen if key == inputs["key"]]
                found = exact + [kept for key, kept in seen if key.startswith(inputs.get("restore-keys", inputs["key"]))]
                assert found or "fail-on-cache-miss" not in inputs, inputs
                if found:
                    copy(found[0], job.here / inputs["path"])
                return {"cache-hit": "true" if exact else "false", "cache-primary-key": inputs["key"]}
            case "actions/cache/save":
                assert (ref, inputs["key"]) not in [cache[:2] for cache in self.caches], "a key is written once"
                self.caches.append((ref, inputs["key"], folder()))
                copy(job.here / inputs["path"], self.caches[-1][2])
            case "actions/upload-artifact":
                # An artifact begins at the folder that all its paths have in common.
                paths, kept = inputs["path"].split(), folder()
                for path in paths:
                    if (job.here / path).exists():
                        copy(job.here / path, kept / os.path.relpath(path, os.path.commonpath(paths) or "."))
                self.artifacts[inputs["name"]] = kept
            case "actions/download-artifact" if inputs["merge-multiple"] == "True":
                for artifact in fnmatch.filter(self.artifacts, inputs["pattern"]):
                    copy(self.artifacts[artifact], job.here / inputs["path"])
            case _:
                raise NotImplementedError(name)
        return {}
