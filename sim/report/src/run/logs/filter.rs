//! Selects the lines of `run --logs` and `run --strace` by source, host, time and pattern.

use std::collections::BTreeSet;
use std::error::Error;

use host::unit::parse_instant;
use programs::LogSource;
use regex_automata::Input;
use regex_automata::dfa::{Automaton, dense};
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;

/// The memory that compiling a pattern may use. A DFA can be exponential in the pattern's length.
const PATTERN_BYTES_MAX: usize = 2 << 20;

/// Which lines to write.
#[derive(Clone, Debug)]
pub struct LogFilter {
    /// Whether to write stdout and stderr.
    pub with_output: bool,
    /// Whether to write syscalls.
    pub with_syscalls: bool,
    /// The hosts whose lines are written.
    pub hosts: BTreeSet<String>,
    /// `None` selects the whole run.
    pub time: Option<TimeRange>,
    /// `None` matches every line.
    pub pattern: Option<LogPattern>,
}

impl LogFilter {
    pub(super) fn selects(&self, source: LogSource, host: &str, at_ns: u64) -> bool {
        let has_source =
            if source == LogSource::Syscall { self.with_syscalls } else { self.with_output };
        has_source && self.hosts.contains(host) && self.time.is_none_or(|time| time.contains(at_ns))
    }

    pub(super) fn matches_text(&self, text: &str) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| pattern.matches(text))
    }
}

/// A range of virtual time that includes both ends, to the microsecond, as lines are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeRange {
    from_us: u64,
    to_us: u64,
}

impl TimeRange {
    /// Parses `FROM..TO`, `FROM..` or `..TO`.
    pub fn parse(text: &str) -> Result<TimeRange, String> {
        let (from, to) =
            text.split_once("..").ok_or("expected FROM..TO, such as 3s..3.8s, 3s.. or ..500ms")?;
        let parse_end = |end: &str, default_us| match end.trim() {
            "" => Ok(default_us),
            end => parse_instant(end).map(|ns| ns / 1_000),
        };
        let range = TimeRange { from_us: parse_end(from, 0)?, to_us: parse_end(to, u64::MAX)? };
        if range.from_us > range.to_us {
            return Err(format!("the range is empty, because {from} is after {to}"));
        }
        Ok(range)
    }

    fn contains(self, at_ns: u64) -> bool {
        (self.from_us..=self.to_us).contains(&(at_ns / 1_000))
    }
}

/// A regular expression that may match anywhere in a line. Its character classes are ASCII.
#[derive(Clone, Debug)]
pub struct LogPattern(Box<dense::DFA<Vec<u32>>>);

impl LogPattern {
    /// Compiles a pattern in the syntax of the `regex` crate.
    pub fn parse(pattern: &str) -> Result<LogPattern, String> {
        let limit = Some(PATTERN_BYTES_MAX);
        let built = dense::Builder::new()
            .syntax(syntax::Config::new().unicode(false).utf8(false))
            .thompson(thompson::Config::new().utf8(false).nfa_size_limit(limit))
            .configure(dense::Config::new().dfa_size_limit(limit).determinize_size_limit(limit))
            .build(pattern);
        built.map(|dfa| LogPattern(Box::new(dfa))).map_err(|error| root_cause(&error))
    }

    fn matches(&self, text: &str) -> bool {
        self.0.try_search_fwd(&Input::new(text).earliest(true)).is_ok_and(|found| found.is_some())
    }
}

fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_range_includes_the_printed_times_at_both_ends() {
        let range = TimeRange::parse("1.000002..1.000003").unwrap();
        let contained = [1_000_001_999, 1_000_002_000, 1_000_003_999, 1_000_004_000]
            .map(|at_ns| range.contains(at_ns));
        assert_eq!(contained, [false, true, true, false]);
        assert!(TimeRange::parse("2s..").unwrap().contains(u64::MAX));
        assert!(TimeRange::parse("..2s").unwrap().contains(0));
    }

    #[test]
    fn pattern_matches_anywhere_unless_anchored() {
        let matches = |pattern, text| LogPattern::parse(pattern).unwrap().matches(text);
        assert!(matches(r"\bterm \d+|vote", "né: term 12"));
        assert!(matches("(?i)ERROR.*é", "an error in café"));
        assert!(matches(r"^fsync\(", "fsync(3) = 0"));
        assert!(!matches(r"^sync\(", "fsync(3) = 0"));
        assert!(LogPattern::parse("fsync(").unwrap_err().contains("unclosed group"));
    }
}
