//! Runs the conformance suite on the real backend, and mutation-tests the suite. Each mutation
//! below breaks exactly one guarantee of the backend, and the cases listed with it must fail.
//! Without a mutation, the same wrapper passes every case.
//!
//! A guarantee has no mutation if a single process cannot test it (durability), or if breaking it
//! hangs the whole case, which the harness reports anyway.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use conformance::{CASES, CaseResult, ConformanceCase, EXCLUSIVITY_TEST_WORK_COST};
use host::backend::{
    Backend, BoxFuture, CloseMode, ConnId, DeliveryMode, FileId, ListenerId, MemoryOp, Op,
    OpOutput, OpenMode, TaskId, ThreadId, Ticket, TrySendError,
};
use host::{Chunks, Event, IoClass, Mono, Wall};

/// Declares the mutations as variants of `BackendMutation`, with the cases that must detect each
/// one.
macro_rules! mutations {
    ($($wrong:ident: $($case:ident),+;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        enum BackendMutation {
            Nothing,
            $($wrong,)*
        }

        const CAUGHT_BY: &[(BackendMutation, &str)] = &[$($((BackendMutation::$wrong, stringify!($case)),)+)*];
    };
}

mutations! {
    AppendReturnsOffsetZero: append_sync_reopen;
    AppendKeepsOnlyFirstChunk: append_sync_reopen;
    WriteAtTakesOneExtent: write_at_writes_all_extents;
    ReadPadsTheEnd: read_is_short_at_end_of_file;
    TruncateDoesNothing: truncate_shrinks_and_extends;
    LenIsOneByteShort: concurrent_appends_get_distinct_offsets;
    OpenExistingCreates: open_modes;
    OpenFreshKeepsData: open_modes;
    RenameKeepsTheTarget: rename_replaces_its_target;
    RemoveDoesNothing: removed_file_stays_readable_through_open_handles;
    ListIsReversed: list_is_sorted_and_filtered_by_prefix;
    ListIgnoresThePrefix: list_is_sorted_and_filtered_by_prefix;
    LocksAreNotExclusive: file_lock_is_exclusive;
    CommonDirIsNotShared: lock_in_common_directory_excludes_other_hosts;
    FramesAreReordered: frames_arrive_once_and_in_order;
    FramesAreDuplicated: frames_arrive_once_and_in_order;
    HalfCloseDropsTheLastFrame: half_close_delivers_everything;
    HalfCloseResets: half_close_delivers_everything;
    AbortActsAsHalfClose: abort_is_seen_as_a_reset;
    SendNeverWaits: full_window_blocks_senders;
    TrySendIsNeverFull: full_window_blocks_senders;
    RecvDroppedLosesAFrame: dropped_recv_loses_no_frames;
    DialNeverEnds: connect_without_listener_fails_in_time;
    DialReturnsWrongError: connect_without_listener_fails_in_time;
    DuplicateListenSucceeds: address_has_at_most_one_listener;
    AcceptAlwaysFails: reset_before_accept_does_not_block_later_connections;
    IdlePeerIsAborted: idle_peer_does_not_time_out;
    SilentPeerNeverTimesOut: partition_is_detected_and_reconnect_works_after_heal,
        peer_that_never_reads_times_out;
    DatagramsAreCorrupted: datagrams_are_intact_and_never_block;
    DatagramSendsBlock: datagrams_are_intact_and_never_block;
    SleepsAreEarly: sleeps_are_never_early, within_times_out_on_time;
    SleepsAreLate: sleeps_are_never_early;
    SleepsAreRoundedDown: sleeps_are_never_early;
    AwakeClockIsFrozen: timers_use_the_awake_clock;
    SleepsEndInReverse: sleeps_end_in_order;
    CpuWorkLetsOthersRun: run_excludes_other_tasks;
    BlockLetsOthersRun: block_excludes_other_tasks, block_continues_after_nested_run;
    JoinIsEarly: tasks_can_be_joined;
    CancelDoesNothing: tasks_can_be_cancelled;
    RngIgnoresTheKey: random_streams_differ;
    RngIgnoresTheStream: random_streams_differ;
    StopIsNeverSignalled: stop_request_reaches_current_and_later_waiters;
    StopIsSignalledEarly: stop_request_reaches_current_and_later_waiters;
    RebootIsIgnored: reboot_preserves_only_the_disk, reservations_from_old_boot_have_no_effect;
    ReservationsDoNotGrow: reservations_are_counted_and_released;
    ReservationsAreNotFreed: reservations_are_counted_and_released;
    GcDropsReservations: collection_preserves_reservations;
}

use BackendMutation::*;

use crate::bench::{self, RebootSupport};

/// The kind of operation behind a ticket, for mutations that alter its result.
enum MutatedOpKind {
    Append,
    Read(u64),
    Len,
    List,
    Dial,
    Listen,
    Accept,
    Recv,
}

struct MutatedBackend {
    inner: Arc<dyn Backend>,
    mutation: BackendMutation,
    tracked_ops: Mutex<HashMap<Ticket, MutatedOpKind>>,
    /// The frame that the wrapper is withholding, per connection.
    withheld_frames: Mutex<HashMap<ConnId, (IoClass, Chunks)>>,
    datagram_conns: Mutex<HashSet<ConnId>>,
    /// Results that are ready, but are withheld until the next poll.
    delayed_results: Mutex<HashMap<Ticket, io::Result<OpOutput>>>,
    gc_has_run: AtomicBool,
}

impl MutatedBackend {
    /// Mutates an operation before the inner backend receives it.
    fn mutate_op(&self, op: Op) -> Op {
        match (self.mutation, op) {
            (AppendKeepsOnlyFirstChunk, Op::Append { file, data, class }) => {
                let first = data.parts().next().cloned().unwrap_or_default();
                Op::Append { file, data: first.into(), class }
            }
            (WriteAtTakesOneExtent, Op::WriteAt { file, mut extents, class }) => {
                extents.truncate(1);
                Op::WriteAt { file, extents, class }
            }
            (TruncateDoesNothing, Op::Truncate { file, .. }) => Op::Len { file },
            (OpenExistingCreates, Op::Open { path, mode: OpenMode::Existing }) => {
                Op::Open { path, mode: OpenMode::CreateIfMissing }
            }
            (OpenFreshKeepsData, Op::Open { path, mode: OpenMode::Fresh }) => {
                Op::Open { path, mode: OpenMode::CreateIfMissing }
            }
            (LocksAreNotExclusive, Op::Open { path, mode: OpenMode::Locked }) => {
                Op::Open { path, mode: OpenMode::CreateIfMissing }
            }
            (CommonDirIsNotShared, Op::Open { path, mode }) => {
                Op::Open { path: path.replace("common/", "mine/"), mode }
            }
            (RenameKeepsTheTarget, Op::Rename { from, .. }) => Op::Remove { path: from },
            (RemoveDoesNothing, Op::Remove { .. }) => Op::Space,
            (ListIgnoresThePrefix, Op::List { .. }) => Op::List { prefix: String::new() },
            (DialNeverEnds, Op::Dial { .. }) => Op::Sleep { until: Mono::NEVER },
            (SendNeverWaits, Op::Dial { addr, within, .. }) => {
                Op::Dial { addr, within, style: DeliveryMode::Datagram }
            }
            (DatagramSendsBlock, Op::Dial { addr, within, .. }) => {
                Op::Dial { addr, within, style: DeliveryMode::Stream }
            }
            (SleepsAreEarly, Op::Sleep { until }) => {
                let now = self.inner.now();
                Op::Sleep { until: now + until.since(now) / 2 }
            }
            (SleepsAreLate, Op::Sleep { until }) => {
                Op::Sleep { until: until + Duration::from_millis(400) }
            }
            (SleepsAreRoundedDown, Op::Sleep { until }) => {
                let now = self.inner.now();
                let millis = until.since(now).as_millis() as u64;
                Op::Sleep { until: now + Duration::from_millis(millis) }
            }
            (SleepsEndInReverse, Op::Sleep { until }) => {
                let now = self.inner.now();
                let mirror = Duration::from_millis(200);
                Op::Sleep { until: now + mirror.saturating_sub(until.since(now)) }
            }
            (CpuWorkLetsOthersRun, Op::Hold { .. }) => {
                Op::Sleep { until: self.inner.now() + EXCLUSIVITY_TEST_WORK_COST }
            }
            (JoinIsEarly, Op::Join { .. }) | (StopIsSignalledEarly, Op::Stopping) => Op::Space,
            (StopIsNeverSignalled, Op::Stopping) => Op::Sleep { until: Mono::NEVER },
            (_, Op::Send { conn, class, frame }) => self.mutate_send(conn, class, frame),
            (_, op) => op,
        }
    }

    fn mutate_send(&self, conn: ConnId, class: IoClass, frame: Chunks) -> Op {
        let mut held = self.withheld_frames.lock().unwrap();
        match self.mutation {
            FramesAreReordered => match held.remove(&conn) {
                Some((class_before, before)) => {
                    let _ = self.inner.try_send(conn, class, frame);
                    Op::Send { conn, class: class_before, frame: before }
                }
                None => {
                    held.insert(conn, (class, frame));
                    Op::Space
                }
            },
            HalfCloseDropsTheLastFrame => match held.insert(conn, (class, frame)) {
                Some((class, frame)) => Op::Send { conn, class, frame },
                None => Op::Space,
            },
            FramesAreDuplicated => {
                let _ = self.inner.try_send(conn, class, frame.clone());
                Op::Send { conn, class, frame }
            }
            DatagramsAreCorrupted if self.datagram_conns.lock().unwrap().contains(&conn) => {
                let mut bytes = frame.to_bytes().to_vec();
                if let Some(last) = bytes.last_mut() {
                    *last ^= 1;
                }
                Op::Send { conn, class, frame: bytes.into() }
            }
            _ => Op::Send { conn, class, frame },
        }
    }

    /// Returns the kind of `op` if the current mutation alters its result.
    fn op_to_track(&self, op: &Op) -> Option<MutatedOpKind> {
        Some(match (self.mutation, op) {
            (AppendReturnsOffsetZero, Op::Append { .. }) => MutatedOpKind::Append,
            (ReadPadsTheEnd, Op::ReadAt { len, .. }) => MutatedOpKind::Read((*len).min(200)),
            (LenIsOneByteShort, Op::Len { .. }) => MutatedOpKind::Len,
            (ListIsReversed, Op::List { .. }) => MutatedOpKind::List,
            (DatagramsAreCorrupted, Op::Dial { style: DeliveryMode::Datagram, .. }) => {
                MutatedOpKind::Dial
            }
            (DialReturnsWrongError, Op::Dial { .. }) => MutatedOpKind::Dial,
            (DuplicateListenSucceeds, Op::Listen { .. }) => MutatedOpKind::Listen,
            (AcceptAlwaysFails, Op::Accept { .. }) => MutatedOpKind::Accept,
            (RecvDroppedLosesAFrame, Op::Recv { .. }) => MutatedOpKind::Recv,
            _ => return None,
        })
    }

    /// Mutates the inner backend's result.
    fn mutate_result(
        &self,
        tracked: &MutatedOpKind,
        outcome: io::Result<OpOutput>,
    ) -> io::Result<OpOutput> {
        match (tracked, outcome) {
            (MutatedOpKind::Append, Ok(_)) => Ok(OpOutput::Number(0)),
            (MutatedOpKind::Read(len), Ok(OpOutput::Data(data))) => {
                let mut bytes = data.to_bytes().to_vec();
                bytes.resize(bytes.len().max(*len as usize), 0);
                Ok(OpOutput::Data(bytes.into()))
            }
            (MutatedOpKind::Len, Ok(OpOutput::Number(len))) => {
                Ok(OpOutput::Number(len.saturating_sub(1)))
            }
            (MutatedOpKind::List, Ok(OpOutput::Names(mut names))) => {
                names.reverse();
                Ok(OpOutput::Names(names))
            }
            (MutatedOpKind::Dial, Ok(OpOutput::Conn(conn, peer))) => {
                self.datagram_conns.lock().unwrap().insert(conn);
                Ok(OpOutput::Conn(conn, peer))
            }
            (MutatedOpKind::Dial, Err(_)) => Err(io::ErrorKind::OutOfMemory.into()),
            (MutatedOpKind::Listen, Err(_)) => Ok(OpOutput::Number(u64::MAX)),
            (MutatedOpKind::Accept, Ok(_)) => Err(io::ErrorKind::NotConnected.into()),
            (_, outcome) => outcome,
        }
    }
}

/// Generates methods that delegate to the inner backend unchanged.
macro_rules! delegate {
    ($(fn $name:ident($($argument:ident: $kind:ty),*) $(-> $answer:ty)?;)*) => {
        $(fn $name(&self, $($argument: $kind),*) $(-> $answer)? {
            self.inner.$name($($argument),*)
        })*
    };
}

impl Backend for MutatedBackend {
    delegate! {
        fn name() -> &str;
        fn now() -> Mono;
        fn wall() -> Wall;
        fn thread(name: &'static str) -> ThreadId;
        fn spawn(thread: ThreadId, what: &'static str, task: BoxFuture) -> TaskId;
        fn close_file(file: FileId);
        fn close_listener(listener: ListenerId);
        fn emit(event: &dyn Event);
        fn planted(bug: &'static str) -> bool;
    }

    fn submit(&self, op: Op) -> Ticket {
        let tracked = self.op_to_track(&op);
        self.gc_has_run.fetch_or(matches!(op, Op::Collect), Ordering::SeqCst);
        let ticket = self.inner.submit(self.mutate_op(op));
        if let Some(tracked) = tracked {
            self.tracked_ops.lock().unwrap().insert(ticket, tracked);
        }
        ticket
    }

    fn poll(&self, ticket: Ticket, cx: &mut Context<'_>) -> Poll<io::Result<OpOutput>> {
        if let Some(outcome) = self.delayed_results.lock().unwrap().remove(&ticket) {
            return Poll::Ready(outcome);
        }
        let Poll::Ready(outcome) = self.inner.poll(ticket, cx) else { return Poll::Pending };
        let tracked = self.tracked_ops.lock().unwrap().remove(&ticket);
        Poll::Ready(match tracked {
            Some(MutatedOpKind::Recv) => {
                // Withhold the received frame until the next poll, so that a dropped `recv` loses
                // it.
                self.delayed_results.lock().unwrap().insert(ticket, outcome);
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            Some(tracked) => self.mutate_result(&tracked, outcome),
            None => outcome,
        })
    }

    fn forget(&self, ticket: Ticket) {
        self.tracked_ops.lock().unwrap().remove(&ticket);
        self.delayed_results.lock().unwrap().remove(&ticket);
        self.inner.forget(ticket);
    }

    fn awake(&self) -> Mono {
        if self.mutation == AwakeClockIsFrozen { Mono(0) } else { self.inner.awake() }
    }

    fn parks(&self) -> bool {
        self.mutation != BlockLetsOthersRun && self.inner.parks()
    }

    fn cancel(&self, task: TaskId) {
        if self.mutation != CancelDoesNothing {
            self.inner.cancel(task);
        }
    }

    fn try_send(&self, conn: ConnId, class: IoClass, frame: Chunks) -> Result<(), TrySendError> {
        match self.inner.try_send(conn, class, frame) {
            Err(TrySendError::Full) if self.mutation == TrySendIsNeverFull => Ok(()),
            outcome => outcome,
        }
    }

    fn close(&self, conn: ConnId, mode: CloseMode) {
        let mode = match (self.mutation, mode) {
            (HalfCloseResets, CloseMode::Half) => CloseMode::Abort,
            (AbortActsAsHalfClose, CloseMode::Abort) => CloseMode::Half,
            _ => mode,
        };
        self.inner.close(conn, mode);
    }

    fn give_up_after(&self, conn: ConnId, silence: Duration) {
        match self.mutation {
            SilentPeerNeverTimesOut => {}
            IdlePeerIsAborted => self.inner.close(conn, CloseMode::Abort),
            _ => self.inner.give_up_after(conn, silence),
        }
    }

    fn draw_key(&self, stream: &'static str, key: u64) -> [u8; 32] {
        match self.mutation {
            RngIgnoresTheKey => self.inner.draw_key(stream, 0),
            RngIgnoresTheStream => self.inner.draw_key("", key),
            _ => self.inner.draw_key(stream, key),
        }
    }

    fn memory(&self, op: MemoryOp) -> io::Result<u64> {
        match (self.mutation, op) {
            (ReservationsDoNotGrow, MemoryOp::Resize { .. }) => Ok(0),
            (ReservationsAreNotFreed, MemoryOp::Release { .. }) => Ok(0),
            (GcDropsReservations, MemoryOp::Used) if self.gc_has_run.load(Ordering::SeqCst) => {
                Ok(0)
            }
            _ => self.inner.memory(op),
        }
    }
}

fn run_mutated_case(case: &ConformanceCase, mutation: BackendMutation) -> CaseResult {
    let wrapper: bench::BackendWrapper = Arc::new(move |inner| {
        Arc::new(MutatedBackend {
            inner,
            mutation,
            tracked_ops: Mutex::default(),
            withheld_frames: Mutex::default(),
            datagram_conns: Mutex::default(),
            delayed_results: Mutex::default(),
            gc_has_run: AtomicBool::new(false),
        })
    });
    let reboot_mode =
        if mutation == RebootIsIgnored { RebootSupport::Ignored } else { RebootSupport::Real };
    bench::run_case(case, wrapper, reboot_mode)
}

fn case_by_name(name: &str) -> &'static ConformanceCase {
    CASES.iter().find(|case| case.name == name).unwrap_or_else(|| panic!("no case {name}"))
}

/// Runs every case through the wrapper, without a mutation.
#[test]
fn real_backend_passes_the_conformance_suite() {
    let failures: Vec<String> = CASES
        .iter()
        .filter_map(|case| {
            let start = Instant::now();
            let outcome = run_mutated_case(case, Nothing);
            println!("{:8.0?}  {}", start.elapsed(), case.name);
            outcome.err().map(|why| format!("{}: {why}", case.name))
        })
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn every_mutation_is_detected() {
    // Some mutations are only detected by a timeout, so run several in parallel.
    let rows = Mutex::new(CAUGHT_BY.iter());
    let missed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                loop {
                    let Some((mutation, name)) = rows.lock().unwrap().next() else { return };
                    match run_mutated_case(case_by_name(name), *mutation) {
                        Ok(()) => missed
                            .lock()
                            .unwrap()
                            .push(format!("{name} does not detect {mutation:?}")),
                        Err(why) => println!("{mutation:?}: {name}: {why}"),
                    }
                }
            });
        }
    });
    let missed = missed.into_inner().unwrap();
    assert!(missed.is_empty(), "{}", missed.join("\n"));
}
