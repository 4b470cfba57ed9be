//! The WAL writer task. It takes all pending jobs, appends them in as few writes as possible,
//! fsyncs once if needed, and reports the last completed batch. This is group commit across all
//! groups and all batches that arrived during the previous fsync. A disk error stops the node,
//! because the file's contents are unknown after a failed fsync.
//!
//! With an fsync interval, batches are written on arrival and fsynced periodically. If
//! acknowledgements do not wait for the fsync, as in DotNext's log, it runs concurrently with later
//! writes. A vote still waits for its own fsync.
//!
//! Disk calls block the thread, like ordinary syscalls. This is harmless on a dedicated thread, but
//! on the consensus thread a slow fsync stops heartbeats.
//!
//! If the disk is full, the writer retries at the same offset, since a failed append writes
//! nothing. Meanwhile it removes segments superseded by a snapshot ahead of other jobs. A snapshot
//! needs space too, so a log that fills the disk by itself needs an operator. If the wait lasts
//! longer than an election, the writer notifies the consensus loop, which then stops keeping
//! requests waiting.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use host::{Chunks, File, Host, Mono, OpenMode, Thread, is_full};

use super::layout::{Job, SyncMode};
use super::{NEW_SEGMENT_PATH, WAL};
use crate::driver::Input;
use crate::event::{RaftEvent, wal_file};
use crate::mailbox::Mailbox;
use crate::plants::Plants;

/// Pause between two attempts to write to a full disk.
const DISK_FULL_RETRY_DELAY: Duration = Duration::from_millis(50);
/// The maximum number of retained segments whose files stay open. Others are opened for each fsync.
const MAX_OPEN_SEGMENTS: usize = 256;

/// The segment that is open for appending.
struct OpenSegment {
    segment: u64,
    file: File,
    len: u64,
}

/// When a batch other than a vote counts as stored and can be acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AckMode {
    /// Once it is fsynced.
    Synced,
    /// Once it is written.
    Written,
}

/// When the log is fsynced, and whether acknowledgements wait for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SyncPolicy {
    /// The time between fsyncs; zero means as soon as there is data.
    pub(crate) interval: Duration,
    pub(crate) acks: AckMode,
    /// Whether pending batches share one fsync.
    pub(crate) group_commit: bool,
}

/// A background fsync: the last batch that it covers, and its future.
type BackgroundFlush = (u64, Pin<Box<dyn Future<Output = io::Result<()>> + Send>>);

/// A unit of disk work, which is retried as a whole if it fails.
enum Step {
    Append(Chunks),
    StartSegment { segment: u64, data: Chunks },
    Remove(u64),
    Flush,
}

/// The writer's state.
pub(crate) struct Writer {
    host: Host,
    thread: Thread,
    policy: SyncPolicy,
    /// The time from which fsync intervals are counted.
    boot: Mono,
    /// The time when the next fsync is due, if one is needed.
    sync_due: Option<Mono>,
    flushing: Option<BackgroundFlush>,
    /// The last batch written, the last reported as durable, and the last reported in any way.
    last_written: u64,
    last_durable: u64,
    last_reported: u64,
    /// How long to wait for disk space before notifying the consensus loop.
    disk_full_timeout: Duration,
    open: Option<OpenSegment>,
    /// The segments that every flush fsyncs in addition to the current one, with their files if
    /// open. `None` if a flush fsyncs only the current segment.
    retained: Option<BTreeMap<u64, Option<File>>>,
    steps: VecDeque<Step>,
    /// Jobs that arrived while the disk was full, or that need their own fsync.
    deferred: Vec<Job>,
    jobs: Mailbox<Job>,
    inbox: Mailbox<Input>,
    /// Injected bug: a failed fsync is treated as successful.
    ignores_errors: bool,
}

/// Wraps an fsync error so that it is never retried, even if the disk is full. A retry would
/// falsely report success.
fn fsync_error(error: io::Error) -> io::Error {
    io::Error::other(format!("fsync failed: {error}"))
}

impl Writer {
    /// Creates a writer with no open segment. `retained` lists the existing segments if each flush
    /// must fsync all of them.
    pub(crate) fn new(
        host: &Host,
        thread: &Thread,
        (policy, disk_full_timeout): (SyncPolicy, Duration),
        retained: Option<Vec<u64>>,
        jobs: &Mailbox<Job>,
        inbox: &Mailbox<Input>,
    ) -> Writer {
        Writer {
            host: host.clone(),
            thread: thread.clone(),
            policy,
            boot: host.now(),
            sync_due: None,
            flushing: None,
            last_written: 0,
            last_durable: 0,
            last_reported: 0,
            disk_full_timeout,
            open: None,
            retained: retained
                .map(|retained| retained.into_iter().map(|segment| (segment, None)).collect()),
            steps: VecDeque::new(),
            deferred: Vec::new(),
            jobs: jobs.clone(),
            inbox: inbox.clone(),
            ignores_errors: Plants::of(host).sync_error_ignored,
        }
    }

    /// Runs until the mailbox is closed and its jobs are either durable or blocked by a full disk.
    pub(crate) async fn run(mut self) {
        if let Err(error) = self.serve().await {
            let _ = self.inbox.push(Input::Failed(error));
        }
    }

    async fn serve(&mut self) -> io::Result<()> {
        let clock = self.host.clock();
        let mut jobs = Vec::new();
        loop {
            jobs.append(&mut self.deferred);
            if jobs.is_empty() && !self.wait(&mut jobs).await? {
                break;
            }
            if !self.policy.group_commit && jobs.len() > 1 {
                self.deferred = jobs.split_off(1);
            }
            let urgent = self.plan(&mut jobs) == SyncMode::Now;
            let due = self.sync_due.is_some_and(|due_at| due_at <= clock.now());
            let sync_inline = due && (urgent || self.policy.acks == AckMode::Synced);
            if sync_inline {
                self.await_background_flush().await?;
                self.steps.push_back(Step::Flush);
            }
            if !self.run_steps_with_retry().await? {
                return Ok(());
            }
            if sync_inline {
                self.sync_due = None;
            }
            self.report();
            if due && !sync_inline && self.flushing.is_none() {
                self.sync_due = None;
                self.flushing = Some((self.last_written, Box::pin(self.flush())));
            }
        }
        self.await_background_flush().await?;
        self.steps.push_back(Step::Flush);
        if self.run_steps_with_retry().await? {
            self.sync_due = None;
            self.report();
        }
        Ok(())
    }

    /// Waits for jobs, for the next fsync to be due, or for a background fsync to finish. Returns
    /// `false` if the mailbox is closed and empty.
    async fn wait(&mut self, jobs: &mut Vec<Job>) -> io::Result<bool> {
        if self.sync_due.is_none() && self.flushing.is_none() {
            return Ok(self.jobs.take(jobs).await);
        }
        let mut alarm = self.host.clock().alarm();
        // Run one fsync at a time. The next one covers later writes.
        alarm.set(self.sync_due.filter(|_| self.flushing.is_none()).unwrap_or(Mono::NEVER));
        std::future::poll_fn(|cx| {
            if let Some((last_seq, flushing)) = &mut self.flushing
                && let Poll::Ready(outcome) = flushing.as_mut().poll(cx)
            {
                if outcome.is_ok() {
                    self.last_durable = *last_seq;
                    let _ = self.inbox.push(Input::Persisted(*last_seq));
                }
                self.flushing = None;
                return Poll::Ready(outcome.map(|()| true));
            }
            match self.jobs.poll_take(cx, jobs) {
                Poll::Pending => alarm.poll_ring(cx).map(|()| Ok(true)),
                taken => taken.map(Ok),
            }
        })
        .await
    }

    /// Waits for any background fsync, so that a later successful fsync cannot mask its failure.
    async fn await_background_flush(&mut self) -> io::Result<()> {
        match self.flushing.take() {
            Some((_, flushing)) => flushing.await,
            None => Ok(()),
        }
    }

    /// Reports the last durable or written batch to the consensus loop.
    fn report(&mut self) {
        let last_seq = self.last_written;
        if self.sync_due.is_none() && self.flushing.is_none() {
            if std::mem::replace(&mut self.last_durable, last_seq) < last_seq {
                let _ = self.inbox.push(Input::Persisted(last_seq));
            }
        } else if self.policy.acks == AckMode::Written && self.last_reported < last_seq {
            let _ = self.inbox.push(Input::Written(last_seq));
        } else {
            return;
        }
        self.last_reported = last_seq;
    }

    /// Returns the next fsync interval boundary, at or after the current time.
    fn next_sync_time(&self) -> Mono {
        let now = self.host.now();
        match host::unit::nanos(self.policy.interval) {
            0 => now,
            every => Mono(self.boot.0 + now.0.saturating_sub(self.boot.0).div_ceil(every) * every),
        }
    }

    /// Converts jobs into steps with as few appends as possible, and schedules the fsync. Returns
    /// the most urgent fsync mode among the jobs.
    fn plan(&mut self, jobs: &mut Vec<Job>) -> SyncMode {
        let mut urgent = SyncMode::Later;
        let mut at = self.open.as_ref().map(|open| (open.segment, open.len));
        let mut pending = Chunks::new();
        for job in jobs.drain(..) {
            match job {
                Job::Append { segment, offset, data, seq, sync } => {
                    assert_eq!(Some((segment, offset)), at, "batches must be contiguous");
                    at = Some((segment, offset + data.len()));
                    if pending.is_empty() {
                        pending = data;
                    } else {
                        pending.extend(&data);
                    }
                    self.last_written = seq;
                    urgent = urgent.max(sync);
                }
                Job::Roll { segment, data } => {
                    at = Some((segment, data.len()));
                    self.queue_append(std::mem::take(&mut pending));
                    self.steps.push_back(Step::StartSegment { segment, data });
                }
                Job::Remove { segments } => {
                    self.steps.extend(segments.into_iter().map(Step::Remove));
                }
            }
        }
        self.queue_append(pending);
        match urgent {
            SyncMode::Later => {}
            SyncMode::Cycle => {
                self.sync_due = self.sync_due.or_else(|| Some(self.next_sync_time()))
            }
            SyncMode::Now => self.sync_due = Some(self.host.now()),
        }
        urgent
    }

    fn queue_append(&mut self, data: Chunks) {
        if !data.is_empty() {
            self.steps.push_back(Step::Append(data));
        }
    }

    /// Runs all steps, waiting for space if the disk is full. Returns `false` if the node shut down
    /// with steps remaining.
    async fn run_steps_with_retry(&mut self) -> io::Result<bool> {
        let clock = self.host.clock();
        let mut full_since = None;
        let mut notified = false;
        loop {
            let thread = self.thread.clone();
            match thread.block(self.run_steps()).await {
                Ok(()) => break,
                Err(error) if !is_full(&error) => return Err(error),
                // Do not wait for an operator during shutdown. The unwritten batches were never
                // reported as durable, so no acknowledgement depends on them.
                Err(_) if self.jobs.is_closed() => {
                    return Ok(false);
                }
                Err(_) => {}
            }
            match full_since {
                None => {
                    full_since = Some(clock.now());
                    let segment = self.blocked_segment();
                    self.host.emit(RaftEvent::DiskFull { group: 0, segment });
                }
                Some(since) if !notified && clock.now().since(since) >= self.disk_full_timeout => {
                    notified = true;
                    let _ = self.inbox.push(Input::DiskFull);
                }
                Some(_) => {}
            }
            clock.sleep(DISK_FULL_RETRY_DELAY).await;
            self.bring_removals_forward();
        }
        if let Some(since) = full_since {
            let waited_ns = host::unit::nanos(clock.now().since(since));
            self.host.emit(RaftEvent::DiskRoom { group: 0, waited_ns });
        }
        Ok(true)
    }

    fn blocked_segment(&self) -> u64 {
        match self.steps.front() {
            Some(Step::StartSegment { segment, .. }) => *segment,
            _ => self.open.as_ref().map_or(0, |open| open.segment),
        }
    }

    /// Moves segment removals, both planned and newly arrived, ahead of the steps that need space.
    /// This applies only to segments before the open one, which no pending write targets.
    fn bring_removals_forward(&mut self) {
        self.deferred.append(&mut self.jobs.take_now());
        let open = self.open.as_ref().map_or(0, |open| open.segment);
        let mut first = Vec::new();
        for job in &mut self.deferred {
            if let Job::Remove { segments } = job {
                first.extend(segments.extract_if(.., |segment| *segment < open));
            }
        }
        let (removals, rest) = std::mem::take(&mut self.steps)
            .into_iter()
            .partition(|step| matches!(step, Step::Remove(segment) if *segment < open));
        self.steps = removals;
        self.steps.extend(first.into_iter().map(Step::Remove));
        self.steps.extend::<VecDeque<Step>>(rest);
    }

    /// Runs steps until all are done or one fails. The failed step and those after it stay queued.
    async fn run_steps(&mut self) -> io::Result<()> {
        while let Some(step) = self.steps.pop_front() {
            let outcome = match &step {
                Step::Append(data) => self.append(data.clone()).await,
                Step::StartSegment { segment, data } => {
                    self.start_segment(*segment, data.clone()).await
                }
                Step::Remove(segment) => {
                    if let Some(retained) = &mut self.retained {
                        retained.remove(segment);
                    }
                    self.host.disk().remove(&wal_file(*segment)).await
                }
                Step::Flush => self.flush().await,
            };
            if let Err(error) = outcome {
                self.steps.push_front(step);
                return Err(error);
            }
        }
        Ok(())
    }

    async fn append(&mut self, data: Chunks) -> io::Result<()> {
        let open = self.open.as_mut().expect("a segment is created before it is written");
        let len = data.len();
        let at = open.file.append(WAL, data).await?;
        assert_eq!(at, open.len, "{} was modified by another writer", wal_file(open.segment));
        open.len += len;
        Ok(())
    }

    /// Starts a segment, from scratch if an earlier attempt failed. The file is renamed only once
    /// its initial records are durable, so an unreadable segment is corrupt rather than torn.
    async fn start_segment(&mut self, segment: u64, data: Chunks) -> io::Result<()> {
        if let Some(open) = self.open.take_if(|open| open.segment < segment) {
            sync(&open.file, self.ignores_errors).await?;
            if let Some(retained) = &mut self.retained {
                let keep_open = retained.values().flatten().count() < MAX_OPEN_SEGMENTS;
                retained.insert(open.segment, keep_open.then_some(open.file));
            }
        }
        let disk = self.host.disk();
        let file = disk.open(NEW_SEGMENT_PATH, OpenMode::Fresh).await?;
        let open = self.open.insert(OpenSegment { segment, file: file.clone(), len: 0 });
        open.len = data.len();
        let at = file.append(WAL, data).await?;
        assert_eq!(at, 0, "{} should be empty after creation", wal_file(segment));
        sync(&file, self.ignores_errors).await?;
        disk.rename(NEW_SEGMENT_PATH, &wal_file(segment)).await?;
        disk.sync_dir().await.map_err(fsync_error)
    }

    /// Fsyncs everything written so far.
    fn flush(&self) -> impl Future<Output = io::Result<()>> + Send + use<> {
        let disk = self.host.disk();
        let ignores_errors = self.ignores_errors;
        let retained: Vec<_> =
            self.retained.iter().flatten().map(|(s, f)| (*s, f.clone())).collect();
        let open = self.open.as_ref().map(|open| open.file.clone());
        // Segments may be removed during a background fsync.
        let may_be_gone = self.policy.acks == AckMode::Written;
        async move {
            for (segment, file) in retained {
                let file = match file {
                    Some(file) => file,
                    None => match disk.open(&wal_file(segment), OpenMode::Existing).await {
                        Err(e) if may_be_gone && e.kind() == io::ErrorKind::NotFound => continue,
                        opened => opened?,
                    },
                };
                sync(&file, ignores_errors).await?;
            }
            match &open {
                Some(file) => sync(file, ignores_errors).await,
                None => Ok(()),
            }
        }
    }
}

async fn sync(file: &File, ignores_errors: bool) -> io::Result<()> {
    match file.sync(WAL).await {
        Err(_) if ignores_errors => Ok(()),
        outcome => outcome.map_err(fsync_error),
    }
}

#[cfg(test)]
#[path = "writer_tests.rs"]
mod tests;
