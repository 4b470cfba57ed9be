//! Tests `probe` on this machine's disk and loopback interface. It writes a usable profile, leaves
//! no files behind however it exits, and reports why something cannot be measured or read.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::program::{
    assert_exits_with, project_root, run_json, run_scenario, scratch_dir, wavetank_command,
};

pub fn is_empty_dir(dir: &Path) -> bool {
    fs::read_dir(dir).unwrap().next().is_none()
}

/// Starts the program on `dir`, and waits until it has created `marker` in its scratch directory
/// there.
pub fn spawn_until_created(arguments: &[&str], dir: &Path, marker: &str) -> Child {
    let mut command = wavetank_command(project_root(), arguments);
    let mut child = command.arg(dir).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    while !dir.join(format!(".wavetank-measures-{}/{marker}", child.id())).exists() {
        assert_eq!(child.try_wait().unwrap(), None);
        std::thread::sleep(Duration::from_millis(10));
    }
    child
}

pub fn signal_and_wait(mut child: Child, signal: Signal) -> Option<i32> {
    kill_process(Pid::from_child(&child), signal).unwrap();
    child.wait().unwrap().code()
}

/// Starts `probe --listen`, and returns the process and its address.
fn spawn_probe_listener() -> (Child, String) {
    let peer = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let mut listener = wavetank_command(project_root(), &["probe", "--listen", &peer])
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    BufReader::new(listener.stderr.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
    (listener, peer)
}

#[test]
fn probing_a_disk_and_a_peer_writes_a_usable_profile() {
    let (listener, peer) = spawn_probe_listener();
    let dir = scratch_dir("probe-disk");
    let file = scratch_dir("probe-out").join("mine.toml").display().to_string();
    let line = format!(
        "probe {} --peer {peer} --time 2s --bytes 2MB --value 50KB --out {file}",
        dir.display()
    );
    let report = std::panic::catch_unwind(|| run_json(&line).remove(0));
    signal_and_wait(listener, Signal::TERM);
    let report = report.unwrap();
    assert!(is_empty_dir(&dir));
    let syncs = report["measured"]["sync"]["samples"].as_u64().unwrap();
    assert!(
        (1..=20).contains(&syncs),
        "half of the byte budget is for fsync samples, but there are {syncs}"
    );
    for name in [
        "disk_sync",
        "disk_write_bandwidth",
        "link_latency",
        "link_bandwidth",
        "timer_lateness",
        "cores",
    ] {
        assert!(
            report["constants"][name]["origin"].as_str().unwrap().starts_with("Measured on "),
            "{name}"
        );
    }
    let digest =
        |sets: &str| run_scenario(&format!("leader_crash --set count=50 {sets}"))["digest"].clone();
    let profile_setting = format!("profile={file}");
    assert_eq!(digest(&profile_setting), digest(&profile_setting));
    assert_ne!(digest(&profile_setting), digest(""));
}

#[test]
fn files_are_removed_on_sigint_and_by_the_next_run_after_sigkill() {
    let dir = scratch_dir("probe-signal");
    let probe = || spawn_until_created(&["probe", "--bytes", "2MB"], &dir, "0/log");
    signal_and_wait(probe(), Signal::KILL);
    assert!(!is_empty_dir(&dir));
    assert_eq!(signal_and_wait(probe(), Signal::INT), Some(130));
    assert!(is_empty_dir(&dir));
}

#[test]
fn sigint_saves_partial_results_despite_a_stalled_peer_and_overwrites_no_profile() {
    let dir = scratch_dir("probe-short");
    let file = scratch_dir("probe-short-out").join("mine.toml");
    let interrupted = || {
        let (listener, peer) = spawn_probe_listener();
        let out = file.to_str().unwrap();
        let line = ["probe", "--peer", &peer, "--time", "1h", "--bytes", "9MB", "--out", out];
        let probe = spawn_until_created(&line, &dir, "0/log");
        std::thread::sleep(Duration::from_millis(1_500));
        kill_process(Pid::from_child(&listener), Signal::STOP).unwrap();
        std::thread::sleep(Duration::from_millis(100));
        let code = signal_and_wait(probe, Signal::INT);
        signal_and_wait(listener, Signal::KILL);
        assert_eq!((code, is_empty_dir(&dir)), (Some(130), true));
        fs::read_to_string(&file).unwrap_or_default()
    };
    let origins = ["timers, in", "fsyncs after", "round trips to 127"];
    // The signal does not wait for a stalled machine to finish measuring, so try up to three times.
    let mut tries = (0..3).map(|_| (fs::remove_file(&file), interrupted()).1);
    let profile = tries.find(|text| origins.iter().all(|origin| text.contains(origin))).unwrap();
    let seconds = profile.split_once(" timers, in ").unwrap().1.split(' ').next().unwrap();
    assert!(seconds.parse::<u64>().unwrap() < 3_000 && !profile.contains("one burst"), "{profile}");
    run_scenario(&format!("leader_crash --set count=50 profile={}", file.display()));
    assert_eq!(interrupted(), profile);
}

#[test]
fn report_and_trace_overwrite_their_own_kind_of_file_but_not_a_profile() {
    let dir = scratch_dir("probe-kinds");
    let [report, trace, profile] =
        ["p.htm", "p.trace", "p.toml"].map(|name| dir.join(name).display().to_string());
    for _ in 0..2 {
        run_scenario(&format!("leader_crash --report {report} --perfetto {trace} --set count=20"));
    }
    fs::write(&profile, "[cores]\nvalue = \"2\"\n").unwrap();
    assert_exits_with(
        &["run", "leader_crash", "--report", &profile],
        64,
        "choose another output path",
    );
    assert_exits_with(
        &["run", "leader_crash", "--perfetto", &profile],
        64,
        "choose another output path",
    );
}

#[test]
fn probe_errors_report_their_cause() {
    let scratch_dir = scratch_dir("probe-wrong");
    let dir = scratch_dir.to_str().unwrap();
    let silent_peer = TcpListener::bind("127.0.0.1:0").unwrap();
    assert_exits_with(&["probe"], 64, "give a directory");
    assert_exits_with(&["probe", dir, "--time", "10"], 64, "\"10s\"");
    assert_exits_with(&["probe", dir, "--bytes", "900000GB"], 74, "not enough space");
    assert_exits_with(&["probe", &format!("{dir}/none")], 74, "No such file");
    assert_exits_with(
        &["probe", dir, "--peer", &silent_peer.local_addr().unwrap().to_string()],
        74,
        "probe --listen",
    );
    assert_exits_with(&["probe", "--fio", "README.md"], 65, "--fdatasync=1");
    assert!(is_empty_dir(&scratch_dir));
}

#[test]
fn external_measurements_are_imported_in_their_original_encoding() {
    let file = scratch_dir("probe-ping").join("ping.txt");
    let text = "\u{feff}Reply from db2: bytes=32 time=30ms TTL=57\r\n";
    fs::write(&file, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
    let report =
        run_json(&format!("probe --ping {} --fsync p50=2ms,p99=40ms", file.display())).remove(0);
    assert!(
        report["constants"]["link_latency"]["value"].as_str().unwrap().contains("p50 15ms"),
        "{report}"
    );
    assert!(
        report["stands_out"][0].as_str().unwrap().starts_with("The p99 fsync latency is 40 ms"),
        "{report}"
    );
}

/// `probe` measures this latency, but no built-in profile has it.
#[test]
#[ignore = "slow tier"]
fn thread_that_runs_during_its_wake_up_violates_no_invariant() {
    crate::test_dir::TestDir::new("slow_wake_ups")
        .run_wavetank("sweep swarm_three --seeds 0..20 --set profile.thread_wake.value=100us..5ms")
        .assert_exit_and_phrases(0, &["20 seeds passed"]);
}
