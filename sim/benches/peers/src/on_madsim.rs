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

use crate::jobs::{Job, PRIMARY_CRASH_AT, PRIMARY_DOWNTIME, SimHost, TokioConnection};

#[derive(Clone)]
struct MadsimHost;

fn node_ip(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, node as u8 + 1)
}

impl SimHost for MadsimHost {
    type Connection = TokioConnection<TcpStream>;
    type Listener = TcpListener;

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send {
        madsim::time::sleep(duration)
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        madsim::task::spawn(task);
    }

    async fn listen(&self) -> TcpListener {
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, 1)).await.expect("the port is free")
    }

    async fn accept(listener: &TcpListener) -> Option<Self::Connection> {
        Some(TokioConnection(listener.accept().await.ok()?.0))
    }

    async fn connect(&self, node: usize) -> Option<Self::Connection> {
        TcpStream::connect((node_ip(node), 1)).await.ok().map(TokioConnection)
    }
}

pub fn run(job: Job, seed: u64) -> u64 {
    let simulate = move || {
        let runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
        let host = |node_index| runtime.create_node().ip(node_ip(node_index).into());
        let node = |node_index| {
            host(node_index).init(move || job.run_node(MadsimHost, node_index)).build().id()
        };
        let nodes: Vec<_> = (0..job.node_count()).map(node).collect();
        let completed_ops = Arc::new(AtomicU64::new(0));
        let client =
            host(job.node_count()).build().spawn(job.run_client(MadsimHost, completed_ops.clone()));
        runtime.block_on(async {
            if job == Job::PrimaryBackup {
                madsim::time::sleep(PRIMARY_CRASH_AT).await;
                Handle::current().kill(nodes[0]);
                madsim::time::sleep(PRIMARY_DOWNTIME).await;
                Handle::current().restart(nodes[0]);
            }
            client.await.expect("the client finishes");
        });
        completed_ops.load(Relaxed)
    };
    std::thread::spawn(simulate).join().expect("no panic")
}
