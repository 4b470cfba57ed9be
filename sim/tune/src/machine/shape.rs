//! Completes a latency distribution from a few quantiles, such as `2ms` or `p50 2ms, p99 40ms`. The
//! missing quantiles follow the shape of the base profile's distribution.
//!
//! Between two given quantiles, the others keep the relative positions that they have in the base.
//! Outside the given range, the rule depends on the device:
//! - A slower disk is slower at everything, so fsync latencies are scaled by a constant *factor*.
//! - Distance adds delay but no jitter, so link latencies are shifted by a constant *offset*. A
//!   link that is faster than the base is scaled down instead.
//!
//! If two or more quantiles of a link are given, they show its jitter, and queues that were
//! observed can grow further. So the maximum exceeds the last given value by at least as much as
//! that value exceeds the first.
//!
//! All arithmetic is on integers, so the resulting profile is the same on every host.

use std::collections::BTreeMap;
use std::time::Duration;

use host::unit::{Quantiles, Ratio, nanos, parse_duration, parse_quantiles, parse_ratio, show};

/// The quantiles that a completed distribution always has, in parts per million.
const TOLD: [u32; 6] = [0, 500_000, 900_000, 990_000, 999_000, 1_000_000];
/// The median, in parts per million.
pub const HALF: u32 = 500_000;
/// The 99th percentile, in parts per million.
pub const P99: u32 = 990_000;
/// The 99.9th percentile, in parts per million.
pub const P999: u32 = 999_000;
/// The maximum, in parts per million.
pub const ALL: u32 = 1_000_000;

/// How quantiles outside the known range are extrapolated from the base distribution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tail {
    /// Keep the base's ratios between quantiles. Used for fsyncs.
    Factor,
    /// Keep the base's differences between quantiles. Used for links.
    Amount,
}

/// The known quantiles of a distribution, as a map from parts per million to nanoseconds. The
/// values never decrease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Known(BTreeMap<u32, u64>);

impl Known {
    /// Parses a median (`2ms`), a uniform range (`1ms..3ms`) or percentiles (`p50 2ms, p99 40ms`).
    pub fn parse(text: &str, (least, most): (Duration, Duration)) -> Result<Known, String> {
        let mut known = BTreeMap::new();
        let bounded = |text: &str| match parse_duration(text)? {
            d if d < least || d > most => {
                let least = show(least);
                let most = show(most);
                Err(format!("`{}` is out of range; allowed: {least} to {most}", text.trim()))
            }
            d => Ok(nanos(d)),
        };
        if let Some((low, high)) = text.split_once("..") {
            parse_quantiles(text)?;
            let even = Known::of([(0, bounded(low)?), (ALL, bounded(high)?)]).whole();
            return Ok(Known::of(TOLD.map(|p| (p, even.at_ppm(u64::from(p))))));
        }
        if !text.trim_start().starts_with(['p', 'P']) {
            return Ok(Known(BTreeMap::from([(HALF, bounded(text)?)])));
        }
        for part in text.split([',', ';']).map(str::trim).filter(|part| !part.is_empty()) {
            let rest = part.strip_prefix(['p', 'P']).unwrap_or_default();
            let Some((p, value)) = rest.split_once([' ', '=', ':']) else {
                return Err(format!(
                    "`{part}` is not a percentile; write it like \"p99 40ms\", and use p100 for \
                     the maximum"
                ));
            };
            let Ratio(ppm) = parse_ratio(&format!("{p}%"))?;
            let ns = bounded(value)?;
            if known.last_key_value().is_some_and(|(p, v)| *p >= ppm || *v > ns) {
                return Err(format!(
                    "percentiles and their values must increase, but `{part}` does not"
                ));
            }
            known.insert(ppm, ns);
        }
        Ok(Known(known))
    }

    /// Collects quantiles in any order. A value that is below that of a lower quantile is raised to
    /// match it.
    ///
    /// # Panics
    /// If `points` is empty.
    pub fn of(points: impl IntoIterator<Item = (u32, u64)>) -> Known {
        let mut all: BTreeMap<u32, u64> = points.into_iter().collect();
        let mut most: u64 = 0;
        assert!(!all.is_empty(), "at least one quantile is known");
        for ns in all.values_mut() {
            most = most.max(*ns);
            *ns = most;
        }
        Known(all)
    }

    /// Fills in the lower quantiles from `base`, if only a longer tail is known: the first known
    /// quantile must be at or above `from`, and its value at least the base's. Otherwise returns
    /// `self` unchanged.
    pub fn on_top_of(self, from: u32, base: impl Fn(u32) -> u64) -> Known {
        let ((first, ns), _) = self.ends();
        if first < from || ns < base(first) {
            return self;
        }
        Known::of(TOLD.into_iter().filter(|p| *p < first).map(|p| (p, base(p))).chain(self.0))
    }

    /// Adds a median to these round-trip times if they have none. It is derived from the base's
    /// one-way latency.
    pub fn with_median(mut self, way: &Quantiles) -> Known {
        let median = self.completed(&way.map(|ns| 2 * ns), Tail::Amount).at_ppm(u64::from(HALF));
        self.0.insert(HALF, median);
        self
    }

    /// Converts round-trip times, which must include the median, to one-way latencies. Values up to
    /// the median are halved. A slower round trip is assumed to be delayed in only one direction,
    /// so a one-way trip gets all of the extra delay, half as often.
    pub fn one_way(&self) -> Known {
        let half = self.0[&HALF] / 2;
        Known::of(
            self.0
                .iter()
                .map(|(p, ns)| if *p > HALF { (p.midpoint(ALL), ns - half) } else { (*p, ns / 2) }),
        )
    }

    /// Returns the full distribution, with the missing quantiles derived from `base`.
    pub fn completed(&self, base: &Quantiles, tail: Tail) -> Quantiles {
        let mut all = self.0.clone();
        if tail == Tail::Amount && self.0.len() > 1 && !all.contains_key(&ALL) {
            let (first, last) = self.ends();
            let jitter = last.1 - first.1;
            all.insert(ALL, last.1 + jitter.max(beyond(base, last, ALL, tail) - last.1));
        }
        let known = Known(all.clone());
        for p in TOLD {
            all.entry(p).or_insert_with(|| known.at(p, base, tail));
        }
        Known(all).whole()
    }

    /// Converts to a distribution. The minimum (p0) and the maximum (p100) must be known.
    pub fn whole(&self) -> Quantiles {
        let points = self.0.iter().map(|(p, ns)| {
            let p = host::unit::show_ratio(Ratio(*p));
            format!("p{} {}", p.trim_end_matches('%'), show(Duration::from_nanos(*ns)))
        });
        let text = points.collect::<Vec<_>>().join(", ");
        parse_quantiles(&text).expect("the quantiles increase from p0 to p100")
    }

    fn ends(&self) -> ((u32, u64), (u32, u64)) {
        let pair = |(p, ns): (&u32, &u64)| (*p, *ns);
        let first = self.0.first_key_value();
        let last = self.0.last_key_value();
        (first.map(pair).expect("never empty"), last.map(pair).expect("never empty"))
    }

    /// Estimates an unknown quantile by interpolation or extrapolation.
    fn at(&self, p: u32, base: &Quantiles, tail: Tail) -> u64 {
        let below = self.0.range(..p).next_back().map(|(p, ns)| (*p, *ns));
        let above = self.0.range(p..).next().map(|(p, ns)| (*p, *ns));
        match (below, above) {
            (Some((a, from)), Some((b, to))) => {
                let of = |p: u32| u128::from(base.at_ppm(u64::from(p)));
                let (way, whole) = match of(b) - of(a) {
                    0 => (u128::from(p - a), u128::from(b - a)),
                    whole => (of(p) - of(a), whole),
                };
                from + (u128::from(to - from) * way / whole) as u64
            }
            (Some(near), None) | (None, Some(near)) => beyond(base, near, p, tail),
            (None, None) => base.at_ppm(u64::from(p)),
        }
    }
}

/// Returns the round-trip time in nanoseconds at quantile `p`, given the one-way latency. The
/// inverse of [`Known::one_way`].
pub fn round_trip_ns(way: &Quantiles, p: u32) -> u64 {
    let at = |p: u32| way.at_ppm(u64::from(p));
    if p > HALF { at(HALF) + at(p.midpoint(ALL)) } else { 2 * at(p) }
}

/// Extrapolates quantile `p` from the nearest known quantile and its value.
fn beyond(base: &Quantiles, (near, ns): (u32, u64), p: u32, tail: Tail) -> u64 {
    let there = base.at_ppm(u64::from(p));
    let here = base.at_ppm(u64::from(near));
    let scaled = |n: u64| match here {
        0 => u128::from(ns),
        _ => u128::from(n) * u128::from(ns) / u128::from(here),
    };
    let scaled = |n: u64| u64::try_from(scaled(n)).unwrap_or(u64::MAX);
    match tail {
        Tail::Amount if ns > here => ns.saturating_add(there).saturating_sub(here),
        _ => scaled(there),
    }
}

#[cfg(test)]
mod tests {
    use host::unit::show_quantiles;
    use proptest::prelude::*;

    use super::*;

    const ANY: (Duration, Duration) = (Duration::from_nanos(1), Duration::from_secs(60));

    fn base() -> Quantiles {
        parse_quantiles("p0 30us, p50 60us, p90 100us, p99 250us, p99.9 1ms, p100 5ms").unwrap()
    }

    fn all(text: &str, tail: Tail) -> String {
        show_quantiles(&Known::parse(text, ANY).unwrap().completed(&base(), tail))
    }

    #[test]
    fn distance_adds_delay_but_no_jitter() {
        let far = "p0 14970us, p50 15ms, p90 15040us, p99 15190us, p99.9 15940us, p100 19940us";
        assert_eq!(all("15ms", Tail::Amount), far);
        let near = "p0 15us, p50 30us, p90 50us, p99 125us, p99.9 500us, p100 2500us";
        assert_eq!(all("30us", Tail::Amount), near);
    }

    #[test]
    fn a_slower_disk_is_slower_at_everything() {
        let slow = "p0 300us, p50 600us, p90 1ms, p99 2500us, p99.9 10ms, p100 50ms";
        assert_eq!(all("600us", Tail::Factor), slow);
    }

    #[test]
    fn given_jitter_extends_to_the_maximum() {
        // The maximum is as far above p99 as p99 is above the median.
        let text = all("p50 5ms, p99 20ms", Tail::Amount);
        assert!(text.starts_with("p0 4970us, p50 5ms, p90 8157894ns, p99 20ms"), "{text}");
        assert!(text.ends_with("p100 35ms"), "{text}");
        assert!(all("p50 2ms, p99 40ms", Tail::Factor).ends_with("p99.9 160ms, p100 800ms"));
    }

    #[test]
    fn two_one_way_samples_add_up_to_the_given_round_trip() {
        let known = Known::parse("p50 10ms, p99 40ms", ANY).unwrap();
        let way = known.one_way().completed(&base(), Tail::Amount);
        assert_eq!([HALF, P99].map(|p| round_trip_ns(&way, p)), [10_000_000, 40_000_000]);
        let ways: Vec<u64> = (0..1_000).map(|i| way.at_ppm(i * 1_000 + 500)).collect();
        let mut trips: Vec<u64> =
            ways.iter().flat_map(|a| ways.iter().map(move |b| a + b)).collect();
        trips.sort_unstable();
        let p50 = trips[500_000] / 1_000_000;
        let p99 = trips[990_000] / 1_000_000;
        assert!((10..=11).contains(&p50) && (38..=44).contains(&p99), "{p50} ms, {p99} ms");
    }

    #[test]
    fn round_trip_without_a_median_keeps_the_given_quantiles() {
        let ms = |text, p| {
            let trip = Known::parse(text, ANY).unwrap().with_median(&base());
            round_trip_ns(&trip.one_way().completed(&base(), Tail::Amount), p) / 1_000_000
        };
        assert_eq!([0, HALF, ALL].map(|p| ms("10ms..40ms", p)), [10, 25, 40]);
        assert_eq!([900_000, P99].map(|p| ms("p90 10ms, p99 100ms", p)), [10, 100]);
    }

    #[test]
    fn percentiles_can_be_written_in_several_forms() {
        let meant = Known::parse("p50 2ms, p99 40ms", ANY).unwrap();
        for text in ["p50=2ms,p99=40ms", "p50: 2 ms; p99: 40 ms", "P50 2ms, P99 40ms,"] {
            assert_eq!(Known::parse(text, ANY), Ok(meant.clone()), "{text}");
        }
        assert_eq!(all("30ms..40ms", Tail::Amount).split(", ").next(), Some("p0 30ms"));
    }

    #[test]
    fn parse_errors_show_the_expected_form() {
        let why = |text| Known::parse(text, ANY).unwrap_err();
        assert!(why("30").contains("write \"30ms\""), "{}", why("30"));
        assert!(why("2min").contains("allowed: 1ns to 60s"), "{}", why("2min"));
        assert!(why("p99 1ms, p50 2ms").contains("must increase"));
        assert!(why("p99").contains("\"p99 40ms\""));
        assert!(why("").contains("is not a quantity"));
    }

    proptest! {
        #[test]
        fn completed_distribution_keeps_the_known_quantiles(
            known in proptest::collection::btree_map(0u32..=ALL, 1u64..60_000_000_000, 1..5),
            links in any::<bool>(),
        ) {
            let mut values: Vec<u64> = known.values().copied().collect();
            values.sort_unstable();
            let known = Known(known.into_keys().zip(values).collect());
            let tail = if links { Tail::Amount } else { Tail::Factor };
            let all = known.completed(&base(), tail);
            for (p, ns) in &known.0 {
                prop_assert_eq!(all.at_ppm(u64::from(*p)), *ns);
            }
        }

        #[test]
        fn no_input_panics(text in "[p0-9 .,=msu]{0,30}") {
            if let Ok(known) = Known::parse(&text, ANY) {
                known.completed(&base(), Tail::Amount);
            }
        }
    }
}
