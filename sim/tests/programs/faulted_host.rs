//! Tests what programs see of faults on clocks, disks and links. The expected values are those of the
//! man pages and the kernel's source, because the real machine cannot inject these faults.

use std::path::PathBuf;
use std::sync::LazyLock;

use crate::c_compiler::compile_c;
use crate::programs::clusters::{assert_output, write_cluster};

static PROGRAM: LazyLock<String> = LazyLock::new(|| {
    compile_c("sim/tests/programs/conform/faulted.c", &["-O0"]).display().to_string()
});

const LOGS: &str = "run s.toml --seed 1 --logs";

/// Writes a scenario in which a host runs `faulted.c` in `mode` for `seconds` of load.
pub fn write_faulted(name: &str, mode: &str, faults: &str, seconds: u32) -> PathBuf {
    let faults = if faults.is_empty() { String::new() } else { format!("fault = [{faults}]") };
    let body = format!(
        "duration = '100s'
        {faults}
        check.final_fault = 'none'
        cluster = {{ hosts = 1, program = ['{}', '{mode}'] }}
        workload = [{{ kind = 'program', run = 'sleep {seconds}', count = 1, within = '1ms' }}]",
        *PROGRAM
    );
    write_cluster(name, &body)
}

#[test]
fn each_deadline_follows_its_own_clock() {
    for (fault, wall_s, boottime_s) in [
        ("kind = 'clock_step', by = '3s', direction = 'backwards'", 9, 6),
        ("kind = 'clock_step', by = '3s', direction = 'forwards'", 3, 6),
        ("kind = 'suspend', lasts = '3s'", 3, 3),
    ] {
        let directory =
            write_faulted("deadlines", "deadlines", &format!("{{ {fault}, when = '1s' }}"), 12);
        let boottime = format!("boottime timerfd {boottime_s} s");
        let others =
            ["cancelled timerfd 2 s", "relative sleep 6 s", "monotonic futex 6 s", &boottime];
        let output = assert_output(&directory, LOGS, 0, &others);
        for call in ["sleep", "futex", "timerfd", "timer"] {
            assert!(output.contains(&format!("wall {call} {wall_s} s")), "{fault}: {output}");
        }
    }
}

#[test]
fn clock_reads_take_an_irregular_time_that_replays() {
    let directory = write_faulted("clock_reads", "clock_reads", "", 9);
    assert_output(&directory, LOGS, 0, &["calibrates 1, early 0, jitters 1, quick 1"]);
    assert_output(&directory, "verify s.toml --seeds 0..3", 0, &[]);
}

#[test]
#[ignore = "slow tier"]
fn a_loop_that_times_long_work_ends_with_a_warning() {
    let directory = write_faulted("long_calibration", "long_calibration", "", 60);
    assert_output(&directory, LOGS, 0, &["calibrated", "may not replay"]);
}

#[test]
#[ignore = "slow tier"]
fn slow_computation_lets_a_crash_fall_between_two_syscalls() {
    let caught = |more: &str| {
        let faults =
            format!("{{ kind = 'crash', when = '0s..1s', lasts = '1ms', times = 10 }}, {more}");
        let directory = write_faulted("window", "window", &faults, 1);
        let run =
            |seed| assert_output(&directory, &format!("run s.toml --seed {seed} --logs"), 0, &[]);
        (0..10).map(|seed| run(seed).matches("caught").count()).sum::<usize>()
    };
    assert!(caught("") <= 1);
    assert!(caught("{ kind = 'compute_slow', longest = '4ms' }") >= 10);
}

#[test]
fn a_full_disk_fails_stores_to_holes_and_new_files() {
    let fault = "{ kind = 'disk_full', leaves = '8KiB', when = '1s', lasts = '2s' }";
    let expected = [
        "store with space ok",
        "read with space ok",
        "load 0",
        "store to a hole SIGBUS",
        "store after mprotect SIGBUS",
        "read to a hole EFAULT",
        "store to a zeroed page ok",
        "mkdir ENOSPC",
        "some creates fail 1",
        "store afterwards ok",
    ];
    assert_output(&write_faulted("full_disk", "full_disk", fault, 6), LOGS, 0, &expected);
}

#[test]
fn errors_hit_every_kind_of_sync_and_an_equal_store_repairs_one() {
    let fault = "{ kind = 'sync_error', share = '100%', when = '1s', lasts = '60s' }";
    let expected = [
        "syncfs EIO",
        "directory EIO",
        "msync EIO",
        "after eviction: 0",
        "beyond the old end: 0",
        "after write-back EIO",
        "retried ok",
        "on the device: 0 0 1",
    ];
    assert_output(&write_faulted("sync_errors", "sync_errors", fault, 65), LOGS, 0, &expected);
}

#[test]
fn a_pass_says_that_it_tested_the_fallback_of_io_uring() {
    let directory = write_faulted("io_uring", "io_uring", "", 1);
    assert_output(
        &directory,
        "run s.toml",
        0,
        &["refused io_uring, so the run tested its fallback"],
    );
}

#[test]
fn a_datagram_needs_only_the_link_to_its_receiver() {
    let directory = write_cluster(
        "one_way_udp",
        r#"fault = [{ kind = 'network_partition', on = 'n1', direction = 'in', lasts = '4s' }]
        cluster.hosts = 2
        cluster.program = ['python3', '-uc', """
import socket, time
s = socket.socket(type=socket.SOCK_DGRAM)
s.bind(('', 7000))
time.sleep(2)
s.sendto(b'.', ('{peers}', 7000))
print('{host} hears', s.recvfrom(1)[1])
time.sleep(99)"""]
        check.final_fault = 'none'"#,
    );
    let output = assert_output(&directory, LOGS, 0, &["n2 hears ('10.0.0.1', 7000)"]);
    assert!(!output.contains("n1 hears"), "{output}");
}
