//! Stored failures record their build and scenario, and a replay warns if either has changed.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::program::{command, root, scratch};
use crate::seeds;

/// A scenario and injected bug that fail in every seed.
const BUGGY: &str = "sim/tests/mixed.toml --plant log_never_compacted";
const WARNING: &str = "warning: ";

/// Runs a command line in which `@` is `dir`; returns the exit code, stdout and stderr.
fn wavetank(dir: &Path, line: &str) -> (i32, String, String) {
    let line = line.replace('@', &dir.display().to_string());
    let mut command = command(root(), &line.split_whitespace().collect::<Vec<_>>());
    let output = command.env("WAVETANK_STATE", dir).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

fn last_json(stdout: &str) -> Value {
    serde_json::from_str(stdout.lines().last().unwrap()).unwrap()
}

#[test]
fn plan_replays_with_its_injected_bugs_and_settings() {
    let dir = scratch("origins_plan");
    let options = "--set keep_entries=7 --interleaving 3 --mute read_fresh";
    let (code, first, _) =
        wavetank(&dir, &format!("run {BUGGY} {options} --keep-plan @/p.toml --format json"));
    assert_eq!(code, 1);

    let replay = "run sim/tests/mixed.toml --plan @/p.toml --format json";
    let (code, again, stderr) = wavetank(&dir, replay);
    let first = last_json(&first);
    let again = last_json(&again);
    assert_eq!(
        (code, &again["violations"], &again["origin"]),
        (1, &first["violations"], &first["origin"])
    );
    assert_eq!(
        (&again["replay"]["same_origin"], &again["replay"]["reproduced"]),
        (&true.into(), &true.into())
    );
    assert!(!stderr.contains(WARNING), "{stderr}");

    let (code, _, stderr) = wavetank(&dir, &format!("{replay} --faults-only"));
    assert!(code == 0 && stderr.contains("did not recur"), "{stderr}");
    assert_eq!(wavetank(&dir, "sweep sim/tests/mixed.toml --plan @/p.toml --seeds 0..1").0, 1);
}

#[test]
fn failure_records_its_origin_in_every_format() {
    let dir = scratch("origins_forms");
    let files = "--junit @/j.xml --markdown @/m.md --failed-seeds @/seeds --out @/out";
    let (_, lines, _) =
        wavetank(&dir, &format!("sweep {BUGGY} --seeds 0..2 {files} --format json"));
    let origin = &last_json(&lines)["summary"]["origin"];
    let read = |name: &str| fs::read_to_string(dir.join(name)).unwrap();
    let run = wavetank(&dir, &format!("run {BUGGY}")).1;
    let sweep = wavetank(&dir, &format!("sweep {BUGGY} --seeds 0..2")).1;
    for text in
        [run, sweep, read("j.xml"), read("m.md"), read("seeds.origin"), read("out/envelope.json")]
    {
        for part in ["version", "build", "scenario"] {
            assert!(text.contains(origin[part].as_str().unwrap()), "no {part} in {text}");
        }
    }
    assert!(read("j.xml").contains("--recorded-by") && read("seeds") == "0\n1\n");

    let (code, _, stderr) = wavetank(
        &dir,
        "sweep sim/tests/mixed.toml --seeds-from @/seeds --junit @/j.xml --markdown @/m.md",
    );
    assert_eq!(code, 0, "the seeds should pass without the injected bug");
    assert!(
        [stderr, read("j.xml"), read("m.md")].iter().all(|text| text.contains("did not recur"))
    );
}

#[test]
fn failure_from_another_build_does_not_pass_silently() {
    let dir = scratch("origins_other");
    for line in [
        "run swarm --seed 60 --recorded-by 0.1.0:02317c859070018c:46e935ed344169d2",
        "sweep swarm --seeds-from sim/tests/released/seeds.txt",
        "run swarm_members --plan faults/plans/swarm_members-leader_within-709531.toml",
    ] {
        let (code, _, stderr) = wavetank(&dir, line);
        assert!(
            code == 0 && stderr.contains("was recorded with another build"),
            "{line}: {stderr}"
        );
    }
    let merge =
        "merge sim/tests/released/sweep --out @/merged --failed-seeds @/seeds --format json";
    let summary = last_json(&wavetank(&dir, merge).1);
    let envelope =
        fs::read_to_string(root().join("sim/tests/released/sweep/envelope.json")).unwrap();
    let build = summary["summary"]["origin"]["build"].as_str().unwrap();
    assert!(
        envelope.contains(build)
            && fs::read_to_string(dir.join("seeds.origin")).unwrap().contains(build)
    );

    let (code, _, stderr) = wavetank(&dir, &format!("run {BUGGY} --recorded-by 0.0.1:a:b"));
    assert!(
        code == 1 && !stderr.contains(WARNING),
        "the failure recurred, so no warning is expected: {stderr}"
    );
}

/// If the saved plan no longer causes a torn write during recovery, update mode replaces it with
/// the plan of a seed that does.
#[test]
fn torn_recovery_plan_fails_only_with_the_old_recovery_in_some_seed() {
    let dir = scratch("origins_torn");
    let plan = |seed: u64| format!("faults/plans/swarm_busy-kernel-{seed}.toml");
    let causes_torn_write = |options: &str| {
        let line = format!("run swarm_busy {options} --plant recovery_rewrites_tail --no-cure");
        let (code, stdout, _) = wavetank(&dir, &line);
        code == 3 && stdout.contains("is damaged at byte 0")
    };
    let old = seeds::get("torn_recovery");
    let old_plan_fails = causes_torn_write(&format!("--plan {}", plan(old)));
    let seed = seeds::find("torn_recovery", 0..1000, |seed| {
        if seed == old {
            old_plan_fails
        } else {
            causes_torn_write(&format!("--seed {seed} --keep-plan @/new.toml"))
        }
    });
    if seed != old {
        fs::copy(dir.join("new.toml"), root().join(plan(seed))).unwrap();
        fs::remove_file(root().join(plan(old))).unwrap();
    }
    seeds::check_quotes("`swarm_busy-kernel-{}`", seed);
    assert_eq!(wavetank(&dir, &format!("run swarm_busy --plan {} --faults-only", plan(seed))).0, 0);
}
