//! Each bug that is injected into a model violates an invariant, and the run reports that as a bug in
//! Wavetank. The file system's bugs are in the tests of its crate.

use std::io::Result;
use std::time::Duration;

use host::{Addr, DeliveryMode, Host, IoClass, OpenMode};
use util::invariants::SelfCheck;

use super::{
    idle_scenario_text, parse_scenario, registry_with_node, run_and_collect_reports, with_world,
};
use crate::outcome::{Outcome, Verdict};
use crate::run::{Hooks, Options, leak, run_seed};
use crate::world::Faults;

const CLASS: IoClass = IoClass("test");

async fn sleep_ms(host: &Host, ms: u64) {
    host.clock().sleep(Duration::from_millis(ms)).await;
}

fn address() -> Addr {
    Addr("n1:7000".into())
}

/// Reads the first connection and the third to their ends, and ignores the second.
async fn serve(host: Host) -> Result<()> {
    let listener = host.net().listen(&address()).await?;
    let (_tx, mut rx) = listener.accept().await?.split();
    host.thread("main").spawn("accept", async move {
        let _unread = listener.accept().await;
        if let Ok(silent) = listener.accept().await {
            let (_tx, mut rx) = silent.split();
            let _ = rx.recv().await;
        }
        std::future::pending::<()>().await
    });
    while rx.recv().await?.is_some() {}
    // This timer expires while the host is paused.
    sleep_ms(&host, 100).await;
    std::future::pending().await
}

/// Uses every model that has an injected bug.
async fn exercise(host: Host) -> Result<()> {
    let dial =
        async || host.net().dial(&address(), Duration::from_secs(1), DeliveryMode::Stream).await;
    sleep_ms(&host, 10).await;
    let (mut closed, _rx) = dial().await?.split();
    let (mut aborted, _rx) = dial().await?.split();
    let (silent, _rx) = dial().await?.split();
    aborted.send(CLASS, vec![1; 10].into()).await?;
    sleep_ms(&host, 10).await;
    aborted.abort();
    drop(silent);
    closed.send(CLASS, vec![1; 10].into()).await?;
    drop(closed);

    let file = host.disk().open("file", OpenMode::Fresh).await?;
    file.append(CLASS, vec![1; 10].into()).await?;
    host.disk().remove("file").await?;

    host.clock().now();
    with_world(|world| world.clocks[1].coarsen(&mut world.env, 0, 999_999_937));
    host.clock().now();
    with_world(|world| world.clocks[1].uncoarsen(&mut world.env, 0));

    sleep_ms(&host, 10).await;
    with_world(|world| world.pause_process(0, 0));
    sleep_ms(&host, 200).await;
    with_world(|world| world.resume_process(0));
    sleep_ms(&host, 60_000).await;
    Ok(())
}

fn run_with(injected_bug: Option<&'static str>) -> std::result::Result<Outcome, String> {
    let node = |host: Host, _| async move {
        if host.name() == "n1" { serve(host).await } else { exercise(host).await }
    };
    let registry = leak(registry_with_node(node));
    let scenario = parse_scenario(registry, &idle_scenario_text("5s", 2));
    SelfCheck { is_thorough: false, injected_bug }
        .apply(|| run_seed(&scenario, registry, &Options::seed(1), Hooks::default()))
        .map_err(|error| error.to_string())
}

#[test]
fn each_injected_model_bug_violates_its_invariant() {
    let correct = run_with(None).unwrap();
    assert_eq!(correct.verdict, Verdict::Pass, "{:?}", correct.violations);
    for (bug, symptom) in [
        ("idle_uses_stale_time", "time goes back"),
        ("coarse_clock_has_no_floor", "a monotonic clock goes back"),
        ("wake_is_dropped", "are in the run queue"),
        ("resume_wakes_no_task", "which is free"),
        ("fin_overtakes_data", "a stream delivers data after its FIN"),
        ("fin_wakes_no_reader", "its reader still waits"),
        ("reset_keeps_inbox", "has failed, but still has data"),
        ("unlink_keeps_dirty_pages", "but the cache counts"),
    ] {
        let error = run_with(Some(bug)).map(|outcome| outcome.verdict).expect_err(bug);
        assert!(error.contains(symptom) && error.contains("a bug in Wavetank"), "{bug}: {error}");
    }
}

#[test]
fn a_model_bug_is_reported_even_if_the_node_fails_first() {
    let node = |host: Host, _| async move {
        sleep_ms(&host, 10).await;
        let file = host.disk().open("file", OpenMode::Fresh).await?;
        file.append(CLASS, vec![1; 10].into()).await?;
        host.disk().remove("file").await?;
        Err(std::io::Error::other("the node gives up"))
    };
    let registry = leak(registry_with_node(node));
    let scenario = parse_scenario(registry, &idle_scenario_text("5s", 1));
    let error = SelfCheck { is_thorough: false, injected_bug: Some("unlink_keeps_dirty_pages") }
        .apply(|| {
            run_seed(&scenario, registry, &Options::seed(1), Hooks::default()).map(|it| it.verdict)
        })
        .unwrap_err()
        .to_string();
    assert!(error.contains("but the cache counts"), "{error}");
}

#[test]
fn a_node_cannot_hide_a_violation() {
    let node = |host: Host, _| async move {
        let _ = std::panic::catch_unwind(|| util::invariant!(false, "the model is wrong"));
        sleep_ms(&host, 10_000).await;
        Ok(())
    };
    let registry = leak(registry_with_node(node));
    let scenario = parse_scenario(registry, &idle_scenario_text("1s", 1));
    let error = run_seed(&scenario, registry, &Options::seed(1), Hooks::default())
        .map(|it| it.verdict)
        .unwrap_err()
        .to_string();
    assert!(error.contains("the model is wrong") && error.contains("a bug in Wavetank"), "{error}");
}

#[test]
fn the_end_of_one_of_two_coarse_clock_faults_does_not_turn_the_clock_back() {
    let readings = run_and_collect_reports(("1s", 1, 1, ""), |host: Host, reports| async move {
        with_world(|world| {
            world.env.faults = Faults::new(2, 2, Default::default(), Vec::new());
            world.clocks[0].coarsen(&mut world.env, 0, 2_000_000);
        });
        for _ in 0..20 {
            with_world(|world| world.clocks[0].coarsen(&mut world.env, 1, 3_000_000));
            sleep_ms(&host, 7).await;
            reports.lock().unwrap().push(host.clock().now());
            with_world(|world| world.clocks[0].uncoarsen(&mut world.env, 1));
            reports.lock().unwrap().push(host.clock().now());
        }
        std::future::pending().await
    });
    assert!(readings.len() == 40 && readings.is_sorted(), "{readings:?}");
}

#[test]
fn a_panic_in_the_disk_model_is_not_the_nodes() {
    let node = |_, _| async move {
        with_world(|world| world.storage.disk(0).files().contents(999).size());
        Ok(())
    };
    let registry = leak(registry_with_node(node));
    let scenario = parse_scenario(registry, &idle_scenario_text("1s", 1));
    let error = run_seed(&scenario, registry, &Options::seed(1), Hooks::default())
        .map(|it| it.verdict)
        .unwrap_err()
        .to_string();
    assert!(error.contains("a bug in Wavetank"), "{error}");
}
