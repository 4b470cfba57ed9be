//! Implements `empty_votes = "caught_up"`. A member that starts with an empty disk may have
//! acknowledged entries that it no longer has, so its vote could elect a candidate that lacks them.
//! It therefore ignores candidates with a non-empty log, and does not campaign with a partial log,
//! until it has caught up. Caught up means that its log contains an entry of a leader's current
//! term and everything that leader had committed at first contact. A new cluster is not delayed,
//! because all its logs are empty.
//!
//! The cost is that, while there is no leader to catch the member up, the others need a majority
//! without it. This requires at least three voters.
//!
//! Not handled:
//! - A second restart before the member has caught up, because the disk does not record that it was
//!   empty.
//! - A majority of empty disks, which is treated as a new cluster.
//! - A deposed leader that is unaware of it, which the member trusts like any other leader.
//!   Recovery in Viewstamped Replication (Liskov and Cowling, 2012, section 4.3) queries a majority
//!   for the leader. Here `check_quorum` keeps that window short.

use host::Host;
use raft::RawNode;
use raft::eraftpb::{Message, MessageType};

use super::{RaftGroup, is_vote_request};
use crate::audit::RaftAudit;
use crate::config::{Config, EmptyDiskVoting};
use crate::log::LogStore;

/// Whether a member is abstaining from elections, and until when.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum VoteAbstention {
    NotAbstaining,
    /// The member started with an empty disk and has had no contact with a leader.
    EmptyDisk,
    /// The member abstains until its log reaches this term and commit index.
    UntilCaughtUp {
        term: u64,
        commit_index: u64,
    },
}

impl VoteAbstention {
    pub(super) fn new(config: &Config, raw: &RawNode<LogStore>) -> VoteAbstention {
        let empty = raw.raft.raft_log.last_index() == 0;
        if empty && config.empty_votes == EmptyDiskVoting::CaughtUp {
            VoteAbstention::EmptyDisk
        } else {
            VoteAbstention::NotAbstaining
        }
    }
}

impl RaftGroup {
    /// Returns whether this node is abstaining and has a partial log. Ends the abstention once the
    /// node has caught up.
    pub(super) fn is_catching_up(&mut self, host: &Host) -> bool {
        if self.abstention == VoteAbstention::NotAbstaining {
            return false;
        }
        let log = &self.raw_node.raft.raft_log;
        let caught_up = match self.abstention {
            VoteAbstention::UntilCaughtUp { term, commit_index } => {
                log.last_term() >= term
                    && (log.last_index() >= commit_index
                        || self.injected_bugs.abstention_ends_early)
            }
            _ => false,
        };
        if caught_up {
            host.emit(RaftAudit::AbstentionEnded {
                group: self.id,
                last_term: log.last_term(),
                last_index: log.last_index(),
            });
        }
        if caught_up || self.is_leader() {
            self.abstention = VoteAbstention::NotAbstaining;
        }
        self.abstention != VoteAbstention::NotAbstaining && log.last_index() > 0
    }

    /// Returns whether the message is a vote request that this node must ignore. If it is from a
    /// leader, records how far the log has to catch up.
    pub(super) fn abstains_from(&mut self, host: &Host, message: &Message) -> bool {
        self.is_catching_up(host);
        let known_term = match self.abstention {
            VoteAbstention::NotAbstaining => return false,
            VoteAbstention::EmptyDisk => 0,
            VoteAbstention::UntilCaughtUp { term, .. } => term,
        };
        // A heartbeat's commit index is capped at the follower's match index, so it cannot be used.
        let has_leader_commit =
            matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgSnapshot);
        if has_leader_commit {
            let term = message.term;
            let commit_index = message.commit.max(message.get_snapshot().get_metadata().index);
            host.emit(RaftAudit::CommitLearned { group: self.id, term, index: commit_index });
            if term > known_term {
                self.abstention = VoteAbstention::UntilCaughtUp { term, commit_index };
            }
        }
        is_vote_request(message) && message.index > 0 && !self.injected_bugs.empty_disk_votes
    }
}
