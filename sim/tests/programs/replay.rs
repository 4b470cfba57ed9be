//! Tests that the real CPU and the real clock do not leak into simulated programs.

use std::fs;
use std::process::Command;
use std::sync::LazyLock;

use crate::c_compiler::compile_c;
use crate::program::{run_scenario, run_wavetank};
use crate::programs::syscalls::{assert_matches_native, client_output, write_scenario};

/// The path of the program in `cpu.c`. Rust needs `cc` to link, so it is installed.
static CPU_PROGRAM: LazyLock<String> = LazyLock::new(|| {
    compile_c("sim/tests/programs/conform/cpu.c", &["-O2", "-mrdrnd", "-mrdseed"])
        .display()
        .to_string()
});

fn scenario_for(mode: &str) -> String {
    write_scenario(&format!("cpu_{mode}"), &format!("{} {mode}", *CPU_PROGRAM), "")
}

fn replay_risks(path: &str) -> Vec<String> {
    let result = run_scenario(&format!("{path} --seed 1"));
    let notes = result["notes"].as_array().cloned().unwrap_or_default();
    let risks = notes.iter().filter(|note| note["kind"] == "replay_risk");
    risks.map(|note| note["text"].as_str().unwrap().to_string()).collect()
}

#[test]
fn seed_determines_rdrand_and_rdseed() {
    let path = scenario_for("random");
    let first = client_output(&path, "1");
    assert_eq!(first.len(), 2);
    assert_eq!(client_output(&path, "1"), first);
    let other = client_output(&path, "2");
    assert!(other[0] != first[0] && other[1] != first[1], "{other:?}");
}

#[test]
fn every_real_core_appears_as_core_zero() {
    let path = scenario_for("cores");
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).unwrap();
    for core in allowed.trim().split([',', '-']) {
        let mut pinned = Command::new("taskset");
        pinned.args([
            "--cpu-list",
            core,
            env!("CARGO_BIN_EXE_wavetank"),
            "run",
            &path,
            "--trace",
            "full",
        ]);
        let stdout = String::from_utf8(pinned.output().unwrap().stdout).unwrap();
        assert!(stdout.contains("prints: cores 0 0 0 "), "on core {core}: {stdout}");
    }
}

#[test]
fn generated_code_that_cannot_be_trapped_is_reported() {
    let risks = replay_risks(&scenario_for("jit"));
    assert!(risks.len() == 1 && risks[0].contains("rdrand"), "{risks:?}");
}

#[test]
#[ignore = "slow tier"]
fn busy_waits_end_at_the_same_point_in_every_run() {
    let modes = [
        "spin", "count", "wrap", "repeat", "compute", "backoff", "ring", "together", "contend",
        "rdtsc",
    ];
    for mode in modes {
        let path = scenario_for(mode);
        let first = client_output(&path, "1");
        assert_eq!(first.len(), 1, "{mode}");
        for _ in 0..3 {
            assert_eq!(client_output(&path, "1"), first, "{mode}");
        }
        assert_eq!(replay_risks(&path), [""; 0], "{mode}");
    }
}

#[test]
fn hot_rdtsc_is_redirected_and_behaves_as_the_instruction() {
    let native = Command::new(&*CPU_PROGRAM).arg("tsc_often").output().unwrap();
    assert!(native.stdout.starts_with(b"0f "), "{native:?}");
    let path = scenario_for("tsc_often");
    let first = client_output(&path, "1");
    assert!(matches!(&first[..], [line] if line.starts_with("e9 ")), "no jump: {first:?}");
    assert_eq!(client_output(&path, "1"), first);
}

#[test]
fn rdtsc_stub_is_fast_and_survives_signals_and_fixed_mappings() {
    let lines = client_output(&scenario_for("tsc_stub"), "1");
    assert!(lines.len() == 3 && lines.iter().all(|line| line.ends_with(": 1")), "{lines:?}");
}

#[test]
#[ignore = "slow tier"]
fn busy_wait_that_cannot_be_proved_is_reported() {
    let risks = replay_risks(&scenario_for("slow"));
    assert!(risks.len() == 1 && risks[0].contains("was preempted"), "{risks:?}");
}

#[test]
fn timer_threads_cpu_clocks_and_exec_from_a_thread_match_the_real_kernel() {
    assert_matches_native("cpu_threads", &[&CPU_PROGRAM, "threads"], 4);
}

#[test]
fn traps_and_ticks_do_not_disturb_the_signals_of_a_program() {
    assert_matches_native("cpu_signals", &[&CPU_PROGRAM, "signals"], 6);
}

#[test]
fn send_queue_and_recvmmsg_match_the_real_kernel() {
    assert_matches_native("cpu_sockets", &[&CPU_PROGRAM, "sockets"], 2);
}

#[test]
fn monotonic_clock_restarts_after_a_power_loss_but_not_after_a_crash() {
    let uptimes_after = |kind: &str| {
        let fault = format!("[[fault]]\nkind = '{kind}'\non = 'n1'\nwhen = '20s'\nlasts = '81s'\n");
        let path = write_scenario(&format!("uptime_{kind}"), "sleep 110", &fault);
        let program = format!("cluster.program={} uptime", *CPU_PROGRAM);
        let output =
            run_wavetank(&["run", &path, "--set", &program, "duration=120s", "--trace", "full"]);
        let stdout = String::from_utf8(output.stdout).unwrap();
        let trace = stdout.split_once("\n  trace").unwrap().1;
        let values =
            trace.lines().filter_map(|line| line.split_once("monotonic ")?.1.split(' ').next());
        values.take(2).map(|value| value.parse().unwrap()).collect::<Vec<u64>>()
    };
    assert!(uptimes_after("power_loss")[1] < 69);
    let uptimes = uptimes_after("crash");
    assert_eq!(uptimes[1] - uptimes[0], 102);
}
