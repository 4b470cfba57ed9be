//! Tests that plans and scenarios of a hundred times the usual size are read back.

use std::fs;
use std::path::Path;

use super::clusters::assert_output;
use crate::program::{parse_json_lines, scratch_dir};

const CLIENT: &str = "[[workload]]\nkind = 'program'\nrun = 'sleep 7'\ncount = 1\n";

/// Runs `s.toml`, keeps its plan, and asserts that the plan gives the same run. Returns the plan.
fn assert_plan_replays(directory: &Path) -> String {
    let digest = |options: &str| {
        let line = format!("run s.toml --seed 0 --format json --trace off {options}");
        let output = assert_output(directory, &line, 0, &[]);
        parse_json_lines(output.lines().next().unwrap().as_bytes())[0]["digest"].clone()
    };
    let first = digest("--keep-plan plan.toml");
    assert!(first.is_string());
    assert_eq!(digest("--plan plan.toml"), first);
    fs::read_to_string(directory.join("plan.toml")).unwrap()
}

#[test]
fn a_plan_with_many_unsynced_files_replays() {
    let directory = scratch_dir("large_plan_files");
    let script = "test -e started && exec sleep 999; touch started; sync
        name=$(printf %0250d 0); mkdir -p $name/$name; cd $name/$name
        for n in $(seq 2000); do echo data > $n; done; exec sleep 999";
    fs::write(directory.join("fill.sh"), script).unwrap();
    let scenario = "title = 'test'\nprofile = 'ssd_lan'\nduration = '7s'\n\
        [cluster]\nhosts = 1\nprogram = 'sh {here}/fill.sh'\n\
        [[fault]]\nkind = 'power_loss'\non = 'n1'\nwhen = '2s'\nlasts = '1s'\n";
    fs::write(directory.join("s.toml"), format!("{scenario}{CLIENT}")).unwrap();
    let plan = assert_plan_replays(&directory);
    assert!(plan.len() > 1 << 20 && plan.matches("[[fired.survivors]]").count() > 2000);

    // No sample fits these numbers, so each file is looked up in the plan.
    let edited =
        plan.replace("kept = \"0B\"", "kept = \"2B\"").replace("kept = \"5B\"", "kept = \"2B\"");
    fs::write(directory.join("plan.toml"), edited).unwrap();
    assert_output(&directory, "run s.toml --plan plan.toml", 0, &["and data of"]);
}

#[test]
fn a_scenario_with_many_faults_is_read_and_its_plan_replays() {
    let directory = scratch_dir("large_plan_faults");
    let mut scenario = "title = 'test'\nprofile = 'ssd_lan'\nduration = '7s'\n\
        [cluster]\nhosts = 1\nprogram = 'sleep 999'\n"
        .to_string();
    for number in 1..=1000 {
        scenario += &format!("# {}\n", "a comment ".repeat(110));
        scenario += &format!(
            "[[fault]]\nkind = 'pause'\non = 'n1'\nwhen = '{}ms'\nlasts = '1ms'\n",
            2 * number
        );
    }
    assert!(scenario.len() > 1 << 20);
    fs::write(directory.join("s.toml"), format!("{scenario}{CLIENT}")).unwrap();
    assert_eq!(assert_plan_replays(&directory).matches("[[fired]]").count(), 1000);
}
