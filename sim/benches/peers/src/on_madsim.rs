//! Runs the jobs on plain madsim, with its default executor, timers and TCP. Each simulation gets a
//! new thread, as with `#[madsim::test]`, because hash keys are seeded once per thread. The crash
//! uses `kill` and `restart`.

use std::future::Future;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use madsim::net::{TcpListener, TcpStream};
use madsim::runtime::{Handle, Runtime};

use crate::jobs::{CRASH, Job, Machine, Stream};

#[derive(Clone)]
struct Madsim;

fn ip(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, node as u8 + 1)
}

impl Machine for Madsim {
    type Line = Stream<TcpStream>;
    type Door = TcpListener;

    fn sleep(&self, span: Duration) -> impl Future<Output = ()> + Send {
        madsim::time::sleep(span)
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        madsim::task::spawn(task);
    }

    async fn listen(&self) -> TcpListener {
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, 1)).await.expect("the port is free")
    }

    async fn accept(door: &TcpListener) -> Option<Self::Line> {
        Some(Stream(door.accept().await.ok()?.0))
    }

    async fn dial(&self, node: usize) -> Option<Self::Line> {
        TcpStream::connect((ip(node), 1)).await.ok().map(Stream)
    }
}

pub fn run(job: Job, seed: u64) -> u64 {
    let world = move || {
        let runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
        let host = |number| runtime.create_node().ip(ip(number).into());
        let node = |number| host(number).init(move || job.node(Madsim, number)).build().id();
        let nodes: Vec<_> = (0..job.nodes()).map(node).collect();
        let done = Arc::new(AtomicU64::new(0));
        let client = host(job.nodes()).build().spawn(job.client(Madsim, done.clone()));
        runtime.block_on(async {
            if job == Job::Pair {
                madsim::time::sleep(CRASH.0).await;
                Handle::current().kill(nodes[0]);
                madsim::time::sleep(CRASH.1).await;
                Handle::current().restart(nodes[0]);
            }
            client.await.expect("the client finishes");
        });
        done.load(Relaxed)
    };
    std::thread::spawn(world).join().expect("no panic")
}
