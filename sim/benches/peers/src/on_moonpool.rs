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

use crate::jobs::{CRASH, Job, Line, Machine};

struct TcpStream(<SimNetworkProvider as NetworkProvider>::TcpStream);

#[derive(Clone)]
struct Moonpool(Arc<Place>);

struct Place {
    providers: SimProviders,
    me: String,
    nodes: Vec<String>,
}

impl Moonpool {
    fn of(context: &SimContext, is_node: bool) -> Moonpool {
        moonpool_sim::buggify_reset();
        // A node's topology lists only the other nodes.
        let me = context.my_ip().to_string();
        let mut nodes = context.topology().all_process_ips().to_vec();
        nodes.extend(is_node.then(|| me.clone()));
        nodes.sort();
        Moonpool(Arc::new(Place { providers: context.providers().clone(), me, nodes }))
    }
}

impl Machine for Moonpool {
    type Line = TcpStream;
    type Door = <SimNetworkProvider as NetworkProvider>::TcpListener;

    async fn sleep(&self, span: Duration) {
        let _ = self.0.providers.time().sleep(span).await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(self.0.providers.task().spawn_task("task", task));
    }

    async fn listen(&self) -> Self::Door {
        self.0.providers.network().bind(&self.0.me).await.expect("the port is free")
    }

    async fn accept(door: &Self::Door) -> Option<TcpStream> {
        Some(TcpStream(door.accept().await.ok()?.0))
    }

    async fn dial(&self, node: usize) -> Option<TcpStream> {
        self.0.providers.network().connect(&self.0.nodes[node]).await.ok().map(TcpStream)
    }
}

impl Line for TcpStream {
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
        let machine = Moonpool::of(context, true);
        let number =
            machine.0.nodes.iter().position(|ip| *ip == machine.0.me).expect("this host is a node");
        self.node(machine, number).await;
        Ok(())
    }
}

struct Client(Job, Arc<AtomicU64>);

#[async_trait]
impl Workload for Client {
    fn name(&self) -> &str {
        "client"
    }

    async fn run(&mut self, context: &SimContext) -> SimulationResult<()> {
        self.0.client(Moonpool::of(context, false), self.1.clone()).await;
        Ok(())
    }
}

struct Crash;

#[async_trait]
impl FaultInjector for Crash {
    fn name(&self) -> &str {
        "crash"
    }

    async fn inject(&mut self, context: &FaultContext) -> SimulationResult<()> {
        let _ = context.time().sleep(CRASH.0).await;
        let ms = CRASH.1.as_millis() as usize;
        let primary = &context.process_ips()[0];
        context.reboot_with_delays(primary, RebootKind::Crash, &(ms..ms + 1), &(0..1))
    }
}

pub fn run(job: Job, seed: u64) -> u64 {
    let done = Arc::new(AtomicU64::new(0));
    let mut world = SimulationBuilder::new().processes(job.nodes(), move || Box::new(job));
    world = world.workload(Client(job, done.clone())).set_iterations(1).set_debug_seeds(vec![seed]);
    if job == Job::Pair {
        world = world.fault(Crash).chaos_duration(Duration::from_secs(1));
    }
    assert_eq!(world.run().failed_runs, 0);
    done.load(Relaxed)
}
