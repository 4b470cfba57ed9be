//! The benchmark jobs, and the minimal interface that they need from a simulator. A simulation has
//! some nodes and one client, and each message is an 8-byte integer. No job uses a disk, because
//! not every simulator models disk latency.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::future::{Either, select};

/// When the primary crashes, relative to the client's start.
pub const PRIMARY_CRASH_AT: Duration = Duration::from_millis(500);
/// How long the primary stays down.
pub const PRIMARY_DOWNTIME: Duration = Duration::from_millis(100);
const THINK_TIME: Duration = Duration::from_millis(1);
/// The timeout for connecting, and for a request.
const NETWORK_TIMEOUT: Duration = Duration::from_millis(100);

/// A simulated host.
pub trait SimHost: Clone + Send + Sync + 'static {
    /// A connection.
    type Connection: Connection;
    /// A listening socket.
    type Listener: Send + Sync;

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send;
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);
    fn listen(&self) -> impl Future<Output = Self::Listener> + Send;
    fn accept(listener: &Self::Listener) -> impl Future<Output = Option<Self::Connection>> + Send;
    fn connect(&self, node: usize) -> impl Future<Output = Option<Self::Connection>> + Send;
    /// Reports an acknowledged put to the simulator's checks, if it has any.
    fn report_ack(&self, _put_id: u64) {}
}

/// A connection. Its methods return `None` once it is broken.
pub trait Connection: Send + 'static {
    fn send(&mut self, number: u64) -> impl Future<Output = Option<()>> + Send;
    fn receive(&mut self) -> impl Future<Output = Option<u64>> + Send;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    Timers,
    RoundTrips,
    IdleTasks,
    StartupTeardown,
    /// A primary and a backup: node 0 acknowledges a put once node 1 has received it.
    PrimaryBackup,
}

impl Job {
    pub fn node_count(self) -> usize {
        match self {
            Job::StartupTeardown => 5,
            Job::PrimaryBackup => 2,
            _ => 1,
        }
    }

    /// The number of operations that the client must complete.
    pub fn op_count(self) -> u64 {
        match self {
            Job::Timers | Job::RoundTrips => 10_000,
            Job::IdleTasks | Job::PrimaryBackup => 1_000,
            Job::StartupTeardown => 1,
        }
    }

    /// Runs a node, which echoes each number that it receives.
    pub async fn run_node<Host: SimHost>(self, host: Host, node_index: usize) {
        let listener = host.listen().await;
        while let Some(mut connection) = Host::accept(&listener).await {
            let task_host = host.clone();
            let serve = async move {
                let is_primary = self == Job::PrimaryBackup && node_index == 0;
                let mut backup =
                    if is_primary { Some(connect_with_retry(&task_host, 1).await) } else { None };
                loop {
                    let mut put = connection.receive().await?;
                    if let Some(backup) = &mut backup {
                        put = round_trip(backup, put).await?;
                    }
                    connection.send(put).await?;
                }
            };
            host.spawn(async {
                let _: Option<()> = serve.await;
            });
        }
    }

    /// Runs the client, which counts its completed operations in `completed_ops`.
    pub async fn run_client<Host: SimHost>(self, host: Host, completed_ops: Arc<AtomicU64>) {
        match self {
            Job::StartupTeardown => completed_ops.store(1, Relaxed),
            Job::Timers => {
                for count in 1..=self.op_count() {
                    host.sleep(THINK_TIME).await;
                    completed_ops.store(count, Relaxed);
                }
            }
            Job::RoundTrips => {
                let mut connection = connect_with_retry(&host, 0).await;
                for count in 1..=self.op_count() {
                    completed_ops.store(
                        round_trip(&mut connection, count).await.expect("the node responds"),
                        Relaxed,
                    );
                }
            }
            Job::IdleTasks => {
                for _ in 0..self.op_count() {
                    let task_host = host.clone();
                    let completed_ops = completed_ops.clone();
                    host.spawn(async move {
                        task_host.sleep(Duration::from_secs(1)).await;
                        completed_ops.fetch_add(1, Relaxed);
                    });
                }
                host.sleep(Duration::from_millis(1010)).await;
            }
            Job::PrimaryBackup => {
                completed_ops.store(put_through_crash(&host, self.op_count()).await, Relaxed)
            }
        }
    }
}

/// Sends puts until `count` are acknowledged, and returns that number. Returns 0 if no put failed,
/// since the client then did not experience the crash.
async fn put_through_crash(host: &impl SimHost, count: u64) -> u64 {
    let mut connection = connect_with_retry(host, 0).await;
    let mut saw_failure = false;
    let mut put = 0;
    while put < count {
        if with_timeout(host, round_trip(&mut connection, put)).await == Some(put) {
            host.report_ack(put);
            put += 1;
            host.sleep(THINK_TIME).await;
        } else {
            (connection, saw_failure) = (connect_with_retry(host, 0).await, true);
        }
    }
    if saw_failure { put } else { 0 }
}

async fn round_trip(connection: &mut impl Connection, number: u64) -> Option<u64> {
    connection.send(number).await?;
    connection.receive().await
}

async fn connect_with_retry<Host: SimHost>(host: &Host, node: usize) -> Host::Connection {
    loop {
        match with_timeout(host, host.connect(node)).await {
            Some(connection) => return connection,
            None => host.sleep(10 * THINK_TIME).await,
        }
    }
}

async fn with_timeout<T>(host: &impl SimHost, work: impl Future<Output = Option<T>>) -> Option<T> {
    match select(pin!(work), pin!(host.sleep(NETWORK_TIMEOUT))).await {
        Either::Left((outcome, _)) => outcome,
        Either::Right(_) => None,
    }
}

/// Adapts a stream with tokio's I/O traits to [`Connection`].
pub struct TokioConnection<Stream>(pub Stream);

impl<Stream: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send + 'static> Connection
    for TokioConnection<Stream>
{
    async fn send(&mut self, number: u64) -> Option<()> {
        use tokio::io::AsyncWriteExt;
        self.0.write_u64(number).await.ok()?;
        self.0.flush().await.ok()
    }

    async fn receive(&mut self) -> Option<u64> {
        tokio::io::AsyncReadExt::read_u64(&mut self.0).await.ok()
    }
}
