//! Shared helpers for fault tests: two workloads (one records its clients' retry hints), a registry
//! with one node, small scenarios, runners that assert a pass, and general-purpose test nodes.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use config::doc::{Problem, TomlDoc};
use host::{Addr, DeliveryMode, Host, IoClass, Members, Mono, OpenMode};
use seed::outcome::{Outcome, Verdict};
use seed::plan::Plan;
use seed::registry::{NoParams, Registry, define_node, define_workload};
use seed::run::{Hooks, Options, leak, run_seed};
use seed::scenario::Scenario;
use seed::workload::{Client, ClientFuture, RetryOverrides, Workload, WorkloadRun};

pub const TOY_CLASS: IoClass = IoClass("toy");

pub fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

pub type Recorder<T> = Arc<Mutex<Vec<T>>>;

pub fn clone_recorded<T: Clone>(recorder: &Recorder<T>) -> Vec<T> {
    recorder.lock().unwrap().clone()
}

/// A sample of a client's retry hints: (client number, milliseconds since it started, hints).
pub type RetryOverrideSample = (u64, u64, RetryOverrides);

/// A workload that runs until the scenario ends. If `retry_hint_samples` is set, each client
/// records its retry hints every 10 ms.
#[derive(Clone)]
struct IdleWorkload {
    client_count: u64,
    retry_hint_samples: Option<Recorder<RetryOverrideSample>>,
}

impl Workload for IdleWorkload {
    fn clients(&self) -> u64 {
        self.client_count
    }
    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(self.clone())
    }
}

impl WorkloadRun for IdleWorkload {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            client.record_invocation(0, "nothing", "k", 0);
            client.record_return(0, record::event::OpOutcome::Ok, 1, 0);
            let Some(samples) = &self.retry_hint_samples else {
                return std::future::pending().await;
            };
            let clock = client.host.clock();
            for n in 0..u64::MAX {
                samples.lock().unwrap().push((
                    client.number,
                    n * 10,
                    client.read_retry_overrides(),
                ));
                clock.sleep(ms(10)).await;
            }
        })
    }
    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }
}

thread_local! {
    pub static RETRY_OVERRIDE_SAMPLES: Recorder<RetryOverrideSample> = Recorder::default();
}

/// Returns a registry with the node `run`, both test workloads and all faults.
pub fn registry_with_node<F, R>(run: R) -> &'static Registry
where
    F: Future<Output = std::io::Result<()>> + Send + 'static,
    R: Fn(Host, Members) -> F + Clone + Send + Sync + 'static,
{
    let run = move |host, _: NoParams, members| run(host, members);
    leak(Registry {
        nodes: vec![define_node("toy", "Under test.", &[], &[], |_| Ok(()), run)],
        workloads: vec![
            define_workload("waits", "Never ends.", |_: NoParams| {
                Ok(IdleWorkload { client_count: 1, retry_hint_samples: None })
            }),
            define_workload("watches", "Never ends.", |_: NoParams| {
                Ok(IdleWorkload {
                    client_count: 4,
                    retry_hint_samples: Some(RETRY_OVERRIDE_SAMPLES.with(Arc::clone)),
                })
            }),
        ],
        faults: faults::words(),
        ..Registry::default()
    })
}

/// Like `registry_with_node`, but also passes the node shared state in which to record its
/// observations.
pub fn registry_with_shared_state<S, F, R>(run: R) -> (&'static Registry, S)
where
    S: Clone + Default + Send + Sync + 'static,
    F: Future<Output = std::io::Result<()>> + Send + 'static,
    R: Fn(Host, S) -> F + Clone + Send + Sync + 'static,
{
    let recorder = S::default();
    let node_recorder = recorder.clone();
    (registry_with_node(move |host, _| run(host, node_recorder.clone())), recorder)
}

/// A small scenario: its duration keys as TOML, host count, workload kind and profile overrides.
#[derive(Clone, Copy)]
pub struct TestScenario<'a> {
    pub durations_toml: &'a str,
    pub host_count: u64,
    pub workload_kind: &'a str,
    pub profile_overrides: &'a [(&'a str, &'a str)],
}

pub const RETRY_HINT_SCENARIO: TestScenario<'_> = TestScenario {
    durations_toml: "duration = \"1s\"\nsettle = \"300ms\"",
    host_count: 3,
    workload_kind: "watches",
    profile_overrides: &[],
};
pub const IDLE_SCENARIO: TestScenario<'_> = TestScenario {
    durations_toml: "duration = \"1s\"\nsettle = \"200ms\"",
    workload_kind: "waits",
    ..RETRY_HINT_SCENARIO
};

impl TestScenario<'_> {
    pub fn try_build(
        &self,
        registry: &Registry,
        faults: &str,
    ) -> Result<Arc<Scenario>, Vec<Problem>> {
        let TestScenario {
            durations_toml: times,
            host_count: hosts,
            workload_kind: load,
            profile_overrides,
        } = self;
        let text = format!(
            "title = \"t\"\nprofile = \"p\"\n{times}\n[cluster]\nnode = \"toy\"\nhosts = {hosts}\n\
             [[workload]]\nkind = \"{load}\"\n{faults}"
        );
        let mut doc = TomlDoc::parse("toy.toml", &text, "").unwrap();
        let machine = include_str!("../../../sim/profiles/ssd_lan.toml");
        doc.merge(TomlDoc::parse("ssd_lan.toml", machine, "profile").unwrap());
        for (name, value) in *profile_overrides {
            doc.set(&format!("profile.{name}.value"), value);
        }
        Scenario::read("toy", &doc, registry).map(Arc::new)
    }

    pub fn build(&self, registry: &Registry, faults: &str) -> Arc<Scenario> {
        self.try_build(registry, faults).unwrap_or_else(|p| panic!("{p:?}"))
    }

    /// Runs the node under `faults` and asserts that the run passes.
    pub fn run_expecting_pass(
        &self,
        registry: &'static Registry,
        faults: &str,
        seed: u64,
    ) -> Outcome {
        run_expecting_pass(&self.build(registry, faults), registry, &Options::seed(seed))
    }
}

pub fn run_expecting_pass(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    options: &Options,
) -> Outcome {
    let outcome = run_seed(scenario, registry, options, Hooks::default()).unwrap();
    assert_eq!(outcome.verdict, Verdict::Pass, "{:?}", outcome.violations);
    outcome
}

pub fn run_retry_hint_scenario(registry: &'static Registry, faults: &str, seed: u64) -> Outcome {
    RETRY_HINT_SCENARIO.run_expecting_pass(registry, faults, seed)
}

/// Replays a run from its saved plan, which must have at least `min_entries` entries.
pub fn replay_saved_plan(
    scenario: &Arc<Scenario>,
    registry: &'static Registry,
    (original, seed): (&Outcome, u64),
    min_entries: usize,
) -> Outcome {
    let text = original.plan().to_toml();
    let plan = Plan::parse("kept.toml", &text, registry, 3).unwrap_or_else(|p| panic!("{p:?}"));
    assert!(plan.exact.len() >= min_entries, "{text}");
    run_seed(
        scenario,
        registry,
        &Options { plan: Some(plan), ..Options::seed(seed) },
        Hooks::default(),
    )
    .unwrap()
}

pub fn effect_count(outcome: &Outcome, kind: &str) -> u64 {
    outcome.faults.iter().find(|f| f.kind == kind).map_or(0, |f| f.effects)
}

/// Returns the TOML of one `[[fault]]`. `rest` has the form `KEY=VALUE KEY=VALUE`.
pub fn fault_toml(kind: &str, rest: &str) -> String {
    let line = |word: &str| {
        let (key, value) = word.split_once('=').expect("a key and a value");
        let quote = if value.starts_with('{') { "" } else { "\"" };
        format!("{key} = {quote}{value}{quote}\n")
    };
    let rest: String = rest.split_whitespace().map(line).collect();
    format!("[[fault]]\nkind = \"{kind}\"\n{rest}")
}

/// Returns one `[[fault]]` per line of `lines`, each of the form `KIND KEY=VALUE ...`. `common`
/// supplies defaults for keys that a line omits.
pub fn faults_toml(common: &str, lines: &str) -> String {
    let one = |line: &str| {
        let (kind, rest) = line.split_once(' ').unwrap_or((line, ""));
        let is_omitted = |word: &&str| !rest.contains(&word[..=word.find('=').expect("a key")]);
        let others: Vec<&str> = common.split_whitespace().filter(is_omitted).collect();
        fault_toml(kind, &format!("{rest} {}", others.join(" ")))
    };
    lines.trim().lines().map(one).collect()
}

/// One iteration of `echo_and_fsync` on n1: (start time, round-trip time to n2, append and fsync
/// time), in microseconds.
pub type IterationTiming = (u64, u64, u64);

pub async fn echo_and_fsync(host: Host, timings: Recorder<IterationTiming>) -> std::io::Result<()> {
    let net = host.net();
    let clock = host.clock();
    if host.name() == "n2" {
        let listener = net.listen(&Addr("n2:1".into())).await?;
        loop {
            let (mut tx, mut rx) = listener.accept().await?.split();
            while let Ok(Some(frame)) = rx.recv().await {
                tx.send(TOY_CLASS, frame).await?;
            }
        }
    }
    if host.name() == "n1" {
        clock.sleep(ms(20)).await;
        let conn = net.dial(&Addr("n2:1".into()), ms(5_000), DeliveryMode::Stream).await?;
        let (mut tx, mut rx) = conn.split();
        let file = host.disk().open("data", OpenMode::Fresh).await?;
        let started = clock.now();
        loop {
            let start = clock.now();
            tx.send(TOY_CLASS, vec![0; 100].into()).await?;
            rx.recv().await?;
            let answered = clock.now();
            file.append(TOY_CLASS, vec![0; 100].into()).await?;
            file.sync(TOY_CLASS).await?;
            let elapsed = |a: Mono, b: Mono| b.since(a).as_micros() as u64;
            let timing =
                (elapsed(started, start), elapsed(start, answered), elapsed(answered, clock.now()));
            timings.lock().unwrap().push(timing);
            clock.sleep(ms(5)).await;
        }
    }
    std::future::pending().await
}

/// A node that uses the network, disk and clocks, and tolerates network, write and fsync errors.
pub async fn tolerant_node(host: Host, members: Members) -> std::io::Result<()> {
    let me = host.name().to_string();
    let server = host.clone();
    drop(host.thread("serve").spawn("serve", async move {
        let Ok(listener) = server.net().listen(&Addr(format!("{}:1", server.name()))).await else {
            return;
        };
        while let Ok(conn) = listener.accept().await {
            let (mut tx, mut rx) = conn.split();
            drop(server.thread("serve").spawn("answer", async move {
                while let Ok(Some(frame)) = rx.recv().await {
                    let _ = tx.send(TOY_CLASS, frame).await;
                }
            }));
        }
    }));
    let client = host.clone();
    drop(host.thread("ask").spawn("ask", async move {
        let clock = client.clock();
        let disk = client.disk();
        for peer in members.all.iter().map(|m| m.name.clone()).cycle() {
            clock.sleep(ms(3)).await;
            let file = disk.open("data", OpenMode::CreateIfMissing).await.unwrap();
            let stamp = [clock.wall().0.to_le_bytes(), clock.now().0.to_le_bytes()].concat();
            if file.append(TOY_CLASS, stamp.into()).await.is_ok() {
                let _ = file.sync(TOY_CLASS).await;
            }
            drop(disk.open("new", OpenMode::Fresh).await.unwrap());
            disk.rename("new", "old").await.unwrap();
            disk.sync_dir().await.unwrap();
            if peer == me {
                continue;
            }
            let at = Addr(format!("{peer}:1"));
            let Ok(conn) = client.net().dial(&at, ms(50), DeliveryMode::Stream).await else {
                continue;
            };
            let (mut tx, mut rx) = conn.split();
            let _ = tx.send(TOY_CLASS, vec![0; 64].into()).await;
            let _ = clock.timeout(ms(50), rx.recv()).await;
        }
    }));
    host.stopping().await;
    host.clock().sleep(ms(5)).await;
    Ok(())
}
