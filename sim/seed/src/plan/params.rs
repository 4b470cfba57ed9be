//! Parameters of a `[[fault]]` before sampling. `a|b` is a choice, and `low..high` is an inclusive
//! range of durations, percentages, sizes or counts. A fault itself only receives single values, so
//! a plan file records exactly what was done and a replay samples nothing again.
//!
//! Not supported: ranges of rates or of unordered values.

use std::time::Duration;

use host::Rng;
use host::settings::Setting;
use host::unit::{
    Ratio, Size, nanos, parse_duration, parse_ratio, parse_size, show_duration, show_ratio,
    show_size,
};
use util::{Invalid, invalid};

use crate::fault::NodeSettingOverrides;
use crate::registry::Definition;

type RangeBoundParser = fn(&str) -> Option<u64>;
type RangeBoundFormatter = fn(u64) -> String;

/// The parser and formatter for each type of value that can form a range.
const RANGE_VALUE_CODECS: [(RangeBoundParser, RangeBoundFormatter); 4] = [
    (|t| parse_duration(t).ok().map(nanos), |n| show_duration(Duration::from_nanos(n))),
    (|t| t.contains('%').then(|| parse_ratio(t).ok())?.map(|r| u64::from(r.0)), format_percentage),
    (|t| parse_size(t).ok().map(|s| s.0), |n| show_size(Size(n))),
    (|t| t.trim().parse().ok(), |n| n.to_string()),
];

fn format_percentage(ppm: u64) -> String {
    show_ratio(Ratio(u32::try_from(ppm).unwrap_or(u32::MAX)))
}

/// Parses a range into its bounds and the formatter for its type of value.
fn parse_range(text: &str) -> Option<(u64, u64, RangeBoundFormatter)> {
    let (low, high) = text.split_once("..")?;
    RANGE_VALUE_CODECS.iter().find_map(|(read, show)| Some((read(low)?, read(high)?, *show)))
}

/// Checks that every choice, and both bounds of every range, is a valid value for the parameter
/// `name`.
pub(super) fn validate_param_spec<T>(
    definition: &Definition<T>,
    name: &str,
    text: &str,
) -> Result<(), Invalid> {
    let validate = |value: &str| definition.validate_param(name, value.trim());
    // A range inside a change of node settings is passed on unsampled. The node samples it itself.
    let is_verbatim =
        definition.fields.iter().any(|f| f.name == name && f.kind == NodeSettingOverrides::KIND);
    let range = |choice| str::split_once(choice, "..").filter(|_| !is_verbatim);
    text.split('|').map(str::trim).try_for_each(|choice| match range(choice) {
        None => Ok(validate(choice)?),
        Some((low, high)) => {
            validate(low)?;
            validate(high)?;
            match parse_range(choice) {
                None => Err(invalid!(
                    "cannot sample from `{choice}`; a range needs two durations, percentages, \
                     sizes or counts"
                )),
                Some((low, high, _)) if low > high => {
                    Err(invalid!("range `{choice}` starts after it ends; write LOW..HIGH"))
                }
                Some(_) => Ok(()),
            }
        }
    })
}

/// Picks a random choice and, if it is a range, samples a value from it.
pub(super) fn sample_param_value(rng: &mut Rng, text: &str) -> String {
    let choices: Vec<&str> = text.split('|').map(str::trim).collect();
    let choice = choices[rng.below(choices.len() as u64) as usize];
    match parse_range(choice) {
        Some((low, high, show)) => show(rng.between(low, high)),
        None => choice.to_string(),
    }
}

/// Returns smaller candidates for shrinking a numeric value: a quarter, a half, and the value
/// rounded down to one significant digit. A value without a unit is a count. The result is empty
/// for non-numeric text and for values of 1 or less.
pub fn shrink_candidates(text: &str) -> Vec<String> {
    let Some((value, show)) =
        RANGE_VALUE_CODECS.iter().find_map(|(read, show)| Some((read(text)?, *show)))
    else {
        return Vec::new();
    };
    let digit = 10u64.pow(value.checked_ilog10().unwrap_or(0));
    let mut values = vec![value / 4, value / 2, value / digit * digit];
    values.retain(|v| *v > 0 && *v < value);
    values.dedup();
    values.into_iter().map(show).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::registry::define_node;
    use crate::spelling::unknown_name_hint;

    host::settings! {
        /// One setting of each type.
        pub struct AllTypesSettings {
            /// A duration.
            time: Duration = "1ms", "1ms..1s";
            /// A percentage.
            share: Ratio = "1%";
            /// A size.
            size: Size = "1B";
            /// A count.
            count: u64 = "1", "1..9";
            /// A keyword.
            word: host::settings::Keyword = "a", "a|b";
            /// A rate.
            rate: host::unit::Rate = "1B/s";
        }
    }

    fn validate_fixture_param(name: &str, text: &str) -> Result<(), Invalid> {
        let run = |_, _: AllTypesSettings, _| std::future::pending();
        validate_param_spec(&define_node("w", "A word.", &[], &[], |_| Ok(()), run), name, text)
    }

    fn seeded_rng(key: u8) -> host::Rng {
        host::Rng::from_key([key; 32])
    }

    #[test]
    fn both_bounds_of_a_range_are_validated() {
        assert_eq!(validate_fixture_param("time", "1ms..1s|3ms"), Ok(()));
        assert!(validate_fixture_param("time", "1ms..2s").is_err(), "out of range");
        assert!(validate_fixture_param("time", "1ms..2").is_err(), "no unit");
        assert!(
            validate_fixture_param("time", "3ms..2ms")
                .unwrap_err()
                .contains("starts after it ends")
        );
        assert!(
            validate_fixture_param("rate", "1B/s..2B/s")
                .unwrap_err()
                .contains("cannot sample from")
        );
        assert_eq!(validate_fixture_param("share", "0.1%..0.4%"), Ok(()));
        assert_eq!(validate_fixture_param("size", "1B..1MiB"), Ok(()));
        assert_eq!(validate_fixture_param("count", "1..9"), Ok(()));
        assert!(validate_fixture_param("count", "1..10").is_err());
        assert_eq!(validate_fixture_param("word", "a|b"), Ok(()));
        assert!(validate_fixture_param("word", "a|c").is_err());
    }

    #[test]
    fn hint_suggests_names_that_contain_the_input() {
        let words = ["disk_full", "disk_stall", "network_partition"];
        assert_eq!(unknown_name_hint("partition", words), "; did you mean `network_partition`?");
        assert_eq!(unknown_name_hint("disk", words), "; possible matches: disk_full, disk_stall");
        assert_eq!(unknown_name_hint("earthquake", words), "");
    }

    #[test]
    fn every_choice_is_sampled() {
        let sampled: BTreeSet<String> =
            (0..64).map(|n| sample_param_value(&mut seeded_rng(n), "a|b | 1..2")).collect();
        assert_eq!(sampled.into_iter().collect::<Vec<_>>(), ["1", "2", "a", "b"]);
    }

    proptest! {
        #[test]
        fn sampled_value_is_within_the_range(key: u8, a in 0u64..1_000_000, b in 0u64..1_000_000) {
            let low = a.min(b);
            let high = a.max(b);
            for (read, show) in RANGE_VALUE_CODECS {
                let text = sample_param_value(&mut seeded_rng(key), &format!("{}..{}", show(low), show(high)));
                let value = read(&text).expect("a single value");
                prop_assert!(value >= low && value <= high, "{text}");
                prop_assert_eq!(show(value), text);
            }
        }
    }
}
