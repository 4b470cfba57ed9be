//! Checks that a streaming client never has more rows in flight than its settings allow. The limit
//! is the page size times the number of parallel operations, for each partition that the client has
//! seen. Rows in incomplete batches count too. Clients that do not stream are not checked. Source:
//! the formula in the report `datastreamer`.

use grid::stream::StreamEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckDefinition;

use crate::common::entry::{always, without_argument};

pub const WORD: CheckDefinition = always(
    "a streaming client never has more rows in flight than its settings allow",
    without_argument::<InFlightAllowed>,
);

#[derive(Default)]
struct InFlightAllowed;

fn verify(host: usize, event: &StreamEvent) -> Result<(), Finding> {
    match event {
        StreamEvent::Enlisted { in_flight, allowed, .. } if in_flight > allowed => Err(
            Finding::at(host, format!("{in_flight} rows are in flight; the limit is {allowed}")),
        ),
        _ => Ok(()),
    }
}

impl Check for InFlightAllowed {
    hears!(StreamEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        fact.get().map_or(Ok(()), |event| verify(fact.host, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_in_flight_may_reach_but_not_exceed_limit() {
        let event =
            |in_flight| StreamEvent::Enlisted { partition: 0, rows: 5, in_flight, allowed: 50 };
        verify(5, &event(50)).unwrap();
        assert!(verify(5, &event(51)).is_err());
    }
}
