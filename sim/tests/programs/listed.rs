//! `list --programs` against what a run of programs really checks and measures.

use std::collections::BTreeSet;

use seed::registry::PropertyKind;
use serde_json::Value;

use crate::program::run_json;
use crate::test_dir::TestDir;

/// Two servers claim leadership in turn, and one loses an unsynced write.
const SCENARIO: &str = r#"
title = "t"
profile = "ssd_lan"
duration = "1s"
recovery = "1s"
[cluster]
hosts = 2
program = "sh -c 'echo x >file; sleep 0.{id}; echo leader {id}; exec sleep 1000'"
config.leader_when = 'leader (?<term>\d+)'
[[workload]]
kind = "program"
run = "sh {here}/client.sh"
count = 1000
think = "50ms"
[[fault]]
kind = "power_loss"
on = "n1"
when = "500ms"
lasts = "10ms"
"#;

const CLIENT: &str = r#"
for f in write read; do for type in invoke ok; do
    echo '{"type": "'$type'", "f": "'$f'", "key": "k", "value": 1}'
    sleep 0.001
done; done
"#;

fn names<'a>(list: &'a Value, section: &str) -> BTreeSet<&'a str> {
    list[section].as_array().unwrap().iter().map(|name| name.as_str().unwrap()).collect()
}

fn nonzero(counts: &Value) -> BTreeSet<&str> {
    let counts = counts.as_object().unwrap().iter();
    counts.filter(|(_, count)| count.as_f64() != Some(0.0)).map(|(name, _)| &name[..]).collect()
}

#[test]
#[ignore = "slow tier"]
fn listed_checks_and_metrics_are_those_that_observe_programs() {
    let mut always = checks::definitions();
    always.retain(|it| it.claim == PropertyKind::Always && (it.make)(None).is_ok());
    let always: Vec<&str> = always.iter().map(|check| check.word).collect();
    let checks = format!(
        "[check]\nalways = {always:?}\nnever_printed = 'oops'\nfinal_command = 'true'\n\
         eventually = ['goodput_back(1%)', 'requests_succeed(200ms)', 'service_recovers']\n"
    );
    let dir = TestDir::new("listed_for_programs");
    dir.write_file("client.sh", CLIENT).write_file("s.toml", &format!("{SCENARIO}{checks}"));
    let run = dir.run_json("run s.toml --format json").remove(0);
    let list = run_json("list --programs").remove(0);

    let unlisted = &nonzero(&run["compared"]) - &names(&list, "checks");
    assert_eq!(unlisted, BTreeSet::new(), "{run}");
    let unlisted = &nonzero(&run["measures"]) - &names(&list, "measures");
    assert_eq!(unlisted, BTreeSet::new(), "{run}");
    for name in names(&list, "measures") {
        assert!(run["measures"][name].is_number() || name == "calls_unanswered", "{name}");
    }
    assert_eq!(names(&list, "nodes"), BTreeSet::from(["program"]));
    assert!(names(&list, "plants").is_empty() && list["events"]["store"].is_null());
    assert!(!names(&list, "checks").contains("log_matching"));
    let faults = names(&list, "faults");
    assert!(faults.contains("power_loss") && !faults.contains("task_panic"));
}

#[test]
fn scenarios_of_programs_are_listed_even_if_the_program_is_missing() {
    let dir = TestDir::new("listed_scenarios");
    std::fs::create_dir_all(dir.0.join("sim/scenarios")).unwrap();
    dir.write_file("sim/scenarios/base.toml", "title = 'a'\ncluster.program = './unbuilt'")
        .write_file("sim/scenarios/rust.toml", "title = 'b'\ncluster.node = 'store'")
        .write_file("sim/scenarios/variant.toml", "title = 'c'\nlike = 'base'");
    dir.run_wavetank("list --programs").assert_exit_and_phrases(0, &["scenarios base a variant c"]);
}
