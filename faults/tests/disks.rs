//! Tests of disk faults. The test node appends fixed-size records to a log, and records the state
//! it finds at each boot and the operations that fail. Other hosts run the same node without
//! faults.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Host, OpenMode};
use proptest::prelude::*;
use seed::outcome::Outcome;
use seed::registry::Registry;
use seed::run::{Hooks, Options, run_seed};

use crate::bench::{
    self, IDLE_SCENARIO, TOY_CLASS, TestScenario, effect_count, faults_toml,
    registry_with_shared_state, replay_saved_plan,
};

const RECORD_LEN: usize = 700;

/// The state of a node's disk at boot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct DiskAtBoot {
    host: String,
    /// The names of all files except the log.
    other_file_names: Vec<String>,
    /// The log's length. `corrupt_bytes` of these bytes differ from what was written.
    log_len: u64,
    corrupt_bytes: u64,
    /// Whether reading the log failed.
    read_failed: bool,
    /// The log length that the previous boot had fsynced.
    fsynced_len: u64,
}

/// The nodes' observations: disk state at each boot, n1's failed operations, the slowest iteration
/// and the fsynced lengths.
#[derive(Default)]
struct DiskObservations {
    disk_at_each_boot: Vec<DiskAtBoot>,
    failed_operations: Vec<&'static str>,
    slowest_iteration: Duration,
    fsynced_len_by_host: std::collections::BTreeMap<String, u64>,
}

type SharedObservations = Arc<Mutex<DiskObservations>>;

/// Appends and fsyncs a record every 5 ms, and creates files every 20 ms. Records errors, and
/// continues after them if `tolerates_errors`.
async fn log_writer_node(
    host: Host,
    observations: SharedObservations,
    tolerates_errors: bool,
) -> io::Result<()> {
    let disk = host.disk();
    let clock = host.clock();
    let me = host.name().to_string();
    let mut other_file_names = disk.list("").await?;
    other_file_names.retain(|name| name != "log");
    let file = disk.open("log", OpenMode::CreateIfMissing).await?;
    let read = file.read_at(0, file.len().await?).await;
    let fsynced_len =
        observations.lock().unwrap().fsynced_len_by_host.get(&me).copied().unwrap_or(0);
    let error = read.is_err();
    let bytes = read.map(|chunks| chunks.to_bytes()).unwrap_or_default();
    let expected_byte = |i: usize| (i / RECORD_LEN) as u8 | 1;
    let corrupt_bytes =
        bytes.iter().enumerate().filter(|(i, b)| **b != expected_byte(*i)).count() as u64;
    let log_len = file.len().await?;
    let boot = DiskAtBoot {
        host: me.clone(),
        other_file_names,
        log_len,
        corrupt_bytes,
        read_failed: error,
        fsynced_len,
    };
    observations.lock().unwrap().disk_at_each_boot.push(boot);
    // Drop any partial record, so that new records are aligned.
    let whole = log_len / RECORD_LEN as u64 * RECORD_LEN as u64;
    let _ = file.truncate(whole).await;
    let record_failure = |what| {
        if me == "n1" {
            observations.lock().unwrap().failed_operations.push(what);
        }
    };
    disk.sync_dir().await?;
    for n in 0u64.. {
        clock.sleep(Duration::from_millis(5)).await;
        let began = clock.now();
        let at = file.len().await?;
        let record = vec![expected_byte(at as usize); RECORD_LEN];
        let outcome = match file.append(TOY_CLASS, record.into()).await {
            Err(error) => Err(("append", error)),
            Ok(_) => file.sync(TOY_CLASS).await.map_err(|error| ("sync", error)),
        };
        match outcome {
            Ok(()) => {
                observations
                    .lock()
                    .unwrap()
                    .fsynced_len_by_host
                    .insert(me.clone(), at + RECORD_LEN as u64);
            }
            Err((what, error)) => {
                record_failure(what);
                if !tolerates_errors {
                    return Err(error);
                }
                file.truncate(at).await?;
            }
        }
        if n % 4 == 3 {
            disk.open(&format!("name{n}"), OpenMode::CreateIfMissing).await?;
            disk.sync_dir().await?;
            if file.read_at(0, 100).await.is_err() {
                record_failure("read");
            }
            drop(disk.open(&format!("late{n}"), OpenMode::CreateIfMissing).await?);
        }
        let mut observations = observations.lock().unwrap();
        observations.slowest_iteration =
            observations.slowest_iteration.max(clock.now().since(began));
    }
    Ok(())
}

const DISK_SCENARIO: TestScenario<'_> =
    TestScenario { durations_toml: "duration = \"1s\"\nsettle = \"500ms\"", ..IDLE_SCENARIO };

fn registry_with_log_writer(tolerates_errors: bool) -> (&'static Registry, SharedObservations) {
    registry_with_shared_state(move |host, observations| {
        log_writer_node(host, observations, tolerates_errors)
    })
}

/// Runs the node and returns the outcome, n1's disk state at its last boot, and all observations.
fn run_log_writer(
    faults: &str,
    seed: u64,
    tolerates_errors: bool,
) -> (Outcome, DiskAtBoot, DiskObservations) {
    let (registry, observations) = registry_with_log_writer(tolerates_errors);
    let outcome = DISK_SCENARIO.run_expecting_pass(registry, faults, seed);
    let observations = std::mem::take(&mut *observations.lock().unwrap());
    for other in observations.disk_at_each_boot.iter().filter(|f| f.host != "n1") {
        assert!(
            other.corrupt_bytes == 0 && !other.read_failed && other.log_len == other.fsynced_len,
            "{other:?}"
        );
    }
    let last = observations.disk_at_each_boot.iter().rfind(|f| f.host == "n1").cloned().unwrap();
    (outcome, last, observations)
}

fn n1_fault_toml(kind: &str, rest: &str) -> String {
    bench::fault_toml(kind, &format!("on=n1 {rest}"))
}

const TOLERATE_ONE_NODE_DATA_LOSS: &str = "[tolerates]\nforgets = 1\n";
/// Power is lost at 600 ms of the load, for 50 ms.
const POWER_LOSS_TOML: &str =
    "[[fault]]\nkind = \"power_loss\"\non = \"n1\"\nwhen = \"600ms\"\nlasts = \"50ms\"\n";
const CRASH_TOML: &str =
    "[[fault]]\nkind = \"crash\"\non = \"n1\"\nwhen = \"600ms\"\nlasts = \"50ms\"\n";
/// A fault that starts at 300 ms and lasts 500 ms.
const LONG_FAULT_TIMING: &str = "when=300ms lasts=500ms";

#[test]
fn torn_write_loses_only_unsynced_sectors() {
    let mut torn = 0;
    let mut holes = 0;
    for seed in 0..30 {
        let rest = "when=601ms..605ms lasts=50ms missing=40%";
        let (outcome, boot, _) = run_log_writer(&n1_fault_toml("write_torn", rest), seed, false);
        torn += effect_count(&outcome, "write_torn");
        holes += u64::from(boot.corrupt_bytes > 0);
        assert!(
            boot.log_len >= boot.fsynced_len,
            "seed {seed}: fsynced data must survive: {boot:?}"
        );
        assert!(boot.corrupt_bytes <= boot.log_len - boot.fsynced_len, "seed {seed}: {boot:?}");
    }
    assert!(torn > 3 && holes > 1, "{torn} {holes}");
}

#[test]
fn lost_writes_appear_when_the_page_cache_is_dropped() {
    let rest = format!("{LONG_FAULT_TIMING} share=30%");
    for (onset, ends, hidden) in [
        ("restart", CRASH_TOML, false),
        ("power_loss", CRASH_TOML, true),
        ("power_loss", POWER_LOSS_TOML, false),
    ] {
        let lost = n1_fault_toml("write_lost", &format!("{rest} shows={onset}"));
        let (outcome, boot, _) =
            run_log_writer(&format!("{TOLERATE_ONE_NODE_DATA_LOSS}{lost}{ends}"), 1, false);
        assert_eq!(boot.corrupt_bytes == 0, hidden, "{onset}: {boot:?}");
        let lost = boot.corrupt_bytes / RECORD_LEN as u64;
        assert_eq!(effect_count(&outcome, "write_lost"), lost, "whole records read as zeroes");
        assert!(hidden || (8..40).contains(&lost), "{lost} of about 60 records");
    }
}

#[test]
fn misdirected_write_corrupts_two_locations() {
    let rest = format!("{LONG_FAULT_TIMING} share=10% under=log");
    let faults = format!(
        "{TOLERATE_ONE_NODE_DATA_LOSS}{}{POWER_LOSS_TOML}",
        n1_fault_toml("write_misdirected", &rest)
    );
    let (outcome, boot, _) = run_log_writer(&faults, 1, false);
    let hits = effect_count(&outcome, "write_misdirected");
    assert!(hits >= 4 && boot.corrupt_bytes > hits / 2 * RECORD_LEN as u64 / 2, "{hits}: {boot:?}");
    assert!(boot.log_len >= boot.fsynced_len);
}

#[test]
fn bit_rot_and_sector_errors_appear_and_stay_within_the_budget() {
    for (kind, error) in [("bit_rot", false), ("sector_error", true)] {
        let rest = "when=500ms places=3 under=log";
        let (outcome, boot, _) =
            run_log_writer(&format!("{}{CRASH_TOML}", n1_fault_toml(kind, rest)), 1, true);
        assert_eq!(boot.read_failed, error, "{kind}: {boot:?}");
        assert!(error || (boot.corrupt_bytes > 20 && boot.corrupt_bytes <= 3 * 512), "{boot:?}");
        let counted = effect_count(&outcome, kind);
        assert!(if error { counted > 3 } else { counted == 3 }, "{kind}: {counted}");
        // The budget for three hosts is one. The first host is corrupted and the others are
        // skipped.
        let all = bench::fault_toml(kind, &format!("on=n1,n2,n3 {rest}"));
        let crash = CRASH_TOML.replace("n1", "n1,n2,n3");
        let (outcome, _, observations) = run_log_writer(&format!("{all}{crash}"), 1, true);
        assert!(effect_count(&outcome, kind) >= 3);
        let corrupted =
            observations.disk_at_each_boot.iter().filter(|f| f.corrupt_bytes > 0 || f.read_failed);
        assert!(corrupted.map(|f| f.host.as_str()).all(|host| host == "n1"));
        // The damage is invisible while the pages are cached.
        let (outcome, _, observations) =
            run_log_writer(&n1_fault_toml(kind, &format!("{rest} shows=power_loss")), 1, true);
        assert_eq!((effect_count(&outcome, kind), observations.failed_operations.len()), (0, 0));
    }
}

#[test]
fn a_budget_is_a_number_of_hosts() {
    let (registry, _) = registry_with_log_writer(true);
    for (budget, fits) in [("\"minority\"", true), ("3", true), ("4", false), ("\"most\"", false)] {
        let problems =
            DISK_SCENARIO.try_build(registry, &format!("[tolerates]\ndamages = {budget}\n")).err();
        assert_eq!(problems.is_none(), fits, "{budget}: {problems:?}");
        let text = format!("{problems:?}");
        assert!(fits || text.contains("a number of hosts from 0 to 3"), "{text}");
    }
    assert!(DISK_SCENARIO.try_build(registry, "[tolerates]\nforget = 1\n").is_err());
}

#[test]
fn data_loss_faults_are_skipped_by_default() {
    for kind in ["write_lost", "write_misdirected", "sync_lies", "disk_wiped", "disk_restored"] {
        let (outcome, boot, _) = run_log_writer(
            &format!("{}{POWER_LOSS_TOML}", n1_fault_toml(kind, LONG_FAULT_TIMING)),
            1,
            false,
        );
        assert_eq!(effect_count(&outcome, kind), 0, "{kind}");
        assert!(boot.corrupt_bytes == 0 && boot.log_len >= boot.fsynced_len, "{kind}: {boot:?}");
    }
}

#[test]
fn reads_and_writes_fail_at_the_configured_rate() {
    for (kind, what) in [("read_error", "read"), ("write_error", "append")] {
        let rest = format!("{LONG_FAULT_TIMING} share=50%");
        let (outcome, _, observations) = run_log_writer(&n1_fault_toml(kind, &rest), 1, true);
        let failed = observations.failed_operations.iter().filter(|w| **w == what).count() as u64;
        assert_eq!(
            observations.failed_operations.len() as u64,
            failed,
            "{kind}: nothing else fails"
        );
        assert_eq!(effect_count(&outcome, kind), failed);
        let share = if what == "read" { 5..25 } else { 25..75 };
        assert!(share.contains(&failed), "{kind}: {failed}");
        let elsewhere =
            run_log_writer(&n1_fault_toml(kind, &format!("{rest} under=wal/")), 1, true);
        assert_eq!((effect_count(&elsewhere.0, kind), elsewhere.2.failed_operations.len()), (0, 0));
    }
}

#[test]
fn node_that_exits_on_an_io_error_is_restarted() {
    let rest = "when=300ms lasts=300ms share=20%";
    let (outcome, _, observations) = run_log_writer(&n1_fault_toml("write_error", rest), 1, false);
    let boots = observations.disk_at_each_boot.iter().filter(|f| f.host == "n1").count();
    assert_eq!(boots as u64, 1 + effect_count(&outcome, "write_error"));
    assert!((2..5).contains(&boots), "{boots}");
}

#[test]
fn failed_fsync_follows_the_after_mode() {
    let rest = format!("{LONG_FAULT_TIMING} share=20%");
    let one = |after: &str, ends: &str| {
        run_log_writer(
            &format!("{}{ends}", n1_fault_toml("sync_error", &format!("{rest} after={after}"))),
            1,
            true,
        )
    };
    // The node truncates the failed record and continues.
    for after in ["clean", "reverts"] {
        let (outcome, boot, observations) = one(after, POWER_LOSS_TOML);
        assert_eq!(
            effect_count(&outcome, "sync_error"),
            observations.failed_operations.len() as u64,
            "{after}"
        );
        assert!(
            (5..40).contains(&observations.failed_operations.len()) && boot.corrupt_bytes == 0,
            "{after}: {boot:?}"
        );
    }
    let (_, boot, observations) = one("stays", CRASH_TOML);
    assert!(
        observations.failed_operations.len() > 40,
        "every later fsync must fail: {}",
        observations.failed_operations.len()
    );
    assert_eq!(boot.corrupt_bytes, 0);
}

#[test]
fn power_loss_exposes_a_lying_fsync() {
    let sync_lies = |rest: &str, ends: &str, seed| {
        let sync_lies = n1_fault_toml("sync_lies", &format!("{LONG_FAULT_TIMING}\n{rest}"));
        run_log_writer(&format!("{TOLERATE_ONE_NODE_DATA_LOSS}{sync_lies}{ends}"), seed, false)
    };
    let (outcome, boot, _) = sync_lies("", CRASH_TOML, 1);
    assert!(boot.log_len >= boot.fsynced_len, "a crash must not lose data");
    assert!(effect_count(&outcome, "sync_lies") > 50);
    let lost = (0..12).filter(|seed| {
        let boot = sync_lies("", POWER_LOSS_TOML, *seed).1;
        boot.log_len < boot.fsynced_len
    });
    assert!(lost.count() > 4);
    // Data fsynced more than 20 ms ago is durable.
    for seed in 0..12 {
        let boot = sync_lies("delay=20ms", POWER_LOSS_TOML, seed).1;
        assert!(boot.log_len + 8 * RECORD_LEN as u64 > boot.fsynced_len, "{boot:?}");
    }
    // All data is durable once the fault has ended.
    let later = POWER_LOSS_TOML.replace("600ms", "850ms");
    assert!((0..6).all(|seed| {
        let boot = sync_lies("", &later, seed).1;
        boot.log_len >= boot.fsynced_len
    }));
}

#[test]
fn power_loss_undoes_directory_operations() {
    for (reach, max) in [("unsynced", 2), ("synced", 1_000)] {
        let lost = n1_fault_toml("dir_entry_lost", &format!("{LONG_FAULT_TIMING} reach={reach}"));
        let mut undone = 0;
        let mut deep = 0;
        for seed in 0..10 {
            let (outcome, boot, observations) = run_log_writer(
                &format!("{TOLERATE_ONE_NODE_DATA_LOSS}{lost}{POWER_LOSS_TOML}"),
                seed,
                false,
            );
            let before = observations.disk_at_each_boot.iter().filter(|f| f.host == "n1").count();
            assert_eq!(before, 2, "{boot:?}");
            undone += effect_count(&outcome, "dir_entry_lost");
            // The node creates a file after every fourth record.
            let synced = boot.other_file_names.iter().filter(|n| n.starts_with("name")).count();
            let records = boot.fsynced_len / RECORD_LEN as u64;
            deep += usize::from(synced as u64 + 2 < records / 4);
        }
        assert!(undone > 0, "{reach}");
        assert_eq!(deep > 0, max > 2, "{reach}: {deep}");
    }
}

#[test]
fn fail_slow_disk_is_slow_intermittently() {
    let rest = "when=300ms lasts=300ms least=50 episode=40ms calm=40ms";
    let fault = n1_fault_toml("disk_fail_slow", rest);
    // A healthy disk has rare slow requests too, so this compares medians.
    let slowest = |faults: &str| {
        let mut times =
            [1, 2, 3, 4, 5].map(|seed| run_log_writer(faults, seed, false).2.slowest_iteration);
        times.sort();
        times[2]
    };
    assert!(slowest(&fault) > slowest("") * 5, "{:?} {:?}", slowest(&fault), slowest(""));
    let (outcome, ..) = run_log_writer(&fault, 1, false);
    let slow = effect_count(&outcome, "disk_fail_slow");
    assert!((2..40).contains(&slow), "some jobs, not all: {slow}");
}

#[test]
fn a_wiped_disk_is_empty_and_a_restored_one_old() {
    let wiped = n1_fault_toml("disk_wiped", "when=600ms lasts=50ms");
    let (outcome, boot, _) =
        run_log_writer(&format!("{TOLERATE_ONE_NODE_DATA_LOSS}{wiped}"), 1, false);
    assert_eq!((boot.log_len, boot.other_file_names.len()), (0, 0));
    assert!(boot.fsynced_len > 50_000 && effect_count(&outcome, "disk_wiped") == 1);
    let restored = n1_fault_toml("disk_restored", "when=300ms lasts=300ms");
    let (outcome, boot, _) =
        run_log_writer(&format!("{TOLERATE_ONE_NODE_DATA_LOSS}{restored}"), 1, false);
    assert!(boot.log_len > 10_000 && boot.log_len + 20_000 < boot.fsynced_len, "{boot:?}");
    assert_eq!((boot.corrupt_bytes, effect_count(&outcome, "disk_restored")), (0, 1));
    // Other faults may take the host down and restart it in the meantime.
    let both = format!(
        "{TOLERATE_ONE_NODE_DATA_LOSS}{wiped}{}{POWER_LOSS_TOML}",
        n1_fault_toml("disk_restored", "when=590ms lasts=40ms")
    );
    let (_, boot, _) = run_log_writer(&both, 1, false);
    assert!(boot.log_len > 10_000, "the restored disk is the later one: {boot:?}");
}

const TWO_BAD_DISKS_TOML: &str = "[tolerates]\ndamages = 2\nforgets = 2\n";
/// All disk faults together, with random parameters, for a node that tolerates errors.
const ALL_DISK_FAULTS: &str = r#"
write_torn sector=512B|4KiB missing=0%..50% lasts=10ms..100ms times=1..3
write_lost shows=restart|power_loss when=0ms..500ms lasts=10ms..400ms times=1..2
write_misdirected shows=restart|power_loss when=0ms..500ms lasts=10ms..400ms
bit_rot places=1..5 end=spared|hit shows=now|restart|power_loss times=1..3
sector_error places=1..5 shows=now|restart|power_loss
read_error share=1%..50% lasts=10ms..300ms
write_error share=1%..20% lasts=10ms..300ms
sync_error share=1%..20% after=clean|reverts|stays on=minority lasts=10ms..300ms times=1..3
sync_lies delay=0ns|5ms lasts=10ms..300ms
dir_entry_lost reach=unsynced|synced lasts=10ms..300ms
disk_fail_slow lasts=10ms..300ms
disk_wiped lasts=10ms..100ms
disk_restored lasts=10ms..300ms
power_loss lasts=10ms..100ms times=1..3
"#;

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn saved_plan_replays_to_the_same_digest(seed in 0u64..10_000) {
        let (registry, _) = registry_with_log_writer(true);
        let scenario = DISK_SCENARIO.build(registry, &format!("{TWO_BAD_DISKS_TOML}{}", faults_toml("when=0ms..800ms", ALL_DISK_FAULTS)));
        let sampled = run_seed(&scenario, registry, &Options::seed(seed), Hooks::default()).unwrap();
        let again = replay_saved_plan(&scenario, registry, (&sampled, seed), 13);
        prop_assert_eq!(again.digest, sampled.digest);
        prop_assert_eq!(&again.violations, &sampled.violations);
    }
}
