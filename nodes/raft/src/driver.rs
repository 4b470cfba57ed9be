//! The consensus loop. It sleeps until an input arrives or the next relevant tick is due. It then
//! delivers the due ticks (see `ticks`), handles all queued inputs, and processes Raft's output in
//! this order: it sends messages that do not depend on the disk, passes entries and hard state to
//! the WAL, and passes committed entries to the state machine. Messages that depend on the disk are
//! sent once the WAL reports the data durable.
//!
//! One iteration produces at most one frame per peer, one push to the WAL and one push to the apply
//! task, regardless of the number of groups.

mod stop;
#[cfg(test)]
mod tests;
mod ticks;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use bytes::Bytes;
use host::{Host, Mono, Task, Thread, Work};
use raft::SnapshotStatus;
use raft::eraftpb::{Message, MessageType};

use crate::apply::{ApplyJob, ProposalResponder, SharedReplica};
use crate::config::Config;
use crate::event::RaftEvent;
use crate::group::{ChangeResponder, RaftGroup, ReadResponder, TransferResponder, proposal_entry};
use crate::log::{LogPosition, WalLocation};
use crate::mailbox::Mailbox;
use crate::members::TargetMembership;
use crate::plants::InjectedBugs;
use crate::snapshot::stream::OutgoingSnapshot;
use crate::snapshot::take::{CompletedSnapshot, SnapshotJob};
use crate::transport::accept::PeerAcceptor;
use crate::transport::codec::GroupMessage;
use crate::transport::link::{PeerLink, PeerLinkConfig};
use crate::wal::layout::{WalJob, WalLayout};
use crate::{ProposeError, RaftShared};
pub(crate) use ticks::TickClock;

/// `QueueGrew` is emitted again after a peer's send queue has grown by this many bytes.
const QUEUE_REPORT_STEP_BYTES: u64 = 256_000;

/// The CPU work of one iteration of the consensus loop.
const STEP_WORK: Work = Work { kind: "raft_step", bytes: 0 };

/// An input to the consensus loop.
pub(crate) enum DriverInput {
    PeerMessage(GroupMessage),
    Propose {
        group: u32,
        context: Bytes,
        data: Bytes,
        reply: ProposalResponder,
    },
    ReadBarrier {
        group: u32,
        reply: ReadResponder,
    },
    TransferLeadership {
        group: u32,
        to: u64,
        reply: TransferResponder,
    },
    ChangeMembership {
        group: u32,
        target: TargetMembership,
        reply: ChangeResponder,
    },
    /// All WAL batches up to this sequence number are durable.
    WalPersisted(u64),
    /// All WAL batches up to this sequence number are written. Without `ack_waits_flush`, they
    /// count as stored.
    WalWritten(u64),
    Applied {
        group: u32,
        index: u64,
    },
    SnapshotTaken(CompletedSnapshot),
    SnapshotFailed {
        group: u32,
    },
    SnapshotSent {
        group: u32,
        to: u64,
        index: u64,
        succeeded: bool,
    },
    PeerUnreachable(u64),
    FatalError(io::Error),
    /// The WAL has been waiting for free disk space for a long time.
    DiskFullTooLong,
    Stop,
}

/// The work to finish when a WAL batch completes.
pub(crate) enum WalCompletion {
    /// A Ready, whose messages can then be sent.
    RaftReady {
        number: u64,
        messages: Vec<Message>,
        ack: Option<AppendAck>,
        installed_snapshot: Option<LogPosition>,
    },
    /// The WAL record of a snapshot that this node took.
    SnapshotRecord(CompletedSnapshot),
}

/// The append acknowledgement with the highest index among a Ready's messages.
#[derive(Clone, Copy)]
pub(crate) struct AppendAck {
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) to: u64,
    pub(crate) wal_location: WalLocation,
}

pub(crate) struct PendingWalWrite {
    pub(crate) seq: u64,
    pub(crate) queued_at: Mono,
    pub(crate) group_slot: usize,
    pub(crate) on_completion: WalCompletion,
}

/// The outgoing link to one peer, and the messages for it from this iteration.
pub(crate) struct PeerOutbound {
    pub(crate) id: u64,
    pub(crate) link: PeerLink,
    pub(crate) link_config: PeerLinkConfig,
    pub(crate) outbox: Vec<GroupMessage>,
    /// The largest queue size reported in a `QueueGrew` event.
    pub(crate) reported_queue_peak_bytes: u64,
}

/// The state of the consensus loop.
pub(crate) struct Driver {
    pub(crate) host: Host,
    pub(crate) config: Config,
    pub(crate) me: u64,
    pub(crate) injected_bugs: InjectedBugs,
    pub(crate) snapshot_thread: Thread,
    pub(crate) inbox: Mailbox<DriverInput>,
    pub(crate) groups: Vec<RaftGroup>,
    /// Indices of the groups that may have work to process, without duplicates.
    pub(crate) dirty_groups: Vec<usize>,
    pub(crate) is_group_dirty: Vec<bool>,
    pub(crate) peers: Vec<PeerOutbound>,
    /// The ids of all hosts, including this one.
    pub(crate) host_ids: Vec<u64>,
    pub(crate) wal_layout: WalLayout,
    pub(crate) pending_writes: VecDeque<PendingWalWrite>,
    pub(crate) wal_mailbox: Mailbox<WalJob>,
    pub(crate) apply_mailbox: Mailbox<ApplyJob>,
    pub(crate) unsent_apply_jobs: Vec<ApplyJob>,
    /// Signals to the apply task that a read is waiting for it.
    pub(crate) has_waiting_reads: Arc<AtomicBool>,
    pub(crate) snapshot_jobs: Mailbox<SnapshotJob>,
    pub(crate) replica_states: BTreeMap<u32, SharedReplica>,
    /// Whether snapshots may depend on earlier ones (incremental snapshots).
    pub(crate) uses_snapshot_chains: bool,
    pub(crate) tick_clock: TickClock,
    /// The time of this iteration, read after its inputs were dequeued.
    pub(crate) now: Mono,
    /// Set during a graceful shutdown: the deadline after which the loop stops draining.
    pub(crate) shutdown_deadline: Option<Mono>,
    pub(crate) shared: Arc<RaftShared>,
    pub(crate) acceptor: Arc<PeerAcceptor>,
    /// The WAL writer task, joined when the loop exits.
    pub(crate) wal_writer_task: Option<Task>,
    /// The apply task, joined on a graceful shutdown.
    pub(crate) apply_task: Option<Task>,
    /// Tasks that are cancelled when the loop exits.
    pub(crate) background_tasks: Vec<Task>,
}

impl Driver {
    /// Runs until stopped or until the disk fails.
    pub(crate) async fn run(mut self) {
        let mut inputs = Vec::new();
        let mut alarm = self.host.clock().alarm();
        let inbox = self.inbox.clone();
        let thread = self.host.thread(self.config.raft_thread.0);
        let outcome = loop {
            alarm.set(self.tick_clock.wake_at.min(self.shutdown_deadline.unwrap_or(Mono::NEVER)));
            std::future::poll_fn(|cx| {
                let arrived = inbox.poll_recv_all(cx, &mut inputs).is_ready();
                let expired = !arrived && alarm.poll_wait(cx).is_ready();
                if arrived || expired { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
            if let Some(error) = thread.run_job(STEP_WORK, || self.step(&mut inputs)).await {
                break Err(error);
            }
            if self.is_shutdown_drain_over() {
                break Ok(());
            }
        };
        self.shut_down(outcome).await;
    }

    /// Runs one iteration: delivers ticks, handles inputs and processes the results. Returns the
    /// fatal error, if any.
    fn step(&mut self, inputs: &mut Vec<DriverInput>) -> Option<io::Error> {
        // Every decision in this iteration uses this timestamp, never a later one.
        self.now = self.host.now();
        self.deliver_due_ticks(self.now);
        let failed = self.handle_inputs(self.now, inputs);
        self.check_disk_stall();
        self.process_groups();
        failed
    }

    /// Gives up leadership of the groups that this node's stalled disk is blocking.
    fn check_disk_stall(&mut self) {
        for idx in 0..self.groups.len() {
            if self.groups[idx].check_disk_stall(&self.host, self.now) {
                self.mark_group_dirty(idx);
            }
        }
    }

    pub(crate) fn mark_group_dirty(&mut self, idx: usize) {
        if !std::mem::replace(&mut self.is_group_dirty[idx], true) {
            self.dirty_groups.push(idx);
        }
    }

    fn group_slot(&self, group: u32) -> Option<usize> {
        self.groups.binary_search_by_key(&group, |g| g.id).ok()
    }

    /// Handles the queued inputs. Returns the fatal error, if any.
    fn handle_inputs(&mut self, now: Mono, inputs: &mut Vec<DriverInput>) -> Option<io::Error> {
        let mut failed = None;
        for input in inputs.drain(..) {
            match input {
                DriverInput::PeerMessage(GroupMessage { group, message }) => {
                    if let Some(idx) = self.group_slot(group) {
                        let is_snapshot = message.get_msg_type() == MessageType::MsgSnapshot;
                        self.groups[idx].step(&self.host, now, message);
                        if is_snapshot && !self.groups[idx].has_snapshot_to_install() {
                            self.replica_states[&group].lock().restore_memory = None;
                        }
                        self.mark_group_dirty(idx);
                    }
                }
                DriverInput::Propose { group, context, data, reply } => {
                    if let Some(idx) = self.group_slot(group) {
                        if self.shutdown_deadline.is_some() && self.groups[idx].is_leader() {
                            reply.respond(Err(ProposeError::Dropped));
                            continue;
                        }
                        self.groups[idx]
                            .unappended_proposals
                            .push((proposal_entry(context, data), reply));
                        self.mark_group_dirty(idx);
                    }
                }
                DriverInput::ReadBarrier { group, reply } => {
                    if let Some(idx) = self.group_slot(group) {
                        self.groups[idx].enqueue_read(now, reply);
                        self.mark_group_dirty(idx);
                    }
                }
                DriverInput::TransferLeadership { group, to, reply } => {
                    if let Some(idx) = self.group_slot(group) {
                        self.groups[idx].transfer_leadership(&self.host, to, reply);
                        self.mark_group_dirty(idx);
                    }
                }
                DriverInput::ChangeMembership { group, target, reply } => {
                    self.on_membership_request(now, group, target, reply)
                }
                DriverInput::WalPersisted(seq) => self.on_wal_persisted(seq),
                DriverInput::WalWritten(seq) => self.on_wal_written(seq),
                DriverInput::Applied { group, index } => self.on_applied(group, index),
                DriverInput::SnapshotTaken(snapshot) => self.on_snapshot_taken(snapshot),
                DriverInput::SnapshotFailed { group } => {
                    self.replica_states[&group]
                        .lock()
                        .schedule_snapshot_retry(self.config.snapshot_every);
                }
                DriverInput::SnapshotSent { group, to, index, succeeded } => {
                    self.on_snapshot_sent(group, to, index, succeeded);
                }
                DriverInput::PeerUnreachable(peer) => self.report_unreachable(peer),
                DriverInput::FatalError(error) => failed = Some(error),
                // Pending requests cannot be applied on this node while the disk is full.
                DriverInput::DiskFullTooLong => {
                    self.groups.iter_mut().for_each(RaftGroup::fail_pending_requests)
                }
                DriverInput::Stop => self.begin_shutdown(now),
            }
        }
        failed
    }

    fn on_applied(&mut self, group: u32, index: u64) {
        let Some(idx) = self.group_slot(group) else { return };
        let group = &mut self.groups[idx];
        group.applied_index = group.applied_index.max(index);
        group.advance_applied(index);
        group.complete_applied_reads(&self.host);
        self.mark_group_dirty(idx);
    }

    fn on_membership_request(
        &mut self,
        now: Mono,
        group: u32,
        target: TargetMembership,
        reply: ChangeResponder,
    ) {
        let Some(idx) = self.group_slot(group) else { return };
        if self.shutdown_deadline.is_some() && self.groups[idx].is_leader() {
            return reply.respond(Err(ProposeError::Dropped));
        }
        self.groups[idx].change_membership(&self.host, now, (target, &self.host_ids), reply);
        self.mark_group_dirty(idx);
    }

    fn report_unreachable(&mut self, peer: u64) {
        for idx in 0..self.groups.len() {
            self.groups[idx].raw_node.report_unreachable(peer);
            self.mark_group_dirty(idx);
        }
    }

    fn on_snapshot_sent(&mut self, group: u32, to: u64, index: u64, ok: bool) {
        let Some(idx) = self.group_slot(group) else { return };
        self.host.emit(RaftEvent::SnapshotSent { group, to, index, ok });
        let status = if ok { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        // raft-rs pauses replication to a follower until the snapshot's status is reported. etcd's
        // documentation of `ReportSnapshot` warns against forgetting this call.
        if !self.injected_bugs.snapshot_never_reported {
            self.groups[idx].raw_node.report_snapshot(to, status);
        }
        self.mark_group_dirty(idx);
    }

    /// Processes all dirty groups, then passes the output to the transport, the WAL and the apply
    /// task.
    fn process_groups(&mut self) {
        while let Some(idx) = self.dirty_groups.pop() {
            self.is_group_dirty[idx] = false;
            self.groups[idx].append_new_proposals(&self.host);
            self.groups[idx].advance_membership_change(&self.host, self.now);
            self.groups[idx].process_reads(&self.host, self.now);
            self.groups[idx].report_waiter_growth(&self.host);
            self.process_ready(idx);
        }
        for idx in 0..self.peers.len() {
            let peer = &mut self.peers[idx];
            if peer.outbox.is_empty() {
                continue;
            }
            let id = peer.id;
            let offered = peer.link.send_or_queue(&mut peer.outbox);
            if offered.queued_bytes > peer.reported_queue_peak_bytes + QUEUE_REPORT_STEP_BYTES {
                peer.reported_queue_peak_bytes = offered.queued_bytes;
                self.host.emit(RaftEvent::QueueGrew {
                    group: 0,
                    to: id,
                    bytes: offered.queued_bytes,
                });
            }
            if !offered.all_accepted {
                self.report_unreachable(id);
            }
        }
        // `report_unreachable` creates no new work. It only reduces how much Raft sends ahead.
        self.dirty_groups.drain(..).for_each(|idx| self.is_group_dirty[idx] = false);
        self.wal_mailbox.push_all(&mut self.wal_layout.unsubmitted_jobs);
        // Store the flag before the inbox is polled again, so that no report from the apply task is
        // missed.
        let readers_waiting = self.groups.iter().any(RaftGroup::has_confirmed_reads);
        self.has_waiting_reads.store(readers_waiting, Ordering::SeqCst);
        self.apply_mailbox.push_all(&mut self.unsent_apply_jobs);
        self.schedule_wakeup();
    }

    /// Queues a message, which goes to the transport at the end of this iteration.
    #[inline(always)]
    pub(crate) fn queue_message(&mut self, idx: usize, message: Message) {
        for copy in self.groups[idx].inject_learner_vote_requests(&message) {
            self.send_message(idx, copy);
        }
        self.send_message(idx, message);
    }

    fn send_message(&mut self, idx: usize, mut message: Message) {
        let group = &mut self.groups[idx];
        if group.is_premature_resend(&message, self.now) {
            return;
        }
        group.report_outgoing_vote(&self.host, self.me, &message);
        group.add_lease_stamp(&self.host, self.now, &mut message);
        group.overstate_heartbeat_commit(&mut message);
        let Some(peer) = self.peers.iter_mut().find(|p| p.id == message.to) else { return };
        let group = group.id;
        if message.get_msg_type() != MessageType::MsgSnapshot {
            let is_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat;
            if self.injected_bugs.neutral_heartbeat_twice && is_heartbeat {
                peer.outbox.push(GroupMessage { group, message: message.clone() });
            }
            peer.outbox.push(GroupMessage { group, message });
            return;
        }
        let outgoing = OutgoingSnapshot {
            host: self.host.clone(),
            peer_addr: peer.link_config.peer_addr.clone(),
            me: self.me,
            cluster_hash: peer.link_config.cluster_hash,
            connect_timeout: self.config.dial_timeout,
            stall_timeout: self.config.snapshot_stall,
            may_have_deltas: self.uses_snapshot_chains,
            group,
            message,
            driver_inbox: self.inbox.clone(),
        };
        drop(self.snapshot_thread.spawn("raft_snapshot_send", outgoing.run()));
    }
}
