//! The log of a partition, which is its write-ahead log: batches as their producers made them, in
//! segments. An append assigns offsets, puts the batch into a queue and returns; a committer writes
//! what waits and syncs it once for all. What an append needs to know lies in memory: ends, epochs,
//! producers, an index, recent batches.
//!
//! A log never says that something is durable which a power loss could take, and it never forgets what
//! was durable but by `truncate`: damage makes `open` fail with `InvalidData`. There is one exception:
//! damage of a last commit that no mark on the disk vouches for looks like a torn end and is cut.
//! Left out: compaction; transactions.
//!
//! `frame` is what stands in the files beside batches, `segment` their index, `recover` opens them,
//! `commit` is the group commit, `cut` truncation, `start` what is deleted at the front; `epochs`, `policy`
//! and `producers` are pure.

mod commit;
mod cut;
mod epochs;
mod frame;
mod policy;
mod producers;
mod read;
mod recent;
mod recover;
mod scan;
mod segment;
mod start;
mod state;
mod writer;

use std::io::{self, ErrorKind};
use std::sync::{Arc, MutexGuard};

use host::{Host, Mutex, Task, Thread, Work};
use kafka_protocol::ResponseError as Kafka;
use tokio::sync::{Notify, oneshot};

use crate::batch::{Batch, Limits};
use crate::config::{Backpressure, Own};
use crate::event::BrokerEvent;
use crate::hot_log::HotLog;
use crate::place::Place;
use crate::rules::Plants;
use commit::{Profile, Unsynced};
use cut::Cut;
pub(crate) use policy::{Closed, Policy};
use producers::{Admission, Producers};
use recent::Holder;
pub(crate) use recent::Recent;
use state::State;
use writer::Writer;

/// What a log says: the committer after each sync, and who governs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// Everything before that offset is durable.
    Durable(i64),
    /// A write or a sync failed; nothing more will be durable.
    Failed(ErrorKind),
    /// A policy holds under which something may have to go.
    Governed,
}

/// Who is told of progress. It must not keep the log alive.
pub(crate) type Told = Arc<dyn Fn(Progress) + Send + Sync>;

/// Where a batch is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Appended {
    /// The offset of its first record.
    pub(crate) first: i64,
    /// The offset of its last record.
    pub(crate) last: i64,
    /// Whether it was there before.
    pub(crate) repeated: bool,
}

/// Why a batch was not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// Somebody else holds the queue.
    QueueBusy,
    /// So many wait already.
    QueueFull,
    /// The disk is full.
    NoRoom,
    /// Its number is not the producer's next.
    OutOfOrderSequence,
    /// Its producer is not known, and it is not its first.
    UnknownProducer,
    /// Its producer has a later epoch.
    InvalidProducerEpoch,
    /// The log holds records of a later leader.
    StaleEpoch,
    /// The log has ended.
    Failed(ErrorKind),
}

impl Refusal {
    /// Kafka's error, and a word for it. What may go better the next time has one that clients try again
    /// after.
    pub(crate) fn told(self) -> (Kafka, &'static str) {
        match self {
            Refusal::QueueBusy => (Kafka::KafkaStorageError, "queue_busy"),
            Refusal::QueueFull => (Kafka::KafkaStorageError, "queue_full"),
            Refusal::NoRoom => (Kafka::KafkaStorageError, "no_room"),
            Refusal::Failed(_) => (Kafka::KafkaStorageError, "log_failed"),
            Refusal::OutOfOrderSequence => {
                (Kafka::OutOfOrderSequenceNumber, "out_of_order_sequence")
            }
            Refusal::UnknownProducer => (Kafka::UnknownProducerId, "unknown_producer"),
            Refusal::InvalidProducerEpoch => {
                (Kafka::InvalidProducerEpoch, "invalid_producer_epoch")
            }
            Refusal::StaleEpoch => (Kafka::NotLeaderOrFollower, "stale_epoch"),
        }
    }
}

/// The log of a partition. Clones share it.
#[derive(Clone)]
pub(crate) struct Log {
    inner: Arc<Inner>,
}

/// What the log's users and its committer share.
struct Inner {
    host: Host,
    thread: Thread,
    place: Place,
    hot: HotLog,
    told: Told,
    profile: Profile,
    /// What was written and not synced, where the settings allow that.
    unsynced: Mutex<Unsynced>,
    /// Bytes between two entries of a segment's index.
    interval: u64,
    limits: Limits,
    refuses_if_held: bool,
    plants: Plants,
    /// The lock of the queue; it guards nothing but its own time.
    queue: tokio::sync::Mutex<()>,
    /// There is something to do for the committer.
    wake: Notify,
    /// Less waits for him than before, or nothing will go on.
    drained: Notify,
    /// Held by who drops or cuts segments.
    front: tokio::sync::Mutex<()>,
    state: Mutex<State>,
    committing: Mutex<Option<Task>>,
}

impl Inner {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Reads what there is; the writer goes on where that ends.
    async fn open(
        host: &Host,
        place: &Place,
        own: &Own,
        hot: &HotLog,
        told: Told,
    ) -> io::Result<(Inner, Writer)> {
        let plants = Plants::of(host);
        let thread = host.thread("log");
        let salts = host.rng("log_salt", u64::from(segment::place_sum(place)));
        let how = (own.index_interval.0, salts);
        let producers = Producers::new(own.max_producers, plants);
        let found = recover::recover(&host.disk(), &thread, place, how, producers).await?;
        let recover::Recovered { writer, mut start, segments, replay, torn } = found;
        let claim = host.memory().claim("log_recent", 0).ok();
        if plants.deleted_comes_back {
            start.first = start.base;
        }
        let state = State::new(start, segments, replay.epochs, replay.producers);
        let mut state = state.claimed(claim);
        state.policy = Policy::of(own);
        let place = place.clone();
        let start = state.start;
        let end = state.end;
        host.emit(BrokerEvent::LogOpened { place, start, end, torn, read: replay.read });
        let inner = Inner {
            host: host.clone(),
            thread,
            place: writer.place.clone(),
            hot: hot.clone(),
            told,
            profile: Profile::of(own),
            unsynced: Mutex::default(),
            interval: own.index_interval.0,
            limits: Limits::of(own),
            refuses_if_held: own.backpressure == Backpressure::TryLock,
            plants,
            queue: tokio::sync::Mutex::new(()),
            wake: Notify::new(),
            drained: Notify::new(),
            front: tokio::sync::Mutex::new(()),
            state: Mutex::new(state),
            committing: Mutex::new(None),
        };
        Ok((inner, writer))
    }

    /// Lets go of the state after batches came in. Where they do not fit, whoever has most makes room.
    fn leave(&self, mut state: MutexGuard<'_, State>) {
        let crowded = state.crowds();
        drop(state);
        if let Some(recent) = crowded {
            recent.balance();
        }
    }

    /// Charges for the time in which the queue is held.
    async fn hold(&self, thread: &Thread, bytes: u64) {
        thread.run(Work { kind: "queue_hold", bytes }, || ()).await;
        let end = self.state().end;
        if let Some(line) = self.hot.held(&self.place, end, bytes) {
            thread.run(line, || ()).await;
        }
    }

    /// Puts a stamped batch into the queue.
    fn push(&self, state: &mut State, batch: &Batch, leads: bool) {
        let clock = self.host.clock();
        state.push(batch, || clock.now());
        if leads || !self.plants.producers_not_rebuilt {
            state.producers.note(batch);
        }
        let header = batch.header();
        self.host.emit(BrokerEvent::Appended {
            place: self.place.clone(),
            epoch: header.leader_epoch,
            first: batch.first(),
            last: batch.last(),
            crc: header.crc,
            producer: header.producer,
            producer_epoch: header.producer_epoch,
            sequence: header.sequence,
            leads,
        });
    }

    /// What a leader appends.
    fn enqueue(&self, epoch: i32, batch: &Batch) -> Result<Appended, Refusal> {
        let mut state = self.state();
        if let Some(failure) = state.refuses() {
            return Err(Refusal::Failed(failure));
        }
        if epoch < state.epochs.last() {
            return Err(Refusal::StaleEpoch);
        }
        if let Admission::Repeated(first, last) = state.producers.admit(batch.header())? {
            return Ok(Appended { first, last, repeated: true });
        }
        if state.no_room {
            return Err(Refusal::NoRoom);
        }
        if state.waiting as u64 >= self.profile.queue {
            return Err(Refusal::QueueFull);
        }
        let batch = batch.stamped(state.end, epoch);
        self.push(&mut state, &batch, true);
        self.wake_committer(&state);
        self.leave(state);
        Ok(Appended { first: batch.first(), last: batch.last(), repeated: false })
    }

    /// Wakes the committer if it may wait for what has come; it looks again after each commit.
    fn wake_committer(&self, state: &State) {
        if state.waiting == 1 || self.profile.is_full(state) {
            self.wake.notify_one();
        }
    }

    fn error(&self, state: &State) -> io::Error {
        match &state.failed {
            Some((kind, why)) => io::Error::new(*kind, format!("the log of {}: {why}", self.place)),
            None => io::Error::new(
                ErrorKind::BrokenPipe,
                format!("the log of {} is closed", self.place),
            ),
        }
    }
}

impl Holder for Inner {
    fn give_up(&self, bytes: u64) {
        self.state().give_up(bytes);
    }
}

impl Log {
    /// Opens a partition's log, on thread `log`, and starts its committer. It keeps recent batches as far as
    /// the broker's `recent` allows. `told` must not keep the log alive.
    ///
    /// # Errors
    /// `InvalidData` if what was durable is damaged; what the disk says.
    pub(crate) async fn open(
        host: &Host,
        place: &Place,
        own: &Own,
        (hot, recent): (&HotLog, &Recent),
        told: Told,
    ) -> io::Result<Log> {
        let (tx, rx) = oneshot::channel();
        let thread = host.thread("log");
        let host = host.clone();
        let place = place.clone();
        let own = own.clone();
        let hot = hot.clone();
        thread.spawn("log_open", async move {
            let _ = tx.send(Inner::open(&host, &place, &own, &hot, told).await);
        });
        let gone = |_| Err(io::Error::other("the log was not opened"));
        let (inner, writer) = rx.await.unwrap_or_else(gone)?;
        let inner = Arc::new(inner);
        let holder = Arc::downgrade(&inner);
        inner.state().sharing(recent.share(holder));
        let task = thread.spawn("log_commit", commit::run(inner.clone(), writer));
        *inner.committing.lock() = Some(task);
        Ok(Log { inner })
    }

    /// What holds for this log from now on.
    pub(crate) fn govern(&self, policy: Policy) {
        self.inner.state().policy = policy;
        if policy.deletes() {
            (self.inner.told)(Progress::Governed);
        }
    }

    /// What holds for it.
    pub(crate) fn policy(&self) -> Policy {
        self.inner.state().policy
    }

    /// The offset behind the last record, durable or not.
    pub(crate) fn end(&self) -> i64 {
        self.inner.state().end
    }

    /// The offset behind the last record that is durable.
    pub(crate) fn durable(&self) -> i64 {
        self.inner.state().durable
    }

    /// The epoch of the record at that offset; -1 if there is none.
    pub(crate) fn epoch_at(&self, offset: i64) -> i32 {
        let state = self.inner.state();
        if offset < state.end { state.epochs.at(offset) } else { -1 }
    }

    /// The greatest epoch that is not after `epoch` and left records, and the offset behind the last of
    /// them. If there is none, `epoch` itself and the first offset.
    pub(crate) fn end_of_epoch(&self, epoch: i32) -> (i32, i64) {
        let state = self.inner.state();
        state.epochs.end_of(epoch, state.base, state.end)
    }

    /// Why the log failed, if it did.
    pub(crate) fn failure(&self) -> Option<io::Error> {
        let state = self.inner.state();
        state.failed.is_some().then(|| self.inner.error(&state))
    }

    /// Writes that wait for a commit, and how many may.
    pub(crate) fn queue_fill(&self) -> (u64, u64) {
        (self.inner.state().waiting as u64, self.inner.profile.queue)
    }

    /// Completes when the queue may take more bytes.
    pub(crate) async fn has_room(&self) {
        self.inner.has_room().await;
    }

    /// Appends a producer's batch as the leader of that epoch. Returns when it has its place and waits
    /// to be written; calls are served in the order in which they are first polled.
    ///
    /// # Errors
    /// Why it was not appended. It then left no trace.
    pub(crate) async fn append(
        &self,
        thread: &Thread,
        epoch: i32,
        batch: Batch,
    ) -> Result<Appended, Refusal> {
        let inner = &self.inner;
        let held = match inner.refuses_if_held {
            true => inner.queue.try_lock().map_err(|_| Refusal::QueueBusy)?,
            false => inner.queue.lock().await,
        };
        inner.hold(thread, batch.len()).await;
        let outcome = inner.enqueue(epoch, &batch);
        drop(held);
        outcome
    }

    /// Appends what a leader has, as it is; the first batch must begin at the end. Returns when they
    /// wait to be written.
    ///
    /// # Errors
    /// `InvalidInput` if they do not follow, or are of an earlier epoch; what ended the log.
    pub(crate) async fn append_replica(
        &self,
        thread: &Thread,
        batches: Vec<Batch>,
    ) -> io::Result<()> {
        let inner = &self.inner;
        let _held = inner.queue.lock().await;
        inner.hold(thread, batches.iter().map(Batch::len).sum()).await;
        let mut state = inner.state();
        if state.refuses().is_some() {
            return Err(inner.error(&state));
        }
        for batch in &batches {
            let end = state.end;
            let epoch = state.epochs.last();
            if batch.first() != end || batch.header().leader_epoch < epoch {
                let text = format!("{batch:?} does not follow {end} of epoch {epoch}");
                return Err(io::Error::new(ErrorKind::InvalidInput, text));
            }
            inner.push(&mut state, batch, false);
            inner.wake_committer(&state);
        }
        inner.leave(state);
        Ok(())
    }

    /// Waits until everything before `end` is durable.
    ///
    /// # Errors
    /// What ended the log; `NotFound` if it was cut before that offset.
    pub(crate) async fn durable_to(&self, end: i64) -> io::Result<()> {
        let waiter = {
            let mut state = self.inner.state();
            if state.durable >= end {
                return Ok(());
            }
            if state.refuses().is_some() {
                return Err(self.inner.error(&state));
            }
            let (tx, rx) = oneshot::channel();
            state.waiters.push((end, tx));
            rx
        };
        if waiter.await.is_ok() {
            return Ok(());
        }
        let state = self.inner.state();
        match state.refuses() {
            Some(_) => Err(self.inner.error(&state)),
            None => Err(io::Error::new(ErrorKind::NotFound, format!("the log ends before {end}"))),
        }
    }

    /// Cuts the log to that end, or to the beginning of the batch in which that lies; returns the new
    /// end, and everything before it is durable then. Must not be called beside `append`.
    ///
    /// # Errors
    /// What ended the log.
    pub(crate) async fn truncate(&self, end: i64) -> io::Result<i64> {
        self.cut(|done| Cut { to: end, anew: false, done }).await
    }

    async fn cut(
        &self,
        cut: impl FnOnce(oneshot::Sender<io::Result<i64>>) -> Cut,
    ) -> io::Result<i64> {
        let done = {
            let mut state = self.inner.state();
            if state.refuses().is_some() {
                return Err(self.inner.error(&state));
            }
            let (tx, rx) = oneshot::channel();
            state.cut = Some(cut(tx));
            rx
        };
        self.inner.wake.notify_one();
        match done.await {
            Ok(outcome) => outcome,
            Err(_) => Err(self.inner.error(&self.inner.state())),
        }
    }

    /// Takes no more; returns when what waits is durable, or could not be.
    pub(crate) async fn close(&self) {
        self.inner.state().closed = true;
        self.inner.wake.notify_one();
        let task = self.inner.committing.lock().take();
        if let Some(task) = task {
            task.join().await;
        }
        drop(self.inner.front.lock().await);
    }
}

#[cfg(test)]
mod commit_tests;
#[cfg(test)]
mod real_tests;
#[cfg(test)]
mod recover_tests;
#[cfg(test)]
mod start_tests;
#[cfg(test)]
mod tests;
