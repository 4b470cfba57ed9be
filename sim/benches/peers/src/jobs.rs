//! The benchmark jobs, and the minimal interface that they need from a simulator. A simulation has
//! some nodes and one client, and each message is an 8-byte integer. No job uses a disk, because
//! not every simulator models disk latency.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::future::{Either, select};

/// When the primary crashes, relative to the client's start, and how long it stays down.
pub const CRASH: (Duration, Duration) = (Duration::from_millis(500), Duration::from_millis(100));
const THINK: Duration = Duration::from_millis(1);
/// The timeout for connecting, and for a request.
const PATIENCE: Duration = Duration::from_millis(100);

/// A simulated host.
pub trait Machine: Clone + Send + Sync + 'static {
    /// A connection.
    type Line: Line;
    /// A listening socket.
    type Door: Send + Sync;

    fn sleep(&self, span: Duration) -> impl Future<Output = ()> + Send;
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);
    fn listen(&self) -> impl Future<Output = Self::Door> + Send;
    fn accept(door: &Self::Door) -> impl Future<Output = Option<Self::Line>> + Send;
    fn dial(&self, node: usize) -> impl Future<Output = Option<Self::Line>> + Send;
    /// Reports an acknowledged put to the simulator's checks, if it has any.
    fn acked(&self, _put: u64) {}
}

/// A connection. Its methods return `None` once it is broken.
pub trait Line: Send + 'static {
    fn send(&mut self, number: u64) -> impl Future<Output = Option<()>> + Send;
    fn receive(&mut self) -> impl Future<Output = Option<u64>> + Send;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    Timers,
    RoundTrips,
    IdleTasks,
    Nothing,
    /// A primary and a backup: node 0 acknowledges a put once node 1 has received it.
    Pair,
}

impl Job {
    pub fn nodes(self) -> usize {
        match self {
            Job::Nothing => 5,
            Job::Pair => 2,
            _ => 1,
        }
    }

    /// The number of operations that the client must complete.
    pub fn count(self) -> u64 {
        match self {
            Job::Timers | Job::RoundTrips => 10_000,
            Job::IdleTasks | Job::Pair => 1_000,
            Job::Nothing => 1,
        }
    }

    /// Runs a node, which echoes each number that it receives.
    pub async fn node<M: Machine>(self, machine: M, number: usize) {
        let door = machine.listen().await;
        while let Some(mut line) = M::accept(&door).await {
            let own = machine.clone();
            let serve = async move {
                let is_primary = self == Job::Pair && number == 0;
                let mut backup = if is_primary { Some(reach(&own, 1).await) } else { None };
                loop {
                    let mut put = line.receive().await?;
                    if let Some(backup) = &mut backup {
                        put = exchange(backup, put).await?;
                    }
                    line.send(put).await?;
                }
            };
            machine.spawn(async {
                let _: Option<()> = serve.await;
            });
        }
    }

    /// Runs the client, which counts its completed operations in `done`.
    pub async fn client<M: Machine>(self, machine: M, done: Arc<AtomicU64>) {
        match self {
            Job::Nothing => done.store(1, Relaxed),
            Job::Timers => {
                for count in 1..=self.count() {
                    machine.sleep(THINK).await;
                    done.store(count, Relaxed);
                }
            }
            Job::RoundTrips => {
                let mut line = reach(&machine, 0).await;
                for count in 1..=self.count() {
                    done.store(
                        exchange(&mut line, count).await.expect("the node responds"),
                        Relaxed,
                    );
                }
            }
            Job::IdleTasks => {
                for _ in 0..self.count() {
                    let own = machine.clone();
                    let done = done.clone();
                    machine.spawn(async move {
                        own.sleep(Duration::from_secs(1)).await;
                        done.fetch_add(1, Relaxed);
                    });
                }
                machine.sleep(Duration::from_millis(1010)).await;
            }
            Job::Pair => done.store(puts(&machine, self.count()).await, Relaxed),
        }
    }
}

/// Sends puts until `count` are acknowledged, and returns that number. Returns 0 if no put failed,
/// since the client then did not experience the crash.
async fn puts(machine: &impl Machine, count: u64) -> u64 {
    let mut line = reach(machine, 0).await;
    let mut broken = false;
    let mut put = 0;
    while put < count {
        if within(machine, exchange(&mut line, put)).await == Some(put) {
            machine.acked(put);
            put += 1;
            machine.sleep(THINK).await;
        } else {
            (line, broken) = (reach(machine, 0).await, true);
        }
    }
    if broken { put } else { 0 }
}

async fn exchange(line: &mut impl Line, number: u64) -> Option<u64> {
    line.send(number).await?;
    line.receive().await
}

async fn reach<M: Machine>(machine: &M, node: usize) -> M::Line {
    loop {
        match within(machine, machine.dial(node)).await {
            Some(line) => return line,
            None => machine.sleep(10 * THINK).await,
        }
    }
}

async fn within<T>(machine: &impl Machine, work: impl Future<Output = Option<T>>) -> Option<T> {
    match select(pin!(work), pin!(machine.sleep(PATIENCE))).await {
        Either::Left((outcome, _)) => outcome,
        Either::Right(_) => None,
    }
}

/// Adapts a stream with tokio's I/O traits to [`Line`].
pub struct Stream<S>(pub S);

impl<S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send + 'static> Line for Stream<S> {
    async fn send(&mut self, number: u64) -> Option<()> {
        use tokio::io::AsyncWriteExt;
        self.0.write_u64(number).await.ok()?;
        self.0.flush().await.ok()
    }

    async fn receive(&mut self) -> Option<u64> {
        tokio::io::AsyncReadExt::read_u64(&mut self.0).await.ok()
    }
}
