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
use seed::run::{Options, run};

use crate::bench::{
    self, CLASS, IDLE_SCENARIO, TestScenario, effects, faults, recording_registry,
    replay_saved_plan,
};

const RECORD: usize = 700;

/// The state of a node's disk at boot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct BootState {
    host: String,
    /// The names of all files except the log.
    names: Vec<String>,
    /// The log's length. `corrupt_bytes` of these bytes differ from what was written.
    len: u64,
    corrupt_bytes: u64,
    /// Whether reading the log failed.
    read_failed: bool,
    /// The log length that the previous boot had fsynced.
    synced: u64,
}

/// The nodes' observations: disk state at each boot, n1's failed operations, the slowest iteration
/// and the fsynced lengths.
#[derive(Default)]
struct Observations {
    boots: Vec<BootState>,
    failed: Vec<&'static str>,
    slowest: Duration,
    synced: std::collections::BTreeMap<String, u64>,
}

type SharedObservations = Arc<Mutex<Observations>>;

/// Appends and fsyncs a record every 5 ms, and creates files every 20 ms. Records errors, and
/// continues after them if `tolerates_errors`.
async fn log_writer(
    host: Host,
    observations: SharedObservations,
    tolerates_errors: bool,
) -> io::Result<()> {
    let disk = host.disk();
    let clock = host.clock();
    let me = host.name().to_string();
    let mut names = disk.list("").await?;
    names.retain(|name| name != "log");
    let file = disk.open("log", OpenMode::CreateIfMissing).await?;
    let read = file.read_at(0, file.len().await?).await;
    let synced = observations.lock().unwrap().synced.get(&me).copied().unwrap_or(0);
    let error = read.is_err();
    let bytes = read.map(|rope| rope.to_bytes()).unwrap_or_default();
    let expected_byte = |i: usize| (i / RECORD) as u8 | 1;
    let corrupt_bytes =
        bytes.iter().enumerate().filter(|(i, b)| **b != expected_byte(*i)).count() as u64;
    let len = file.len().await?;
    let boot =
        BootState { host: me.clone(), names, len, corrupt_bytes, read_failed: error, synced };
    observations.lock().unwrap().boots.push(boot);
    // Drop any partial record, so that new records are aligned.
    let whole = len / RECORD as u64 * RECORD as u64;
    let _ = file.truncate(whole).await;
    let record_failure = |what| {
        if me == "n1" {
            observations.lock().unwrap().failed.push(what);
        }
    };
    disk.sync_dir().await?;
    for n in 0u64.. {
        clock.sleep(Duration::from_millis(5)).await;
        let began = clock.now();
        let at = file.len().await?;
        let record = vec![expected_byte(at as usize); RECORD];
        let outcome = match file.append(CLASS, record.into()).await {
            Err(error) => Err(("append", error)),
            Ok(_) => file.sync(CLASS).await.map_err(|error| ("sync", error)),
        };
        match outcome {
            Ok(()) => {
                observations.lock().unwrap().synced.insert(me.clone(), at + RECORD as u64);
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
        observations.slowest = observations.slowest.max(clock.now().since(began));
    }
    Ok(())
}

const TOY: TestScenario<'_> =
    TestScenario { times: "duration = \"1s\"\nsettle = \"500ms\"", ..IDLE_SCENARIO };

fn registry(tolerates_errors: bool) -> (&'static Registry, SharedObservations) {
    recording_registry(move |host, observations| log_writer(host, observations, tolerates_errors))
}

/// Runs the node and returns the outcome, n1's disk state at its last boot, and all observations.
fn run_log_writer(
    faults: &str,
    seed: u64,
    tolerates_errors: bool,
) -> (Outcome, BootState, Observations) {
    let (registry, observations) = registry(tolerates_errors);
    let outcome = TOY.outcome(registry, faults, seed);
    let observations = std::mem::take(&mut *observations.lock().unwrap());
    for other in observations.boots.iter().filter(|f| f.host != "n1") {
        assert!(
            other.corrupt_bytes == 0 && !other.read_failed && other.len == other.synced,
            "{other:?}"
        );
    }
    let last = observations.boots.iter().rfind(|f| f.host == "n1").cloned().unwrap();
    (outcome, last, observations)
}

fn fault(kind: &str, rest: &str) -> String {
    bench::fault(kind, &format!("on=n1 {rest}"))
}

const FORGETS: &str = "[tolerates]\nforgets = 1\n";
/// Power is lost at 600 ms of the load, for 50 ms.
const POWER: &str =
    "[[fault]]\nkind = \"power_loss\"\non = \"n1\"\nwhen = \"600ms\"\nlasts = \"50ms\"\n";
const CRASH: &str =
    "[[fault]]\nkind = \"crash\"\non = \"n1\"\nwhen = \"600ms\"\nlasts = \"50ms\"\n";
/// A fault that starts at 300 ms and lasts 500 ms.
const LONG: &str = "when=300ms lasts=500ms";

#[test]
fn torn_write_loses_only_unsynced_sectors() {
    let mut torn = 0;
    let mut holes = 0;
    for seed in 0..30 {
        let rest = "when=601ms..605ms lasts=50ms missing=40%";
        let (outcome, boot, _) = run_log_writer(&fault("write_torn", rest), seed, false);
        torn += effects(&outcome, "write_torn");
        holes += u64::from(boot.corrupt_bytes > 0);
        assert!(boot.len >= boot.synced, "seed {seed}: fsynced data must survive: {boot:?}");
        assert!(boot.corrupt_bytes <= boot.len - boot.synced, "seed {seed}: {boot:?}");
    }
    assert!(torn > 3 && holes > 1, "{torn} {holes}");
}

#[test]
fn lost_writes_appear_when_the_page_cache_is_dropped() {
    let rest = format!("{LONG} share=30%");
    for (shows, ends, hidden) in
        [("restart", CRASH, false), ("power_loss", CRASH, true), ("power_loss", POWER, false)]
    {
        let lost = fault("write_lost", &format!("{rest} shows={shows}"));
        let (outcome, boot, _) = run_log_writer(&format!("{FORGETS}{lost}{ends}"), 1, false);
        assert_eq!(boot.corrupt_bytes == 0, hidden, "{shows}: {boot:?}");
        let lost = boot.corrupt_bytes / RECORD as u64;
        assert_eq!(effects(&outcome, "write_lost"), lost, "whole records read as zeroes");
        assert!(hidden || (8..40).contains(&lost), "{lost} of about 60 records");
    }
}

#[test]
fn misdirected_write_corrupts_two_locations() {
    let rest = format!("{LONG} share=10% under=log");
    let faults = format!("{FORGETS}{}{POWER}", fault("write_misdirected", &rest));
    let (outcome, boot, _) = run_log_writer(&faults, 1, false);
    let hits = effects(&outcome, "write_misdirected");
    assert!(hits >= 4 && boot.corrupt_bytes > hits / 2 * RECORD as u64 / 2, "{hits}: {boot:?}");
    assert!(boot.len >= boot.synced);
}

#[test]
fn bit_rot_and_sector_errors_appear_and_stay_within_the_budget() {
    for (kind, error) in [("bit_rot", false), ("sector_error", true)] {
        let rest = "when=500ms places=3 under=log";
        let (outcome, boot, _) = run_log_writer(&format!("{}{CRASH}", fault(kind, rest)), 1, true);
        assert_eq!(boot.read_failed, error, "{kind}: {boot:?}");
        assert!(error || (boot.corrupt_bytes > 20 && boot.corrupt_bytes <= 3 * 512), "{boot:?}");
        let counted = effects(&outcome, kind);
        assert!(if error { counted > 3 } else { counted == 3 }, "{kind}: {counted}");
        // The budget for three hosts is one. The first host is corrupted and the others are
        // skipped.
        let all = bench::fault(kind, &format!("on=n1,n2,n3 {rest}"));
        let crash = CRASH.replace("n1", "n1,n2,n3");
        let (outcome, _, observations) = run_log_writer(&format!("{all}{crash}"), 1, true);
        assert!(effects(&outcome, kind) >= 3);
        let corrupted = observations.boots.iter().filter(|f| f.corrupt_bytes > 0 || f.read_failed);
        assert!(corrupted.map(|f| f.host.as_str()).all(|host| host == "n1"));
        // The damage is invisible while the pages are cached.
        let (outcome, _, observations) =
            run_log_writer(&fault(kind, &format!("{rest} shows=power_loss")), 1, true);
        assert_eq!((effects(&outcome, kind), observations.failed.len()), (0, 0));
    }
}

#[test]
fn a_budget_is_a_number_of_hosts() {
    let (registry, _) = registry(true);
    for (budget, fits) in [("\"minority\"", true), ("3", true), ("4", false), ("\"most\"", false)] {
        let problems = TOY.read(registry, &format!("[tolerates]\ndamages = {budget}\n")).err();
        assert_eq!(problems.is_none(), fits, "{budget}: {problems:?}");
        let text = format!("{problems:?}");
        assert!(fits || text.contains("a number of hosts from 0 to 3"), "{text}");
    }
    assert!(TOY.read(registry, "[tolerates]\nforget = 1\n").is_err());
}

#[test]
fn data_loss_faults_are_skipped_by_default() {
    for kind in ["write_lost", "write_misdirected", "sync_lies", "disk_wiped", "disk_restored"] {
        let (outcome, boot, _) = run_log_writer(&format!("{}{POWER}", fault(kind, LONG)), 1, false);
        assert_eq!(effects(&outcome, kind), 0, "{kind}");
        assert!(boot.corrupt_bytes == 0 && boot.len >= boot.synced, "{kind}: {boot:?}");
    }
}

#[test]
fn reads_and_writes_fail_at_the_configured_rate() {
    for (kind, what) in [("read_error", "read"), ("write_error", "append")] {
        let rest = format!("{LONG} share=50%");
        let (outcome, _, observations) = run_log_writer(&fault(kind, &rest), 1, true);
        let failed = observations.failed.iter().filter(|w| **w == what).count() as u64;
        assert_eq!(observations.failed.len() as u64, failed, "{kind}: nothing else fails");
        assert_eq!(effects(&outcome, kind), failed);
        let share = if what == "read" { 5..25 } else { 25..75 };
        assert!(share.contains(&failed), "{kind}: {failed}");
        let elsewhere = run_log_writer(&fault(kind, &format!("{rest} under=wal/")), 1, true);
        assert_eq!((effects(&elsewhere.0, kind), elsewhere.2.failed.len()), (0, 0));
    }
}

#[test]
fn node_that_exits_on_an_io_error_is_restarted() {
    let rest = "when=300ms lasts=300ms share=20%";
    let (outcome, _, observations) = run_log_writer(&fault("write_error", rest), 1, false);
    let boots = observations.boots.iter().filter(|f| f.host == "n1").count();
    assert_eq!(boots as u64, 1 + effects(&outcome, "write_error"));
    assert!((2..5).contains(&boots), "{boots}");
}

#[test]
fn failed_fsync_follows_the_after_mode() {
    let rest = format!("{LONG} share=20%");
    let one = |after: &str, ends: &str| {
        run_log_writer(
            &format!("{}{ends}", fault("sync_error", &format!("{rest} after={after}"))),
            1,
            true,
        )
    };
    // The node truncates the failed record and continues.
    for after in ["clean", "reverts"] {
        let (outcome, boot, observations) = one(after, POWER);
        assert_eq!(effects(&outcome, "sync_error"), observations.failed.len() as u64, "{after}");
        assert!(
            (5..40).contains(&observations.failed.len()) && boot.corrupt_bytes == 0,
            "{after}: {boot:?}"
        );
    }
    let (_, boot, observations) = one("stays", CRASH);
    assert!(
        observations.failed.len() > 40,
        "every later fsync must fail: {}",
        observations.failed.len()
    );
    assert_eq!(boot.corrupt_bytes, 0);
}

#[test]
fn power_loss_exposes_a_lying_fsync() {
    let lies = |rest: &str, ends: &str, seed| {
        let lies = fault("sync_lies", &format!("{LONG}\n{rest}"));
        run_log_writer(&format!("{FORGETS}{lies}{ends}"), seed, false)
    };
    let (outcome, boot, _) = lies("", CRASH, 1);
    assert!(boot.len >= boot.synced, "a crash must not lose data");
    assert!(effects(&outcome, "sync_lies") > 50);
    let lost = (0..12).filter(|seed| {
        let boot = lies("", POWER, *seed).1;
        boot.len < boot.synced
    });
    assert!(lost.count() > 4);
    // Data fsynced more than 20 ms ago is durable.
    for seed in 0..12 {
        let boot = lies("delay=20ms", POWER, seed).1;
        assert!(boot.len + 8 * RECORD as u64 > boot.synced, "{boot:?}");
    }
    // All data is durable once the fault has ended.
    let later = POWER.replace("600ms", "850ms");
    assert!((0..6).all(|seed| {
        let boot = lies("", &later, seed).1;
        boot.len >= boot.synced
    }));
}

#[test]
fn power_loss_undoes_directory_operations() {
    for (reach, max) in [("unsynced", 2), ("synced", 1_000)] {
        let lost = fault("dir_entry_lost", &format!("{LONG} reach={reach}"));
        let mut undone = 0;
        let mut deep = 0;
        for seed in 0..10 {
            let (outcome, boot, observations) =
                run_log_writer(&format!("{FORGETS}{lost}{POWER}"), seed, false);
            let before = observations.boots.iter().filter(|f| f.host == "n1").count();
            assert_eq!(before, 2, "{boot:?}");
            undone += effects(&outcome, "dir_entry_lost");
            // The node creates a file after every fourth record.
            let synced = boot.names.iter().filter(|n| n.starts_with("name")).count();
            let records = boot.synced / RECORD as u64;
            deep += usize::from(synced as u64 + 2 < records / 4);
        }
        assert!(undone > 0, "{reach}");
        assert_eq!(deep > 0, max > 2, "{reach}: {deep}");
    }
}

#[test]
fn fail_slow_disk_is_slow_intermittently() {
    let rest = "when=300ms lasts=300ms least=50 episode=40ms calm=40ms";
    let (outcome, _, observations) = run_log_writer(&fault("disk_fail_slow", rest), 1, false);
    let baseline = run_log_writer("", 1, false).2.slowest;
    assert!(observations.slowest > baseline * 5, "{:?} {baseline:?}", observations.slowest);
    let slow = effects(&outcome, "disk_fail_slow");
    assert!((2..40).contains(&slow), "some jobs, not all: {slow}");
}

#[test]
fn a_wiped_disk_is_empty_and_a_restored_one_old() {
    let wiped = fault("disk_wiped", "when=600ms lasts=50ms");
    let (outcome, boot, _) = run_log_writer(&format!("{FORGETS}{wiped}"), 1, false);
    assert_eq!((boot.len, boot.names.len()), (0, 0));
    assert!(boot.synced > 50_000 && effects(&outcome, "disk_wiped") == 1);
    let restored = fault("disk_restored", "when=300ms lasts=300ms");
    let (outcome, boot, _) = run_log_writer(&format!("{FORGETS}{restored}"), 1, false);
    assert!(boot.len > 10_000 && boot.len + 20_000 < boot.synced, "{boot:?}");
    assert_eq!((boot.corrupt_bytes, effects(&outcome, "disk_restored")), (0, 1));
    // Other faults may take the host down and restart it in the meantime.
    let both =
        format!("{FORGETS}{wiped}{}{POWER}", fault("disk_restored", "when=590ms lasts=40ms"));
    let (_, boot, _) = run_log_writer(&both, 1, false);
    assert!(boot.len > 10_000, "the restored disk is the later one: {boot:?}");
}

const TOLERATED: &str = "[tolerates]\ndamages = 2\nforgets = 2\n";
/// All disk faults together, with random parameters, for a node that tolerates errors.
const ALL: &str = r#"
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
        let (registry, _) = registry(true);
        let scenario = TOY.scenario(registry, &format!("{TOLERATED}{}", faults("when=0ms..800ms", ALL)));
        let drawn = run(&scenario, registry, &Options::seed(seed)).unwrap();
        let again = replay_saved_plan(&scenario, registry, (&drawn, seed), 13);
        prop_assert_eq!(again.digest, drawn.digest);
        prop_assert_eq!(&again.violations, &drawn.violations);
    }
}
