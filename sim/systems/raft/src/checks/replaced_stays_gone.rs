//! Checks that a log suffix that a leader has overwritten does not reappear after a reboot, once
//! the node has acknowledged the new entries. A log with new entries followed by old ones reports
//! too low a last term, so the node votes for candidates that lack entries it acknowledged. The
//! next leader usually repairs the log first, so no other check notices.
//!
//! An entry with a given index and term has only one history, so it can validly return only if its
//! predecessors are replaced again. Like `fsync_before_ack`, this invariant applies to nodes that
//! acknowledge only durable entries. Disks that a fault has damaged or that lost data are not
//! checked. Source: Raft, section 5.3.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::format_group_suffix;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "entries that a leader has overwritten do not reappear after a reboot, once the node has \
     acknowledged the new ones",
    make_without_argument::<ReplacedEntriesStayGone>,
);

/// The log suffix that a node discarded most recently.
struct ReplacedSuffix {
    /// The term of the leader that replaced the suffix.
    replacing_term: u64,
    first_index: u64,
    /// The index and term of the suffix's last entry.
    last_index_and_term: (u64, u64),
    is_replacement_acked: bool,
}

/// The most recently replaced suffix of each (host, group).
#[derive(Default)]
struct ReplacedEntriesStayGone {
    suffixes: BTreeMap<(usize, u32), ReplacedSuffix>,
    compared_count: u64,
}

impl Check for ReplacedEntriesStayGone {
    hears!(RaftEvent);
    ignores_raft!(Appended, Applied);
    compares!(|check| check.compared_count);
    violation_code!("entries_reappeared");

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let Some(event) = observed.get::<RaftEvent>() else { return Ok(()) };
        let key = (observed.host, event.group());
        match *event {
            RaftEvent::Replaced { term, first, last, last_term, .. } => {
                self.suffixes.insert(
                    key,
                    ReplacedSuffix {
                        replacing_term: term,
                        first_index: first,
                        last_index_and_term: (last, last_term),
                        is_replacement_acked: false,
                    },
                );
            }
            RaftEvent::AppendAcked { term, index, .. } => {
                if let Some(suffix) = self.suffixes.get_mut(&key) {
                    suffix.is_replacement_acked |=
                        term == suffix.replacing_term && index >= suffix.first_index;
                }
            }
            RaftEvent::SnapshotInstalled { .. } => drop(self.suffixes.remove(&key)),
            RaftEvent::Recovered { group, last, last_term, .. } => {
                let is_intact = !view.has_disk_damage(observed.host)
                    && !view.has_silent_data_loss(observed.host);
                let suffix =
                    self.suffixes.remove(&key).filter(|it| is_intact && it.is_replacement_acked);
                self.compared_count += u64::from(suffix.is_some());
                if let Some(ReplacedSuffix { first_index: first, replacing_term: term, .. }) =
                    suffix.filter(|it| it.last_index_and_term == (last, last_term))
                {
                    let name = node_name(observed.host);
                    let group = format_group_suffix(group);
                    let text = format!(
                        "{name} recovered entry {last} of term {last_term}, although entries from \
                         {first} on were overwritten in term {term}{group}"
                    );
                    return Err(Finding::on_host(observed.host, text));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
