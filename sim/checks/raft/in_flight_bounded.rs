//! Checks that the bytes queued for sending to one peer never exceed the size in parentheses. A
//! sender without flow control fills its memory for as long as a follower is slow or partitioned,
//! and the queued data is stale when it arrives.
//!
//! The node emits an event whenever a queue exceeds its previous maximum for that peer and boot by
//! 256 KB, so an excess of up to 256 KB can go unnoticed. Bytes in the connection's own window are
//! not counted, because the simulator already bounds them. Source: flow control in raft-rs and
//! etcd, where `MaxInflightBytes` was added after a leader ran out of memory.

use host::unit::{Size, parse_size, show_size};
use raft_driver::event::RaftEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckDefinition;

use crate::common::entry::always;
use crate::common::node::node_name;

pub const WORD: CheckDefinition = always(
    "the data that a node has queued for one peer never exceeds the size in parentheses",
    make,
);

fn make(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    let example = "for example `in_flight_bounded(9MB)`";
    let limit = parse_size(argument.ok_or(format!("a size is required, {example}"))?)?;
    if limit.0 == 0 {
        return Err(format!("the size must be greater than 0, {example}"));
    }
    Ok(Box::new(InFlightBounded { limit }))
}

struct InFlightBounded {
    limit: Size,
}

impl InFlightBounded {
    fn verify(&self, fact: &Fact<'_>) -> Result<(), Finding> {
        match fact.get() {
            Some(RaftEvent::QueueGrew { to, bytes, .. }) if *bytes > self.limit.0 => {
                let name = node_name(fact.host);
                let limit = show_size(self.limit);
                let text =
                    format!("{bytes} bytes are queued in {name} for n{to}; the limit is {limit}");
                Err(Finding::at(fact.host, text))
            }
            _ => Ok(()),
        }
    }
}

impl Check for InFlightBounded {
    hears!(RaftEvent; no entries);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        self.verify(fact)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn argument_must_be_a_positive_size_with_unit() {
        assert!(make(Some("9MB")).is_ok());
        assert!(make(None).err().expect("refused").contains("in_flight_bounded(9MB)"));
        assert!(make(Some("9")).is_err() && make(Some("0B")).is_err());
    }

    #[test]
    fn queue_may_reach_but_not_exceed_limit() {
        let check = InFlightBounded { limit: Size(2_000_000) };
        let judge = |bytes| {
            let event = RaftEvent::QueueGrew { group: 0, to: 4, bytes };
            check.verify(&Fact { at: 1, host: 0, boot: 1, event: &event }).map_err(|f| f.text)
        };
        assert_eq!(judge(2_000_000), Ok(()));
        assert_eq!(
            judge(2_000_001).unwrap_err(),
            "2000001 bytes are queued in n1 for n4; the limit is 2MB"
        );
    }
}
