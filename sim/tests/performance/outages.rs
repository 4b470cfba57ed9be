//! No habit of a client can hide an outage.

use serde_json::Value;

use crate::test_dir::TestDir;

/// Runs `writer.py` with a habit, against a server that stalls once. The scenario has the default check.
fn run(name: &str, habit: &str, stall_s: u32, run_count: u32) -> Value {
    let dir = TestDir::new(name);
    dir.write_file("writer.py", include_str!("writer.py"));
    let scenario = format!(
        "title = 't'\nprofile = 'ssd_lan'\nduration = '5s'\n[cluster]\nhosts = 1\n\
         program = 'python3 -S writer.py serve {stall_s}'\n[[workload]]\nkind = 'program'\n\
         run = 'python3 -S writer.py {habit}'\ncount = {run_count}\nthink = '10ms'\n"
    );
    dir.write_file("s.toml", &scenario);
    dir.run_json("run s.toml --format json").remove(0)
}

fn outage_ms(run: &Value) -> f64 {
    run["measures"]["no_ack_max"].as_f64().unwrap_or_else(|| panic!("{run}"))
}

/// A run is also vacuous if all its commands fail, so the verdict alone would not show the stall.
fn assert_stalled(run: &Value) {
    assert_eq!(run["verdict"], "vacuous", "{run}");
    assert!(run.to_string().contains("no operation succeeded from"), "{run}");
}

#[test]
fn write_that_hangs_is_an_outage_but_a_pause_is_not() {
    let hung = run("hung_write", "waits", 2, 1);
    assert_eq!(hung["verdict"], "pass");
    assert!((2_000.0..2_050.0).contains(&outage_ms(&hung)), "{hung}");
    let paused = run("paused_writer", "pauses", 0, 1);
    assert_eq!(paused["verdict"], "pass");
    assert!(outage_ms(&paused) < 50.0, "{paused}");
}

#[test]
fn command_that_fails_without_a_line_is_an_outage() {
    let run = run("failed_command", "exits", 1, 4);
    assert!((1_000.0..1_200.0).contains(&outage_ms(&run)), "{run}");
}

#[test]
fn silent_retries_leave_the_outage_unknown() {
    let run = run("silent_retries", "retries", 3, 1);
    assert_eq!(run["measures"]["acks"], 8.0);
    assert_eq!(run["measures"]["no_ack_max"], Value::Null);
}

#[test]
fn server_that_hangs_for_good_does_not_pass() {
    let run = run("hung_server", "waits", 1_000, 1);
    assert_stalled(&run);
    assert!(outage_ms(&run) > 4_000.0, "{run}");
    assert_eq!(run["measures"]["no_ack_cut_off"], 1.0);
}

#[test]
fn commands_that_keep_failing_without_a_line_do_not_pass() {
    assert_stalled(&run("failing_commands", "exits", 1_000, 8));
}

#[test]
fn message_that_needs_no_reply_is_no_stall() {
    let run = run("subscriber", "subscribes", 0, 1);
    assert_eq!(run["verdict"], "pass");
    assert!(outage_ms(&run) < 50.0, "{run}");
}

#[test]
fn request_that_precedes_each_write_shows_the_outage() {
    for step in ["read", "login", "failing_login", "retried_login", "backoff"] {
        let stalled = run(&format!("stalled_{step}"), &format!("after {step}"), 2, 6);
        assert!((1_800.0..2_300.0).contains(&outage_ms(&stalled)), "{step}: {stalled}");
    }
    let calm = run("calm_read", "after read", 0, 1);
    assert!(outage_ms(&calm) < 50.0, "{calm}");
}

#[test]
fn login_that_hangs_until_the_end_is_an_outage() {
    let run = run("hung_login", "after login", 1_000, 1);
    assert!(outage_ms(&run) > 4_000.0, "{run}");
}
