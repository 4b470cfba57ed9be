//! Runs the jobs on turmoil, which has a tokio runtime per host and steps them all in 1 ms ticks.
//! Message latency is set to zero: the default is up to 100 ms, and each of those ticks would cost
//! CPU time. The crash uses `crash` and `bounce`.

use std::future::Future;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use turmoil::net::{TcpListener, TcpStream};

use crate::jobs::{Job, PRIMARY_CRASH_AT, PRIMARY_DOWNTIME, SimHost, TokioConnection};

#[derive(Clone)]
struct TurmoilHost;

impl SimHost for TurmoilHost {
    type Connection = TokioConnection<TcpStream>;
    type Listener = TcpListener;

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send {
        tokio::time::sleep(duration)
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(task);
    }

    async fn listen(&self) -> TcpListener {
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, 1)).await.expect("free")
    }

    async fn accept(listener: &TcpListener) -> Option<Self::Connection> {
        Some(TokioConnection(listener.accept().await.ok()?.0))
    }

    async fn connect(&self, node: usize) -> Option<Self::Connection> {
        TcpStream::connect((format!("n{node}"), 1)).await.ok().map(TokioConnection)
    }
}

pub fn run(job: Job, seed: u64) -> u64 {
    let mut builder = turmoil::Builder::new();
    builder.rng_seed(seed).simulation_duration(Duration::from_secs(600));
    let mut sim = builder.max_message_latency(Duration::ZERO).build();
    for node_index in 0..job.node_count() {
        sim.host(format!("n{node_index}"), move || async move {
            job.run_node(TurmoilHost, node_index).await;
            Ok(())
        });
    }
    let completed_ops = Arc::new(AtomicU64::new(0));
    let client = job.run_client(TurmoilHost, completed_ops.clone());
    sim.client("client", async {
        client.await;
        Ok(())
    });
    if job == Job::PrimaryBackup {
        let step_until = |sim: &mut turmoil::Sim<'_>, at| {
            while sim.elapsed() < at {
                sim.step().expect("the step succeeds");
            }
        };
        step_until(&mut sim, PRIMARY_CRASH_AT);
        sim.crash("n0");
        step_until(&mut sim, PRIMARY_CRASH_AT + PRIMARY_DOWNTIME);
        sim.bounce("n0");
    }
    sim.run().expect("the simulation finishes");
    completed_ops.load(Relaxed)
}
