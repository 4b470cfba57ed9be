//! What a leader is to live through. Nobody can simulate a month, and no probe has seen one: needless
//! elections come from what is rarer than that. So such troubles are named, each with how often it comes, and
//! each is made to happen in every seed. Its elections in a month are that number times the share of seeds in
//! which it cost the leader. That errs upwards: time-outs are drawn once a term, so a term that has lived
//! through a trouble is likely to live through the same one again, and each seed has a new term.
//!
//! Three are assumed of any machine, once a day each, unless a worse one of that kind is named.

use std::fmt;
use std::time::Duration;

use host::unit::show;
use kernel::profile::Hardware;

use crate::machine::load::parse_time_within;
use crate::machine::shape::ALL;
use crate::machine::{round_trip, sync};

/// Days of a month.
pub const DAYS: f64 = 30.0;
/// What a time is in a month.
const PERIODS: [(&str, f64); 5] = [
    ("hour", 24.0 * DAYS),
    ("day", DAYS),
    ("week", DAYS / 7.0),
    ("month", 1.0),
    ("year", 1.0 / 12.0),
];
const LASTS_MAX_MS: u64 = 60_000;
/// Keys of a fault that are the search's to set.
const TAKEN: [&str; 5] = ["kind", "when", "lasts", "chance", "times"];

/// A fault that is no failure.
#[derive(Clone, Debug, PartialEq)]
pub struct Trouble {
    /// The fault's word.
    pub(crate) kind: String,
    /// For how long.
    pub(crate) lasts: Duration,
    /// Its own keys, and `on`.
    pub(crate) keys: Vec<(String, String)>,
    /// How often it comes in a month.
    pub(crate) monthly: f64,
    /// Why it is reckoned with.
    pub(crate) why: &'static str,
}

impl Trouble {
    fn daily(kind: &str, lasts: Duration, why: &'static str) -> Trouble {
        Trouble { kind: kind.to_string(), lasts, keys: Vec::new(), monthly: DAYS, why }
    }

    /// Takes `FAULT TIME`, and after that `N/month` and `KEY=VALUE` in any order.
    pub fn parse(text: &str) -> Result<Trouble, String> {
        let mut words = text.split_whitespace();
        let (Some(kind), Some(lasts)) = (words.next(), words.next()) else {
            return Err(
                "write a fault and how long it lasts, in quotes: 'disk_stall 1s'".to_string()
            );
        };
        let plain = |word: &str| {
            !word.is_empty() && word.chars().all(|c| c.is_ascii_lowercase() || c == '_')
        };
        if !plain(kind) {
            return Err(format!("`{kind}` is not the word of a fault; `list` names them"));
        }
        let mut trouble =
            Trouble::daily(kind, parse_time_within(lasts, 1, LASTS_MAX_MS)?, "--survive");
        for word in words {
            match word.split_once('=') {
                Some((key, value)) if plain(key) && !TAKEN.contains(&key) => {
                    trouble.keys.push((key.to_string(), value.to_string()));
                }
                _ => {
                    let neither = format!(
                        "`{word}` is neither a key of the fault nor how often: 2/day, 4/month"
                    );
                    trouble.monthly = monthly(word).ok_or(neither)?;
                }
            }
        }
        Ok(trouble)
    }

    /// Whether who lives through this one lives through the other.
    pub(crate) fn covers(&self, other: &Trouble) -> bool {
        self.kind == other.kind && self.keys == other.keys && self.lasts >= other.lasts
    }

    /// Those that are assumed of a machine.
    pub(crate) fn of(machine: &Hardware) -> Vec<Trouble> {
        let late = Duration::from_nanos(machine.timer_lateness.at_ppm(u64::from(ALL)));
        let all = [
            ("disk_stall", 2 * sync(machine, ALL), "twice the worst sync"),
            (
                "link_holds",
                machine.link_retransmit + round_trip(machine, ALL),
                "packets are lost, and sent again",
            ),
            ("pause", 2 * late, "twice the latest timer"),
        ];
        let whole = all.map(|(kind, lasts, why)| {
            Trouble::daily(
                kind,
                Duration::from_millis((lasts.as_millis() as u64).min(LASTS_MAX_MS)),
                why,
            )
        });
        whole.into_iter().filter(|trouble| !trouble.lasts.is_zero()).collect()
    }
}

fn monthly(word: &str) -> Option<f64> {
    let (count, period) = word.split_once('/')?;
    let count = count.parse::<f64>().ok().filter(|count| *count > 0.0 && *count <= 1e6)?;
    Some(count * PERIODS.iter().find(|(name, _)| *name == period)?.1)
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, show(self.lasts))?;
        self.keys.iter().try_for_each(|(key, value)| write!(f, " {key}={value}"))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_trouble_is_a_fault_a_time_and_how_often() {
        let slow = Trouble::parse("link_slow 2s 2/day bandwidth=1MB/s").unwrap();
        assert_eq!(
            (slow.to_string().as_str(), slow.monthly),
            ("link_slow 2s bandwidth=1MB/s", 60.0)
        );
        for wrong in
            ["pause", "pause 1", "pause 2min", "pause 1s often", "pause 1s chance=0%", "../x 1s"]
        {
            assert!(Trouble::parse(wrong).is_err(), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn what_is_shown_reads_the_same(text in "[a-c_]{1,3} [0-9]{1,3}m?s( [a-c=/1é]{1,5}){0,2}") {
            if let Ok(trouble) = Trouble::parse(&text) {
                prop_assert_eq!(Trouble::parse(&trouble.to_string()), Ok(trouble));
            }
        }
    }
}
