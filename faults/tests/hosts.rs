//! Tests of faults on processes, tasks and clients, of triggers on disk events, and of replaying
//! plans that combine them.

use std::collections::BTreeSet;

use host::{Host, OpenMode};
use proptest::prelude::*;
use seed::outcome::Outcome;
use seed::workload::RetryOverrides;

use crate::bench::{
    RETRY_HINT_SCENARIO, RETRY_OVERRIDE_SAMPLES, Recorder, RetryOverrideSample, TOY_CLASS,
    clone_recorded, effect_count, fault_toml, faults_toml, ms, registry_with_node,
    registry_with_shared_state, replay_saved_plan, run_retry_hint_scenario, tolerant_node,
};

// Processes and power.

/// Records every boot, and keeps appending data without an fsync.
async fn unsynced_writer(host: Host, recorder: Recorder<String>) -> std::io::Result<()> {
    recorder.lock().unwrap().push(host.name().to_string());
    let file = host.disk().open("data", OpenMode::CreateIfMissing).await?;
    loop {
        file.append(TOY_CLASS, vec![7; 300].into()).await?;
        host.clock().sleep(ms(5)).await;
    }
}

fn count_boots(faults: &str, seed: u64) -> (Outcome, [usize; 3]) {
    let (registry, history) = registry_with_shared_state(unsynced_writer);
    let outcome = run_retry_hint_scenario(registry, faults, seed);
    let count = |name: &str| clone_recorded(&history).iter().filter(|n| *n == name).count();
    (outcome, ["n1", "n2", "n3"].map(count))
}

#[test]
fn crash_loop_restarts_the_node_until_the_fault_ends() {
    let rest = "on=n1 when=100ms lasts=700ms up=80ms down=20ms";
    for seed in 0..8 {
        let (outcome, boots) = count_boots(&fault_toml("crash_loop", rest), seed);
        // Each cycle takes 60 to 100 ms. The count includes the initial boot, and there are no
        // crashes after the fault ends.
        assert!((7..=14).contains(&boots[0]) && boots[1..] == [1, 1], "{boots:?}");
        let crashes = outcome.faults[0].effects;
        assert!(crashes >= 6, "{crashes}");
    }
}

#[test]
fn a_crash_loop_does_not_start_what_another_fault_keeps_down() {
    let rest = "on=n1 when=100ms lasts=300ms up=40ms down=20ms";
    let other = "on=n1 when=50ms lasts=600ms";
    for kind in ["crash", "power_loss"] {
        let faults = format!("{}{}", fault_toml("crash_loop", rest), fault_toml(kind, other));
        let (outcome, boots) = count_boots(&faults, 1);
        assert_eq!(boots, [2, 1, 1], "{kind}");
        assert_eq!(effect_count(&outcome, "crash_loop"), 0, "{kind}: the process was already down");
    }
}

#[test]
fn rack_hosts_lose_power_and_restart_individually() {
    let rest = "on=each when=300ms lasts=500ms spread=50ms back=200ms";
    let mut records = BTreeSet::new();
    for seed in 0..4 {
        // First one plan entry per host, then one entry for two hosts.
        let (outcome, boots) = count_boots(&fault_toml("rack_power_loss", rest), seed);
        assert_eq!(boots, [2, 2, 2], "seed {seed}");
        assert!(effect_count(&outcome, "rack_power_loss") >= 3);
        let two = rest.replace("each", "n1,n3");
        let (outcome, boots) = count_boots(&fault_toml("rack_power_loss", &two), seed);
        assert_eq!(boots, [2, 1, 2], "seed {seed}");
        let fired = &outcome.fired[0];
        let hosts: BTreeSet<&str> =
            fired.survivors.iter().flatten().map(|(h, _)| h.as_str()).collect();
        assert_eq!(hosts, BTreeSet::from(["n1", "n3"]), "the plan must record the data loss");
        records.insert(format!("{:?}", fired.survivors));
    }
    assert!(records.len() > 1, "{records:?}");
}

#[test]
fn rack_hosts_restart_by_the_end_of_the_fault() {
    let rest = "on=n1,n2 when=100ms lasts=200ms back=10s";
    assert_eq!(count_boots(&fault_toml("rack_power_loss", rest), 3).1, [2, 2, 1]);
}

// Tasks.

async fn two_task_node(host: Host, recorder: Recorder<String>) -> std::io::Result<()> {
    let name = host.name().to_string();
    recorder.lock().unwrap().push(name.clone());
    drop(host.thread("a").spawn("sleeps", std::future::pending::<()>()));
    let clock = host.clock();
    let work = async move {
        loop {
            clock.sleep(ms(5)).await;
        }
    };
    drop(host.thread("b").spawn("works", work));
    std::future::pending().await
}

fn run_task_panic(task: &str, lasts: &str) -> (Outcome, usize) {
    let (registry, history) = registry_with_shared_state(two_task_node);
    let rest = format!("on=n2 when=200ms lasts={lasts} task={task}");
    let outcome = run_retry_hint_scenario(registry, &fault_toml("task_panic", &rest), 1);
    let boots = clone_recorded(&history).iter().filter(|n| *n == "n2").count();
    (outcome, boots)
}

#[test]
fn task_panic_restarts_the_node() {
    let (outcome, boots) = run_task_panic("works", "100ms");
    assert_eq!((effect_count(&outcome, "task_panic"), boots), (1, 2));
    // Nothing panics if the task is never polled or does not exist.
    for task in ["sleeps", "plays"] {
        let (outcome, boots) = run_task_panic(task, "100ms");
        assert_eq!((effect_count(&outcome, "task_panic"), boots), (0, 1), "{task}");
    }
}

#[test]
fn task_does_not_panic_if_the_fault_ends_before_its_poll() {
    let (outcome, boots) = run_task_panic("works", "1us");
    assert_eq!((effect_count(&outcome, "task_panic"), boots), (0, 1));
}

// Clients.

fn run_and_record_hints(faults: &str, seed: u64) -> (Outcome, Vec<RetryOverrideSample>) {
    RETRY_OVERRIDE_SAMPLES.with(|overrides| overrides.lock().unwrap().clear());
    let outcome =
        run_retry_hint_scenario(registry_with_node(|_, _| std::future::pending()), faults, seed);
    (outcome, RETRY_OVERRIDE_SAMPLES.with(clone_recorded))
}

#[test]
fn retry_hint_applies_only_to_selected_clients_during_the_fault() {
    let rest = "when=200ms lasts=300ms share=50%";
    let mut shares = BTreeSet::new();
    for seed in 0..8 {
        let storm = fault_toml("retry_storm", &format!("{rest} within=30ms"));
        let (outcome, all) = run_and_record_hints(&storm, seed);
        let hit: Vec<&RetryOverrideSample> =
            all.iter().filter(|u| u.2 != RetryOverrides::default()).collect();
        assert!(hit.iter().all(|u| (190..=510).contains(&u.1) && u.2.hurry == Some(ms(30))));
        let clients: BTreeSet<u64> = hit.iter().map(|u| u.0).collect();
        assert!(hit.len() >= 28 * clients.len(), "{} for {clients:?}", hit.len());
        assert_eq!(effect_count(&outcome, "retry_storm"), hit.len() as u64);
        shares.insert(clients.len());
    }
    assert!(shares.len() > 1 && shares.iter().all(|n| *n <= 4), "{shares:?}");
}

#[test]
fn overlapping_retry_hints_end_independently() {
    let line = |kind, rest: &str| fault_toml(kind, rest);
    let faults = [
        line("retry_storm", "when=100ms lasts=500ms within=90ms"),
        line("retry_storm", "when=300ms lasts=100ms within=10ms"),
        line("ids_duplicated", "when=350ms lasts=400ms to=other after=3ms"),
    ];
    let (_, all) = run_and_record_hints(&faults.concat(), 1);
    let at = |time| all.iter().find(|u| u.0 == 2 && u.1 == time).unwrap().2;
    let repeat = Some((ms(3), true));
    assert_eq!(at(50), RetryOverrides::default());
    assert_eq!(at(200), RetryOverrides { hurry: Some(ms(90)), repeat: None });
    assert_eq!(at(380), RetryOverrides { hurry: Some(ms(10)), repeat });
    assert_eq!(at(500), RetryOverrides { hurry: Some(ms(90)), repeat });
    assert_eq!(at(700), RetryOverrides { hurry: None, repeat });
    assert_eq!(at(800), RetryOverrides::default());
}

// Triggers on disks.

/// Repeatedly writes, fsyncs and renames. On n1, records each completed operation, and the file's
/// length at boot.
async fn fsync_and_rename_loop(
    host: Host,
    recorder: Recorder<(&'static str, u64)>,
) -> std::io::Result<()> {
    let disk = host.disk();
    let file = disk.open("data", OpenMode::CreateIfMissing).await?;
    let first = host.name() == "n1";
    let record = |what, n| recorder.lock().unwrap().extend(first.then_some((what, n)));
    record("boots", file.len().await?);
    disk.sync_dir().await?;
    for n in 1.. {
        file.append(TOY_CLASS, vec![3; 100].into()).await?;
        file.sync(TOY_CLASS).await?;
        record("synced", n);
        drop(disk.open("new", OpenMode::Fresh).await?);
        disk.rename("new", "old").await?;
        record("renamed", n);
        disk.sync_dir().await?;
        record("dir_synced", n);
        host.clock().sleep(ms(5)).await;
    }
    Ok(())
}

fn run_power_loss_on_event(event: &str, nth: u64) -> (Outcome, Vec<(&'static str, u64)>) {
    let (registry, history) = registry_with_shared_state(fsync_and_rename_loop);
    let when = format!("when={{event=\"{event}\",on=\"n1\",nth={nth}}}");
    let line = fault_toml("power_loss", &format!("on=there {when} lasts=50ms"));
    let outcome = run_retry_hint_scenario(registry, &line, 1);
    assert_eq!(outcome.fired.len(), 1);
    assert_eq!(outcome.fired[0].hosts, ["n1"]);
    (outcome, clone_recorded(&history))
}

#[test]
fn power_loss_on_fsync_keeps_the_data_before_the_node_sees_completion() {
    for nth in [1, 7, 30] {
        let (_, history) = run_power_loss_on_event("synced", nth);
        let at = history.iter().rposition(|(what, _)| *what == "boots").unwrap();
        let learned = history[..at].iter().filter(|(what, _)| *what == "synced").count() as u64;
        // Triggers count events from the start of the load phase, and the node has fsynced before
        // then.
        assert_eq!(history[at].1, (learned + 1) * 100, "the node saw {learned} fsyncs complete");
        assert_ne!(history[at - 1].0, "synced");
    }
}

#[test]
fn power_loss_on_rename_or_directory_fsync_precedes_the_next_step() {
    let before = |event| {
        let (_, history) = run_power_loss_on_event(event, 5);
        let at = history.iter().rposition(|(what, _)| *what == "boots").unwrap();
        history[at - 1].0
    };
    assert_eq!(before("renamed"), "renamed");
    assert_eq!(before("dir_synced"), "renamed");
}

// Plans.

/// All of these faults together, with random parameters.
const ALL_HOST_FAULTS: &str = r#"
crash_loop up=20ms..200ms down=1ms..50ms lasts=10ms..400ms times=1..2
rack_power_loss on=majority spread=0ms..30ms back=10ms..200ms lasts=100ms..400ms
cpu_steal share=10%..90% quantum=1ms..20ms lasts=10ms..500ms times=1..3
task_panic task=|serve|ask lasts=50ms times=1..2
clock_strobe by=1ms..1s period=2ms..20ms lasts=10ms..500ms times=1..2
clock_suspended process=stops|runs lasts=10ms..300ms times=1..3
timers_late by=1ms..30ms lasts=10ms..500ms times=1..2
clock_coarse step=1ms..20ms lasts=10ms..500ms times=1..2
retry_storm share=20%..100% lasts=10ms..500ms
ids_duplicated share=20%..100% to=same|other lasts=10ms..500ms
power_loss on=there when={event="synced",nth="1..200",after="0ms..1ms"} lasts=10ms..100ms times=1..3
crash on=there when={event="dir_synced",nth="1..100"} lasts=10ms..100ms
power_loss on=there when={event="renamed",nth="1..100"} lasts=10ms..100ms
"#;

/// Returns the fired faults and the digest of a run, and of its replay from the saved plan.
fn run_and_replay(lines: &str, seed: u64) -> [(String, String); 2] {
    let registry = registry_with_node(tolerant_node);
    let summarise = |o: &Outcome| {
        let left: Vec<_> = o.fired.iter().map(|f| (&f.kind, &f.params, &f.survivors)).collect();
        (format!("{left:?}"), o.digest.clone())
    };
    let lines = faults_toml("when=0ms..800ms", lines);
    let original = run_retry_hint_scenario(registry, &lines, seed);
    let scenario = RETRY_HINT_SCENARIO.build(registry, &lines);
    let again = replay_saved_plan(&scenario, registry, (&original, seed), 1);
    [summarise(&original), summarise(&again)]
}

#[test]
#[ignore = "slow tier"]
fn each_fault_alone_replays_to_the_same_digest() {
    let mut broken = Vec::new();
    for line in ALL_HOST_FAULTS.trim().lines() {
        let differs = |seed: &u64| {
            let [original, again] = run_and_replay(line, *seed);
            original != again
        };
        let seeds: Vec<u64> = (0..6).filter(differs).collect();
        broken.extend((!seeds.is_empty()).then(|| format!("{seeds:?} {line}")));
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "slow tier"]
    fn saved_plan_replays_to_the_same_digest(seed in 0u64..10_000) {
        let [original, again] = run_and_replay(ALL_HOST_FAULTS, seed);
        prop_assert_eq!(&again.0, &original.0);
        prop_assert_eq!(again.1, original.1);
    }
}
