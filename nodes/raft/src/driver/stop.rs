//! Shutdown of the consensus loop. A graceful shutdown first drains: it rejects new proposals,
//! transfers each group that this node leads to the reachable peer with the most complete log, and
//! waits for pending proposals to be applied. Draining takes at most one maximum election timeout.
//! Then the log is made durable and entries known to be committed are applied. Only then are
//! callers notified of the shutdown.
//!
//! The final fsync has no timeout, even on a stalled disk, because a shutdown that gave up could
//! not guarantee durability. Shutdown does not wait for a log that is blocked on a full disk,
//! because the unwritten data was never acknowledged. A disk failure exits the loop without
//! draining.

use std::io;

use host::{Mono, Task};

use super::{Driver, DriverInput};
use crate::responder::Responder;

impl Driver {
    /// Starts a graceful shutdown, unless one is in progress.
    pub(super) fn begin_shutdown(&mut self, now: Mono) {
        if self.shutdown_deadline.is_some() {
            return;
        }
        self.shutdown_deadline = Some(now + self.config.election_timeout.max);
        self.transfer_all_leaderships();
    }

    /// Transfers each group that this node leads to the reachable voter with the highest match
    /// index.
    fn transfer_all_leaderships(&mut self) {
        for idx in 0..self.groups.len() {
            let group = &mut self.groups[idx];
            if !group.is_leader() || group.is_transferring() {
                continue;
            }
            let reachable = self.peers.iter().filter(|p| p.link.is_up());
            let voters = reachable.filter(|p| group.membership.is_voter(p.id));
            let matched = |id: u64| group.raw_node.raft.prs().get(id).map_or(0, |p| p.matched);
            // Ties go to the first peer, as elsewhere.
            let best = voters.map(|p| p.id).rev().max_by_key(|id| matched(*id));
            if let Some(to) = best {
                group.transfer_leadership(&self.host, to, Responder::new(|_| {}));
                self.mark_group_dirty(idx);
            }
        }
    }

    /// Returns whether a graceful shutdown has finished draining or has reached its deadline.
    pub(super) fn is_shutdown_drain_over(&self) -> bool {
        let Some(deadline) = self.shutdown_deadline else { return false };
        let is_busy = |g: &super::RaftGroup| g.is_transferring() || g.has_commit_waiters();
        self.now >= deadline || !self.groups.iter().any(is_busy)
    }

    /// Stops all tasks of the loop. The WAL is made durable before callers are notified.
    pub(super) async fn shut_down(mut self, mut outcome: io::Result<()>) {
        for idx in 0..self.groups.len() {
            self.write_commit_index(idx);
        }
        self.wal_mailbox.push_all(&mut self.wal_layout.unsubmitted_jobs);
        self.wal_mailbox.close();
        if let Some(writer) = self.wal_writer_task.take() {
            writer.join().await;
        }
        if outcome.is_ok() {
            outcome = self.apply_remaining_entries().await;
        }
        self.apply_mailbox.close_and_clear();
        self.snapshot_jobs.close_and_clear();
        self.acceptor.close_all();
        self.background_tasks.drain(..).chain(self.apply_task.take()).for_each(Task::cancel);
        self.inbox.close_and_clear();
        let shared = self.shared.clone();
        // Dropping the responders fails pending proposals and reads with `Stopped`.
        drop(self);
        shared.publish_exit_result(outcome);
    }

    /// Applies all entries known to be committed, including those that the final WAL writes made
    /// durable. Other inputs in the inbox are ignored.
    async fn apply_remaining_entries(&mut self) -> io::Result<()> {
        for input in self.inbox.try_recv_all() {
            match input {
                DriverInput::WalPersisted(seq) => self.on_wal_persisted(seq),
                DriverInput::WalWritten(seq) => self.on_wal_written(seq),
                DriverInput::FatalError(error) => return Err(error),
                _ => {}
            }
        }
        self.process_groups();
        self.apply_mailbox.close();
        if let Some(applier) = self.apply_task.take() {
            applier.join().await;
        }
        for input in self.inbox.try_recv_all() {
            match input {
                DriverInput::Applied { group, index } => self.on_applied(group, index),
                DriverInput::FatalError(error) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}
