//! Tests of CPU and clock faults. The test nodes are unaware of the faults and record only what
//! they observe.

use host::{Addr, DeliveryMode, Host};
use seed::outcome::Outcome;

use crate::bench::{
    Recorder, TOY_CLASS, clone_recorded, effect_count, fault_toml, ms, registry_with_node,
    registry_with_shared_state, run_retry_hint_scenario,
};

/// One wake-up, in nanoseconds: the deadline, the monotonic clock's reading, and the wall clock
/// minus the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Wakeup {
    deadline_ns: u64,
    monotonic_ns: u64,
    wall_offset_ns: i64,
}

/// Repeatedly sleeps for 7 ms and records each wake-up.
async fn sleeping_node(host: Host, recorder: Recorder<(String, Wakeup)>) -> std::io::Result<()> {
    let clock = host.clock();
    let mut last = clock.now();
    loop {
        let due = clock.now() + ms(7);
        clock.sleep_until(due).await;
        let now = clock.now();
        let wall = clock.wall();
        assert!(now >= due, "a sleep ended early on its own clock");
        assert!(now >= last, "the monotonic clock went back");
        last = now;
        let wall_offset_ns = wall.0 as i64 - now.0 as i64;
        let woke = Wakeup { deadline_ns: due.0, monotonic_ns: now.0, wall_offset_ns };
        recorder.lock().unwrap().push((host.name().to_string(), woke));
    }
}

fn run_sleeping_nodes(faults: &str, seed: u64) -> (Outcome, [Vec<Wakeup>; 2]) {
    let (registry, recorder) = registry_with_shared_state(sleeping_node);
    let outcome = run_retry_hint_scenario(registry, faults, seed);
    let of = |name: &str| {
        clone_recorded(&recorder).into_iter().filter(|w| w.0 == name).map(|w| w.1).collect()
    };
    (outcome, ["n1", "n2"].map(of))
}

fn wakeup_delays_us(wakes: &[Wakeup]) -> Vec<u64> {
    wakes.iter().map(|w| (w.monotonic_ns - w.deadline_ns) / 1_000).collect()
}

#[test]
fn cpu_steal_delays_threads_by_quanta() {
    let rest = "on=n1 when=100ms lasts=800ms share=50% quantum=4ms";
    let mut late = 0;
    let mut all = 0;
    for seed in 0..6 {
        let (outcome, [affected, unaffected]) =
            run_sleeping_nodes(&fault_toml("cpu_steal", rest), seed);
        let us = wakeup_delays_us(&affected);
        late += us.iter().filter(|us| **us > 100).count();
        all += us.len();
        assert!(wakeup_delays_us(&unaffected).iter().all(|us| *us < 100), "{unaffected:?}");
        assert!(effect_count(&outcome, "cpu_steal") > 10);
        assert_eq!(us.last().map(|us| *us < 100), Some(true), "the fault did not end");
    }
    // The fault covers a third of the run and delays half of the wake-ups in it.
    assert!((10..25).contains(&(late * 100 / all)), "{late} of {all}");
}

#[test]
fn timers_are_late_by_at_most_the_limit() {
    let rest = "on=n1 when=100ms lasts=500ms by=3ms";
    let (outcome, [affected, unaffected]) = run_sleeping_nodes(&fault_toml("timers_late", rest), 1);
    let us = wakeup_delays_us(&affected);
    assert!(us.iter().all(|us| *us <= 3_010) && us.iter().any(|us| *us > 1_500), "{us:?}");
    assert!(wakeup_delays_us(&unaffected).iter().all(|us| *us < 100));
    assert!(effect_count(&outcome, "timers_late") > 20);
    assert!(us[us.len() - 20..].iter().all(|us| *us < 100), "the fault did not end");
}

#[test]
fn coarse_clock_reads_multiples_of_its_step() {
    let rest = "on=n1 when=100ms lasts=500ms step=15ms";
    let (outcome, [affected, unaffected]) =
        run_sleeping_nodes(&fault_toml("clock_coarse", rest), 1);
    let coarse =
        |wakes: &[Wakeup]| wakes.iter().filter(|w| w.monotonic_ns % 15_000_000 == 0).count();
    assert!((30..=36).contains(&coarse(&affected)), "{}", coarse(&affected));
    assert_eq!(coarse(&unaffected), 0);
    // A sleeping task must not be polled repeatedly until the coarse clock reaches its deadline.
    let polls = outcome.polls;
    let (baseline, _) = run_sleeping_nodes("", 1);
    assert!(polls < baseline.polls, "{polls} and {}", baseline.polls);
    assert!(effect_count(&outcome, "clock_coarse") > 60);
}

#[test]
fn strobed_wall_clock_alternates_and_ends_without_offset() {
    let rest = "on=n1 when=100ms lasts=515ms by=2s period=10ms";
    let (outcome, [affected, unaffected]) =
        run_sleeping_nodes(&fault_toml("clock_strobe", rest), 1);
    let first = affected[0].wall_offset_ns;
    let off: Vec<bool> = affected.iter().map(|w| w.wall_offset_ns != first).collect();
    assert!(
        affected
            .iter()
            .all(|w| w.wall_offset_ns == first || w.wall_offset_ns == first + 2_000_000_000)
    );
    let changes = off.windows(2).filter(|pair| pair[0] != pair[1]).count();
    assert!(changes > 20 && off.last() == Some(&false), "{off:?}");
    assert!(unaffected.iter().all(|w| w.wall_offset_ns == unaffected[0].wall_offset_ns));
    let read = off.iter().filter(|off| **off).count() as u64;
    assert_eq!(effect_count(&outcome, "clock_strobe"), read);
}

/// n2 sends a message to n1 every 10 ms. n1 records each message's index and its own clock, in
/// milliseconds since boot.
async fn record_arrivals(host: Host, recorder: Recorder<(u64, u64)>) -> std::io::Result<()> {
    let clock = host.clock();
    let started = clock.now();
    if host.name() == "n1" {
        let listener = host.net().listen(&Addr("n1:1".into())).await?;
        let (_tx, mut rx) = listener.accept().await?.split();
        for n in 0.. {
            rx.recv().await?;
            recorder.lock().unwrap().push((n, clock.now().since(started).as_millis() as u64));
        }
    }
    if host.name() == "n2" {
        clock.sleep(ms(50)).await;
        let conn = host.net().dial(&Addr("n1:1".into()), ms(500), DeliveryMode::Stream).await?;
        let (mut tx, _rx) = conn.split();
        loop {
            tx.send(TOY_CLASS, vec![1; 8].into()).await?;
            clock.sleep(ms(10)).await;
        }
    }
    std::future::pending().await
}

#[test]
fn suspended_clock_loses_the_suspended_time() {
    for process in ["runs", "stops"] {
        let (registry, recorder) = registry_with_shared_state(record_arrivals);
        let rest = format!("on=n1 when=100ms lasts=400ms process={process}");
        let outcome = run_retry_hint_scenario(registry, &fault_toml("clock_suspended", &rest), 1);
        let all = clone_recorded(&recorder);
        let (frames, clock_ms) = *all.last().unwrap();
        // Messages are sent every 10 ms by n2's clock, which is unaffected.
        let lost_ms = (frames * 10) as i64 - clock_ms as i64;
        assert!((300..=410).contains(&lost_ms), "{process}: {lost_ms}");
        let unchanged = all.windows(2).filter(|w| w[0].1 == w[1].1).count();
        assert!(unchanged >= 38, "{process}: only {unchanged} consecutive readings were equal");
        // A paused process does not read the clock. Its only effect is the one delayed task.
        let min = if process == "runs" { 38 } else { 1 };
        assert!(effect_count(&outcome, "clock_suspended") >= min, "{process}");
    }
}

#[test]
fn suspended_host_wakes_late_and_its_clock_counts_the_time() {
    let rest = "on=n1 when=100ms lasts=400ms";
    let (outcome, [affected, unaffected]) = run_sleeping_nodes(&fault_toml("suspend", rest), 1);
    let fewer = unaffected.len() - affected.len();
    assert!((54..=60).contains(&fewer), "expected about 57 fewer wake-ups in 400 ms, got {fewer}");
    let us = wakeup_delays_us(&affected);
    let late: Vec<u64> = us.iter().copied().filter(|us| *us > 100).collect();
    // The rest of the interrupted sleep runs after the suspension.
    assert!(matches!(late[..], [399_900..=400_100]), "{late:?}");
    assert!(
        affected.iter().all(|w| w.wall_offset_ns == affected[0].wall_offset_ns),
        "the wall clock must keep running too"
    );
    assert!(effect_count(&outcome, "suspend") > 0);
}

#[test]
fn clock_faults_have_no_effect_if_the_clock_is_unused() {
    for kind in ["clock_drift", "clock_step", "clock_strobe", "clock_suspended"] {
        let registry = registry_with_node(|_, _| std::future::pending());
        let rest = "on=n1 when=100ms lasts=400ms";
        let outcome = run_retry_hint_scenario(registry, &fault_toml(kind, rest), 1);
        assert_eq!(effect_count(&outcome, kind), 0, "{kind}");
        assert!(outcome.faults.iter().any(|f| f.fired == 1), "{kind} never began");
    }
}

#[test]
fn sleep_resumes_with_its_remaining_time_after_a_clock_suspension() {
    let rest = "on=n1 when=100ms lasts=400ms process=runs";
    let (_, [affected, unaffected]) = run_sleeping_nodes(&fault_toml("clock_suspended", rest), 1);
    let fewer = unaffected.len() - affected.len();
    assert!((54..=60).contains(&fewer), "expected about 57 fewer wake-ups in 400 ms, got {fewer}");
    assert!(wakeup_delays_us(&affected).iter().all(|us| *us < 100), "late on its own clock");
}
