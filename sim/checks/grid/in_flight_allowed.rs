//! A client that streams never has more rows on their way than its settings allow: page x operations for
//! each partition that it has seen, those that still gather included. Left
//! out: clients that do not stream. Source: the formula of the report `datastreamer`.

use grid::stream::StreamEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "a client that streams rows has no more on their way than its settings allow",
    plain::<InFlightAllowed>,
);

#[derive(Default)]
struct InFlightAllowed;

fn judge(host: usize, event: &StreamEvent) -> Result<(), Finding> {
    match event {
        StreamEvent::Enlisted { in_flight, allowed, .. } if in_flight > allowed => {
            Err(Finding::at(host, format!("{in_flight} rows are on their way; {allowed} may")))
        }
        _ => Ok(()),
    }
}

impl Check for InFlightAllowed {
    hears!(StreamEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        fact.get().map_or(Ok(()), |event| judge(fact.host, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_as_are_allowed_and_no_more() {
        let event =
            |in_flight| StreamEvent::Enlisted { partition: 0, rows: 5, in_flight, allowed: 50 };
        judge(5, &event(50)).unwrap();
        assert!(judge(5, &event(51)).is_err());
    }
}
