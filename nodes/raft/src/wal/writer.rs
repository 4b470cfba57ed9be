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

use host::{Chunks, File, Host, Mono, OpenMode, Thread, is_disk_full};

use super::layout::{FsyncUrgency, WalJob};
use super::{TEMP_SEGMENT_PATH, WAL_IO_CLASS};
use crate::driver::DriverInput;
use crate::event::{RaftEvent, wal_file};
use crate::mailbox::Mailbox;
use crate::plants::InjectedBugs;

/// Pause between two attempts to write to a full disk.
const DISK_FULL_RETRY_DELAY: Duration = Duration::from_millis(50);
/// The maximum number of retained segments whose files stay open. Others are opened for each fsync.
const MAX_OPEN_SEGMENTS: usize = 256;

/// The segment that is open for appending.
struct OpenSegment {
    number: u64,
    file: File,
    len: u64,
}

/// When a batch other than a vote counts as stored and can be acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WalAckMode {
    /// Once it is fsynced.
    AfterFsync,
    /// Once it is written.
    AfterWrite,
}

/// When the log is fsynced, and whether acknowledgements wait for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FsyncPolicy {
    /// The time between fsyncs; zero means as soon as there is data.
    pub(crate) interval: Duration,
    pub(crate) ack_mode: WalAckMode,
    /// Whether pending batches share one fsync.
    pub(crate) group_commit: bool,
}

/// A background fsync: the last batch that it covers, and its future.
type BackgroundFsync = (u64, Pin<Box<dyn Future<Output = io::Result<()>> + Send>>);

/// A unit of disk work, which is retried as a whole if it fails.
enum WalDiskStep {
    Append(Chunks),
    StartSegment { segment: u64, data: Chunks },
    RemoveSegment(u64),
    Fsync,
}

/// The writer's state.
pub(crate) struct WalWriter {
    host: Host,
    thread: Thread,
    fsync_policy: FsyncPolicy,
    /// The time from which fsync intervals are counted.
    started_at: Mono,
    /// The time when the next fsync is due, if one is needed.
    fsync_due_at: Option<Mono>,
    background_fsync: Option<BackgroundFsync>,
    /// The sequence number of the last batch written.
    last_written_seq: u64,
    /// The sequence number of the last batch reported as durable.
    last_durable_seq: u64,
    /// The sequence number of the last batch reported, whether as written or as durable.
    last_reported_seq: u64,
    /// How long to wait for disk space before notifying the consensus loop.
    disk_full_timeout: Duration,
    open_segment: Option<OpenSegment>,
    /// The segments that every flush fsyncs in addition to the current one, with their files if
    /// open. `None` if a flush fsyncs only the current segment.
    older_segments_to_fsync: Option<BTreeMap<u64, Option<File>>>,
    pending_steps: VecDeque<WalDiskStep>,
    /// Jobs that arrived while the disk was full, or that need their own fsync.
    deferred_jobs: Vec<WalJob>,
    jobs: Mailbox<WalJob>,
    driver_inbox: Mailbox<DriverInput>,
    /// Injected bug: a failed fsync is treated as successful.
    ignores_fsync_errors: bool,
}

/// Wraps an fsync error so that it is never retried, even if the disk is full. A retry would
/// falsely report success.
fn fatal_fsync_error(error: io::Error) -> io::Error {
    io::Error::other(format!("fsync failed: {error}"))
}

impl WalWriter {
    /// Creates a writer with no open segment. `retained` lists the existing segments if each flush
    /// must fsync all of them.
    pub(crate) fn new(
        host: &Host,
        thread: &Thread,
        (fsync_policy, disk_full_timeout): (FsyncPolicy, Duration),
        retained: Option<Vec<u64>>,
        jobs: &Mailbox<WalJob>,
        inbox: &Mailbox<DriverInput>,
    ) -> WalWriter {
        WalWriter {
            host: host.clone(),
            thread: thread.clone(),
            fsync_policy,
            started_at: host.now(),
            fsync_due_at: None,
            background_fsync: None,
            last_written_seq: 0,
            last_durable_seq: 0,
            last_reported_seq: 0,
            disk_full_timeout,
            open_segment: None,
            older_segments_to_fsync: retained
                .map(|retained| retained.into_iter().map(|segment| (segment, None)).collect()),
            pending_steps: VecDeque::new(),
            deferred_jobs: Vec::new(),
            jobs: jobs.clone(),
            driver_inbox: inbox.clone(),
            ignores_fsync_errors: InjectedBugs::of(host).sync_error_ignored,
        }
    }

    /// Runs until the mailbox is closed and its jobs are either durable or blocked by a full disk.
    pub(crate) async fn run(mut self) {
        if let Err(error) = self.process_jobs().await {
            let _ = self.driver_inbox.push(DriverInput::FatalError(error));
        }
    }

    async fn process_jobs(&mut self) -> io::Result<()> {
        let clock = self.host.clock();
        let mut jobs = Vec::new();
        loop {
            jobs.append(&mut self.deferred_jobs);
            if jobs.is_empty() && !self.wait_for_work(&mut jobs).await? {
                break;
            }
            if !self.fsync_policy.group_commit && jobs.len() > 1 {
                self.deferred_jobs = jobs.split_off(1);
            }
            let urgent = self.plan_steps(&mut jobs) == FsyncUrgency::Now;
            let due = self.fsync_due_at.is_some_and(|due_at| due_at <= clock.now());
            let sync_inline =
                due && (urgent || self.fsync_policy.ack_mode == WalAckMode::AfterFsync);
            if sync_inline {
                self.await_background_fsync().await?;
                self.pending_steps.push_back(WalDiskStep::Fsync);
            }
            if !self.run_steps_with_retry().await? {
                return Ok(());
            }
            if sync_inline {
                self.fsync_due_at = None;
            }
            self.report_progress();
            if due && !sync_inline && self.background_fsync.is_none() {
                self.fsync_due_at = None;
                self.background_fsync =
                    Some((self.last_written_seq, Box::pin(self.fsync_segments())));
            }
        }
        self.await_background_fsync().await?;
        self.pending_steps.push_back(WalDiskStep::Fsync);
        if self.run_steps_with_retry().await? {
            self.fsync_due_at = None;
            self.report_progress();
        }
        Ok(())
    }

    /// Waits for jobs, for the next fsync to be due, or for a background fsync to finish. Returns
    /// `false` if the mailbox is closed and empty.
    async fn wait_for_work(&mut self, jobs: &mut Vec<WalJob>) -> io::Result<bool> {
        if self.fsync_due_at.is_none() && self.background_fsync.is_none() {
            return Ok(self.jobs.recv_all(jobs).await);
        }
        let mut alarm = self.host.clock().alarm();
        // Run one fsync at a time. The next one covers later writes.
        alarm.set(
            self.fsync_due_at.filter(|_| self.background_fsync.is_none()).unwrap_or(Mono::NEVER),
        );
        std::future::poll_fn(|cx| {
            if let Some((last_seq, flushing)) = &mut self.background_fsync
                && let Poll::Ready(outcome) = flushing.as_mut().poll(cx)
            {
                if outcome.is_ok() {
                    self.last_durable_seq = *last_seq;
                    let _ = self.driver_inbox.push(DriverInput::WalPersisted(*last_seq));
                }
                self.background_fsync = None;
                return Poll::Ready(outcome.map(|()| true));
            }
            match self.jobs.poll_recv_all(cx, jobs) {
                Poll::Pending => alarm.poll_wait(cx).map(|()| Ok(true)),
                taken => taken.map(Ok),
            }
        })
        .await
    }

    /// Waits for any background fsync, so that a later successful fsync cannot mask its failure.
    async fn await_background_fsync(&mut self) -> io::Result<()> {
        match self.background_fsync.take() {
            Some((_, flushing)) => flushing.await,
            None => Ok(()),
        }
    }

    /// Reports the last durable or written batch to the consensus loop.
    fn report_progress(&mut self) {
        let last_seq = self.last_written_seq;
        if self.fsync_due_at.is_none() && self.background_fsync.is_none() {
            if std::mem::replace(&mut self.last_durable_seq, last_seq) < last_seq {
                let _ = self.driver_inbox.push(DriverInput::WalPersisted(last_seq));
            }
        } else if self.fsync_policy.ack_mode == WalAckMode::AfterWrite
            && self.last_reported_seq < last_seq
        {
            let _ = self.driver_inbox.push(DriverInput::WalWritten(last_seq));
        } else {
            return;
        }
        self.last_reported_seq = last_seq;
    }

    /// Returns the next fsync interval boundary, at or after the current time.
    fn next_fsync_time(&self) -> Mono {
        let now = self.host.now();
        match host::unit::nanos(self.fsync_policy.interval) {
            0 => now,
            every => Mono(
                self.started_at.0 + now.0.saturating_sub(self.started_at.0).div_ceil(every) * every,
            ),
        }
    }

    /// Converts jobs into steps with as few appends as possible, and schedules the fsync. Returns
    /// the most urgent fsync mode among the jobs.
    fn plan_steps(&mut self, jobs: &mut Vec<WalJob>) -> FsyncUrgency {
        let mut urgent = FsyncUrgency::WithNextFsync;
        let mut at = self.open_segment.as_ref().map(|open| (open.number, open.len));
        let mut pending = Chunks::new();
        for job in jobs.drain(..) {
            match job {
                WalJob::Append { segment, offset, data, batch_seq, fsync_urgency } => {
                    assert_eq!(Some((segment, offset)), at, "batches must be contiguous");
                    at = Some((segment, offset + data.len()));
                    if pending.is_empty() {
                        pending = data;
                    } else {
                        pending.extend(&data);
                    }
                    self.last_written_seq = batch_seq;
                    urgent = urgent.max(fsync_urgency);
                }
                WalJob::RollSegment { segment, data } => {
                    at = Some((segment, data.len()));
                    self.queue_append(std::mem::take(&mut pending));
                    self.pending_steps.push_back(WalDiskStep::StartSegment { segment, data });
                }
                WalJob::RemoveSegments { segments } => {
                    self.pending_steps.extend(segments.into_iter().map(WalDiskStep::RemoveSegment));
                }
            }
        }
        self.queue_append(pending);
        match urgent {
            FsyncUrgency::WithNextFsync => {}
            FsyncUrgency::OnSchedule => {
                self.fsync_due_at = self.fsync_due_at.or_else(|| Some(self.next_fsync_time()))
            }
            FsyncUrgency::Now => self.fsync_due_at = Some(self.host.now()),
        }
        urgent
    }

    fn queue_append(&mut self, data: Chunks) {
        if !data.is_empty() {
            self.pending_steps.push_back(WalDiskStep::Append(data));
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
            match thread.block_on(self.run_steps()).await {
                Ok(()) => break,
                Err(error) if !is_disk_full(&error) => return Err(error),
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
                    let segment = self.segment_awaiting_space();
                    self.host.emit(RaftEvent::DiskFull { group: 0, segment });
                }
                Some(since) if !notified && clock.now().since(since) >= self.disk_full_timeout => {
                    notified = true;
                    let _ = self.driver_inbox.push(DriverInput::DiskFullTooLong);
                }
                Some(_) => {}
            }
            clock.sleep(DISK_FULL_RETRY_DELAY).await;
            self.prioritize_removals();
        }
        if let Some(since) = full_since {
            let waited_ns = host::unit::nanos(clock.now().since(since));
            self.host.emit(RaftEvent::DiskRoom { group: 0, waited_ns });
        }
        Ok(true)
    }

    fn segment_awaiting_space(&self) -> u64 {
        match self.pending_steps.front() {
            Some(WalDiskStep::StartSegment { segment, .. }) => *segment,
            _ => self.open_segment.as_ref().map_or(0, |open| open.number),
        }
    }

    /// Moves segment removals, both planned and newly arrived, ahead of the steps that need space.
    /// This applies only to segments before the open one, which no pending write targets.
    fn prioritize_removals(&mut self) {
        self.deferred_jobs.append(&mut self.jobs.try_recv_all());
        let open = self.open_segment.as_ref().map_or(0, |open| open.number);
        let mut first = Vec::new();
        for job in &mut self.deferred_jobs {
            if let WalJob::RemoveSegments { segments } = job {
                first.extend(segments.extract_if(.., |segment| *segment < open));
            }
        }
        let (removals, rest) = std::mem::take(&mut self.pending_steps).into_iter().partition(
            |step| matches!(step, WalDiskStep::RemoveSegment(segment) if *segment < open),
        );
        self.pending_steps = removals;
        self.pending_steps.extend(first.into_iter().map(WalDiskStep::RemoveSegment));
        self.pending_steps.extend::<VecDeque<WalDiskStep>>(rest);
    }

    /// Runs steps until all are done or one fails. The failed step and those after it stay queued.
    async fn run_steps(&mut self) -> io::Result<()> {
        while let Some(step) = self.pending_steps.pop_front() {
            let outcome = match &step {
                WalDiskStep::Append(data) => self.append(data.clone()).await,
                WalDiskStep::StartSegment { segment, data } => {
                    self.start_segment(*segment, data.clone()).await
                }
                WalDiskStep::RemoveSegment(segment) => {
                    if let Some(retained) = &mut self.older_segments_to_fsync {
                        retained.remove(segment);
                    }
                    self.host.disk().remove(&wal_file(*segment)).await
                }
                WalDiskStep::Fsync => self.fsync_segments().await,
            };
            if let Err(error) = outcome {
                self.pending_steps.push_front(step);
                return Err(error);
            }
        }
        Ok(())
    }

    async fn append(&mut self, data: Chunks) -> io::Result<()> {
        let open = self.open_segment.as_mut().expect("a segment is created before it is written");
        let len = data.len();
        let at = open.file.append(WAL_IO_CLASS, data).await?;
        assert_eq!(at, open.len, "{} was modified by another writer", wal_file(open.number));
        open.len += len;
        Ok(())
    }

    /// Starts a segment, from scratch if an earlier attempt failed. The file is renamed only once
    /// its initial records are durable, so an unreadable segment is corrupt rather than torn.
    async fn start_segment(&mut self, number: u64, data: Chunks) -> io::Result<()> {
        if let Some(open) = self.open_segment.take_if(|open| open.number < number) {
            fsync_file(&open.file, self.ignores_fsync_errors).await?;
            if let Some(retained) = &mut self.older_segments_to_fsync {
                let keep_open = retained.values().flatten().count() < MAX_OPEN_SEGMENTS;
                retained.insert(open.number, keep_open.then_some(open.file));
            }
        }
        let disk = self.host.disk();
        let file = disk.open(TEMP_SEGMENT_PATH, OpenMode::Fresh).await?;
        let open = self.open_segment.insert(OpenSegment { number, file: file.clone(), len: 0 });
        open.len = data.len();
        let at = file.append(WAL_IO_CLASS, data).await?;
        assert_eq!(at, 0, "{} should be empty after creation", wal_file(number));
        fsync_file(&file, self.ignores_fsync_errors).await?;
        disk.rename(TEMP_SEGMENT_PATH, &wal_file(number)).await?;
        disk.sync_dir().await.map_err(fatal_fsync_error)
    }

    /// Fsyncs everything written so far.
    fn fsync_segments(&self) -> impl Future<Output = io::Result<()>> + Send + use<> {
        let disk = self.host.disk();
        let ignores_errors = self.ignores_fsync_errors;
        let retained: Vec<_> =
            self.older_segments_to_fsync.iter().flatten().map(|(s, f)| (*s, f.clone())).collect();
        let open = self.open_segment.as_ref().map(|open| open.file.clone());
        // Segments may be removed during a background fsync.
        let may_be_gone = self.fsync_policy.ack_mode == WalAckMode::AfterWrite;
        async move {
            for (segment, file) in retained {
                let file = match file {
                    Some(file) => file,
                    None => match disk.open(&wal_file(segment), OpenMode::Existing).await {
                        Err(e) if may_be_gone && e.kind() == io::ErrorKind::NotFound => continue,
                        opened => opened?,
                    },
                };
                fsync_file(&file, ignores_errors).await?;
            }
            match &open {
                Some(file) => fsync_file(file, ignores_errors).await,
                None => Ok(()),
            }
        }
    }
}

async fn fsync_file(file: &File, ignores_errors: bool) -> io::Result<()> {
    match file.sync(WAL_IO_CLASS).await {
        Err(_) if ignores_errors => Ok(()),
        outcome => outcome.map_err(fatal_fsync_error),
    }
}

#[cfg(test)]
#[path = "writer_tests.rs"]
mod tests;
