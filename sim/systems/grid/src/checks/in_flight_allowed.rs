//! Checks that a streaming client never has more rows in flight than its settings allow. The limit
//! is the page size times the number of parallel operations, for each partition that the client has
//! seen. Rows in incomplete batches count too. Clients that do not stream are not checked. Source:
//! the formula in the report `datastreamer`.

use generic_checks::common::entry::{define_invariant, make_without_argument};
use grid::stream::TableLoaderEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a streaming client never has more rows in flight than its settings allow",
    make_without_argument::<RowsInFlightBounded>,
);

#[derive(Default)]
struct RowsInFlightBounded {
    compared_count: u64,
}

fn check_rows_in_flight(host: usize, event: &TableLoaderEvent) -> Result<(), Finding> {
    match event {
        TableLoaderEvent::Enlisted { in_flight, allowed, .. } if in_flight > allowed => {
            Err(Finding::on_host(
                host,
                format!("{in_flight} rows are in flight; the limit is {allowed}"),
            ))
        }
        _ => Ok(()),
    }
}

impl Check for RowsInFlightBounded {
    hears!(TableLoaderEvent);
    compares!(|check| check.compared_count);
    violation_code!("over_limit");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        self.compared_count +=
            u64::from(matches!(observed.get(), Some(TableLoaderEvent::Enlisted { .. })));
        observed.get().map_or(Ok(()), |event| check_rows_in_flight(observed.host, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_in_flight_may_reach_but_not_exceed_limit() {
        let event = |in_flight| TableLoaderEvent::Enlisted {
            partition: 0,
            rows: 5,
            in_flight,
            allowed: 50,
        };
        check_rows_in_flight(5, &event(50)).unwrap();
        assert!(check_rows_in_flight(5, &event(51)).is_err());
    }
}
