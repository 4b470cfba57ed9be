//! Parses and formats quantities with units. Durations, sizes and rates without a unit are
//! rejected. Every value is an integer in the smallest unit (nanoseconds, bytes, parts per
//! million), because floating-point results differ between maths libraries. Formatting is lossless:
//! the output of each `show_*` function parses back to the same value.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use util::{Invalid, invalid};

const SECOND_UNIT: (&str, u64) = ("s", 1_000_000_000);
const TIME_UNITS: [(&str, u64); 7] = [
    ("ns", 1),
    ("us", 1_000),
    ("ms", 1_000_000),
    SECOND_UNIT,
    ("min", 60_000_000_000),
    ("h", 3_600_000_000_000),
    ("d", 86_400_000_000_000),
];
const SIZE_UNITS: [(&str, u64); 10] = [
    ("B", 1),
    ("kB", 1_000),
    ("KB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
];

/// A size in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Size(pub u64);

/// A rate in bytes per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Rate(pub u64);

/// A fraction in parts per million.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Ratio(pub u32);

/// An inclusive range of durations, used for random sampling or as a pair of bounds. For a single
/// duration, `min` equals `max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct DurationRange {
    /// The lower bound, inclusive.
    pub min: Duration,
    /// The upper bound, inclusive.
    pub max: Duration,
}

/// A distribution of durations that is defined by quantiles, such as
/// `p0 60us, p50 90us, p99 400us, p100 2ms`. Values between quantiles are interpolated linearly,
/// with integer arithmetic, so that results are the same on every machine.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Quantiles(Arc<[(u32, u64)]>);

impl Quantiles {
    /// Creates a distribution that always yields `d`.
    pub fn constant(d: Duration) -> Quantiles {
        let ns = nanos(d);
        Quantiles(Arc::new([(0, ns), (1_000_000, ns)]))
    }

    /// Returns whether the distribution always yields zero.
    #[inline]
    pub fn is_zero(&self) -> bool {
        self.0.last().is_none_or(|(_, ns)| *ns == 0)
    }

    /// Maps 64 uniformly random bits to a sample, in nanoseconds.
    pub fn sample_ns(&self, random_bits: u64) -> u64 {
        let p = ((random_bits >> 32) * 1_000_000) >> 32;
        self.at_ppm(p)
    }

    /// Applies `change` to every value, in nanoseconds. `change` must preserve their order.
    pub fn map(&self, change: impl Fn(u64) -> u64) -> Quantiles {
        Quantiles(self.0.iter().map(|(ppm, ns)| (*ppm, change(*ns))).collect())
    }

    /// Returns the quantile at `p` parts per million, in nanoseconds.
    pub fn at_ppm(&self, p: u64) -> u64 {
        for pair in self.0.windows(2) {
            let (p0, v0) = pair[0];
            let (p1, v1) = pair[1];
            if p <= u64::from(p1) {
                let across = u128::from(p - u64::from(p0)) * u128::from(v1 - v0);
                // A 128-bit division is slow.
                return v0
                    + match u64::try_from(across) {
                        Ok(across) => across / u64::from(p1 - p0),
                        Err(_) => (across / u128::from(p1 - p0)) as u64,
                    };
            }
        }
        self.0.last().map_or(0, |q| q.1)
    }
}

/// Converts a duration to nanoseconds, saturating at 584 years.
#[inline]
pub fn nanos(d: Duration) -> u64 {
    u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)
}

/// The range that allows any value.
const UNBOUNDED_RANGE: RangeInclusive<u64> = 0..=u64::MAX;

/// Parses a number with a unit, such as `12.5ms`, exactly into the smallest unit. `allowed` is only
/// used to suggest a unit if it is missing.
fn parse_quantity(
    text: &str,
    units: &[(&str, u64)],
    example: &str,
    allowed: RangeInclusive<u64>,
) -> Result<u64, Invalid> {
    let text = text.trim();
    let digits_end =
        text.find(|c: char| !(c.is_ascii_digit() || c == '.' || c == '_')).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits_end);
    let unit = unit.trim();
    if number.is_empty() {
        return Err(invalid!(
            "`{text}` is not a number with a unit; write for example \"{example}\""
        ));
    }
    let known: Vec<&str> = units.iter().map(|u| u.0).collect();
    if unit.is_empty() {
        // Suggest the third unit (ms or kB) first, because it is the most likely, and then the
        // larger ones.
        let mut likely = units[2..].iter().chain(&units[..2]);
        let fits =
            |u: &&(&str, u64)| scale_decimal(number, u.1).is_some_and(|n| allowed.contains(&n));
        let advice = match likely.find(fits) {
            // Both are common, and the number alone does not tell which was meant.
            Some(("ms", _))
                if fits(&&SECOND_UNIT) && scale_decimal(number, 1).is_none_or(|n| n < 10) =>
            {
                format!("; write \"{number}s\" or \"{number}ms\"")
            }
            Some(("ms", _)) if fits(&&SECOND_UNIT) => {
                format!("; write \"{number}ms\" or \"{number}s\"")
            }
            Some((unit, _)) => format!("; write \"{number}{unit}\""),
            None => String::new(),
        };
        return Err(invalid!("`{text}` has no unit{advice} (units: {})", known.join(" ")));
    }
    let Some(&(_, scale)) = units.iter().find(|u| u.0 == unit) else {
        return Err(invalid!("`{unit}` is not a valid unit here (units: {})", known.join(" ")));
    };
    scale_decimal(number, scale)
        .ok_or_else(|| invalid!("`{text}` is too large, too precise or not a valid number"))
}

/// Multiplies a decimal such as `1.25` by `scale`, exactly. Returns `None` if the result is not an
/// integer that fits in a `u64`.
fn scale_decimal(number: &str, scale: u64) -> Option<u64> {
    let clean: String = number.chars().filter(|c| *c != '_').collect();
    let (whole, fraction) = clean.split_once('.').unwrap_or((&clean, ""));
    if whole.is_empty() || fraction.contains('.') || fraction.len() > 15 {
        return None;
    }
    let denominator = 10u128.pow(fraction.len() as u32);
    let numerator = whole.parse::<u128>().ok()?.checked_mul(denominator)?;
    let numerator = numerator.checked_add(if fraction.is_empty() {
        0
    } else {
        fraction.parse::<u128>().ok()?
    })?;
    let scaled = numerator.checked_mul(u128::from(scale))?;
    if scaled % denominator != 0 {
        return None;
    }
    u64::try_from(scaled / denominator).ok()
}

/// Parses a duration such as `1.5ms`.
pub fn parse_duration(text: &str) -> Result<Duration, Invalid> {
    parse_quantity(text, &TIME_UNITS, "75ms", UNBOUNDED_RANGE).map(Duration::from_nanos)
}

/// Parses a point in virtual time, in nanoseconds. Accepts a duration (`1.25s`), or seconds as
/// timelines print them (`1.445 976`).
pub fn parse_instant(text: &str) -> Result<u64, Invalid> {
    let clean = text.replace(' ', "");
    let bare = !clean.is_empty() && clean.chars().all(|c| c.is_ascii_digit() || c == '.');
    match bare {
        true if clean.contains('.') => parse_duration(&format!("{clean}s")).map(nanos),
        true => Err(invalid!("`{text}` has no unit; write \"{clean}s\"")),
        false => parse_duration(&clean).map(nanos),
    }
}

/// Parses a duration. The range is only used to suggest a unit if it is missing, and is not
/// enforced.
pub fn parse_duration_with_hint(
    text: &str,
    (low, high): (Duration, Duration),
) -> Result<Duration, Invalid> {
    parse_quantity(text, &TIME_UNITS, "75ms", nanos(low)..=nanos(high)).map(Duration::from_nanos)
}

/// Parses a size such as `8MiB` or `1MB`.
pub fn parse_size(text: &str) -> Result<Size, Invalid> {
    parse_quantity(text, &SIZE_UNITS, "8MiB", UNBOUNDED_RANGE).map(Size)
}

/// Parses a size. The range is only used to suggest a unit if it is missing, and is not enforced.
pub fn parse_size_with_hint(text: &str, (low, high): (Size, Size)) -> Result<Size, Invalid> {
    parse_quantity(text, &SIZE_UNITS, "8MiB", low.0..=high.0).map(Size)
}

/// Parses a rate such as `1GB/s`.
pub fn parse_rate(text: &str) -> Result<Rate, Invalid> {
    let Some(size) = text.trim().strip_suffix("/s") else {
        return Err(invalid!("`{text}` is not a rate; write for example \"1GB/s\""));
    };
    parse_quantity(size, &SIZE_UNITS, "1GB/s", UNBOUNDED_RANGE).map(Rate)
}

/// Parses a fraction such as `2.5%` or `0.025`.
pub fn parse_ratio(text: &str) -> Result<Ratio, Invalid> {
    parse_ratio_with_hint(text, "")
}

/// Like [`parse_ratio`]. The error for more than 100% states `allowed`, unless that is empty.
pub(crate) fn parse_ratio_with_hint(text: &str, allowed: &str) -> Result<Ratio, Invalid> {
    let allowed = if allowed.is_empty() { "0%..100%" } else { allowed };
    let text = text.trim();
    let (number, scale) = match text.strip_suffix('%') {
        Some(number) => (number.trim(), 10_000),
        None => (text, 1_000_000),
    };
    match scale_decimal(number, scale) {
        Some(ppm) if ppm <= 1_000_000 => Ok(Ratio(ppm as u32)),
        Some(_) => {
            Err(invalid!("`{text}` is more than 100%; allowed: {}", allowed.replace("..", " to ")))
        }
        None => Err(invalid!(
            "`{text}` is not a percentage or fraction; write for example \"25%\" or 0.25"
        )),
    }
}

/// Parses a range such as `150ms..300ms`, or a single duration.
pub fn parse_duration_range(text: &str) -> Result<DurationRange, Invalid> {
    let (min, max) = match text.split_once("..") {
        Some((a, b)) => (parse_duration(a)?, parse_duration(b)?),
        None => (parse_duration(text)?, parse_duration(text)?),
    };
    if min > max {
        return Err(invalid!(
            "`{text}` has its bounds reversed; write \"{}..{}\"",
            show_duration(max),
            show_duration(min)
        ));
    }
    Ok(DurationRange { min, max })
}

/// Parses quantiles such as `p0 60us, p50 90us, p99.9 2ms, p100 5ms`, or a uniform distribution
/// such as `30ms..40ms`.
pub fn parse_quantiles(text: &str) -> Result<Quantiles, Invalid> {
    let example = "write for example \"p0 60us, p50 90us, p99 400us, p100 2ms\" or \"30ms..40ms\"";
    if text.contains("..") {
        let DurationRange { min, max } = parse_duration_range(text)?;
        return Ok(Quantiles(Arc::new([(0, nanos(min)), (1_000_000, nanos(max))])));
    }
    let mut points: Vec<(u32, u64)> = Vec::new();
    for part in text.split(',') {
        let Some((p, value)) = part.trim().strip_prefix('p').and_then(|r| r.split_once(' ')) else {
            return Err(invalid!("`{}` is not a quantile; {example}", part.trim()));
        };
        let ppm = parse_ratio(&format!("{p}%"))?.0;
        let value = nanos(parse_duration(value)?);
        if points.last().is_some_and(|last| last.0 >= ppm || last.1 > value) {
            return Err(invalid!(
                "quantiles must be in increasing order, but `{}` is not",
                part.trim()
            ));
        }
        points.push((ppm, value));
    }
    if points.len() < 2 || points[0].0 != 0 || points[points.len() - 1].0 != 1_000_000 {
        return Err(invalid!("quantiles must start at p0 and end at p100; {example}"));
    }
    Ok(Quantiles(points.into()))
}

fn format_in_exact_unit(n: u64, units: &[(&'static str, u64)]) -> String {
    let fitting = units.iter().filter(|u| n >= u.1 && n.is_multiple_of(u.1)).max_by_key(|u| u.1);
    let (unit, scale) = fitting.copied().unwrap_or(units[0]);
    format!("{}{unit}", n / scale)
}

/// Formats a duration in its shortest exact form (`1500us`, `2s`).
pub fn show_duration(d: Duration) -> String {
    format_in_exact_unit(nanos(d), &TIME_UNITS[..4])
}

/// Formats a size in its shortest exact form.
pub fn show_size(size: Size) -> String {
    format_in_exact_unit(size.0, &SIZE_UNITS)
}

/// Formats a rate exactly.
pub fn show_rate(rate: Rate) -> String {
    format!("{}/s", show_size(Size(rate.0)))
}

/// Formats a fraction as an exact percentage.
pub fn show_ratio(ratio: Ratio) -> String {
    let whole = ratio.0 / 10_000;
    let part = ratio.0 % 10_000;
    let text = format!("{whole}.{part:04}");
    format!("{}%", text.trim_end_matches('0').trim_end_matches('.'))
}

/// Formats a range as `min..max`, or as one duration if the bounds are equal.
pub fn show_duration_range(span: DurationRange) -> String {
    if span.min == span.max {
        return show_duration(span.min);
    }
    format!("{}..{}", show_duration(span.min), show_duration(span.max))
}

/// Formats quantiles in the syntax that [`parse_quantiles`] accepts.
pub fn show_quantiles(q: &Quantiles) -> String {
    let point = |&(ppm, ns): &(u32, u64)| {
        let p = show_ratio(Ratio(ppm));
        format!("p{} {}", p.trim_end_matches('%'), show_duration(Duration::from_nanos(ns)))
    };
    q.0.iter().map(point).collect::<Vec<_>>().join(", ")
}

/// Formats nanoseconds as milliseconds with three decimal places: `20.301`.
pub fn show_millis(ns: u64) -> String {
    format!("{}.{:03}", ns / 1_000_000, ns / 1_000 % 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn bare_numbers_are_rejected_with_a_suggestion() {
        assert!(parse_duration("75").unwrap_err().contains("write \"75ms\""));
        assert!(parse_duration("-1s").is_err());
        assert!(parse_duration("NaN").is_err());
        assert!(parse_size("1").unwrap_err().contains("write \"1KB\""));
        let page = (Size(4 << 10), Size(1 << 30));
        assert!(parse_size_with_hint("1", page).unwrap_err().contains("write \"1MB\""));
        assert!(parse_size_with_hint("0", page).unwrap_err().contains("no unit (units"));
        assert!(parse_duration_range("300ms..150ms").unwrap_err().contains("150ms..300ms"));
        assert!(parse_duration("99999999999999999999d").is_err());
        let uniform = parse_quantiles("30ms..40ms").unwrap();
        assert_eq!(show_quantiles(&uniform), "p0 30ms, p100 40ms");
        assert_eq!(uniform.at_ppm(500_000), 35_000_000);
        assert!(parse_quantiles("40ms..30ms").unwrap_err().contains("reversed"));
        assert!(parse_quantiles("p0 5us, p50 4us, p100 9us").is_err());
        assert!(parse_ratio("150%").is_err());
    }

    #[test]
    fn instant_is_parsed_in_timeline_format() {
        for text in ["1.445 976s", "1.445 976", "1.445976", "1445.976ms"] {
            assert_eq!(parse_instant(text), Ok(1_445_976_000), "{text}");
        }
        assert_eq!(parse_instant("1.967"), Ok(1_967_000_000));
        assert!(parse_instant("2").unwrap_err().contains("write \"2s\""));
        assert!(["", "1..5", "soon", "-1s"].into_iter().all(|text| parse_instant(text).is_err()));
    }

    proptest! {
        #[test]
        fn formatted_values_round_trip(ns in any::<u64>(), ppm in 0u32..=1_000_000) {
            let d = Duration::from_nanos(ns);
            prop_assert_eq!(parse_duration(&show_duration(d)).unwrap(), d);
            prop_assert_eq!(parse_size(&show_size(Size(ns))).unwrap(), Size(ns));
            prop_assert_eq!(parse_rate(&show_rate(Rate(ns))).unwrap(), Rate(ns));
            prop_assert_eq!(parse_ratio(&show_ratio(Ratio(ppm))).unwrap(), Ratio(ppm));
        }

        #[test]
        fn parsing_never_panics(text in ".{0,40}") {
            let _ = parse_duration(&text);
            let _ = parse_size(&text);
            let _ = parse_rate(&text);
            let _ = parse_ratio(&text);
            let _ = parse_duration_range(&text);
            let _ = parse_quantiles(&text);
        }

        #[test]
        fn samples_increase_with_the_random_bits(a in any::<u64>(), b in any::<u64>()) {
            let q = parse_quantiles("p0 60us, p50 90us, p99 400us, p100 2ms").unwrap();
            prop_assert!(q.sample_ns(a.min(b)) <= q.sample_ns(a.max(b)));
            prop_assert!((60_000..=2_000_000).contains(&q.sample_ns(a)));
        }
    }
}
