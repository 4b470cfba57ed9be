//! Runs the jobs on Wavetank as ordinary scenarios. The cost includes hosts with the `ssd_lan`
//! profile (threads, clocks, disks and links), a thread per seed, the run's phases, the digest, and
//! a check that observes every put. The crash is a planned fault in the scenario.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use host::{Addr, Class, Conn, Host, Listener, Members, Receiver, Sender, Style, Thread};
use kernel::check::{Check, Fact, Finding, View};
use kernel::event::{ClientEvent, OpOutcome};
use kernel::library::Library;
use kernel::registry::{CheckWord, NoParams, PropertyKind, Registry, node, workload};
use kernel::run::{Options, leak, run};
use kernel::workload::{Client, ClientFuture, Load, Workload};

use crate::Run;
use crate::jobs::{CRASH, Job, Line, Machine};

/// The number of operations that the current run's client has completed. It is a static because a
/// workload's constructor is a plain function, which cannot capture state.
static DONE: std::sync::LazyLock<Arc<AtomicU64>> = std::sync::LazyLock::new(Arc::default);
const JOBS: [Job; 5] = [Job::Timers, Job::RoundTrips, Job::IdleTasks, Job::Nothing, Job::Pair];

#[derive(Clone)]
struct Wavetank(Arc<(Host, Thread)>);

impl Wavetank {
    fn of(host: Host) -> Wavetank {
        let thread = host.thread("main");
        Wavetank(Arc::new((host, thread)))
    }
}

impl Machine for Wavetank {
    type Line = (Sender, Receiver);
    type Door = Listener;

    async fn sleep(&self, span: Duration) {
        self.0.0.clock().sleep(span).await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.1.spawn("task", task);
    }

    async fn listen(&self) -> Listener {
        let host = &self.0.0;
        host.net().listen(&Addr(format!("{}:1", host.name()))).await.expect("the port is free")
    }

    async fn accept(door: &Listener) -> Option<Self::Line> {
        door.accept().await.ok().map(Conn::split)
    }

    async fn dial(&self, node: usize) -> Option<Self::Line> {
        let addr = Addr(format!("n{}:1", node + 1));
        let within = Duration::from_secs(1);
        self.0.0.net().dial(&addr, within, Style::Stream).await.ok().map(Conn::split)
    }

    fn acked(&self, op: u64) {
        let end = OpOutcome::Ok;
        self.0.0.emit(ClientEvent::Returned { client: 0, op, end, version: 0, value: 0 });
    }
}

impl Line for (Sender, Receiver) {
    async fn send(&mut self, number: u64) -> Option<()> {
        self.0.send(Class("put"), number.to_be_bytes().to_vec().into()).await.ok()
    }

    async fn receive(&mut self) -> Option<u64> {
        let frame = self.1.recv().await.ok()??;
        Some(u64::from_be_bytes(frame.part(0)?[..].try_into().ok()?))
    }
}

host::settings! {
    /// Selects the client's job.
    pub struct Which {
        /// The job's index in `JOBS`.
        job: u64 = "0", "0..4";
    }
}

impl Workload for Job {
    fn clients(&self) -> u64 {
        1
    }

    fn start(&self) -> Arc<dyn Load> {
        Arc::new(*self)
    }
}

impl Load for Job {
    fn load(self: Arc<Job>, client: Client) -> ClientFuture {
        Box::pin(self.client(Wavetank::of(client.host), DONE.clone()))
    }

    fn read_back(self: Arc<Job>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }
}

/// Checks that puts are acknowledged in order.
struct InOrder(u64);

impl Check for InOrder {
    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        let Some(ClientEvent::Returned { op, .. }) = fact.get() else { return Ok(()) };
        self.0 += 1;
        if op + 1 == self.0 { Ok(()) } else { Err(Finding::at(fact.host, "out of order")) }
    }
}

fn scenario(job: Job) -> String {
    let place = JOBS.iter().position(|known| *known == job).expect("a job");
    let when = CRASH.0.as_millis();
    let lasts = CRASH.1.as_millis();
    let crash = format!("kind = 'crash'\non = 'n1'\nwhen = '{when}ms'\nlasts = '{lasts}ms'");
    format!(
        "title = 'A job'\nprofile = 'ssd_lan'\nboot = '25ms'\nduration = '600s'\nsettle = '1ms'\n\
         [cluster]\nnode = 'echo'\nhosts = {}\n[[workload]]\nkind = 'job'\njob = {place}\n\
         [check]\nalways = ['in_order']\nmin_acks = 0\n{}",
        job.nodes(),
        if job == Job::Pair { format!("[[fault]]\n{crash}") } else { String::new() },
    )
}

pub fn prepare(job: Job) -> Run {
    let echo = move |host, _: NoParams, members: Members| async move {
        job.node(Wavetank::of(host), members.me as usize - 1).await;
        Ok(())
    };
    let registry = leak(Registry {
        nodes: vec![node("echo", "Echoes each message.", &[], &[], |_| Ok(()), echo)],
        workloads: vec![workload("job", "Runs one benchmark job.", |which: Which| {
            Ok(JOBS[which.job as usize])
        })],
        faults: faults::words(),
        checks: vec![CheckWord {
            word: "in_order",
            about: "puts are acknowledged in order",
            claim: PropertyKind::Always,
            make: |_| Ok(Box::new(InOrder(0))),
        }],
        scenarios: vec![("job", scenario(job).leak())],
        profiles: vec![("ssd_lan", include_str!("../../../profiles/ssd_lan.toml"))],
        ..Registry::default()
    });
    let scenario = Arc::new(Library::builtin(registry).load("job", &[]).expect("a scenario"));
    Box::new(move |seed| {
        DONE.store(0, Relaxed);
        let outcome = run(&scenario, registry, &Options::seed(seed)).expect("runs");
        assert!(!outcome.failed(), "{:?}", outcome.violations);
        DONE.load(Relaxed)
    })
}
