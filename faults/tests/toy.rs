//! Tests of `stop`, `disk_full`, and clock, link and device faults. The test nodes write, fsync,
//! read their clocks, exchange messages or handle a graceful stop, and record only what they
//! observe.

use host::{Host, OpenMode};
use proptest::prelude::*;
use seed::outcome::Outcome;
use seed::registry::Registry;

use crate::bench::{
    IDLE_SCENARIO, Recorder, TOY_CLASS, TestScenario, clone_recorded, echo_and_fsync, effect_count,
    fault_toml, faults_toml, ms, registry_with_node, registry_with_shared_state, replay_saved_plan,
    tolerant_node,
};

fn run_idle_scenario(registry: &'static Registry, faults: &str, seed: u64) -> Outcome {
    IDLE_SCENARIO.run_expecting_pass(registry, faults, seed)
}

// stop

/// A node that takes `shutdown_ms` to exit after a stop request. n1 records its boots and graceful
/// exits.
fn stoppable_node(shutdown_ms: u64) -> (&'static Registry, Recorder<&'static str>) {
    let history = Recorder::default();
    let node_history = history.clone();
    let node = move |host: Host, _| {
        let history = node_history.clone();
        async move {
            let first = host.name() == "n1";
            let record = |what| history.lock().unwrap().extend(first.then_some(what));
            record("boots");
            // Keep a timer pending, or the run is reported as a deadlock.
            let clock = host.clock();
            drop(host.thread("other").spawn("ticks", async move {
                loop {
                    clock.sleep(ms(10)).await;
                }
            }));
            host.stopping().await;
            host.clock().sleep(ms(shutdown_ms)).await;
            record("ends");
            Ok(())
        }
    };
    (registry_with_node(node), history)
}

const STOP_FAULT_PARAMS: &str = "on=n1 when=100ms lasts=200ms";

#[test]
fn a_stopped_node_is_booted_when_the_fault_ends() {
    let (registry, history) = stoppable_node(50);
    let outcome = run_idle_scenario(registry, &fault_toml("stop", STOP_FAULT_PARAMS), 1);
    assert_eq!(clone_recorded(&history), ["boots", "ends", "boots"]);
    assert_eq!(effect_count(&outcome, "stop"), 1);
}

#[test]
fn a_node_that_stops_slowly_is_booted_as_soon_as_it_has_ended() {
    let (registry, history) = stoppable_node(400);
    let outcome = run_idle_scenario(registry, &fault_toml("stop", STOP_FAULT_PARAMS), 1);
    assert_eq!(clone_recorded(&history), ["boots", "ends", "boots"]);
    assert_eq!(effect_count(&outcome, "stop"), 1);
}

#[test]
fn node_still_stopping_at_the_heal_is_restarted_afterwards() {
    let (registry, history) = stoppable_node(920);
    run_idle_scenario(registry, &fault_toml("stop", "on=n1 when=100ms"), 1);
    assert_eq!(clone_recorded(&history), ["boots", "ends", "boots"]);
}

#[test]
fn stops_crashes_and_power_losses_nest() {
    for kind in ["crash", "power_loss", "stop"] {
        // The other fault is nested inside the stop, so the host stays down until the stop ends.
        let (registry, history) = stoppable_node(150);
        let inner = fault_toml(kind, "on=n1 when=120ms lasts=50ms");
        let inside = run_idle_scenario(
            registry,
            &format!("{}{inner}", fault_toml("stop", STOP_FAULT_PARAMS)),
            1,
        );
        let (ended, stops) = if kind == "stop" { (1, 1) } else { (0, 0) };
        let history = clone_recorded(&history);
        assert_eq!(history.iter().filter(|s| **s == "ends").count(), ended, "{kind}: {history:?}");
        assert_eq!(history.iter().filter(|s| **s == "boots").count(), 2, "{kind}: {history:?}");
        assert_eq!(effect_count(&inside, "stop"), stops, "{kind}");
        // The other fault encloses the stop, so no stop request is sent and the outer fault
        // restarts the host.
        let (registry, history) = stoppable_node(0);
        let outer = fault_toml(kind, "on=n1 when=50ms lasts=500ms");
        run_idle_scenario(
            registry,
            &format!("{}{outer}", fault_toml("stop", STOP_FAULT_PARAMS)),
            1,
        );
        let boots = clone_recorded(&history).iter().filter(|s| **s == "boots").count();
        assert_eq!(boots, 2, "{kind}: {:?}", clone_recorded(&history));
    }
}

#[test]
fn a_pause_delays_the_stop_and_nothing_is_lost() {
    let (registry, history) = stoppable_node(10);
    let pause = fault_toml("pause", "on=n1 when=90ms lasts=400ms");
    run_idle_scenario(registry, &format!("{}{pause}", fault_toml("stop", STOP_FAULT_PARAMS)), 1);
    assert_eq!(clone_recorded(&history), ["boots", "ends", "boots"]);
}

// disk_full

async fn disk_filling_node(host: Host, recorder: Recorder<(u64, bool)>) -> std::io::Result<()> {
    let clock = host.clock();
    let start = clock.now();
    let file = host.disk().open("data", OpenMode::CreateIfMissing).await?;
    let other = host.disk().open("other", OpenMode::CreateIfMissing).await?;
    other.append(TOY_CLASS, vec![7; 5_000].into()).await?;
    loop {
        let before = file.len().await?;
        let outcome = file.append(TOY_CLASS, vec![1; 1_000].into()).await;
        let at = clock.now().since(start).as_millis() as u64;
        if let Err(why) = &outcome {
            assert_eq!(why.kind(), std::io::ErrorKind::StorageFull);
            assert_eq!(file.len().await?, before, "a rejected append changed the file");
            // Overwriting in place needs no space, and truncating frees space.
            let rest = other.len().await? - 10;
            other.write_at(TOY_CLASS, vec![(0, vec![8; rest as usize].into())]).await?;
            file.sync(TOY_CLASS).await?;
            other.truncate(rest).await?;
            file.append(TOY_CLASS, vec![2; 10].into()).await?;
            file.truncate(before).await?;
        }
        if host.name() == "n1" {
            recorder.lock().unwrap().push((at, outcome.is_ok()));
        }
        clock.sleep(ms(10)).await;
    }
}

#[test]
fn full_disk_rejects_writes_and_recovers() {
    let (registry, history) = registry_with_shared_state(disk_filling_node);
    let first = fault_toml("disk_full", "on=n1 when=300ms lasts=300ms");
    let second = "on=n1 when=500ms lasts=200ms leaves=3KB";
    let outcome =
        run_idle_scenario(registry, &format!("{first}{}", fault_toml("disk_full", second)), 1);
    let refused: Vec<u64> =
        clone_recorded(&history).into_iter().filter(|(_, ok)| !ok).map(|(at, _)| at).collect();
    assert_eq!(effect_count(&outcome, "disk_full"), refused.len() as u64);
    let first = refused[0];
    let last = refused[refused.len() - 1];
    // The node's times are offset from the load phase by the boot, so compare only their range.
    assert!(refused.len() > 20 && last - first < 410, "{refused:?}");
    assert!(clone_recorded(&history).iter().any(|(at, ok)| *ok && *at > last), "it never recovers");
}

// Clocks.

/// Repeatedly sleeps for 10 ms. The number of sleeps that finish in a given virtual time measures
/// the clock's rate. No sleep may end early by its own clock.
async fn sleeping_node(host: Host, recorder: Recorder<(String, u64, i64)>) -> std::io::Result<()> {
    let clock = host.clock();
    let origin = (clock.now(), clock.wall());
    let mut rings = 0;
    let mut alarm = clock.alarm();
    loop {
        let due = clock.now() + ms(10);
        alarm.set(due);
        alarm.wait().await;
        assert!(clock.now() >= due, "an alarm rang early");
        assert!(clock.now().since(due) < ms(1), "an alarm rang late");
        rings += 1;
        let mono = clock.now().since(origin.0).as_nanos() as i64;
        let wall = clock.wall().0 as i64 - origin.1.0 as i64;
        recorder.lock().unwrap().push((host.name().to_string(), rings, wall - mono));
    }
}

fn run_sleepers(faults: &str, seed: u64) -> (Outcome, u64, u64, Vec<i64>) {
    let (registry, history) = registry_with_shared_state(sleeping_node);
    let outcome = run_idle_scenario(registry, faults, seed);
    let history = clone_recorded(&history);
    let rings = |name: &str| history.iter().filter(|s| s.0 == name).count() as u64;
    let steps = history.iter().filter(|s| s.0 == "n1").map(|s| s.2).collect();
    (outcome, rings("n1"), rings("n2"), steps)
}

#[test]
fn alarms_follow_a_clock_that_drifts() {
    for (direction, fast) in [("fast", true), ("slow", false)] {
        let rest = format!("on=n1 when=0ms lasts=800ms by=40% direction={direction}");
        let (outcome, drifting, reference, _) = run_sleepers(&fault_toml("clock_drift", &rest), 1);
        // Each of the 48 to 112 alarms reads the clock five to nine times, including reads to set
        // its timer.
        let effect_count = effect_count(&outcome, "clock_drift");
        assert!((250..1_200).contains(&effect_count), "{direction}: {effect_count}");
        // A drift of 40% over 800 ms gives 32 more or fewer alarms.
        let difference = drifting as i64 - reference as i64;
        let expected = if fast { 28..=36 } else { -36..=-28 };
        assert!(expected.contains(&difference), "{direction}: {drifting} and {reference} rings");
    }
}

#[test]
fn the_wall_clock_steps_and_steps_back() {
    let rest = "on=n1 when=300ms lasts=300ms by=2s direction=backwards";
    let (outcome, _, _, steps) = run_sleepers(&fault_toml("clock_step", rest), 1);
    let off = steps.iter().filter(|s| **s != 0).count() as u64;
    assert!(steps.iter().all(|s| *s == 0 || *s == -2_000_000_000), "{steps:?}");
    assert_eq!(effect_count(&outcome, "clock_step"), off);
    assert!(off > 20 && steps.last() == Some(&0) && steps.first() == Some(&0), "{steps:?}");
}

// Links and devices.

/// Links with a constant latency, so that a slow round trip is a fault's effect and not the tail of
/// a distribution.
const FIXED_LATENCY_SCENARIO: TestScenario<'_> =
    TestScenario { profile_overrides: &[("link_latency", "p0 60us, p100 60us")], ..IDLE_SCENARIO };

/// Returns the outcome, the longest (round trip, fsync) times, and the last such pair.
fn run_echo_and_fsync(faults: &str, seed: u64) -> (Outcome, (u64, u64), (u64, u64)) {
    let (registry, history) = registry_with_shared_state(echo_and_fsync);
    let outcome = FIXED_LATENCY_SCENARIO.run_expecting_pass(registry, faults, seed);
    let history = clone_recorded(&history);
    let worst =
        (history.iter().map(|s| s.1).max().unwrap(), history.iter().map(|s| s.2).max().unwrap());
    let last = history.last().unwrap();
    (outcome, worst, (last.1, last.2))
}

#[test]
fn slow_link_adds_its_delay_and_recovers() {
    let (_, baseline, _) = run_echo_and_fsync("", 1);
    let rest = "on=n1 when=100ms lasts=500ms adds=30ms";
    for (direction, added) in [("both", 60_000), ("out", 30_000), ("in", 30_000)] {
        let line = fault_toml("link_slow", &format!("{rest} direction={direction}"));
        let (outcome, worst, last) = run_echo_and_fsync(&line, 1);
        assert!(worst.0 >= added && worst.0 < added + 2 * baseline.0, "{direction}: {worst:?}");
        assert!(last.0 < 2 * baseline.0, "{direction}: {last:?}");
        assert!(effect_count(&outcome, "link_slow") > 5, "{direction}");
    }
    let clients = fault_toml("link_slow", &format!("{rest} direction=both others=clients"));
    assert_eq!(run_echo_and_fsync(&clients, 1).1, baseline, "links to clients carry no traffic");
}

#[test]
fn lossy_link_delays_streams_and_recovers() {
    let rest = "on=n2 when=100ms lasts=300ms loss=10%";
    let mut lost = 0;
    let mut baseline = 0;
    for seed in 0..8 {
        let (outcome, worst, last) = run_echo_and_fsync(&fault_toml("link_lossy", rest), seed);
        lost += effect_count(&outcome, "link_lossy");
        baseline = baseline.max(run_echo_and_fsync("", seed).1.0);
        // One loss costs the 200 ms retransmission timeout. A message lost three times would not
        // arrive in time.
        assert!(worst.0 < 10 * baseline || worst.0 >= 200_000, "seed {seed}: {worst:?}");
        assert!(last.0 < 10 * baseline, "seed {seed}: {last:?}");
    }
    assert!(lost > 4 && baseline < 20_000, "{lost} {baseline}");
}

#[test]
fn slow_disk_delays_fsyncs_and_recovers() {
    let rest = "on=n1 when=100ms lasts=500ms factor=50";
    let (outcome, worst, last) = run_echo_and_fsync(&fault_toml("disk_slow", rest), 1);
    let (_, baseline, _) = run_echo_and_fsync("", 1);
    assert!(worst.1 > 5 * baseline.1, "{worst:?} {baseline:?}");
    assert!(last.1 < 3 * baseline.1, "{last:?}");
    assert!(effect_count(&outcome, "disk_slow") > 1);
}

// Plans.

/// The faults of this file together, with random parameters.
const COMBINED_FAULTS_TOML: &str = r#"
stop on=one lasts=10ms..300ms
link_slow on=minority adds=1ms..50ms direction=both|out|in others=nodes|clients|all lasts=10ms..500ms
link_lossy loss=1%..30% lasts=10ms..500ms
disk_slow factor=2..50 lasts=10ms..500ms
disk_full leaves=0B..2KB lasts=10ms..500ms
clock_drift by=0.01%..20% direction=fast|slow lasts=10ms..500ms
clock_step by=1ms..5s direction=forwards|backwards when={event="booted",nth="1..3",after="0ms..20ms"}
"#;

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "slow tier"]
    fn saved_plan_replays_to_the_same_digest(seed in 0u64..10_000) {
        let registry = registry_with_node(tolerant_node);
        let lines = faults_toml("when=0ms..800ms times=1..3", COMBINED_FAULTS_TOML);
        let sampled = run_idle_scenario(registry, &lines, seed);
        let scenario = IDLE_SCENARIO.build(registry, &lines);
        let again = replay_saved_plan(&scenario, registry, (&sampled, seed), 6);
        prop_assert_eq!(&again.fired.iter().map(|f| &f.params).collect::<Vec<_>>(),
            &sampled.fired.iter().map(|f| &f.params).collect::<Vec<_>>());
        prop_assert_eq!(again.digest, sampled.digest);
    }
}
