//! Runs the jobs on turmoil, which has a tokio runtime per host and steps them all in 1 ms ticks.
//! Message latency is set to zero: the default is up to 100 ms, and each of those ticks would cost
//! CPU time. The crash uses `crash` and `bounce`.

use std::future::Future;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use turmoil::net::{TcpListener, TcpStream};

use crate::jobs::{CRASH, Job, Machine, Stream};

#[derive(Clone)]
struct Turmoil;

impl Machine for Turmoil {
    type Line = Stream<TcpStream>;
    type Door = TcpListener;

    fn sleep(&self, span: Duration) -> impl Future<Output = ()> + Send {
        tokio::time::sleep(span)
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(task);
    }

    async fn listen(&self) -> TcpListener {
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, 1)).await.expect("free")
    }

    async fn accept(door: &TcpListener) -> Option<Self::Line> {
        Some(Stream(door.accept().await.ok()?.0))
    }

    async fn dial(&self, node: usize) -> Option<Self::Line> {
        TcpStream::connect((format!("n{node}"), 1)).await.ok().map(Stream)
    }
}

pub fn run(job: Job, seed: u64) -> u64 {
    let mut builder = turmoil::Builder::new();
    builder.rng_seed(seed).simulation_duration(Duration::from_secs(600));
    let mut sim = builder.max_message_latency(Duration::ZERO).build();
    for number in 0..job.nodes() {
        sim.host(format!("n{number}"), move || async move {
            job.node(Turmoil, number).await;
            Ok(())
        });
    }
    let done = Arc::new(AtomicU64::new(0));
    let client = job.client(Turmoil, done.clone());
    sim.client("client", async {
        client.await;
        Ok(())
    });
    if job == Job::Pair {
        let until = |sim: &mut turmoil::Sim<'_>, at| {
            while sim.elapsed() < at {
                sim.step().expect("the step succeeds");
            }
        };
        until(&mut sim, CRASH.0);
        sim.crash("n0");
        until(&mut sim, CRASH.0 + CRASH.1);
        sim.bounce("n0");
    }
    sim.run().expect("the simulation finishes");
    done.load(Relaxed)
}
