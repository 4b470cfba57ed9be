//! Disruptions: faults that must not cause an election.
//!
//! Needless elections come from rare events, but a month is too long to simulate or to probe. So
//! each disruption is listed with its frequency, and is injected in every seed. Its elections per
//! month are that frequency times the fraction of seeds in which it caused an election. This
//! overestimates: timeouts are sampled once per term, so a term that survived a disruption is
//! likely to survive it again, while each seed has a new term.
//!
//! Three disruptions are assumed by default, each once a day. `--survive` replaces one by giving a
//! longer one of the same kind.

use std::fmt;
use std::time::Duration;

use config::doc::Problem;
use hardware::profile::Hardware;
use host::unit::show_duration;
use runner::error::Error;
use runner::library::LoadError;
use util::{Invalid, invalid};

use crate::machine::load::parse_duration_in_range;
use crate::machine::shape::P100_PPM;
use crate::machine::{fsync_latency_at_quantile, round_trip_at_quantile};

/// The length of a month in all estimates.
pub(crate) const DAYS_PER_MONTH: f64 = 30.0;
/// How many times each period occurs in a month.
const MONTHLY_COUNT_BY_PERIOD: [(&str, f64); 5] = [
    ("hour", 24.0 * DAYS_PER_MONTH),
    ("day", DAYS_PER_MONTH),
    ("week", DAYS_PER_MONTH / 7.0),
    ("month", 1.0),
    ("year", 1.0 / 12.0),
];
const DISRUPTION_MAX_MS: u64 = 60_000;
/// The fault keys that the search sets itself, and that the user may not set.
const RESERVED_FAULT_KEYS: [&str; 5] = ["kind", "when", "lasts", "chance", "times"];

/// A temporary fault that must not cause an election, and how often it occurs.
#[derive(Clone, Debug, PartialEq)]
pub struct TolerableFault {
    /// The name of the fault.
    pub(crate) fault_name: String,
    /// The duration of the fault.
    pub(crate) duration: Duration,
    /// The fault's parameters, including `on`.
    pub(crate) fault_params: Vec<(String, String)>,
    /// The number of occurrences per month.
    pub(crate) per_month: f64,
    /// The reason for including this disruption, which the output shows.
    pub(crate) reason: &'static str,
}

impl TolerableFault {
    /// How long the fault lasts.
    pub fn duration(&self) -> Duration {
        self.duration
    }

    fn daily(kind: &str, duration: Duration, reason: &'static str) -> TolerableFault {
        TolerableFault {
            fault_name: kind.to_string(),
            duration,
            fault_params: Vec::new(),
            per_month: DAYS_PER_MONTH,
            reason,
        }
    }

    /// Parses `FAULT TIME`, optionally followed by `N/month` and `KEY=VALUE` in any order.
    pub fn parse(text: &str) -> Result<TolerableFault, Invalid> {
        let mut words = text.split_whitespace();
        let (Some(kind), Some(lasts)) = (words.next(), words.next()) else {
            return Err("expected a fault and its duration, in quotes: 'disk_stall 1s'".into());
        };
        let is_name = |word: &str| {
            !word.is_empty() && word.chars().all(|c| c.is_ascii_lowercase() || c == '_')
        };
        if !is_name(kind) {
            return Err(invalid!("`{kind}` is not a fault name; run `list` to see the faults"));
        }
        let mut disruption = TolerableFault::daily(
            kind,
            parse_duration_in_range(lasts, 1, DISRUPTION_MAX_MS)?,
            "--survive",
        );
        for word in words {
            match word.split_once('=') {
                Some((key, value)) if is_name(key) && !RESERVED_FAULT_KEYS.contains(&key) => {
                    disruption.fault_params.push((key.to_string(), value.to_string()));
                }
                _ => {
                    let error = format!(
                        "`{word}` is neither a parameter of the fault (KEY=VALUE) nor a \
                         frequency such as 2/day or 4/month"
                    );
                    disruption.per_month = parse_monthly_frequency(word).ok_or(error)?;
                }
            }
        }
        Ok(disruption)
    }

    /// Describes why the scenario of a disruption is invalid. The user wrote only the keys of its
    /// fault, so a problem with one of those does not name the generated file.
    pub(crate) fn describe_error(error: LoadError) -> String {
        let LoadError::Data(problems) = error else { return Error::from(error).message };
        let describe = |problem: &Problem| match problem
            .key
            .strip_prefix("fault.")
            .and_then(|rest| rest.split_once('.'))
        {
            Some((_position, key)) => format!("{key}: {}", problem.text),
            None => problem.to_string(),
        };
        problems.iter().map(describe).collect::<Vec<_>>().join("\nerror: ")
    }

    /// Whether surviving `self` implies surviving `other`.
    pub(crate) fn is_at_least_as_severe(&self, other: &TolerableFault) -> bool {
        self.fault_name == other.fault_name
            && self.fault_params == other.fault_params
            && self.duration >= other.duration
    }

    /// Returns the default disruptions for the given hardware.
    pub(crate) fn defaults(machine: &Hardware) -> Vec<TolerableFault> {
        let max_timer_delay =
            Duration::from_nanos(machine.timer_lateness.at_ppm(u64::from(P100_PPM)));
        let all = [
            (
                "disk_stall",
                2 * fsync_latency_at_quantile(machine, P100_PPM),
                "twice the slowest fsync",
            ),
            (
                "link_holds",
                machine.link_retransmit + round_trip_at_quantile(machine, P100_PPM),
                "one TCP retransmission",
            ),
            ("pause", 2 * max_timer_delay, "twice the largest timer delay"),
        ];
        let rounded = all.map(|(kind, lasts, why)| {
            TolerableFault::daily(
                kind,
                Duration::from_millis((lasts.as_millis() as u64).min(DISRUPTION_MAX_MS)),
                why,
            )
        });
        rounded.into_iter().filter(|disruption| !disruption.duration.is_zero()).collect()
    }
}

fn parse_monthly_frequency(word: &str) -> Option<f64> {
    let (count, period) = word.split_once('/')?;
    let count = count.parse::<f64>().ok().filter(|count| *count > 0.0 && *count <= 1e6)?;
    Some(count * MONTHLY_COUNT_BY_PERIOD.iter().find(|(name, _)| *name == period)?.1)
}

impl fmt::Display for TolerableFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.fault_name, show_duration(self.duration))?;
        self.fault_params.iter().try_for_each(|(key, value)| write!(f, " {key}={value}"))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn disruption_has_a_fault_a_duration_and_a_frequency() {
        let slow = TolerableFault::parse("link_slow 2s 2/day bandwidth=1MB/s").unwrap();
        assert_eq!(
            (slow.to_string().as_str(), slow.per_month),
            ("link_slow 2s bandwidth=1MB/s", 60.0)
        );
        for invalid in
            ["pause", "pause 1", "pause 2min", "pause 1s often", "pause 1s chance=0%", "../x 1s"]
        {
            assert!(TolerableFault::parse(invalid).is_err(), "{invalid}");
        }
    }

    proptest! {
        #[test]
        fn display_round_trips_through_parse(text in "[a-c_]{1,3} [0-9]{1,3}m?s( [a-c=/1é]{1,5}){0,2}") {
            if let Ok(disruption) = TolerableFault::parse(&text) {
                prop_assert_eq!(TolerableFault::parse(&disruption.to_string()), Ok(disruption));
            }
        }
    }
}
