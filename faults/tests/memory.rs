//! Tests of memory limits and garbage collectors, with nodes that declare their allocations. They
//! cover the effect of stop-the-world pauses on heartbeats and work, failed allocations, OOM kills,
//! and their interaction with faults.

use std::any::Any;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Host, Mono, Work};
use proptest::prelude::*;
use record::event::KernelEvent;
use seed::history::Trace;
use seed::observe::{ObservedActivity, Observer, RunObservers};
use seed::outcome::{Outcome, RunTraceLine};
use seed::registry::Registry;
use seed::run::{Hooks, Options, run_seed};

use crate::bench::{
    RETRY_HINT_SCENARIO, Recorder, TestScenario, clone_recorded, fault_toml, faults_toml, ms,
    registry_with_node, registry_with_shared_state, replay_saved_plan, run_expecting_pass,
};

const MB: u64 = 1_000_000;

/// A small machine under .NET: a full collection is due at 50 MB, and takes 2 ms for each million
/// bytes of large objects.
const DOTNET_PROFILE: &[(&str, &str)] = &[
    ("memory_collector", "dotnet_server"),
    ("memory_limit", "200MB"),
    ("memory_heap_limit", "100MB"),
    ("memory_object_max", "60MB"),
    ("memory_large_object", "85kB"),
    ("memory_collect_at", "50%"),
    ("memory_pause_base", "1ms"),
    ("memory_pause_per_large_mb", "4ms"),
    ("cost.toy.base", "20ms"),
];

fn scenario_with_overrides<'a>(profile_overrides: &'a [(&'a str, &'a str)]) -> TestScenario<'a> {
    TestScenario {
        durations_toml: "duration = \"2s\"\nsettle = \"300ms\"",
        profile_overrides,
        ..RETRY_HINT_SCENARIO
    }
}

fn run_traced(
    registry: &'static Registry,
    constants: &[(&str, &str)],
    faults: &str,
    seed: u64,
) -> Outcome {
    let options = Options { trace: Trace::Full, ..Options::seed(seed) };
    run_expecting_pass(
        &scenario_with_overrides(constants).build(registry, faults),
        registry,
        &options,
    )
}

/// The collections and OOM kills of a run. Unlike the trace's text, they have exact sizes.
#[derive(Default)]
struct MemoryEvents(Vec<KernelEvent>);

impl Observer for MemoryEvents {
    fn begin(&mut self, _hosts: &[&str], _nodes: usize) {}

    fn see(&mut self, _at_ns: u64, activity: &ObservedActivity<'_>) {
        if let ObservedActivity::Event { event, .. } = activity
            && let Some(event @ (KernelEvent::Collected { .. } | KernelEvent::OutOfMemory { .. })) =
                (*event as &dyn Any).downcast_ref()
        {
            self.0.push(event.clone());
        }
    }
}

/// Runs seed 1 and returns its collections and OOM kills.
fn run_for_gc_and_oom_events(
    registry: &'static Registry,
    constants: &[(&str, &str)],
    faults: &str,
) -> Vec<KernelEvent> {
    let events = Arc::new(Mutex::new(MemoryEvents::default()));
    let observers = RunObservers { observer: Some(events.clone()), ..RunObservers::default() };
    let scenario = scenario_with_overrides(constants).build(registry, faults);
    run_seed(&scenario, registry, &Options::seed(1), Hooks::observed(observers)).unwrap();
    std::mem::take(&mut events.lock().unwrap().0)
}

/// Returns the bytes that the server's collection number `index` freed, and those it left live.
fn gc_freed_and_live_bytes(faults: &str, index: usize) -> (u64, u64) {
    let (registry, _) = registry_with_shared_state(|host, samples| {
        allocating_server(host, BufferStrategy::FreshPerRequest, samples)
    });
    match &run_for_gc_and_oom_events(registry, DOTNET_PROFILE, faults)[index] {
        KernelEvent::Collected { garbage, live, .. } => (*garbage, *live),
        other => panic!("not a collection: {other:?}"),
    }
}

fn matching_trace_lines<'a>(outcome: &'a Outcome, host: &str, word: &str) -> Vec<&'a RunTraceLine> {
    outcome.trace.iter().filter(|line| line.host == host && line.word == word).collect()
}

/// Records of (host, activity, value). The value is a duration in microseconds, or a memory size in
/// bytes.
type Samples = Recorder<(String, &'static str, u64)>;

fn record_duration(samples: &Samples, host: &Host, what: &'static str, from: Mono) {
    let elapsed = host.clock().now().since(from).as_micros() as u64;
    samples.lock().unwrap().push((host.name().to_string(), what, elapsed));
}

fn sample_values(samples: &Samples, host: &str, what: &str) -> Vec<u64> {
    let of = clone_recorded(samples).into_iter().filter(|s| s.0 == host && s.1 == what);
    of.map(|s| s.2).collect()
}

/// Spawns two threads: a heartbeat every 5 ms, and a worker that repeatedly runs 20 ms jobs.
fn spawn_background_tasks(host: &Host, samples: &Samples) {
    let own = host.clone();
    let task_samples = samples.clone();
    drop(host.thread("heart").spawn("beats", async move {
        loop {
            let from = own.clock().now();
            own.clock().sleep(ms(5)).await;
            record_duration(&task_samples, &own, "beat", from);
        }
    }));
    let own = host.clone();
    let task_samples = samples.clone();
    let thread = host.thread("worker");
    drop(host.thread("worker").spawn("works", async move {
        loop {
            let from = own.clock().now();
            thread.run_job(Work { kind: "toy", bytes: 0 }, || ()).await;
            record_duration(&task_samples, &own, "work", from);
            own.clock().sleep(ms(1)).await;
        }
    }));
}

/// How a node handles its buffers of a million bytes.
#[derive(Clone, Copy, PartialEq)]
enum BufferStrategy {
    /// A new one for every request.
    FreshPerRequest,
    /// The same one for all.
    OneReusedBuffer,
    /// A new one for every request, with a forced collection after every tenth.
    FreshWithForcedGc,
}

/// n1 serves a request every 5 ms. All hosts run the heartbeat and the worker.
async fn allocating_server(
    host: Host,
    buffers: BufferStrategy,
    samples: Samples,
) -> std::io::Result<()> {
    spawn_background_tasks(&host, &samples);
    let memory = host.memory();
    let _pool = memory.reserve("pool", MB)?;
    for n in 1.. {
        host.clock().sleep(ms(5)).await;
        if host.name() != "n1" {
            continue;
        }
        if buffers != BufferStrategy::OneReusedBuffer {
            memory.allocate_transient("request", MB)?;
        }
        if buffers == BufferStrategy::FreshWithForcedGc && n % 10 == 0 {
            memory.collect().await;
        }
        samples.lock().unwrap().push(("n1".into(), "held", memory.used()));
    }
    Ok(())
}

fn run_allocating_server(buffers: BufferStrategy, faults: &str) -> (Outcome, Samples) {
    let (registry, samples) =
        registry_with_shared_state(move |host, samples| allocating_server(host, buffers, samples));
    (run_traced(registry, DOTNET_PROFILE, faults, 1), samples)
}

#[test]
fn a_collection_stops_every_thread_of_its_host_and_of_no_other() {
    let (outcome, samples) = run_allocating_server(BufferStrategy::FreshPerRequest, "");
    let collections = matching_trace_lines(&outcome, "n1", "collected");
    assert!(collections.len() >= 3, "{collections:?}");
    // 45 MB of garbage is freed. The 1 MB pool and the runtime's 4 MB remain.
    let expected = "took 185.000 ms, 45 MB freed, 5 MB live";
    assert!(collections[0].text.contains(expected), "{}", collections[0].text);
    assert_eq!(gc_freed_and_live_bytes("", 0), (45 * MB, 5 * MB));
    // A clock may be off by 50 parts per million.
    let late = |spans: Vec<u64>| spans.iter().filter(|us| **us > 184_980).count();
    assert_eq!(late(sample_values(&samples, "n1", "beat")), collections.len());
    let work_times = sample_values(&samples, "n1", "work");
    // A job in progress keeps its progress and takes longer by the pause. If the worker is idle
    // when the pause starts, no job is prolonged.
    let plain = 19_990..=20_010;
    let longer = 204_980..=205_010;
    assert!(
        work_times.iter().all(|us| plain.contains(us) || longer.contains(us)),
        "{work_times:?}"
    );
    assert!((1..=collections.len()).contains(&late(work_times)));
    assert!(sample_values(&samples, "n2", "beat").iter().all(|us| *us < 6_000));
    assert!(sample_values(&samples, "n2", "work").iter().all(|us| *us < 21_000));
    assert!(matching_trace_lines(&outcome, "n2", "collected").is_empty());
}

#[test]
fn pooled_buffers_leave_nothing_to_collect_and_early_collections_are_short() {
    let (_, fresh_samples) = run_allocating_server(BufferStrategy::FreshPerRequest, "");
    let (pooled, pooled_samples) = run_allocating_server(BufferStrategy::OneReusedBuffer, "");
    assert!(matching_trace_lines(&pooled, "n1", "collected").is_empty());
    let max =
        |samples: &Samples, what| sample_values(samples, "n1", what).into_iter().max().unwrap();
    assert_eq!(max(&pooled_samples, "held"), 5 * MB);
    assert!(max(&pooled_samples, "beat") < 6_000);
    let (often, collected_samples) = run_allocating_server(BufferStrategy::FreshWithForcedGc, "");
    assert!(matching_trace_lines(&often, "n1", "collected").len() > 10);
    assert!(max(&collected_samples, "held") <= 15 * MB && max(&fresh_samples, "held") > 45 * MB);
    assert!(max(&collected_samples, "beat") < 60_000 && max(&fresh_samples, "beat") > 185_000);
}

/// Finds a collection on n1 during the load phase of a run without faults. Returns its index, its
/// end time (ns), and the time 85 ms before its end, in milliseconds since the load phase began at
/// 1 s.
fn find_gc_under_load() -> (usize, u64, u64) {
    let (plain, _) = run_allocating_server(BufferStrategy::FreshPerRequest, "");
    let ends: Vec<u64> =
        matching_trace_lines(&plain, "n1", "collected").iter().map(|line| line.at).collect();
    let which = ends.iter().position(|at| *at > 1_200_000_000).expect("a collection");
    (which, ends[which], ends[which] / 1_000_000 - 1_000 - 85)
}

#[test]
fn a_pause_in_the_middle_of_a_collection_prolongs_it() {
    let (which, end, at) = find_gc_under_load();
    let pause = fault_toml("pause", &format!("on=n1 when={at}ms lasts=300ms"));
    let (paused, samples) = run_allocating_server(BufferStrategy::FreshPerRequest, &pause);
    let again = matching_trace_lines(&paused, "n1", "collected")[which];
    // The executor's clock ticks a little with every poll.
    assert!((again.at - end).abs_diff(300_000_000) < 10_000, "{} after {end}", again.at);
    assert!(again.text.contains("took 185.000 ms"), "{}", again.text);
    let beats = sample_values(&samples, "n1", "beat");
    assert!(beats.iter().any(|us| (484_990..492_000).contains(us)), "{beats:?}");
    // The timeline marks n1 as already paused when the fault starts, and n2 as running.
    let fault_event = paused.trace.iter().find(|line| line.word == "fault").expect("a fault");
    assert_eq!(fault_event.marks, ['~', '.', '.']);
}

#[test]
fn crash_during_a_collection_does_not_affect_the_next_boot() {
    let (which, _, at) = find_gc_under_load();
    for kind in ["crash", "power_loss"] {
        let rest = format!("on=n1 when={at}ms lasts=20ms");
        let (crashed, samples) =
            run_allocating_server(BufferStrategy::FreshPerRequest, &fault_toml(kind, &rest));
        let after = matching_trace_lines(&crashed, "n1", "collected");
        let next = after[which];
        assert!(next.at > (at + 1_000 + 200) * 1_000_000, "{kind}: {after:?}");
        assert_eq!(gc_freed_and_live_bytes(&fault_toml(kind, &rest), which).0, 45 * MB, "{kind}");
        let work_times = sample_values(&samples, "n1", "work");
        assert!(
            work_times.iter().filter(|us| **us < 21_000).count() > 20,
            "{kind}: {work_times:?}"
        );
    }
}

#[test]
fn oversized_allocation_fails_and_the_node_continues() {
    let node = |host: Host, samples: Samples| async move {
        let memory = host.memory();
        let refused = |outcome: std::io::Result<host::Reservation>| {
            outcome.err().map(|why| why.kind()) == Some(ErrorKind::OutOfMemory)
        };
        assert!(refused(memory.reserve("image", 61 * MB)), "exceeds the object size limit");
        let mut table = memory.reserve("table", 50 * MB)?;
        assert!(refused(memory.reserve("image", 50 * MB)), "exceeds the heap limit");
        assert!(table.resize(120 * MB).is_err() && table.bytes() == 50 * MB);
        table.resize(10 * MB)?;
        drop(memory.reserve("image", 50 * MB)?);
        samples.lock().unwrap().push((host.name().into(), "done", memory.used()));
        std::future::pending::<()>().await;
        Ok(())
    };
    let (registry, samples) = registry_with_shared_state(node);
    let outcome = run_traced(registry, DOTNET_PROFILE, "", 1);
    assert_eq!(sample_values(&samples, "n1", "done"), [64 * MB]);
    assert!(matching_trace_lines(&outcome, "n1", "out_of_memory").is_empty());
}

#[test]
fn node_that_exits_on_a_failed_allocation_is_restarted() {
    let node = |host: Host, _| async move {
        let mut table = host.memory().reserve("table", MB)?;
        for n in 2.. {
            host.clock().sleep(ms(10)).await;
            table.resize(n * MB)?;
        }
        Ok(())
    };
    let mut constants = DOTNET_PROFILE.to_vec();
    constants.push(("memory_heap_limit", "20MB"));
    let outcome = run_traced(registry_with_node(node), &constants, "", 1);
    let boots = matching_trace_lines(&outcome, "n1", "booted");
    let ends = matching_trace_lines(&outcome, "n1", "exited");
    assert!(boots.len() >= 2 && ends.len() >= 2, "{boots:?} {ends:?}");
    assert!(ends[0].text.contains("memory allocation of"), "{}", ends[0].text);
}

/// Grows by 1 MB every 10 ms, and records how far it gets after an allocation fails.
async fn growing_node(host: Host, samples: Samples) -> std::io::Result<()> {
    struct DropRecorder(Samples);
    impl Drop for DropRecorder {
        fn drop(&mut self) {
            self.0.lock().unwrap().push(("n1".into(), "dropped", 0));
        }
    }
    let clock = host.clock();
    let guard = DropRecorder(samples.clone());
    drop(host.thread("other").spawn("bystander", async move {
        let _guard = guard;
        loop {
            clock.sleep(ms(5)).await;
        }
    }));
    let mut table = host.memory().reserve("table", MB)?;
    loop {
        host.clock().sleep(ms(10)).await;
        if host.name() == "n1" && table.resize(table.bytes() + MB).is_err() {
            samples.lock().unwrap().push(("n1".into(), "still uses", host.memory().used()));
            let _ = host.disk().open("late", host::OpenMode::Fresh).await;
            samples.lock().unwrap().push(("n1".into(), "lives on", 0));
        }
    }
}

#[test]
fn process_over_its_limit_is_killed_and_restarted_after_a_second() {
    let limits: [(&str, &[(&str, &str)]); 3] = [
        ("none", &[("memory_limit", "30MB")]),
        ("v8", &[("memory_collector", "v8"), ("memory_heap_limit", "30MB")]),
        // The heap limit is above the container's limit.
        ("dotnet_server", &[("memory_collector", "dotnet_server"), ("memory_limit", "30MB")]),
    ];
    for (name, constants) in limits {
        let (registry, samples) = registry_with_shared_state(growing_node);
        let outcome = run_traced(registry, constants, "", 1);
        let ended = matching_trace_lines(&outcome, "n1", "out_of_memory");
        let boots = matching_trace_lines(&outcome, "n1", "booted");
        assert!(ended.len() >= 2 && boots.len() >= 2, "{name}: {ended:?}");
        assert!(ended[0].text.contains("out of memory at 31 MB"), "{name}: {}", ended[0].text);
        let exact =
            run_for_gc_and_oom_events(registry_with_shared_state(growing_node).0, constants, "");
        let first_kill =
            exact.iter().find(|event| matches!(event, KernelEvent::OutOfMemory { .. }));
        assert_eq!(first_kill, Some(&KernelEvent::OutOfMemory { held: 31 * MB }), "{name}");
        assert_eq!(ended[0].marks[0], '#', "{name}");
        let down = boots[1].at - ended[0].at;
        assert!(down.abs_diff(1_000_000_000) < 10_000, "{name}: {down}");
        assert_eq!(sample_values(&samples, "n1", "still uses").first(), Some(&0), "{name}");
        assert_eq!(sample_values(&samples, "n1", "lives on"), [0; 0], "{name}");
        assert!(sample_values(&samples, "n1", "dropped").len() >= ended.len(), "{name}");
        assert!(matching_trace_lines(&outcome, "n2", "out_of_memory").is_empty(), "{name}");
    }
}

const STORM_FAULT_LINES: &str = r#"
pause when=0ms..1800ms lasts=1ms..400ms times=1..5
crash when=0ms..1800ms lasts=1ms..300ms times=1..3
cpu_steal when=0ms..1500ms lasts=10ms..400ms times=1..3
"#;

/// Retains some of its allocations, so that its process is occasionally killed.
async fn leaking_node(host: Host) -> std::io::Result<()> {
    spawn_background_tasks(&host, &Samples::default());
    let memory = host.memory();
    let mut rng = host.rng("hoard", 0);
    let mut kept = Vec::new();
    loop {
        host.clock().sleep(Duration::from_micros(rng.between(100, 9_000))).await;
        let bytes = rng.between(10, 3 * MB);
        match rng.below(8) {
            0..4 => memory.allocate_transient("request", bytes)?,
            4..6 => kept.push(memory.reserve("table", bytes)?),
            6 => drop(kept.pop()),
            _ => memory.collect().await,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 6, ..ProptestConfig::default() })]

    #[test]
    fn memory_model_is_deterministic_and_replays(
        seed in 0u64..1_000_000, v8 in any::<bool>(),
    ) {
        let registry = registry_with_node(|host, _| leaking_node(host));
        let mut constants = DOTNET_PROFILE.to_vec();
        constants.push(("memory_young", "2MB"));
        constants.push(("memory_young_pause", "700us"));
        constants.push(("memory_heap_limit", "30MB"));
        if v8 {
            constants.push(("memory_collector", "v8"));
        }
        let scenario = scenario_with_overrides(&constants).build(registry, &faults_toml("", STORM_FAULT_LINES));
        let sampled = run_expecting_pass(&scenario, registry, &Options::seed(seed));
        let again = run_seed(&scenario, registry, &Options::seed(seed), Hooks::default()).unwrap();
        prop_assert_eq!(&again.digest, &sampled.digest);
        let replayed = replay_saved_plan(&scenario, registry, (&sampled, seed), 1);
        prop_assert_eq!(replayed.digest, sampled.digest);
    }
}
