//! How the metadata learn of a partition's high watermark, in the ways that brokers go. `none`: they do not,
//! and a leader that begins asks its in-sync replicas. `logged`: the consensus has it before the record is
//! acknowledged; what waits meanwhile goes in one proposal. `direct`: this broker's memory has it, and a
//! crash takes it away. `spawned`: memory at once, and for each batch a task that waits for one lock, on the
//! thread of the request, holds it for what a proposal costs, and proposes; nothing bounds how many such
//! tasks there are. `background`: memory at once, and a proposal now and then of all that moved.
//!
//! Left out: that a runtime would let another thread take over tasks whose thread is blocked. Sources: the
//! brokers of report `chronik_releases` before (`spawned`), after its fix (`direct`), and in a cluster
//! (`background`).

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::{Host, Mono, Mutex, Reservation, Thread, Work};
use tokio::sync::{Notify, oneshot};

use crate::config::{Own, WatermarkUpdate as How};
use crate::control::{AlterError, Control};
use crate::event::BrokerEvent;
use crate::place::Place;

/// What a waiting task holds: its future, its place in the queue, its batch's place.
const TASK_BYTES: u64 = 512;

/// Whoever keeps the metadata.
pub(crate) trait Learns: Send + Sync + 'static {
    /// This broker's memory has it at once; less than what is known changes nothing.
    fn remember(&self, place: &Place, end: i64);
    /// Proposes all of it at once; done when the metadata have it.
    fn propose(&self, ends: Vec<(Place, i64)>) -> impl Future<Output = io::Result<()>> + Send;
}

impl Learns for Control {
    fn remember(&self, place: &Place, end: i64) {
        self.metadata().set_watermark(place, end);
    }

    async fn propose(&self, ends: Vec<(Place, i64)>) -> io::Result<()> {
        self.log_watermarks(&ends).await.map_err(|AlterError(code)| {
            io::Error::other(format!("the metadata refuse high watermarks: code {code}"))
        })
    }
}

type Answer = Result<(), io::ErrorKind>;

/// What no proposal has taken along yet.
#[derive(Default)]
struct Pending {
    ends: BTreeMap<Place, i64>,
    waiters: Vec<oneshot::Sender<Answer>>,
}

/// Tasks that have not proposed yet.
#[derive(Default)]
struct Crowd {
    tasks: u64,
    claim: Option<Reservation>,
}

struct Inner<M> {
    how: How,
    host: Host,
    metadata: M,
    pending: Mutex<Pending>,
    moved: Notify,
    /// The one lock of those who propose.
    proposing: tokio::sync::Mutex<()>,
    crowd: Mutex<Crowd>,
}

/// The high watermarks of a broker's partitions on their way to the metadata. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Watermarks<M>(Arc<Inner<M>>);

impl<M: Learns> Watermarks<M> {
    /// As configured; starts the task that proposes, where one does, on the thread `watermark`.
    pub(crate) fn start(host: &Host, own: &Own, metadata: M) -> Watermarks<M> {
        let how = own.watermark_update;
        let inner = Arc::new(Inner {
            how,
            host: host.clone(),
            metadata,
            pending: Mutex::default(),
            moved: Notify::new(),
            proposing: tokio::sync::Mutex::new(()),
            crowd: Mutex::default(),
        });
        let thread = host.thread("watermark");
        match how {
            How::Logged => drop(thread.spawn("propose", inner.clone().follow())),
            How::Background => {
                let every = own.watermark_interval;
                thread.spawn("propose", inner.clone().now_and_then(every));
            }
            _ => {}
        }
        Watermarks(inner)
    }

    /// The high watermark is `end` from now on; to be called by a task of `thread` before it acknowledges
    /// what lies below.
    ///
    /// # Errors
    /// Where the metadata must have it first: that they could not be told.
    pub(crate) async fn note(&self, thread: &Thread, place: &Place, end: i64) -> io::Result<()> {
        let inner = &self.0;
        if inner.how == How::None {
            return Ok(());
        }
        let begun = inner.host.now();
        if inner.how == How::Logged {
            inner.logged(place, end).await?;
        } else {
            let apply = Work { kind: "metadata_apply", bytes: 0 };
            thread.run(apply, || inner.metadata.remember(place, end)).await;
        }
        match inner.how {
            How::Spawned => {
                inner.clone().spawn(thread, place.clone(), end).await;
                return Ok(());
            }
            How::Background => inner.remains(place.clone(), end),
            _ => {}
        }
        inner.noted(place.clone(), end, begun);
        Ok(())
    }
}

impl<M: Learns> Inner<M> {
    /// Records that the way has been gone, for as far as it holds anybody up.
    fn noted(&self, place: Place, end: i64, begun: Mono) {
        let took = self.host.now().since(begun);
        let ns = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.host.emit(BrokerEvent::WatermarkNoted { place, end, ns });
    }

    /// Waits until the proposal that takes it along has been agreed on.
    async fn logged(&self, place: &Place, end: i64) -> io::Result<()> {
        let (tx, rx) = oneshot::channel();
        {
            let mut pending = self.pending.lock();
            raise(&mut pending.ends, place.clone(), end);
            pending.waiters.push(tx);
        }
        self.moved.notify_one();
        match rx.await {
            Ok(answer) => answer.map_err(io::Error::from),
            Err(_) => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }

    /// Proposes what is pending, one proposal after another.
    async fn follow(self: Arc<Self>) {
        loop {
            self.moved.notified().await;
            let Pending { ends, waiters } = std::mem::take(&mut *self.pending.lock());
            if waiters.is_empty() {
                continue;
            }
            let outcome = self.metadata.propose(ends.into_iter().collect()).await;
            let answer = outcome.map_err(|why| why.kind());
            for waiter in waiters {
                let _ = waiter.send(answer);
            }
        }
    }

    fn remains(&self, place: Place, end: i64) {
        raise(&mut self.pending.lock().ends, place, end);
    }

    /// Proposes now and then what has moved; what could not be told is told the next time.
    async fn now_and_then(self: Arc<Self>, every: Duration) {
        loop {
            self.host.clock().sleep(every).await;
            let ends: Vec<_> = std::mem::take(&mut self.pending.lock().ends).into_iter().collect();
            if !ends.is_empty() && self.metadata.propose(ends.clone()).await.is_err() {
                ends.into_iter().for_each(|(place, end)| self.remains(place, end));
            }
        }
    }

    /// Starts a task that proposes and that nobody waits for.
    async fn spawn(self: Arc<Self>, thread: &Thread, place: Place, end: i64) {
        self.counted(1);
        let started = thread.clone();
        let start = Work { kind: "task_spawn", bytes: 0 };
        let spawn = || {
            thread.spawn("watermark", async move {
                let begun = self.host.now();
                let held = async {
                    let _held = self.proposing.lock().await;
                    started.run(Work { kind: "metadata_propose", bytes: 0 }, || ()).await;
                };
                started.block(held).await;
                self.noted(place.clone(), end, begun);
                // Nobody is told if it fails.
                let _ = self.metadata.propose(vec![(place, end)]).await;
                self.counted(-1);
            })
        };
        drop(thread.run(start, spawn).await);
    }

    /// So many more tasks are there; what they hold is claimed.
    fn counted(&self, more: i64) {
        let mut crowd = self.crowd.lock();
        crowd.tasks = crowd.tasks.saturating_add_signed(more);
        let bytes = crowd.tasks * TASK_BYTES;
        // What has no room is there all the same: nobody asked before it was started.
        match &mut crowd.claim {
            Some(claim) => drop(claim.set(bytes)),
            none => *none = self.host.memory().claim("watermark tasks", bytes).ok(),
        }
    }
}

fn raise(ends: &mut BTreeMap<Place, i64>, place: Place, end: i64) {
    let known = ends.entry(place).or_insert(end);
    *known = end.max(*known);
}

#[cfg(test)]
#[path = "watermark_tests.rs"]
mod tests;
