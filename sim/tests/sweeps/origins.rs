//! Stored failures record their build and scenario, and a replay warns if either has changed.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::program::{project_root, scratch_dir, wavetank_command};
use crate::seeds;

/// A scenario and injected bug that fail in every seed.
const ALWAYS_FAILING_ARGS: &str = "sim/tests/scenarios/mixed.toml --plant log_never_compacted";
const WARNING_PREFIX: &str = "warning: ";

/// Runs a command line in which `@` is `dir`; returns the exit code, stdout and stderr.
fn run_wavetank(dir: &Path, line: &str) -> (i32, String, String) {
    let line = line.replace('@', &dir.display().to_string());
    let mut command =
        wavetank_command(project_root(), &line.split_whitespace().collect::<Vec<_>>());
    let output = command.env("WAVETANK_STATE", dir).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

fn parse_last_line_as_json(stdout: &str) -> Value {
    serde_json::from_str(stdout.lines().last().unwrap()).unwrap()
}

#[test]
fn plan_replays_with_its_injected_bugs_and_settings() {
    let dir = scratch_dir("origins_plan");
    let options = "--set keep_entries=7 --interleaving 3 --mute read_fresh";
    let (code, first, _) = run_wavetank(
        &dir,
        &format!("run {ALWAYS_FAILING_ARGS} {options} --keep-plan @/p.toml --format json"),
    );
    assert_eq!(code, 1);

    let replay = "run sim/tests/scenarios/mixed.toml --plan @/p.toml --format json";
    let (code, again, stderr) = run_wavetank(&dir, replay);
    let first = parse_last_line_as_json(&first);
    let again = parse_last_line_as_json(&again);
    assert_eq!(
        (code, &again["violations"], &again["origin"]),
        (1, &first["violations"], &first["origin"])
    );
    assert_eq!(
        (&again["replay"]["same_origin"], &again["replay"]["reproduced"]),
        (&true.into(), &true.into())
    );
    assert!(!stderr.contains(WARNING_PREFIX), "{stderr}");

    let (code, _, stderr) = run_wavetank(&dir, &format!("{replay} --faults-only"));
    assert!(code == 0 && stderr.contains("and held"), "{stderr}");
    assert_eq!(
        run_wavetank(&dir, "sweep sim/tests/scenarios/mixed.toml --plan @/p.toml --seeds 0..1").0,
        1
    );
}

#[test]
#[ignore = "slow tier"]
fn failure_records_its_origin_in_every_format() {
    let dir = scratch_dir("origins_forms");
    let files = "--junit @/j.xml --markdown @/m.md --failed-seeds @/seeds --out @/out";
    let (_, lines, _) = run_wavetank(
        &dir,
        &format!("sweep {ALWAYS_FAILING_ARGS} --seeds 0..2 {files} --format json"),
    );
    let origin = &parse_last_line_as_json(&lines)["summary"]["origin"];
    let read = |name: &str| fs::read_to_string(dir.join(name)).unwrap();
    let run = run_wavetank(&dir, &format!("run {ALWAYS_FAILING_ARGS}")).1;
    let sweep = run_wavetank(&dir, &format!("sweep {ALWAYS_FAILING_ARGS} --seeds 0..2")).1;
    for text in
        [run, sweep, read("j.xml"), read("m.md"), read("seeds.origin"), read("out/envelope.json")]
    {
        for part in ["version", "build", "scenario"] {
            assert!(text.contains(origin[part].as_str().unwrap()), "no {part} in {text}");
        }
    }
    assert!(read("j.xml").contains("--recorded-by") && read("seeds") == "0\n1\n");

    let (code, _, stderr) = run_wavetank(
        &dir,
        "sweep sim/tests/scenarios/mixed.toml --seeds-from @/seeds --junit @/j.xml --markdown @/m.md",
    );
    assert_eq!(code, 0, "the seeds should pass without the injected bug");
    assert!(
        [stderr, read("j.xml"), read("m.md")].iter().all(|text| text.contains("did not recur"))
    );
}

#[test]
#[ignore = "slow tier"]
fn failure_from_another_build_does_not_pass_silently() {
    let dir = scratch_dir("origins_other");
    for line in [
        "run swarm --seed 60 --recorded-by 0.1.0:02317c859070018c:46e935ed344169d2",
        "sweep swarm --seeds-from sim/tests/released/seeds.txt",
        "run swarm_members --plan faults/plans/swarm_members-leader_within-709531.toml",
    ] {
        let (code, _, stderr) = run_wavetank(&dir, line);
        assert!(
            code == 0 && stderr.contains("was recorded with another build"),
            "{line}: {stderr}"
        );
    }
    let merge =
        "merge sim/tests/released/sweep --out @/merged --failed-seeds @/seeds --format json";
    let summary = parse_last_line_as_json(&run_wavetank(&dir, merge).1);
    let envelope =
        fs::read_to_string(project_root().join("sim/tests/released/sweep/envelope.json")).unwrap();
    let build = summary["summary"]["origin"]["build"].as_str().unwrap();
    assert!(
        envelope.contains(build)
            && fs::read_to_string(dir.join("seeds.origin")).unwrap().contains(build)
    );

    let (code, _, stderr) =
        run_wavetank(&dir, &format!("run {ALWAYS_FAILING_ARGS} --recorded-by 0.0.1:a:b"));
    assert!(
        code == 1 && !stderr.contains(WARNING_PREFIX),
        "the failure recurred, so no warning is expected: {stderr}"
    );
}

/// If the saved plan no longer causes a torn write during recovery, update mode replaces it with
/// the plan of a seed that does.
#[test]
#[ignore = "slow tier"]
fn torn_recovery_plan_fails_only_with_the_old_recovery_in_some_seed() {
    let dir = scratch_dir("origins_torn");
    let plan = |seed: u64| format!("faults/plans/swarm_busy-kernel-{seed}.toml");
    let causes_torn_write = |options: &str| {
        let line = format!("run swarm_busy {options} --plant recovery_rewrites_tail --no-cure");
        let (code, stdout, _) = run_wavetank(&dir, &line);
        code == 3 && stdout.contains("is damaged at byte 0")
    };
    let old = seeds::recorded_seed("torn_recovery");
    let old_plan_fails = causes_torn_write(&format!("--plan {}", plan(old)));
    let seed = seeds::seed_with_property("torn_recovery", 0..1000, |seed| {
        if seed == old {
            old_plan_fails
        } else {
            causes_torn_write(&format!("--seed {seed} --keep-plan @/new.toml"))
        }
    });
    if seed != old {
        fs::copy(dir.join("new.toml"), project_root().join(plan(seed))).unwrap();
        fs::remove_file(project_root().join(plan(old))).unwrap();
    }
    // The fix has removed the write that the plan aims at. Without that requirement, the plan passes
    // with the fix, and still finds the bug.
    let text = fs::read_to_string(project_root().join(plan(seed))).unwrap();
    fs::write(dir.join("guard.toml"), text.replace("required = true", "required = false")).unwrap();
    assert_eq!(run_wavetank(&dir, "run swarm_busy --plan @/guard.toml --faults-only").0, 0);
    assert!(causes_torn_write("--plan @/guard.toml"));
}
