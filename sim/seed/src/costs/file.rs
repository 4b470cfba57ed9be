//! The format `costs 1`.
//!
//! ```text
//! costs 1
//! seed 3
//! inputs 5d1f0a9c27e3b846
//! trace 2
//! 41 1204500 0 812 0 3071
//! 7 3080100 1 97 5310 4022
//! end
//! ```
//!
//! A `trace` line has the number of its entries. An entry has the stops and the virtual nanoseconds
//! since the previous entry, the index of the host, the tid, the number of the clock read or 0 for a
//! syscall, and the cost in microseconds.

use std::fmt::{self, Display, Write};

use super::{CostEntry, CostTrace, MeasuredCosts, Stop};

const FORMAT: u64 = 1;
/// The watchdog ends a run long before a thread has computed for an hour.
const COST_MAX_US: u64 = 3_600_000_000;

/// The contents of a costs file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredCosts {
    /// Identifies the scenario and the programs that were measured. It is one word.
    pub inputs: String,
    /// The costs.
    pub costs: MeasuredCosts,
}

/// Why a text is not a costs file that this version reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CostsFileError {
    /// It does not begin with the header.
    OtherKindOfFile,
    /// A later version wrote it.
    NewerFormat(u64),
    /// It ends before its last line.
    Truncated,
    /// A line is not what the format has there.
    InvalidLine {
        /// Counted from 1.
        number: usize,
        /// What the line should be.
        expected: &'static str,
    },
}

impl Display for CostsFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherKindOfFile => {
                write!(f, "not a costs file; the first line of one is `costs {FORMAT}`")
            }
            Self::NewerFormat(format) => write!(
                f,
                "the file has the format costs {format}, and this version reads costs {FORMAT}; use \
                 the version that wrote it"
            ),
            Self::Truncated => f.write_str("the file is incomplete; its last line must be `end`"),
            Self::InvalidLine { number, expected } => {
                write!(f, "line {number}: expected {expected}")
            }
        }
    }
}

impl std::error::Error for CostsFileError {}

impl StoredCosts {
    /// The text of the file.
    pub fn to_text(&self) -> String {
        let mut text =
            format!("costs {FORMAT}\nseed {}\ninputs {}\n", self.costs.seed, self.inputs);
        for trace in &self.costs.traces {
            _ = writeln!(text, "trace {}", trace.len());
            let mut previous = (0, 0);
            for CostEntry { number, stop: Stop { at, host, tid, clock_read }, cost_us } in
                trace.iter()
            {
                let read = clock_read.unwrap_or(0);
                let stops = number - previous.0;
                _ = writeln!(text, "{stops} {} {host} {tid} {read} {cost_us}", at - previous.1);
                previous = (*number, *at);
            }
        }
        text + "end\n"
    }

    /// The inverse of [`Self::to_text`].
    pub fn parse(text: &str) -> Result<StoredCosts, CostsFileError> {
        let numbered = (1..).zip(text.lines().map(str::trim));
        let mut lines = Lines(numbered.filter(|(_, line)| !line.is_empty()));
        match lines.parse("", |line| number_after("costs", line)) {
            Ok(FORMAT) => {}
            Ok(format) if format > FORMAT => return Err(CostsFileError::NewerFormat(format)),
            _ => return Err(CostsFileError::OtherKindOfFile),
        }
        if text.split_whitespace().next_back() != Some("end") {
            return Err(CostsFileError::Truncated);
        }
        let seed = lines.parse("`seed NUMBER`", |line| number_after("seed", line))?;
        let inputs = lines.parse("`inputs HASH`", |line| line.strip_prefix("inputs "))?.into();
        let mut costs = MeasuredCosts::of_seed(seed);
        let length_or_end =
            |line| if line == "end" { Some(None) } else { number_after("trace", line).map(Some) };
        while let Some(length) = lines.parse("`trace LENGTH` or `end`", length_or_end)? {
            costs.traces.push(lines.parse_trace(length)?);
        }
        match lines.0.next() {
            None => Ok(StoredCosts { inputs, costs }),
            Some((number, _)) => {
                Err(CostsFileError::InvalidLine { number, expected: "nothing after `end`" })
            }
        }
    }
}

fn number_after(keyword: &str, line: &str) -> Option<u64> {
    line.strip_prefix(keyword)?.strip_prefix(' ')?.parse().ok()
}

struct Lines<I>(I);

impl<'a, I: Iterator<Item = (usize, &'a str)>> Lines<I> {
    fn parse<T>(
        &mut self,
        expected: &'static str,
        parse: impl FnOnce(&'a str) -> Option<T>,
    ) -> Result<T, CostsFileError> {
        let (number, line) = self.0.next().ok_or(CostsFileError::Truncated)?;
        parse(line).ok_or(CostsFileError::InvalidLine { number, expected })
    }

    fn parse_trace(&mut self, length: u64) -> Result<CostTrace, CostsFileError> {
        let mut entries: Vec<CostEntry> = Vec::new();
        for _ in 0..length {
            let entry = |line| parse_entry(line, entries.last());
            entries.push(self.parse("an entry of six numbers, with a cost below 1 h", entry)?);
        }
        Ok(entries.into())
    }
}

fn parse_entry(line: &str, previous: Option<&CostEntry>) -> Option<CostEntry> {
    let numbers: Option<Vec<u64>> = line.split(' ').map(|word| word.parse().ok()).collect();
    let [stops, elapsed_ns, host, tid, read, cost_us] = numbers?.try_into().ok()?;
    let number = previous.map_or(0, |it| it.number).checked_add(stops)?;
    let at = previous.map_or(0, |it| it.stop.at).checked_add(elapsed_ns)?;
    let clock_read = (read > 0).then_some(read);
    let stop = Stop { at, host: host.try_into().ok()?, tid: tid.try_into().ok()?, clock_read };
    (stops > 0 && cost_us < COST_MAX_US).then_some(CostEntry { number, stop, cost_us })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const EXAMPLE: &str = "costs 1\nseed 3\ninputs 5d1f\ntrace 2\n41 1204500 0 812 0 3071\n7 3080100 1 97 53 0\nend\n";

    #[test]
    fn entries_are_relative_to_each_other() {
        let stored = StoredCosts::parse(EXAMPLE).unwrap();
        let second = Stop { at: 4_284_600, host: 1, tid: 97, clock_read: Some(53) };
        assert_eq!(stored.costs.traces[0][1], CostEntry { number: 48, stop: second, cost_us: 0 });
        assert_eq!(stored.to_text(), EXAMPLE);
        assert_eq!(StoredCosts::parse(&EXAMPLE.replace('\n', " \r\n\r\n")), Ok(stored));
    }

    #[test]
    fn errors_name_their_cause() {
        let error = |from, to| StoredCosts::parse(&EXAMPLE.replace(from, to)).unwrap_err();
        assert_eq!(error("costs 1", "costs 2"), CostsFileError::NewerFormat(2));
        assert_eq!(error("costs 1", "[plan]"), CostsFileError::OtherKindOfFile);
        assert_eq!(error("97 53 0\nend\n", "9"), CostsFileError::Truncated);
        assert!(error("trace 2", "trace 1").to_string().starts_with("line 6: expected `trace"));
        assert!(error("7 3080100", "0 3080100").to_string().starts_with("line 6: expected an"));
    }

    proptest! {
        #[test]
        fn a_damaged_file_is_rejected_or_round_trips(
            at in 0..EXAMPLE.len(),
            removed in 0..4_usize,
            inserted in "[0-9]{0,22}|[ \n-]|end|trace 9",
        ) {
            let mut text = EXAMPLE.to_string();
            text.replace_range(at..(at + removed).min(text.len()), &inserted);
            if let Ok(stored) = StoredCosts::parse(&text) {
                prop_assert_eq!(StoredCosts::parse(&stored.to_text()), Ok(stored));
            }
        }
    }
}
