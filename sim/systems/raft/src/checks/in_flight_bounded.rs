//! Checks that the bytes queued for sending to one peer never exceed the size in parentheses. A
//! sender without flow control fills its memory for as long as a follower is slow or partitioned,
//! and the queued data is stale when it arrives.
//!
//! The node emits an event whenever a queue exceeds its previous maximum for that peer and boot by
//! 256 KB, so an excess of up to 256 KB can go unnoticed. Bytes in the connection's own window are
//! not counted, because the simulator already bounds them. Source: flow control in raft-rs and
//! etcd, where `MaxInflightBytes` was added after a leader ran out of memory.

use generic_checks::common::entry::{define_invariant, parse_positive_argument};
use generic_checks::common::node::node_name;
use host::unit::{Size, parse_size, show_size};
use raft_driver::event::RaftEvent;
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;
use util::Invalid;

use crate::checks::files_bounded::evidence_of_bound;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "the data that a node has queued for one peer never exceeds the size in parentheses",
    make_check,
);

fn make_check(argument: Option<&str>) -> Result<Box<dyn Check>, Invalid> {
    let max_size = parse_positive_argument(argument, "size", "in_flight_bounded(9MB)", parse_size)?;
    Ok(Box::new(PeerQueueBounded { max_size, compared_count: 0 }))
}

struct PeerQueueBounded {
    max_size: Size,
    compared_count: u64,
}

impl PeerQueueBounded {
    fn check_queue_size(&self, observed: &ObservedEvent<'_>) -> Result<(), Finding> {
        match observed.get() {
            Some(RaftEvent::QueueGrew { to, bytes, .. }) if *bytes > self.max_size.0 => {
                let name = node_name(observed.host);
                let limit = show_size(self.max_size);
                let text =
                    format!("{bytes} bytes are queued in {name} for n{to}; the limit is {limit}");
                Err(Finding::on_host(observed.host, text))
            }
            _ => Ok(()),
        }
    }
}

impl Check for PeerQueueBounded {
    hears!(RaftEvent);
    ignores_raft!(entries);
    compares!(|check| check.compared_count);
    violation_code!("over_limit");

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        evidence_of_bound(
            "in_flight_bounded",
            !view.runs_programs(),
            "it cannot see inside a program",
        )
    }

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        self.compared_count +=
            u64::from(matches!(observed.get(), Some(RaftEvent::QueueGrew { .. })));
        self.check_queue_size(observed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn argument_must_be_a_positive_size_with_unit() {
        assert!(make_check(Some("9MB")).is_ok());
        assert!(make_check(None).err().expect("refused").contains("in_flight_bounded(9MB)"));
        assert!(make_check(Some("9")).is_err() && make_check(Some("0B")).is_err());
    }

    #[test]
    fn queue_may_reach_but_not_exceed_limit() {
        let check = PeerQueueBounded { max_size: Size(2_000_000), compared_count: 0 };
        let judge = |bytes| {
            let event = RaftEvent::QueueGrew { group: 0, to: 4, bytes };
            check
                .check_queue_size(&ObservedEvent { at: 1, host: 0, boot: 1, event: &event })
                .map_err(|f| f.text)
        };
        assert_eq!(judge(2_000_000), Ok(()));
        assert_eq!(
            judge(2_000_001).unwrap_err(),
            "2000001 bytes are queued in n1 for n4; the limit is 2MB"
        );
    }
}
