//! A report advises only what a replay has confirmed.

use super::project::{Printed, Project};

/// Runs `server` on two hosts under `faults`, each a kind, a host, a time and further keys. It must exit.
fn report(name: &str, server: &str, faults: &[(&str, &str, &str, &str)]) -> Printed {
    let project = Project::new(name);
    project.write("server.sh", &format!("[ $1 = 1 ] || exec sleep 99\n{server}\nsleep 99"));
    project.write_scenario("sh {here}/server.sh {id}");
    let mut text = std::fs::read_to_string(project.directory.join("test.toml")).unwrap();
    for (kind, host, at, keys) in faults {
        text += &format!(
            "[[fault]]\nkind = '{kind}'\non = '{host}'\nwhen = '{at}'\nlasts = '200ms'\n{keys}\n"
        );
    }
    project.write("test.toml", &text);
    let report = project.run("run test.toml");
    report.assert(3, &["n1 gave up"]);
    report
}

#[test]
fn a_power_loss_is_explained_only_if_it_fails_without_the_later_faults() {
    let server = |start: u32| {
        format!(
            "echo >> starts; sync; count=$(wc -l < starts)
            [ $count != 1 ] || echo saved > data
            [ $count != {start} ] || {{ sleep 0.6; grep -q saved data || exit 1; }}"
        )
    };
    let loss = ("power_loss", "n1", "200ms", "");
    report("advice_confirmed", &server(2), &[loss, ("crash", "n2", "700ms", "")])
        .assert(3, &["power loss on n1", "fsync"]);
    let unconfirmed =
        report("advice_unconfirmed", &server(3), &[loss, ("crash", "n1", "700ms", "")]);
    assert!(!unconfirmed.stdout.contains("power loss on"), "{}", unconfirmed.stdout);
}

#[test]
fn a_failed_fsync_gets_a_hint_only_if_the_failure_needs_it() {
    let faults = [("sync_error", "n1", "100ms", "share = '100%'"), ("crash", "n1", "900ms", "")];
    let server = |reaction: &str| {
        format!("mkdir lock || {reaction}\nsleep 0.2; echo a > data; sync data || mkdir failed")
    };
    report("advice_fsync", &server("[ ! -e failed ] || exit 1"), &faults)
        .assert(3, &["hint:", "failed fsync"]);
    let unrelated = report("advice_no_fsync", &server("exit 1"), &faults);
    assert!(!unrelated.stdout.contains("hint:"), "{}", unrelated.stdout);
}
