//! Finds the operations of a run that are worth a replay: those that fail between successes, while no
//! fault is active.

use std::ops::Range;

use generic_checks::common::operation_log::{Ending, FinishedOperation};
use seed::Time;

use super::sample::{Stream, proves};

/// A service has started once this many operations in a row, over this time, were answered.
const STARTED_OPERATIONS_MIN: u64 = 20;
const STARTED_NS_MIN: Time = 2_000_000_000;

/// The operations between two faults.
#[derive(Default)]
pub(super) struct QuietPeriod {
    /// The number of fault periods before it.
    index: usize,
    /// Each with its connection.
    working_streams: Vec<(Stream, u64)>,
    /// The first operation with the worst ending, among those that a success in their stream precedes.
    /// What fails before any success may have met a stale connection, or a server that is starting.
    pub suspect: Option<FinishedOperation>,
    answered_count: u64,
    /// The operations that could have been the suspect.
    failed_count: u64,
}

impl QuietPeriod {
    /// Starts over if a fault has come since the last operation. Ignores an operation that one overlaps.
    pub fn record(&mut self, operation: &FinishedOperation, faults: &[Range<Time>]) {
        if faults.last().is_some_and(|fault| fault.end > operation.invoked_ns) {
            return;
        }
        if self.index != faults.len() {
            *self = QuietPeriod { index: faults.len(), ..QuietPeriod::default() };
        }
        // Before the first fault no connection is stale, so a success on any of them makes an error suspect.
        let is_fresh_error = faults.is_empty() && operation.ending == Ending::Error;
        let is_working = self.working_streams.iter().any(|(stream, connection)| {
            (is_fresh_error || *connection == operation.connection) && proves(*stream, operation)
        });
        if operation.ending == Ending::Answered {
            self.answered_count += 1;
            let stream = (operation.host, operation.class);
            self.working_streams.extend((!is_working).then_some((stream, operation.connection)));
        } else if is_working {
            self.failed_count += 1;
            if self.suspect.as_ref().is_none_or(|it| it.ending < operation.ending) {
                self.suspect = Some(operation.clone());
            }
        }
    }

    /// The suspect, unless it was only declined, at odds under twice those of `earlier`. A service with a
    /// rate limit would otherwise have every seed replayed.
    pub fn suspect_against(&self, earlier: &QuietPeriod) -> Option<&FinishedOperation> {
        let has_grown = self.failed_count * earlier.answered_count
            >= 2 * earlier.failed_count * self.answered_count;
        self.suspect.as_ref().filter(|suspect| suspect.ending > Ending::Declined || has_grown)
    }
}

/// The errors before the first fault, of a service that had shown that it has started.
#[derive(Default)]
pub(super) struct ErrorsAfterStart {
    /// The start and the length of the current run of operations without an error.
    streak: Option<(Time, u64)>,
    has_started: bool,
    first: Option<FinishedOperation>,
    is_followed_by_success: bool,
}

impl ErrorsAfterStart {
    pub fn record(&mut self, operation: &FinishedOperation, is_undisturbed: bool) {
        match (operation.ending, &self.first) {
            (Ending::Answered, Some(error)) => {
                self.is_followed_by_success |= proves((operation.host, operation.class), error);
            }
            (_, Some(_)) => {}
            _ if !is_undisturbed => {}
            (Ending::Answered, None) => {
                let (since, count) = self.streak.get_or_insert((operation.ended_ns, 0));
                *count += 1;
                self.has_started |= *count >= STARTED_OPERATIONS_MIN
                    && operation.ended_ns - *since >= STARTED_NS_MIN;
            }
            (Ending::Error, None) if self.has_started => self.first = Some(operation.clone()),
            (Ending::Error | Ending::Closed | Ending::TimedOut, None) => self.streak = None,
            (Ending::Declined, None) => {}
        }
    }

    /// The first of them, unless its client has never succeeded again.
    pub fn certain(&self) -> Option<&FinishedOperation> {
        self.first.as_ref().filter(|_| self.is_followed_by_success)
    }
}
