//! Checks that each operation of a client session takes effect exactly once, at the same log index
//! on every node and in every boot. A node that replays its log reports the operation again with
//! the same index. A different index means that a duplicate was executed instead of being answered
//! from the session.
//!
//! Each session's most recent operations are tracked individually, with their index. For older ones
//! only the highest index is kept. If one of them is applied after that index, it was repeated or
//! is out of session order.
//!
//! Not detected: an older operation that was applied twice before that index, and effects without a
//! session. Source: Ongaro's thesis, section 6.3.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::evidence::counted_evidence;
use generic_checks::common::node::node_name;
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;
use store::event::StoreEvent;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "each operation of a client session takes effect at exactly one log index, on all nodes and \
     across restarts",
    make_without_argument::<ExactlyOnce>,
);

/// The number of recent operations per session that are tracked individually.
const RECENT_OPS_MAX: usize = 64;

/// The log index at which an operation was applied, and the host that applied it.
#[derive(Clone, Copy)]
struct AppliedIndexAndHost {
    index: u64,
    host: usize,
}

/// The operations that one session has applied.
#[derive(Default)]
struct SessionAppliedOps {
    recent: BTreeMap<u64, AppliedIndexAndHost>,
    /// A summary of the operations older than `recent`: the highest operation number and the
    /// highest log index.
    older_max_op_and_index: Option<(u64, u64)>,
    /// How many distinct operations took effect.
    distinct_count: u64,
}

impl SessionAppliedOps {
    fn record(&mut self, op: u64, applied_at: AppliedIndexAndHost) -> Result<(), String> {
        if let Some(first) = self.recent.get(&op) {
            let index = first.index;
            return if index == applied_at.index {
                Ok(())
            } else {
                Err(format!("which {} had already applied at index {index}", node_name(first.host)))
            };
        }
        if let Some((max_op, index)) = self.older_max_op_and_index
            && op <= max_op
        {
            return if applied_at.index <= index {
                Ok(())
            } else {
                Err(format!(
                    "although the session's operations up to {max_op} were applied by index \
                     {index}"
                ))
            };
        }
        self.recent.insert(op, applied_at);
        self.distinct_count += 1;
        if self.recent.len() > RECENT_OPS_MAX {
            let (op, applied_at) = self.recent.pop_first().expect("the map is not empty");
            let index = self
                .older_max_op_and_index
                .map_or(applied_at.index, |(_, index)| index.max(applied_at.index));
            self.older_max_op_and_index = Some((op, index));
        }
        Ok(())
    }
}

#[derive(Default)]
struct ExactlyOnce {
    sessions: BTreeMap<u64, SessionAppliedOps>,
}

impl ExactlyOnce {
    fn count_applied(&self) -> u64 {
        self.sessions.values().map(|session| session.distinct_count).sum()
    }

    fn on_apply(
        &mut self,
        session: u64,
        op: u64,
        applied_at: AppliedIndexAndHost,
    ) -> Result<(), Finding> {
        let result = self.sessions.entry(session).or_default().record(op, applied_at);
        result.map_err(|why| {
            let name = node_name(applied_at.host);
            let index = applied_at.index;
            let text =
                format!("{name} applied op {op} of session {session} at index {index}, {why}");
            Finding::on_host(applied_at.host, text)
        })
    }
}

impl Check for ExactlyOnce {
    hears!(StoreEvent);
    compares!(|check| check.count_applied());
    violation_code!("applied_twice");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        match observed.get() {
            Some(StoreEvent::Done { session, op, index }) => self.on_apply(
                *session,
                *op,
                AppliedIndexAndHost { index: *index, host: observed.host },
            ),
            _ => Ok(()),
        }
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        let count = (self.count_applied(), "writes applied exactly once");
        counted_evidence("exactly_once", count, "no write of a session was applied")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the check on events given as (host, session, op, index).
    fn run_check_on_events(events: &[(usize, u64, u64, u64)]) -> Result<(), Finding> {
        let mut check = ExactlyOnce::default();
        events.iter().try_for_each(|(host, session, op, index)| {
            check.on_apply(*session, *op, AppliedIndexAndHost { index: *index, host: *host })
        })
    }

    #[test]
    fn same_index_on_all_nodes_and_in_replays_passes() {
        run_check_on_events(&[
            (0, 7, 1, 20),
            (1, 7, 1, 20),
            (0, 7, 2, 22),
            (0, 7, 1, 20),
            (2, 9, 1, 21),
        ])
        .unwrap();
    }

    #[test]
    fn different_index_fails() {
        let finding = run_check_on_events(&[(0, 7, 1, 20), (1, 7, 1, 31)]).unwrap_err();
        assert_eq!(
            finding.text,
            "n2 applied op 1 of session 7 at index 31, which n1 had already applied at index 20"
        );
        assert!(run_check_on_events(&[(0, 7, 1, 20), (0, 7, 2, 21), (0, 7, 1, 22)]).is_err());
    }

    #[test]
    fn old_operation_may_be_replayed_but_not_repeated() {
        let ops: Vec<(usize, u64, u64, u64)> = (1..=200).map(|op| (0, 7, op, 10 * op)).collect();
        run_check_on_events(&[&ops[..], &ops[..]].concat()).expect("a replay from the beginning");
        let finding = run_check_on_events(&[&ops[..], &[(3, 7, 2, 2_001)]].concat()).unwrap_err();
        assert!(finding.text.ends_with("up to 136 were applied by index 1360"), "{finding:?}");
        let mut check = ExactlyOnce::default();
        for (host, session, op, index) in ops {
            check.on_apply(session, op, AppliedIndexAndHost { index, host }).unwrap();
        }
        assert_eq!(check.sessions[&7].recent.len(), RECENT_OPS_MAX);
    }
}
