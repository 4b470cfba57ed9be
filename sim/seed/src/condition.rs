//! A measure held against a value while the run goes on: `write_p99 > 100ms`. Faults wait for such a
//! condition as they wait for an event. The measure is the one that the run would tell if it ended at that
//! moment, so it counts from the beginning of the load. Left out: windows that slide; `and` and `or`.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use host::unit::{parse_duration, parse_size};

use crate::check::{Measure, Unit};

/// Signs, the longer ones first, and what each lets pass.
const SIGNS: [(&str, &[Ordering]); 5] = [
    (">=", &[Greater, Equal]),
    ("<=", &[Less, Equal]),
    ("==", &[Equal]),
    (">", &[Greater]),
    ("<", &[Less]),
];

/// `MEASURE SIGN VALUE`.
pub(crate) struct Condition<'a> {
    pub measure: &'a str,
    passes: &'static [Ordering],
    value: &'a str,
}

impl Condition<'_> {
    /// The condition that a text is, if it has a sign.
    pub fn of(text: &str) -> Option<Condition<'_>> {
        SIGNS.into_iter().find_map(|(sign, passes)| {
            let (measure, value) = text.split_once(sign)?;
            Some(Condition { measure: measure.trim(), passes, value: value.trim() })
        })
    }

    /// Whether it holds; of what was not measured yet it does not. An error if units do not fit.
    pub fn holds(&self, measures: &[Measure]) -> Result<bool, String> {
        let Some(measure) = measures.iter().find(|m| m.name == self.measure) else {
            return Ok(false);
        };
        let Some(value) = quantity(self.value, measure.unit) else {
            let value = self.value;
            let unit = measure.unit.word();
            return Err(format!(
                "`{value}` is no value in {unit}; times and sizes carry their unit"
            ));
        };
        Ok(self.passes.contains(&measure.value.cmp(&value)))
    }

    /// Refuses a value that no measure can have.
    pub fn check(&self) -> Result<(), String> {
        is_quantity(self.value)
    }
}

/// Refuses a value that no measure can have.
pub(crate) fn is_quantity(value: &str) -> Result<(), String> {
    let units = [Unit::Time, Unit::Bytes, Unit::Count, Unit::Ratio];
    match units.iter().any(|unit| quantity(value, *unit).is_some()) {
        true => Ok(()),
        false => Err(format!("`{value}` is neither a number nor a quantity")),
    }
}

/// A value as measures of that unit count it.
pub(crate) fn quantity(value: &str, unit: Unit) -> Option<u64> {
    match unit {
        Unit::Time => parse_duration(value).ok().map(host::unit::nanos),
        Unit::Bytes => parse_size(value).ok().map(|s| s.0),
        Unit::Count => value.parse().ok(),
        Unit::Rate => value.parse::<u64>().ok().and_then(|n| n.checked_mul(1000)),
        Unit::Ratio => thousandths(value),
    }
}

/// `2.5` as 2500; more than three digits after the point are refused.
fn thousandths(text: &str) -> Option<u64> {
    let (whole, part) = text.split_once('.').unwrap_or((text, "0"));
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    if !digits(whole) || !digits(part) || part.len() > 3 {
        return None;
    }
    let part = part.parse::<u64>().ok()? * 10_u64.pow(3 - part.len() as u32);
    whole.parse::<u64>().ok()?.checked_mul(1000)?.checked_add(part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sign_means_what_it_says() {
        let measures = [Measure { name: "write_p99", value: 100_000_000, unit: Unit::Time }];
        let holds = |text| Condition::of(text).unwrap().holds(&measures);
        for text in ["write_p99 >= 100ms", "write_p99>99ms", "write_p99 == 0.1s", "write_p99 < 1s"]
        {
            assert_eq!(holds(text), Ok(true), "{text}");
        }
        for text in ["write_p99 > 100ms", "write_p99 <= 99ms", "read_p99 < 1s"] {
            assert_eq!(holds(text), Ok(false), "{text}");
        }
        assert!(holds("write_p99 > 100").unwrap_err().contains("no value in ms"));
        assert!(Condition::of("1s..2s").is_none());
    }
}
