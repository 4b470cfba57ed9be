//! Checks that a quorum is behind each decision of a leader, at the moment of the decision:
//!
//! - An election needs votes that were sent in its term, by members whose logs are not ahead of
//!   the candidate's.
//! - A commit needs an entry of the leader's term, which followers have acknowledged. The leader
//!   counts only if the entry would survive a power loss of its own disk, unless `ack_waits_flush` is off.
//! - A read without a lease needs voters that accepted a heartbeat after the read had arrived. Every
//!   read waits until an entry of the leader's term is committed, and its index is applied.
//! - With `empty_votes = "caught_up"`, a member that booted with an empty log votes for a candidate
//!   with entries only once it has a snapshot, or an entry of a term that it has followed. It counts
//!   as caught up only with all that the latest leader had committed at their first contact.
//!
//! A quorum is a majority of the leader's voters, and of both halves of a joint configuration.
//! Source: Raft, sections 5.2, 5.4.2 and 8.

use std::collections::{BTreeMap, BTreeSet};

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use generic_checks::common::rule::BrokenRule;
use raft_driver::audit::RaftAudit;
use raft_driver::event::{RaftEvent, wal_file};
use seed::check::{Check, CheckView, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::configs::RaftMembership;
use crate::checks::group::format_group_suffix;
use crate::checks::wal_directory::has_top_level_wal;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "every election, commit and read has a quorum of votes, copies or heartbeats behind it; with \
     `ack_waits_flush`, the leader's copy must be durable",
    make_without_argument::<QuorumBacked>,
);

/// The support that the candidate or leader of one term has received.
#[derive(Default)]
struct TermSupport {
    voters: BTreeSet<usize>,
    /// When each follower last accepted a heartbeat, on the leader's clock.
    contact_ns_by_follower: BTreeMap<usize, u64>,
    has_entries: bool,
    last_index_at_election: u64,
}

#[derive(Default)]
struct MemberState {
    membership: Option<RaftMembership>,
    /// The highest index that it has acknowledged in each term.
    acked_by_term: BTreeMap<u64, u64>,
    support_by_term: BTreeMap<u64, TermSupport>,
    has_entries: bool,
    /// While it must abstain: the term of the first leader that it followed, or `u64::MAX`.
    abstains_until_term: Option<u64>,
    /// The term of the latest leader, and the first commit index that this boot learned from it.
    catch_up_target: Option<(u64, u64)>,
    applied_index: u64,
}

impl MemberState {
    fn record_ack(&mut self, term: u64, index: u64) {
        let acked = self.acked_by_term.entry(term).or_default();
        *acked = index.max(*acked);
    }

    /// In another term, the same index may have been another entry.
    fn has_acked(&self, term: u64, index: u64) -> bool {
        self.acked_by_term.get(&term) >= Some(&index)
    }
}

/// An entry that has not been written ends at 0.
fn is_entry_durable(wal_end: u64, durable_len: u64) -> bool {
    (1..=durable_len).contains(&wal_end)
}

#[derive(Default)]
struct GroupState {
    /// By host.
    members: Vec<MemberState>,
    commit_index: u64,
    /// The leader's last segment and its path, which is formatted only once.
    wal_path: (u64, String),
}

impl GroupState {
    fn support(&mut self, host: usize, term: u64) -> &mut TermSupport {
        self.members[host].support_by_term.entry(term).or_default()
    }

    /// Returns the names of the voters that `supports` selects, unless they are a quorum for `leader`.
    fn lacks_quorum(&self, leader: usize, supports: impl Fn(usize) -> bool) -> Option<String> {
        let membership = self.members[leader].membership.filter(|it| !it.has_quorum(&supports))?;
        let voters = (0..self.members.len()).filter(|it| membership.is_voter(*it) && supports(*it));
        let names: Vec<String> = voters.map(node_name).collect();
        Some(if names.is_empty() { "no voter".into() } else { format!("only {}", names.join(" ")) })
    }

    fn check_raft_event(
        &mut self,
        host: usize,
        event: &RaftEvent,
        abstains: bool,
    ) -> Result<(), BrokenRule> {
        let member = &mut self.members[host];
        match *event {
            RaftEvent::Recovered { last, .. } => {
                member.has_entries = last > 0;
                member.catch_up_target = None;
                member.applied_index = 0;
                member.abstains_until_term = (abstains && last == 0).then_some(u64::MAX);
            }
            RaftEvent::ConfigChanged { index, .. } => {
                member.membership = RaftMembership::from_event(event);
                member.abstains_until_term.take_if(|_| index > 0);
            }
            RaftEvent::Follower { term, leader: 1.., .. } => {
                member.abstains_until_term =
                    member.abstains_until_term.map(|first| first.min(term));
            }
            RaftEvent::Appended { term_last, .. } => {
                member.has_entries = true;
                member.abstains_until_term.take_if(|term| term_last >= *term);
            }
            RaftEvent::AppendAcked { term, index, .. } => member.record_ack(term, index),
            RaftEvent::Committed { index, .. } => self.commit_index = self.commit_index.max(index),
            RaftEvent::Applied { last, .. } | RaftEvent::SnapshotInstalled { index: last, .. } => {
                member.applied_index = last.max(member.applied_index)
            }
            RaftEvent::Candidate { term, .. } => {
                member.support_by_term.entry(term).or_default().has_entries = member.has_entries;
            }
            RaftEvent::VoteGranted { term, to, .. } => {
                // A vote for itself may be one that a leader has asked for, in a transfer.
                let must_abstain = member.abstains_until_term.is_some() && to as usize - 1 != host;
                let support = self.support(to as usize - 1, term);
                support.voters.insert(host);
                require!(
                    !must_abstain || !support.has_entries,
                    "voted_before_catching_up",
                    "booted with an empty log, and voted for n{to} in term {term} before it had caught up"
                );
            }
            RaftEvent::Leader { term, last_index, .. } => {
                member.abstains_until_term = None;
                self.support(host, term).last_index_at_election = last_index;
                let voters = &self.members[host].support_by_term[&term].voters;
                if let Some(names) = self.lacks_quorum(host, |voter| voters.contains(&voter)) {
                    return Err(broken_rule!(
                        "elected_without_quorum",
                        "became the leader of term {term} with the votes of {names}"
                    ));
                }
            }
            RaftEvent::LeaseRead { term, index, .. } => self.check_read_index(host, term, index)?,
            _ => {}
        }
        Ok(())
    }

    fn check_audit(
        &mut self,
        host: usize,
        audit: &RaftAudit,
        view: &CheckView<'_>,
        waits_for_fsync: bool,
    ) -> Result<(), BrokenRule> {
        match *audit {
            RaftAudit::HeartbeatAccepted { term, leader, .. }
                if leader as usize <= self.members.len() =>
            {
                let leader = leader as usize - 1;
                self.support(leader, term)
                    .contact_ns_by_follower
                    .insert(host, view.mono_ns(leader));
            }
            RaftAudit::CommitDecided { term, index, entry_term, wal_segment, wal_end, .. }
                if index > self.commit_index =>
            {
                require!(
                    entry_term == term,
                    "committed_earlier_term",
                    "committed entry {index} of term {entry_term} as the leader of term {term}"
                );

                if self.wal_path.0 != wal_segment {
                    self.wal_path = (wal_segment, wal_file(wal_segment));
                }
                let has_entry = |voter: usize| {
                    if voter == host {
                        return !waits_for_fsync
                            || is_entry_durable(wal_end, view.durable_len(host, &self.wal_path.1))
                            || !has_top_level_wal(view, host);
                    }
                    self.members[voter].has_acked(term, index)
                };
                if let Some(names) = self.lacks_quorum(host, has_entry) {
                    return Err(broken_rule!(
                        "committed_without_quorum",
                        "committed entry {index} when {names} had stored it"
                    ));
                }
            }
            RaftAudit::EarlierTermAcked { term, index, .. } => {
                self.members[host].record_ack(term, index)
            }
            RaftAudit::VoteDecided { candidate, candidate_log, own_log, .. } => {
                require!(
                    candidate_log >= own_log,
                    "voted_for_stale_log",
                    "voted for n{candidate}, whose last entry (term, index) is {candidate_log:?}; \
                     its own is {own_log:?}"
                );
            }
            RaftAudit::ReadReleased { index, .. } => {
                let applied = self.members[host].applied_index;
                require!(
                    index <= applied,
                    "read_before_applied",
                    "served a read of index {index} when it had applied only entry {applied}"
                );
            }
            RaftAudit::CommitLearned { term, index, .. } => {
                let target = &mut self.members[host].catch_up_target;
                *target = target.filter(|(known, _)| *known >= term).or(Some((term, index)));
            }
            RaftAudit::AbstentionEnded { last_term, last_index, .. } => {
                let target = self.members[host].catch_up_target;
                require!(
                    target.is_some_and(|(term, index)| last_term >= term && last_index >= index),
                    "abstention_ended_early",
                    "booted with an empty log, and stopped abstaining at entry {last_index} of term \
                     {last_term}, before it had all that a leader had committed"
                );
            }
            RaftAudit::ReadsConfirmed { term, index, since_ns, .. } => {
                self.check_read_index(host, term, index)?;
                let contacts = &self.members[host].support_by_term[&term].contact_ns_by_follower;
                let confirms = |voter| voter == host || contacts.get(&voter) >= Some(&since_ns);
                if let Some(names) = self.lacks_quorum(host, confirms) {
                    return Err(broken_rule!(
                        "read_without_quorum",
                        "admitted a read after whose arrival {names} had confirmed term {term}"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn check_read_index(&mut self, host: usize, term: u64, index: u64) -> Result<(), BrokenRule> {
        let first = self.support(host, term).last_index_at_election + 1;
        require!(
            index >= first,
            "read_before_own_term",
            "admitted a read at index {index}, before entry {first}, the first of its term {term}"
        );
        Ok(())
    }
}

#[derive(Default)]
struct QuorumBacked {
    groups: BTreeMap<u32, GroupState>,
    /// By host: its `ack_waits_flush`, and whether it abstains with an empty log.
    settings: Vec<Option<(bool, bool)>>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl QuorumBacked {
    fn check_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), BrokenRule> {
        let host = observed.host;
        let audit = observed.get::<RaftAudit>();
        let event = observed.get::<RaftEvent>();
        let group = match (audit, event) {
            (Some(&RaftAudit::Configured { ack_waits_flush, abstains_if_empty, .. }), _) => {
                self.settings.resize(view.host_count(), None);
                self.settings[host] = Some((ack_waits_flush, abstains_if_empty));
                return Ok(());
            }
            (
                Some(
                    RaftAudit::CommitDecided { group, .. }
                    | RaftAudit::ReadsConfirmed { group, .. },
                ),
                _,
            )
            | (_, Some(RaftEvent::Leader { group, .. })) => {
                self.compared_count += 1;
                *group
            }
            (
                Some(
                    RaftAudit::HeartbeatAccepted { group, .. }
                    | RaftAudit::EarlierTermAcked { group, .. }
                    | RaftAudit::CommitLearned { group, .. }
                    | RaftAudit::AbstentionEnded { group, .. }
                    | RaftAudit::VoteDecided { group, .. }
                    | RaftAudit::ReadReleased { group, .. },
                ),
                _,
            ) => *group,
            (_, Some(event)) => event.group(),
            _ => return Ok(()),
        };
        let Some(&Some((waits_for_fsync, abstains))) = self.settings.get(host) else {
            return Ok(());
        };
        let state = self.groups.entry(group).or_insert_with(|| GroupState {
            members: (0..view.node_count()).map(|_| MemberState::default()).collect(),
            ..GroupState::default()
        });
        let result = match event {
            Some(event) => state.check_raft_event(host, event, abstains),
            None => {
                audit.map_or(Ok(()), |audit| state.check_audit(host, audit, view, waits_for_fsync))
            }
        };
        result.map_err(|rule| BrokenRule { text: rule.text + &format_group_suffix(group), ..rule })
    }
}

impl Check for QuorumBacked {
    hears!(RaftEvent, RaftAudit);
    ignores_raft!(LeaseHeld);
    compares!(|check| check.compared_count);
    checks_rules!(|check, observed, view| check.check_event(observed, view));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledgement_counts_only_in_its_term() {
        let mut member = MemberState::default();
        // That of an earlier term may be sent last.
        for (term, index) in [(2, 5), (4, 9), (2, 6), (4, 7)] {
            member.record_ack(term, index);
        }
        assert!(member.has_acked(2, 6) && member.has_acked(4, 9));
        assert!(!member.has_acked(2, 7) && !member.has_acked(3, 1));
    }

    #[test]
    fn unwritten_entry_is_not_durable() {
        assert_eq!(
            [0, 1, 400, 401].map(|end| is_entry_durable(end, 400)),
            [false, true, true, false]
        );
    }
}
