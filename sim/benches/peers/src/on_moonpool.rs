//! Runs the jobs on moonpool, a FoundationDB-style simulator, with its executor, timers and TCP.
//! Its default fault injection (`buggify`) is disabled, so that all simulators do the same work.
//! The crash is a reboot of kind `Crash`.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use futures::{AsyncReadExt, AsyncWriteExt};
use moonpool_sim::providers::SimProviders;
use moonpool_sim::{
    FaultContext, FaultInjector, NetworkProvider, Process, Providers, RebootKind, SimContext,
    SimNetworkProvider, SimulationBuilder, SimulationResult, TaskProvider, TcpListenerTrait,
    TimeProvider, Workload,
};

use crate::jobs::{Connection, Job, PRIMARY_CRASH_AT, PRIMARY_DOWNTIME, SimHost};

struct TcpStream(<SimNetworkProvider as NetworkProvider>::TcpStream);

#[derive(Clone)]
struct MoonpoolHost(Arc<HostContext>);

struct HostContext {
    providers: SimProviders,
    own_ip: String,
    node_ips: Vec<String>,
}

impl MoonpoolHost {
    fn from_context(context: &SimContext, is_node: bool) -> MoonpoolHost {
        moonpool_sim::buggify_reset();
        // A node's topology lists only the other nodes.
        let own_ip = context.my_ip().to_string();
        let mut node_ips = context.topology().all_process_ips().to_vec();
        node_ips.extend(is_node.then(|| own_ip.clone()));
        node_ips.sort();
        MoonpoolHost(Arc::new(HostContext {
            providers: context.providers().clone(),
            own_ip,
            node_ips,
        }))
    }
}

impl SimHost for MoonpoolHost {
    type Connection = TcpStream;
    type Listener = <SimNetworkProvider as NetworkProvider>::TcpListener;

    async fn sleep(&self, duration: Duration) {
        let _ = self.0.providers.time().sleep(duration).await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(self.0.providers.task().spawn_task("task", task));
    }

    async fn listen(&self) -> Self::Listener {
        self.0.providers.network().bind(&self.0.own_ip).await.expect("the port is free")
    }

    async fn accept(listener: &Self::Listener) -> Option<TcpStream> {
        Some(TcpStream(listener.accept().await.ok()?.0))
    }

    async fn connect(&self, node: usize) -> Option<TcpStream> {
        self.0.providers.network().connect(&self.0.node_ips[node]).await.ok().map(TcpStream)
    }
}

impl Connection for TcpStream {
    async fn send(&mut self, number: u64) -> Option<()> {
        self.0.write_all(&number.to_be_bytes()).await.ok()
    }

    async fn receive(&mut self) -> Option<u64> {
        let mut bytes = [0; 8];
        self.0.read_exact(&mut bytes).await.ok()?;
        Some(u64::from_be_bytes(bytes))
    }
}

#[async_trait]
impl Process for Job {
    fn name(&self) -> &str {
        "node"
    }

    async fn run(&mut self, context: &SimContext) -> SimulationResult<()> {
        let host = MoonpoolHost::from_context(context, true);
        let node_index = host
            .0
            .node_ips
            .iter()
            .position(|ip| *ip == host.0.own_ip)
            .expect("this host is a node");
        self.run_node(host, node_index).await;
        Ok(())
    }
}

struct ClientWorkload {
    job: Job,
    completed_ops: Arc<AtomicU64>,
}

#[async_trait]
impl Workload for ClientWorkload {
    fn name(&self) -> &str {
        "client"
    }

    async fn run(&mut self, context: &SimContext) -> SimulationResult<()> {
        self.job
            .run_client(MoonpoolHost::from_context(context, false), self.completed_ops.clone())
            .await;
        Ok(())
    }
}

struct PrimaryCrashInjector;

#[async_trait]
impl FaultInjector for PrimaryCrashInjector {
    fn name(&self) -> &str {
        "crash"
    }

    async fn inject(&mut self, context: &FaultContext) -> SimulationResult<()> {
        let _ = context.time().sleep(PRIMARY_CRASH_AT).await;
        let downtime_ms = PRIMARY_DOWNTIME.as_millis() as usize;
        let primary = &context.process_ips()[0];
        context.reboot_with_delays(
            primary,
            RebootKind::Crash,
            &(downtime_ms..downtime_ms + 1),
            &(0..1),
        )
    }
}

pub fn run(job: Job, seed: u64) -> u64 {
    let completed_ops = Arc::new(AtomicU64::new(0));
    let mut builder = SimulationBuilder::new().processes(job.node_count(), move || Box::new(job));
    builder = builder
        .workload(ClientWorkload { job, completed_ops: completed_ops.clone() })
        .set_iterations(1)
        .set_debug_seeds(vec![seed]);
    if job == Job::PrimaryBackup {
        builder = builder
            .fault_factory(|| Box::new(PrimaryCrashInjector))
            .chaos_duration(Duration::from_secs(1));
    }
    assert_eq!(builder.run().expect("the configuration is valid").failed_runs, 0);
    completed_ops.load(Relaxed)
}
