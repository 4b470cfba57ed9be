//! The group commit: a task of the log's own takes what waits in the queue, appends it at once and
//! syncs once for all. With `notify` a write starts a commit if none runs, and what comes meanwhile
//! forms the next one: the first of a burst goes alone, and the convoy behind it. With `window` the
//! first that waits has the committer wait for others, as long as the profile says or until a commit is
//! full.
//!
//! Settings may let records count as written before they are synced, as Kafka does: a sync then comes after
//! so many of them, after a time, or when a segment is left or the log is closed.
//!
//! The queue has a lock. Who pushes holds it, and so does the committer while he takes: for how long is
//! the price of `queue_hold` (bytes of the batch) and `queue_drain` (one byte for each batch).
//!
//! Writes that wait are bounded in number, beyond which they are refused, and in bytes, beyond which whoever
//! writes is held back: who asks for no acknowledgement would otherwise fill the memory unnoticed.
//!
//! A log that has rested for a while, or is closed, writes a mark, which says that the last commit was
//! durable: without it damage there would look like a torn end at the next start. The mark is not synced,
//! so a power loss soon after may take it, and a full disk has none.
//!
//! A disk without room is waited for: what has an offset may have been copied by followers, and another
//! batch must never get that offset in the same epoch. What comes meanwhile is refused. Any other error
//! ends the log. Source: Chronik's group commit, whose profiles these are (writes in the queue, writes
//! and bytes of a commit, the longest wait); its two committers are one here.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::{Mono, Work, is_full};

use super::state::State;
use super::writer::Writer;
use super::{Inner, Progress};
use crate::batch::Batch;
use crate::config::{Own, WalCommit, WalProfile};
use crate::event::BrokerEvent;

/// Pause between two attempts to write to a full disk.
const ROOM_PAUSE: Duration = Duration::from_millis(50);

/// How long a log rests before it writes a mark.
const REST: Duration = Duration::from_millis(100);

/// What a profile says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Profile {
    /// Writes that may wait.
    pub(crate) queue: u64,
    /// Writes of a commit.
    pub(crate) batch: u64,
    /// Bytes of a commit.
    pub(crate) bytes: u64,
    /// How long the first waits, where commits have a window.
    pub(crate) wait: Option<Duration>,
    /// So many records are synced at once; 0: as many as there are.
    pub(crate) flush: u64,
    /// How long one of them waits for that.
    pub(crate) flush_wait: Option<Duration>,
}

/// What was written and not synced.
#[derive(Debug, Default)]
pub(crate) struct Unsynced {
    records: u64,
    since: Option<Mono>,
}

impl Profile {
    /// As configured.
    pub(crate) fn of(own: &Own) -> Profile {
        let (queue, batch, megabytes, wait) = match own.wal_profile {
            WalProfile::Low => (2_500, 500, 5, 20),
            WalProfile::Medium => (10_000, 2_000, 15, 10),
            WalProfile::High => (50_000, 10_000, 50, 100),
            WalProfile::Ultra => (100_000, 20_000, 100, 100),
        };
        let queue = if own.wal_queue == 0 { queue } else { own.wal_queue };
        let wait = match own.wal_wait {
            Duration::ZERO => Duration::from_millis(wait),
            wait => wait,
        };
        let window = own.wal_commit == WalCommit::Window;
        let flush_wait = (!own.log_flush_interval.is_zero()).then_some(own.log_flush_interval);
        Profile {
            queue,
            batch,
            bytes: megabytes * 1_000_000,
            wait: window.then_some(wait),
            flush: own.log_flush_messages,
            flush_wait,
        }
    }

    /// Whether so much waits that nobody is to add to it: another commit beside the next.
    fn is_flooded(&self, state: &State) -> bool {
        state.waiting_bytes >= 2 * self.bytes
    }

    /// Whether a commit is full.
    pub(crate) fn is_full(&self, state: &State) -> bool {
        state.waiting as u64 >= self.batch || state.waiting_bytes >= self.bytes
    }
}

/// What there is to do.
enum Next {
    Commit,
    Cut,
    /// Nothing before that time.
    Wait(Option<Duration>),
    End,
}

/// Commits until the log is closed or fails.
pub(crate) async fn run(inner: Arc<Inner>, mut writer: Writer) {
    while let Some(outcome) = inner.turn(&mut writer).await {
        if let Err(error) = outcome {
            inner.fail(&error);
            break;
        }
        inner.drained.notify_waiters();
    }
    inner.drained.notify_waiters();
}

impl Inner {
    fn next(&self) -> Next {
        let state = self.state();
        if state.cut.is_some() {
            return Next::Cut;
        }
        // At the end nobody waits for an operator.
        if state.waiting == 0 || (state.closed && state.no_room) {
            return if state.closed { Next::End } else { Next::Wait(None) };
        }
        let Some(wait) = self.profile.wait else { return Next::Commit };
        let waited = self.host.now().since(state.waiting_since);
        match wait.checked_sub(waited) {
            Some(left) if !left.is_zero() && !state.closed && !self.profile.is_full(&state) => {
                Next::Wait(Some(left))
            }
            _ => Next::Commit,
        }
    }

    /// Does what there is to do, or waits for it; `None` at the end.
    pub(crate) async fn turn(&self, writer: &mut Writer) -> Option<io::Result<()>> {
        let marks = writer.owes_mark() && !self.plants.rests_unmarked;
        match self.next() {
            Next::End if self.unsynced.lock().records > 0 => Some(self.flush(writer).await),
            Next::End if marks => Some(self.mark(writer).await),
            Next::End => None,
            Next::Commit => Some(self.commit(writer).await),
            Next::Cut => Some(self.cut(writer).await),
            Next::Wait(None) if self.flush_due().is_some() => {
                let left = self.flush_due().unwrap_or_default();
                match self.host.clock().within(left, self.wake.notified()).await {
                    Some(()) => Some(Ok(())),
                    None => Some(self.flush(writer).await),
                }
            }
            Next::Wait(None) if marks => {
                match self.host.clock().within(REST, self.wake.notified()).await {
                    Some(()) => Some(Ok(())),
                    None => Some(self.mark(writer).await),
                }
            }
            Next::Wait(None) => {
                self.wake.notified().await;
                Some(Ok(()))
            }
            Next::Wait(Some(left)) => {
                let _ = self.host.clock().within(left, self.wake.notified()).await;
                Some(Ok(()))
            }
        }
    }

    /// Waits while too many bytes wait. Where none will be written soon, the append says so.
    pub(super) async fn has_room(&self) {
        loop {
            let drained = self.drained.notified();
            {
                let state = self.state();
                let moves = !state.no_room && state.refuses().is_none();
                if !moves || !self.profile.is_flooded(&state) {
                    return;
                }
            }
            drained.await;
        }
    }

    /// Nothing more is written. Who waits learns that it will not be durable.
    pub(crate) fn fail(&self, error: &io::Error) {
        let mut state = self.state();
        state.failed = Some((error.kind(), error.to_string()));
        let waiters = std::mem::take(&mut state.waiters);
        let cut = state.cut.take();
        drop(state);
        (self.told)(Progress::Failed(error.kind()));
        drop((waiters, cut));
    }

    /// Says in the file that all of it is durable.
    pub(super) async fn mark(&self, writer: &mut Writer) -> io::Result<()> {
        let end = self.state().written;
        match writer.mark(end).await {
            Err(error) if is_full(&error) => Ok(()),
            Err(error) => Err(error),
            Ok(()) => {
                let mut state = self.state();
                let segment = state.segments.last_mut().expect("a segment is open");
                segment.mark(self.interval);
                Ok(())
            }
        }
    }

    /// One commit.
    async fn commit(&self, writer: &mut Writer) -> io::Result<()> {
        let held = self.queue.lock().await;
        let waiting = (self.state().waiting as u64).min(self.profile.batch);
        self.thread.run(Work { kind: "queue_drain", bytes: waiting }, || ()).await;
        let batches = self.state().take(self.profile.batch, self.profile.bytes);
        drop(held);
        self.persist(writer, &batches).await.map(drop)
    }

    /// Makes batches durable; false if there is no room and the log is closed, or is to be cut.
    pub(crate) async fn persist(&self, writer: &mut Writer, batches: &[Batch]) -> io::Result<bool> {
        let (Some(last), count) = (batches.last(), batches.len() as u64) else { return Ok(true) };
        if !self.write(writer, batches).await? {
            return Ok(false);
        }
        let end = last.last() + 1;
        if self.plants.acked_at_write {
            self.progress(end);
        }
        let records = end - batches.first().map_or(end, Batch::first);
        if self.owes_sync(u64::try_from(records).unwrap_or(0)) {
            self.sync(writer, count).await?;
        } else {
            self.host.emit(BrokerEvent::Unsynced { place: self.place.clone(), end });
        }
        self.progress(end);
        Ok(true)
    }

    async fn sync(&self, writer: &mut Writer, batches: u64) -> io::Result<()> {
        *self.unsynced.lock() = Unsynced::default();
        writer.sync().await?;
        let place = self.place.clone();
        let end = self.state().written;
        self.host.emit(BrokerEvent::Synced { place, end, batches });
        Ok(())
    }

    /// Syncs what has waited long enough for that.
    async fn flush(&self, writer: &mut Writer) -> io::Result<()> {
        self.sync(writer, 0).await
    }

    /// So many more records were written; whether all of them are to be synced now.
    fn owes_sync(&self, records: u64) -> bool {
        let Profile { flush, flush_wait, .. } = self.profile;
        if flush == 1 {
            return true;
        }
        let now = self.host.now();
        let mut unsynced = self.unsynced.lock();
        unsynced.records += records;
        let since = *unsynced.since.get_or_insert(now);
        (flush > 0 && unsynced.records >= flush)
            || flush_wait.is_some_and(|w| now.since(since) >= w)
    }

    /// How long it takes until somebody is due to be synced, where time decides that.
    fn flush_due(&self) -> Option<Duration> {
        let waits = self.profile.flush_wait?;
        let since = self.unsynced.lock().since?;
        Some(waits.saturating_sub(self.host.now().since(since)))
    }

    fn progress(&self, end: i64) {
        let mut state = self.state();
        let before = state.durable;
        state.became_durable(end);
        let durable = state.durable;
        drop(state);
        if durable > before {
            (self.told)(Progress::Durable(durable));
        }
    }

    /// Writes batches, and begins segments between them. False if there was no room and somebody asked
    /// for something else meanwhile; then the rest waits again.
    async fn write(&self, writer: &mut Writer, batches: &[Batch]) -> io::Result<bool> {
        let mut rest = batches;
        while let Some(first) = rest.first() {
            let roll = self.state().rolls.front().map(|(base, _)| *base);
            let attempt = if roll == Some(first.first()) {
                self.roll(writer, first.first()).await.map(|()| 0)
            } else {
                let upto =
                    roll.map_or(rest.len(), |base| rest.partition_point(|b| b.first() < base));
                let marks = writer.append(&rest[..upto]).await;
                marks.map(|marks| self.written(&rest[..upto], &marks))
            };
            match attempt {
                Ok(count) => {
                    if std::mem::take(&mut self.state().no_room) {
                        self.host.emit(BrokerEvent::LogRoom { place: self.place.clone() });
                    }
                    rest = &rest[count..];
                }
                Err(error) if is_full(&error) => {
                    if !self.room(rest).await {
                        return Ok(false);
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    /// Waits a moment for room; false if there is something else to do than to write the rest.
    async fn room(&self, rest: &[Batch]) -> bool {
        {
            let mut state = self.state();
            if !std::mem::replace(&mut state.no_room, true) {
                self.host.emit(BrokerEvent::LogFull { place: self.place.clone() });
            }
            self.drained.notify_waiters();
            if state.closed || state.cut.is_some() {
                state.give_back(rest);
                return false;
            }
        }
        self.host.clock().sleep(ROOM_PAUSE).await;
        true
    }

    /// Leaves the open segment and begins the next.
    async fn roll(&self, writer: &mut Writer, base: i64) -> io::Result<()> {
        if writer.open.is_some() {
            let (from, index) = {
                let state = self.state();
                let left = state.segments.last().expect("the open one is known");
                let (_, producers) = state.rolls.front().expect("it is to be begun");
                let epochs = state.epochs.within(left.base, left.end);
                (left.base, left.encode(epochs, producers))
            };
            writer.leave(from, index).await?;
        }
        let segment = writer.begin(base).await?;
        let mut state = self.state();
        state.segments.push(segment);
        state.rolls.pop_front();
        Ok(())
    }

    /// Notes what is in the file now, and before which of it marks stand; the answer is how many
    /// batches.
    fn written(&self, batches: &[Batch], marks: &[usize]) -> usize {
        let mut state = self.state();
        let mut marks = marks.iter().peekable();
        let segment = state.segments.last_mut().expect("a segment is open");
        for (i, batch) in batches.iter().enumerate() {
            if marks.next_if_eq(&&i).is_some() {
                segment.mark(self.interval);
            }
            segment.batch(batch);
        }
        let end = segment.end;
        state.written = end;
        state.forget();
        self.leave(state);
        batches.len()
    }
}
