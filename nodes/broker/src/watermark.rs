//! Propagates a partition's high watermark to the cluster metadata. `watermark_update` selects the
//! strategy:
//!
//! - `none`: the watermark is not propagated. A new leader queries its ISR.
//! - `logged`: it is committed through consensus before the record is acknowledged. Updates that
//!   queue up meanwhile share one proposal. With `watermark_from = metadata`, it is also committed
//!   before consumers see it.
//! - `direct`: it is stored only in this broker's memory and is lost in a crash.
//! - `spawned`: it is stored in memory immediately, and one task per batch is spawned on the
//!   request's thread. The task waits for a shared lock, holds it for the cost of a proposal, and
//!   proposes. The number of tasks is unbounded.
//! - `background`: it is stored in memory immediately, and all changed watermarks are proposed
//!   periodically.
//!
//! Not modelled: a runtime that lets another thread steal tasks from a blocked thread. Sources: the
//! brokers in the report `chronik_releases` before the fix (`spawned`), after it (`direct`), and in
//! a cluster (`background`).

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::unit::nanos;
use host::{Host, Mono, Mutex, Reservation, Thread, Work};
use tokio::sync::{Notify, oneshot};

use crate::config::{BrokerSettings, WatermarkUpdateMode as How};
use crate::control::{AlterPartitionError, ControlPlane};
use crate::event::BrokerEvent;
use crate::place::PartitionId;

/// The memory charged per pending task, for its future, its queue entry and its batch's partition
/// id.
const PROPOSAL_TASK_BYTES: u64 = 512;

/// The metadata store that receives high watermark updates.
pub(crate) trait WatermarkMetadataStore: Send + Sync + 'static {
    /// Stores the high watermark in this broker's memory immediately. A value below the current one
    /// is ignored.
    fn raise_in_memory(&self, partition_id: &PartitionId, end: i64);
    /// Submits all of `ends` in one proposal. Completes when it is committed to the metadata, with
    /// each partition's leader epoch at that time.
    fn propose(
        &self,
        ends: Vec<(PartitionId, i64)>,
    ) -> impl Future<Output = io::Result<Vec<i32>>> + Send;
}

impl WatermarkMetadataStore for ControlPlane {
    fn raise_in_memory(&self, partition_id: &PartitionId, end: i64) {
        self.metadata().raise_local_watermark(partition_id, end);
    }

    async fn propose(&self, ends: Vec<(PartitionId, i64)>) -> io::Result<Vec<i32>> {
        self.persist_watermarks(&ends).await.map_err(|AlterPartitionError(code)| {
            io::Error::other(format!(
                "the metadata log rejected a high watermark update with error code {code}"
            ))
        })
    }
}

/// Receives a partition's leader epoch at the time of the commit.
type ProposalWaiter = oneshot::Sender<Result<i32, io::ErrorKind>>;

/// The high watermark updates of one proposal, and the tasks that wait for it.
#[derive(Default)]
struct WatermarkBatch {
    by_partition: BTreeMap<PartitionId, i64>,
    waiters: Vec<(PartitionId, ProposalWaiter)>,
}

/// The count and memory reservation of unfinished proposal tasks in `spawned` mode.
#[derive(Default)]
struct PendingProposalTasks {
    task_count: u64,
    memory_reservation: Option<Reservation>,
}

struct WatermarkPropagatorShared<M> {
    mode: How,
    host: Host,
    store: M,
    /// The updates that have not been proposed yet.
    pending: Mutex<WatermarkBatch>,
    pending_notify: Notify,
    /// In `logged` mode, the updates of the proposal in flight.
    in_flight: Mutex<WatermarkBatch>,
    /// The lock that all spawned proposal tasks contend for.
    proposal_lock: tokio::sync::Mutex<()>,
    proposal_task_memory: Mutex<PendingProposalTasks>,
}

/// Propagates the high watermarks of a broker's partitions to the metadata. Cheap to clone.
#[derive(Clone)]
pub(crate) struct WatermarkPropagator<M>(Arc<WatermarkPropagatorShared<M>>);

impl<M: WatermarkMetadataStore> WatermarkPropagator<M> {
    /// Applies the broker's settings. In `logged` and `background` modes, also starts the proposer
    /// task on the `watermark` thread.
    pub(crate) fn start(host: &Host, own: &BrokerSettings, store: M) -> WatermarkPropagator<M> {
        let mode = own.watermark_update;
        let inner = Arc::new(WatermarkPropagatorShared {
            mode,
            host: host.clone(),
            store,
            pending: Mutex::default(),
            pending_notify: Notify::new(),
            in_flight: Mutex::default(),
            proposal_lock: tokio::sync::Mutex::new(()),
            proposal_task_memory: Mutex::default(),
        });
        let thread = host.thread("watermark");
        match mode {
            How::Logged => drop(thread.spawn("propose", inner.clone().propose_continuously())),
            How::Background => {
                let interval = own.watermark_interval;
                thread.spawn("propose", inner.clone().propose_periodically(interval));
            }
            _ => {}
        }
        WatermarkPropagator(inner)
    }

    /// In `logged` mode, waits until the metadata log has committed high watermark `end`. Returns
    /// the partition's leader epoch at that time.
    pub(crate) async fn commit(&self, partition_id: &PartitionId, end: i64) -> io::Result<i32> {
        let (tx, rx) = oneshot::channel();
        self.0.enqueue(partition_id, end, tx);
        rx.await.unwrap_or(Err(io::ErrorKind::BrokenPipe)).map_err(io::Error::from)
    }

    /// Records that the high watermark is now `end`. A task on `thread` must call this before it
    /// acknowledges records below `end`. In `logged` mode, returns the result of [`Self::commit`].
    pub(crate) async fn update(
        &self,
        thread: &Thread,
        partition_id: &PartitionId,
        end: i64,
    ) -> io::Result<Option<i32>> {
        let inner = &self.0;
        if inner.mode == How::None {
            return Ok(None);
        }
        let started_at = inner.host.now();
        if inner.mode == How::Logged {
            let leader_epoch = self.commit(partition_id, end).await?;
            inner.emit_updated(partition_id.clone(), end, started_at);
            return Ok(Some(leader_epoch));
        }
        let apply = Work { kind: "metadata_apply", bytes: 0 };
        thread.run_job(apply, || inner.store.raise_in_memory(partition_id, end)).await;
        match inner.mode {
            How::Spawned => {
                inner.clone().spawn_proposal_task(thread, partition_id.clone(), end).await;
                return Ok(None);
            }
            How::Background => inner.add_pending(partition_id.clone(), end),
            _ => {}
        }
        inner.emit_updated(partition_id.clone(), end, started_at);
        Ok(None)
    }
}

impl<M: WatermarkMetadataStore> WatermarkPropagatorShared<M> {
    /// Emits `WatermarkNoted` with the duration of the blocking part of the update.
    fn emit_updated(&self, partition_id: PartitionId, end: i64, started_at: Mono) {
        let ns = nanos(self.host.now().since(started_at));
        self.host.emit(BrokerEvent::WatermarkNoted { place: partition_id, end, ns });
    }

    /// Adds `waiter` to the proposal in flight if that covers the update, or else to the next one.
    fn enqueue(&self, partition_id: &PartitionId, end: i64, waiter: ProposalWaiter) {
        let mut in_flight = self.in_flight.lock();
        if in_flight.by_partition.get(partition_id).is_some_and(|proposed| *proposed >= end) {
            in_flight.waiters.push((partition_id.clone(), waiter));
            return;
        }
        let mut pending = self.pending.lock();
        raise_watermark(&mut pending.by_partition, partition_id.clone(), end);
        pending.waiters.push((partition_id.clone(), waiter));
        self.pending_notify.notify_one();
    }

    /// Proposes pending updates, one proposal at a time.
    async fn propose_continuously(self: Arc<Self>) {
        loop {
            self.pending_notify.notified().await;
            let batch = std::mem::take(&mut *self.pending.lock());
            if batch.waiters.is_empty() {
                continue;
            }
            let ends = batch.by_partition.clone().into_iter().collect();
            *self.in_flight.lock() = batch;
            let result = self.store.propose(ends).await.map_err(|why| why.kind());
            let batch = std::mem::take(&mut *self.in_flight.lock());
            let epochs: Result<BTreeMap<_, _>, _> =
                result.map(|epochs| batch.by_partition.into_keys().zip(epochs).collect());
            for (partition_id, waiter) in batch.waiters {
                let _ = waiter.send(match &epochs {
                    Ok(epochs) => {
                        epochs.get(&partition_id).copied().ok_or(io::ErrorKind::InvalidData)
                    }
                    Err(kind) => Err(*kind),
                });
            }
        }
    }

    fn add_pending(&self, partition_id: PartitionId, end: i64) {
        raise_watermark(&mut self.pending.lock().by_partition, partition_id, end);
    }

    /// Proposes the changed watermarks once per `interval`. Failed updates are retried in the next
    /// round.
    async fn propose_periodically(self: Arc<Self>, interval: Duration) {
        loop {
            self.host.clock().sleep(interval).await;
            let ends: Vec<_> =
                std::mem::take(&mut self.pending.lock().by_partition).into_iter().collect();
            if !ends.is_empty() && self.store.propose(ends.clone()).await.is_err() {
                ends.into_iter()
                    .for_each(|(partition_id, end)| self.add_pending(partition_id, end));
            }
        }
    }

    /// Spawns a detached task that proposes the update.
    async fn spawn_proposal_task(
        self: Arc<Self>,
        thread: &Thread,
        partition_id: PartitionId,
        end: i64,
    ) {
        self.adjust_proposal_tasks(1);
        let task_thread = thread.clone();
        let start = Work { kind: "task_spawn", bytes: 0 };
        let spawn = || {
            thread.spawn("watermark", async move {
                let started_at = self.host.now();
                let held = async {
                    let _held = self.proposal_lock.lock().await;
                    task_thread.run_job(Work { kind: "metadata_propose", bytes: 0 }, || ()).await;
                };
                task_thread.block_on(held).await;
                self.emit_updated(partition_id.clone(), end, started_at);
                // A failed proposal is ignored.
                let _ = self.store.propose(vec![(partition_id, end)]).await;
                self.adjust_proposal_tasks(-1);
            })
        };
        drop(thread.run_job(start, spawn).await);
    }

    /// Adjusts the number of proposal tasks by `delta` and updates their memory reservation.
    fn adjust_proposal_tasks(&self, delta: i64) {
        let mut proposal_tasks = self.proposal_task_memory.lock();
        proposal_tasks.task_count = proposal_tasks.task_count.saturating_add_signed(delta);
        let bytes = proposal_tasks.task_count * PROPOSAL_TASK_BYTES;
        // The task runs even if the reservation fails, because memory is not checked before
        // spawning.
        match &mut proposal_tasks.memory_reservation {
            Some(claim) => drop(claim.resize(bytes)),
            none => *none = self.host.memory().reserve("watermark tasks", bytes).ok(),
        }
    }
}

fn raise_watermark(ends: &mut BTreeMap<PartitionId, i64>, partition_id: PartitionId, end: i64) {
    let known = ends.entry(partition_id).or_insert(end);
    *known = end.max(*known);
}

#[cfg(test)]
#[path = "watermark_tests.rs"]
mod tests;
