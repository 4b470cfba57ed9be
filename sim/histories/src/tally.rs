//! The verdict on each history, and their totals.

use judge::recorded::Report;
use judge::{History, Judgement, Ruling};
use seed::outcome::exit;
use serde_json::Value;

/// A verdict or error produced while reading a history file.
#[derive(Clone, Copy, Debug)]
pub enum HistoryCheckOutcome<'a> {
    /// The verdict on a JSONL line of a register, key-value, log or kafka model.
    JsonlVerdict(&'a History, &'a Judgement),
    /// The verdict on any other history, with its id: the file name, or the JSON value given in its
    /// line.
    GeneralVerdict(&'a Value, &'a Report),
    /// A JSONL line that could not be read: its position and the reason. The other lines are still
    /// checked.
    BadLine(&'a str),
}

/// The number of histories, by verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistoryVerdictTally {
    /// The number of histories checked.
    pub checked: usize,
    /// Histories that satisfy a property weaker than linearizability, and were checked only for
    /// that property.
    pub weakly_valid: usize,
    /// Histories with a violation.
    pub violated: usize,
    /// Histories for which the check was inconclusive.
    pub inconclusive: usize,
    /// JSONL lines that could not be read.
    pub bad_lines: usize,
}

impl HistoryVerdictTally {
    pub(super) fn add(&mut self, event: HistoryCheckOutcome<'_>) {
        match event {
            HistoryCheckOutcome::JsonlVerdict(_, judgement) => self.count_ruling(judgement.verdict),
            HistoryCheckOutcome::GeneralVerdict(_, report) => {
                self.count_ruling(report.ruling);
                self.weakly_valid += usize::from(report.verdict != report.ruling.as_str());
            }
            HistoryCheckOutcome::BadLine(_) => self.bad_lines += 1,
        }
    }

    fn count_ruling(&mut self, ruling: Ruling) {
        self.checked += 1;
        self.violated += usize::from(ruling == Ruling::Violated);
        self.inconclusive += usize::from(ruling == Ruling::Unknown);
    }

    /// The lowest non-zero exit code that applies.
    pub fn exit_code(&self) -> i32 {
        match (self.violated, self.inconclusive, self.bad_lines) {
            (1.., ..) => exit::SAFETY,
            (_, 1.., _) => exit::VACUOUS,
            (.., 1..) => exit::DATA,
            _ => exit::OK,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_nonzero_exit_code_wins() {
        let code = |violated, inconclusive, bad_lines| {
            HistoryVerdictTally {
                violated,
                inconclusive,
                bad_lines,
                ..HistoryVerdictTally::default()
            }
            .exit_code()
        };
        assert_eq!([code(0, 0, 0), code(0, 0, 2), code(0, 1, 2), code(1, 1, 2)], [0, 65, 6, 1]);
    }
}
