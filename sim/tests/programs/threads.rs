//! Tests the faults that hold threads of programs, on the races of
//! `sim/examples/races`.

use std::sync::LazyLock;

use crate::c_compiler::compile_c;
use crate::program::{project_root, run_scenario};
use crate::programs::clusters::{assert_output, times_of, write_cluster};

static RACES: LazyLock<String> =
    LazyLock::new(|| compile_c("sim/examples/races/races.c", &["-O2"]).display().to_string());

/// How many of the first `seeds` seeds find a race with these settings.
fn failing_seeds(settings: &str, seeds: u64) -> usize {
    let line = format!("sim/examples/races/races.toml --set binary={} {settings}", *RACES);
    (0..seeds)
        .filter(|seed| run_scenario(&format!("{line} --seed {seed}"))["verdict"] == "fail")
        .count()
}

#[test]
fn holds_let_a_thread_get_far_ahead() {
    assert!(failing_seeds("race=order", 40) <= 6);
    assert!(failing_seeds("race=order thread_holds=100%", 40) > 6);
}

#[test]
#[ignore = "slow tier"]
fn only_holds_open_a_window_of_milliseconds() {
    assert_eq!(failing_seeds("race=lease", 30), 0);
    assert!(failing_seeds("race=lease thread_holds=100% fault.0.share=100%", 30) > 0);
}

#[test]
#[ignore = "slow tier"]
fn a_hold_between_two_syscalls_finds_a_race_and_replays() {
    assert_eq!(failing_seeds("race=two_locks", 10), 0);
    let settings = "race=two_locks thread_holds=100% fault.0.share=100% longest=2ms";
    assert!(failing_seeds(settings, 20) > 0);
    let line = format!(
        "verify sim/examples/races/races.toml --seeds 0..20 --set binary={} {settings}",
        *RACES
    );
    assert_output(project_root(), &line, 0, &[]);
}

#[test]
fn a_hold_never_makes_the_clock_go_back() {
    assert_eq!(failing_seeds("race=clock thread_holds=100% fault.0.share=100% longest=2ms", 20), 0);
}

#[test]
fn a_hold_never_leaves_the_trap_flag_set() {
    assert_eq!(failing_seeds("race=flags thread_holds=100% fault.0.share=100% longest=2ms", 20), 0);
}

#[test]
fn the_steps_of_a_hold_give_the_results_of_the_real_cpu() {
    let body = format!(
        "duration = '90s'
        fault = [{{ kind = 'thread_holds', when = '0s', share = '100%', longest = '1ms' }}]
        workload = [{{ kind = 'program', run = 'sleep 80', count = 1 }}]
        cluster.hosts = 1
        cluster.program = '{}'",
        super::cost::compile("emulated.c", &[])
    );
    let directory = write_cluster("emulated", &body);
    assert_output(&directory, "run s.toml --trace full", 0, &["prints: all agree"]);
}

#[test]
fn a_held_or_paused_server_may_still_exit_because_of_a_failed_fsync() {
    for delay in ["kind = 'pause'", "kind = 'thread_stall', thread = 'sh'"] {
        let body = format!(
            "fault = [
                {{ kind = 'sync_error', share = '100%', lasts = '1s' }},
                {{ {delay}, when = '700ms', lasts = '3s' }},
            ]
            cluster.hosts = 1
            cluster.program = \"sh -c 'sleep 1.5; echo > f; sync f || {{ sleep 0.5; exit 1; }}; sleep 99'\""
        );
        let directory = write_cluster("excused_exit", &body);
        assert_output(&directory, "run s.toml --trace full", 0, &["the command exits with 1"]);
    }
}

#[test]
fn a_late_exit_that_only_the_stall_of_another_thread_excuses_gets_a_warning() {
    for (pause, is_late) in [("0.5", false), ("3", true)] {
        let body = format!(
            "duration = '8s'
            fault = [
                {{ kind = 'sync_error', share = '100%', lasts = '1s' }},
                {{ kind = 'thread_stall', thread = 'tail', when = '0s', lasts = '7s' }},
            ]
            workload = [{{ kind = 'program', run = 'sleep 7', count = 1 }}]
            cluster.hosts = 1
            cluster.program = \"sh -c 'tail -f /dev/null & sleep 1.5; echo > f; sync f || {{ sleep {pause}; exit 1; }}; sleep 99'\""
        );
        let report = assert_output(&write_cluster("late_exit", &body), "run s.toml", 0, &[]);
        assert_eq!(report.contains("an exit long after"), is_late, "{report}");
    }
}

#[test]
fn a_server_may_exit_because_the_fsync_of_its_killed_predecessor_failed() {
    let directory = write_cluster(
        "inherited_error",
        r#"fault = [
            { kind = 'disk_stall', when = '0s', lasts = '500ms' },
            { kind = 'sync_error', when = '0s', share = '100%', lasts = '1s' },
            { kind = 'crash', when = '300ms', lasts = '1s' },
        ]
        cluster.hosts = 1
        cluster.program = "sh -c 'sleep 1.2; echo >> f; sync f || exit 1; sleep 99'""#,
    );
    assert_output(&directory, "run s.toml --trace full", 0, &["the command exits with 1"]);
}

#[test]
fn thread_stall_blocks_one_thread_until_it_ends() {
    let directory = write_cluster(
        "thread_stall",
        r#"vars = { thread = 'dd' }
        fault = [{ kind = 'thread_stall', thread = '{thread}', when = '0s', lasts = '3s' }]
        [cluster]
        program = "sh -c 'sleep 1.5; dd if=/dev/zero of=/dev/null count=999 status=none; echo copied; sleep 99'"
        hosts = 1
        config.sidecars = "sh -c 'sleep 2; echo unaffected'""#,
    );
    let order = |thread: &str| {
        let line = format!("run s.toml --trace full --set vars.thread={thread}");
        let trace = assert_output(&directory, &line, 0, &[]);
        let mut texts = ["prints: copied", "prints: unaffected", "thread_stall ended"];
        texts.sort_by_key(|text| (times_of(&trace, text)[0] * 1000.0) as u64);
        texts
    };
    let stalled = ["prints: unaffected", "thread_stall ended", "prints: copied"];
    assert_eq!(order("dd"), stalled);
    let undisturbed = ["prints: copied", "prints: unaffected", "thread_stall ended"];
    assert_eq!(order("other"), undisturbed);
    // That is also the name of the simulator's thread for the host.
    assert_eq!(order("main"), undisturbed);
    assert_ne!(order("any"), undisturbed);
}
