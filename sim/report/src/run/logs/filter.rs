//! Selects the lines of `run --logs` and `run --strace` by source, host, time and pattern.

use std::collections::BTreeSet;

use events::LogSource;
use host::unit::parse_instant;
use util::{Invalid, invalid};

use super::LineMatcher;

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
    pub pattern: Option<std::sync::Arc<dyn LineMatcher>>,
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
    pub fn parse(text: &str) -> Result<TimeRange, Invalid> {
        let (from, to) =
            text.split_once("..").ok_or("expected FROM..TO, such as 3s..3.8s, 3s.. or ..500ms")?;
        let parse_end = |end: &str, default_us| match end.trim() {
            "" => Ok(default_us),
            end => parse_instant(end).map(|ns| ns / 1_000),
        };
        let range = TimeRange { from_us: parse_end(from, 0)?, to_us: parse_end(to, u64::MAX)? };
        if range.from_us > range.to_us {
            return Err(invalid!("the range is empty, because {from} is after {to}"));
        }
        Ok(range)
    }

    fn contains(self, at_ns: u64) -> bool {
        (self.from_us..=self.to_us).contains(&(at_ns / 1_000))
    }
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
}
