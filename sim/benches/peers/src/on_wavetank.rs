//! Runs the jobs on Wavetank as ordinary scenarios. The cost includes hosts with the `ssd_lan`
//! profile (threads, clocks, disks and links), a thread per seed, the run's phases, the digest, and
//! a check that observes every put. The crash is a planned fault in the scenario.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use host::{Addr, Conn, DeliveryMode, Host, IoClass, Listener, Members, Receiver, Sender, Thread};
use record::event::{ClientEvent, OpOutcome};
use runner::library::Library;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::{
    CheckDefinition, NoParams, PropertyKind, Registry, define_node, define_workload,
};
use seed::run::{Hooks, Options, leak, run_seed};
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};

use crate::SeedRunner;
use crate::jobs::{Connection, Job, PRIMARY_CRASH_AT, PRIMARY_DOWNTIME, SimHost};

/// The number of operations that the current run's client has completed. It is a static because a
/// workload's constructor is a plain function, which cannot capture state.
static COMPLETED_OPS: std::sync::LazyLock<Arc<AtomicU64>> = std::sync::LazyLock::new(Arc::default);
const ALL_JOBS: [Job; 5] =
    [Job::Timers, Job::RoundTrips, Job::IdleTasks, Job::StartupTeardown, Job::PrimaryBackup];

#[derive(Clone)]
struct WavetankHost(Arc<(Host, Thread)>);

impl WavetankHost {
    fn new(host: Host) -> WavetankHost {
        let thread = host.thread("main");
        WavetankHost(Arc::new((host, thread)))
    }
}

impl SimHost for WavetankHost {
    type Connection = (Sender, Receiver);
    type Listener = Listener;

    async fn sleep(&self, duration: Duration) {
        self.0.0.clock().sleep(duration).await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.1.spawn("task", task);
    }

    async fn listen(&self) -> Listener {
        let host = &self.0.0;
        host.net().listen(&Addr(format!("{}:1", host.name()))).await.expect("the port is free")
    }

    async fn accept(listener: &Listener) -> Option<Self::Connection> {
        listener.accept().await.ok().map(Conn::split)
    }

    async fn connect(&self, node: usize) -> Option<Self::Connection> {
        let addr = Addr(format!("n{}:1", node + 1));
        let timeout = Duration::from_secs(1);
        self.0.0.net().dial(&addr, timeout, DeliveryMode::Stream).await.ok().map(Conn::split)
    }

    fn report_ack(&self, op: u64) {
        let end = OpOutcome::Ok;
        self.0.0.emit(ClientEvent::Returned { client: 0, op, end, version: 0, value: 0 });
    }
}

impl Connection for (Sender, Receiver) {
    async fn send(&mut self, number: u64) -> Option<()> {
        self.0.send(IoClass("put"), number.to_be_bytes().to_vec().into()).await.ok()
    }

    async fn receive(&mut self) -> Option<u64> {
        let frame = self.1.recv().await.ok()??;
        Some(u64::from_be_bytes(frame.part_at_index(0)?[..].try_into().ok()?))
    }
}

host::settings! {
    /// Selects the client's job.
    pub struct JobSettings {
        /// The job's index in `ALL_JOBS`.
        job: u64 = "0", "0..4";
    }
}

impl Workload for Job {
    fn clients(&self) -> u64 {
        1
    }

    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(*self)
    }
}

impl WorkloadRun for Job {
    fn load(self: Arc<Job>, client: Client) -> ClientFuture {
        Box::pin(self.run_client(WavetankHost::new(client.host), COMPLETED_OPS.clone()))
    }

    fn read_back(self: Arc<Job>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }
}

/// Checks that puts are acknowledged in order.
struct AckOrderCheck {
    ack_count: u64,
}

impl Check for AckOrderCheck {
    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        let Some(ClientEvent::Returned { op, .. }) = observed.get() else { return Ok(()) };
        self.ack_count += 1;
        if op + 1 == self.ack_count {
            Ok(())
        } else {
            Err(Finding::on_host(observed.host, "out of order"))
        }
    }
}

fn scenario_toml(job: Job) -> String {
    let job_index = ALL_JOBS.iter().position(|known| *known == job).expect("a job");
    let when = PRIMARY_CRASH_AT.as_millis();
    let lasts = PRIMARY_DOWNTIME.as_millis();
    let crash = format!("kind = 'crash'\non = 'n1'\nwhen = '{when}ms'\nlasts = '{lasts}ms'");
    format!(
        "title = 'A job'\nprofile = 'ssd_lan'\nboot = '25ms'\nduration = '600s'\nsettle = '1ms'\n\
         [cluster]\nnode = 'echo'\nhosts = {}\n[[workload]]\nkind = 'job'\njob = {job_index}\n\
         [check]\nalways = ['in_order']\nmin_acks = 0\n{}",
        job.node_count(),
        if job == Job::PrimaryBackup { format!("[[fault]]\n{crash}") } else { String::new() },
    )
}

pub fn prepare(job: Job) -> SeedRunner {
    let echo = move |host, _: NoParams, members: Members| async move {
        job.run_node(WavetankHost::new(host), members.me as usize - 1).await;
        Ok(())
    };
    let registry = leak(Registry {
        nodes: vec![define_node("echo", "Echoes each message.", &[], &[], |_| Ok(()), echo)],
        workloads: vec![define_workload(
            "job",
            "Runs one benchmark job.",
            |settings: JobSettings| Ok(ALL_JOBS[settings.job as usize]),
        )],
        faults: faults::words(),
        checks: vec![CheckDefinition {
            word: "in_order",
            about: "puts are acknowledged in order",
            claim: PropertyKind::Always,
            make: |_| Ok(Box::new(AckOrderCheck { ack_count: 0 })),
        }],
        scenarios: vec![("job", scenario_toml(job).leak())],
        ..Registry::default()
    });
    let scenario = Arc::new(Library::builtin(registry).load("job", &[]).expect("a scenario"));
    Box::new(move |seed| {
        COMPLETED_OPS.store(0, Relaxed);
        let outcome =
            run_seed(&scenario, registry, &Options::seed(seed), Hooks::default()).expect("runs");
        assert!(!outcome.failed(), "{:?}", outcome.violations);
        COMPLETED_OPS.load(Relaxed)
    })
}
