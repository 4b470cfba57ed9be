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

use host::unit::{
    Quantiles, Ratio, nanos, parse_duration, parse_quantiles, parse_ratio, show_duration,
};
use util::{Invalid, invalid};

/// The quantiles that a completed distribution always has, in parts per million.
const STANDARD_QUANTILES: [u32; 6] = [0, 500_000, 900_000, 990_000, 999_000, 1_000_000];
/// The median, in parts per million.
pub(crate) const P50_PPM: u32 = 500_000;
/// The 99th percentile, in parts per million.
pub(crate) const P99_PPM: u32 = 990_000;
/// The 99.9th percentile, in parts per million.
pub(crate) const P999_PPM: u32 = 999_000;
/// The maximum, in parts per million.
pub(crate) const P100_PPM: u32 = 1_000_000;

/// How quantiles outside the known range are extrapolated from the base distribution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TailExtrapolation {
    /// Keep the base's ratios between quantiles. Used for fsyncs.
    KeepRatios,
    /// Keep the base's differences between quantiles. Used for links.
    KeepDifferences,
}

/// The known quantiles of a distribution, as a map from parts per million to nanoseconds. The
/// values never decrease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownQuantiles(BTreeMap<u32, u64>);

impl KnownQuantiles {
    /// Parses a median (`2ms`), a uniform range (`1ms..3ms`) or percentiles (`p50 2ms, p99 40ms`).
    pub fn parse(text: &str, (min, max): (Duration, Duration)) -> Result<KnownQuantiles, Invalid> {
        let mut known = BTreeMap::new();
        let bounded = |text: &str| match parse_duration(text)? {
            d if d < min || d > max => {
                let min = show_duration(min);
                let max = show_duration(max);
                Err(invalid!("`{}` is out of range; allowed: {min} to {max}", text.trim()))
            }
            d => Ok(nanos(d)),
        };
        if let Some((low, high)) = text.split_once("..") {
            parse_quantiles(text)?;
            let uniform =
                KnownQuantiles::from_points([(0, bounded(low)?), (P100_PPM, bounded(high)?)])
                    .to_quantiles();
            return Ok(KnownQuantiles::from_points(
                STANDARD_QUANTILES.map(|p| (p, uniform.at_ppm(u64::from(p)))),
            ));
        }
        if !text.trim_start().starts_with(['p', 'P']) {
            return Ok(KnownQuantiles(BTreeMap::from([(P50_PPM, bounded(text)?)])));
        }
        for part in text.split([',', ';']).map(str::trim).filter(|part| !part.is_empty()) {
            let rest = part.strip_prefix(['p', 'P']).unwrap_or_default();
            let Some((p, value)) = rest.split_once([' ', '=', ':']) else {
                return Err(invalid!(
                    "`{part}` is not a percentile; write it like \"p99 40ms\", and use p100 for \
                     the maximum"
                ));
            };
            let Ratio(ppm) = parse_ratio(&format!("{p}%"))?;
            let ns = bounded(value)?;
            if known.last_key_value().is_some_and(|(p, v)| *p >= ppm || *v > ns) {
                return Err(invalid!(
                    "percentiles and their values must increase, but `{part}` does not"
                ));
            }
            known.insert(ppm, ns);
        }
        Ok(KnownQuantiles(known))
    }

    /// Collects quantiles in any order. A value that is below that of a lower quantile is raised to
    /// match it.
    ///
    /// # Panics
    /// If `points` is empty.
    pub fn from_points(points: impl IntoIterator<Item = (u32, u64)>) -> KnownQuantiles {
        let mut all: BTreeMap<u32, u64> = points.into_iter().collect();
        let mut max: u64 = 0;
        assert!(!all.is_empty(), "at least one quantile is known");
        for ns in all.values_mut() {
            max = max.max(*ns);
            *ns = max;
        }
        KnownQuantiles(all)
    }

    /// Fills in the lower quantiles from `base`, if only a longer tail is known: the first known
    /// quantile must be at or above `from`, and its value at least the base's. Otherwise returns
    /// `self` unchanged.
    pub(crate) fn fill_lower_quantiles(
        self,
        from: u32,
        base: impl Fn(u32) -> u64,
    ) -> KnownQuantiles {
        let ((first, ns), _) = self.first_and_last();
        if first < from || ns < base(first) {
            return self;
        }
        KnownQuantiles::from_points(
            STANDARD_QUANTILES
                .into_iter()
                .filter(|p| *p < first)
                .map(|p| (p, base(p)))
                .chain(self.0),
        )
    }

    /// Adds a median to these round-trip times if they have none. It is derived from the base's
    /// one-way latency.
    pub(crate) fn with_derived_median(mut self, one_way: &Quantiles) -> KnownQuantiles {
        let median = self
            .fill_missing_from(&one_way.map(|ns| 2 * ns), TailExtrapolation::KeepDifferences)
            .at_ppm(u64::from(P50_PPM));
        self.0.insert(P50_PPM, median);
        self
    }

    /// Converts round-trip times, which must include the median, to one-way latencies. Values up to
    /// the median are halved. A slower round trip is assumed to be delayed in only one direction,
    /// so a one-way trip gets all of the extra delay, half as often.
    pub(crate) fn to_one_way(&self) -> KnownQuantiles {
        let half = self.0[&P50_PPM] / 2;
        KnownQuantiles::from_points(self.0.iter().map(|(p, ns)| {
            if *p > P50_PPM { (p.midpoint(P100_PPM), ns - half) } else { (*p, ns / 2) }
        }))
    }

    /// Returns the full distribution, with the missing quantiles derived from `base`.
    pub(crate) fn fill_missing_from(&self, base: &Quantiles, tail: TailExtrapolation) -> Quantiles {
        let mut all = self.0.clone();
        if tail == TailExtrapolation::KeepDifferences
            && self.0.len() > 1
            && !all.contains_key(&P100_PPM)
        {
            let (first, last) = self.first_and_last();
            let jitter = last.1 - first.1;
            all.insert(
                P100_PPM,
                last.1 + jitter.max(extrapolate(base, last, P100_PPM, tail) - last.1),
            );
        }
        let known = KnownQuantiles(all.clone());
        for p in STANDARD_QUANTILES {
            all.entry(p).or_insert_with(|| known.estimate_quantile(p, base, tail));
        }
        KnownQuantiles(all).to_quantiles()
    }

    /// Converts to a distribution. The minimum (p0) and the maximum (p100) must be known.
    pub(crate) fn to_quantiles(&self) -> Quantiles {
        let points = self.0.iter().map(|(p, ns)| {
            let p = host::unit::show_ratio(Ratio(*p));
            format!("p{} {}", p.trim_end_matches('%'), show_duration(Duration::from_nanos(*ns)))
        });
        let text = points.collect::<Vec<_>>().join(", ");
        parse_quantiles(&text).expect("the quantiles increase from p0 to p100")
    }

    fn first_and_last(&self) -> ((u32, u64), (u32, u64)) {
        let pair = |(p, ns): (&u32, &u64)| (*p, *ns);
        let first = self.0.first_key_value();
        let last = self.0.last_key_value();
        (first.map(pair).expect("never empty"), last.map(pair).expect("never empty"))
    }

    /// Estimates an unknown quantile by interpolation or extrapolation.
    fn estimate_quantile(&self, p: u32, base: &Quantiles, tail: TailExtrapolation) -> u64 {
        let below = self.0.range(..p).next_back().map(|(p, ns)| (*p, *ns));
        let above = self.0.range(p..).next().map(|(p, ns)| (*p, *ns));
        match (below, above) {
            (Some((a, from)), Some((b, to))) => {
                let base_at = |p: u32| u128::from(base.at_ppm(u64::from(p)));
                let (one_way, span) = match base_at(b) - base_at(a) {
                    0 => (u128::from(p - a), u128::from(b - a)),
                    span => (base_at(p) - base_at(a), span),
                };
                from + (u128::from(to - from) * one_way / span) as u64
            }
            (Some(near), None) | (None, Some(near)) => extrapolate(base, near, p, tail),
            (None, None) => base.at_ppm(u64::from(p)),
        }
    }
}

/// Returns the round-trip time in nanoseconds at quantile `p`, given the one-way latency. The
/// inverse of [`KnownQuantiles::to_one_way`].
pub(crate) fn round_trip_ns(one_way: &Quantiles, p: u32) -> u64 {
    let at = |p: u32| one_way.at_ppm(u64::from(p));
    if p > P50_PPM { at(P50_PPM) + at(p.midpoint(P100_PPM)) } else { 2 * at(p) }
}

/// Extrapolates quantile `p` from the nearest known quantile and its value.
fn extrapolate(
    base: &Quantiles,
    (nearest, ns): (u32, u64),
    p: u32,
    tail: TailExtrapolation,
) -> u64 {
    let base_at_p = base.at_ppm(u64::from(p));
    let base_at_nearest = base.at_ppm(u64::from(nearest));
    let scaled = |n: u64| match base_at_nearest {
        0 => u128::from(ns),
        _ => u128::from(n) * u128::from(ns) / u128::from(base_at_nearest),
    };
    let scaled = |n: u64| u64::try_from(scaled(n)).unwrap_or(u64::MAX);
    match tail {
        TailExtrapolation::KeepDifferences if ns > base_at_nearest => {
            ns.saturating_add(base_at_p).saturating_sub(base_at_nearest)
        }
        _ => scaled(base_at_p),
    }
}

#[cfg(test)]
mod tests {
    use host::unit::show_quantiles;
    use proptest::prelude::*;

    use super::*;

    const ANY_LATENCY_RANGE: (Duration, Duration) =
        (Duration::from_nanos(1), Duration::from_secs(60));

    fn example_quantiles() -> Quantiles {
        parse_quantiles("p0 30us, p50 60us, p90 100us, p99 250us, p99.9 1ms, p100 5ms").unwrap()
    }

    fn format_filled_quantiles(text: &str, tail: TailExtrapolation) -> String {
        show_quantiles(
            &KnownQuantiles::parse(text, ANY_LATENCY_RANGE)
                .unwrap()
                .fill_missing_from(&example_quantiles(), tail),
        )
    }

    #[test]
    fn distance_adds_delay_but_no_jitter() {
        let far = "p0 14970us, p50 15ms, p90 15040us, p99 15190us, p99.9 15940us, p100 19940us";
        assert_eq!(format_filled_quantiles("15ms", TailExtrapolation::KeepDifferences), far);
        let near = "p0 15us, p50 30us, p90 50us, p99 125us, p99.9 500us, p100 2500us";
        assert_eq!(format_filled_quantiles("30us", TailExtrapolation::KeepDifferences), near);
    }

    #[test]
    fn a_slower_disk_is_slower_at_everything() {
        let slow = "p0 300us, p50 600us, p90 1ms, p99 2500us, p99.9 10ms, p100 50ms";
        assert_eq!(format_filled_quantiles("600us", TailExtrapolation::KeepRatios), slow);
    }

    #[test]
    fn given_jitter_extends_to_the_maximum() {
        // The maximum is as far above p99 as p99 is above the median.
        let text = format_filled_quantiles("p50 5ms, p99 20ms", TailExtrapolation::KeepDifferences);
        assert!(text.starts_with("p0 4970us, p50 5ms, p90 8157894ns, p99 20ms"), "{text}");
        assert!(text.ends_with("p100 35ms"), "{text}");
        assert!(
            format_filled_quantiles("p50 2ms, p99 40ms", TailExtrapolation::KeepRatios)
                .ends_with("p99.9 160ms, p100 800ms")
        );
    }

    #[test]
    fn two_one_way_samples_add_up_to_the_given_round_trip() {
        let known = KnownQuantiles::parse("p50 10ms, p99 40ms", ANY_LATENCY_RANGE).unwrap();
        let one_way = known
            .to_one_way()
            .fill_missing_from(&example_quantiles(), TailExtrapolation::KeepDifferences);
        assert_eq!(
            [P50_PPM, P99_PPM].map(|p| round_trip_ns(&one_way, p)),
            [10_000_000, 40_000_000]
        );
        let one_way_samples: Vec<u64> =
            (0..1_000).map(|i| one_way.at_ppm(i * 1_000 + 500)).collect();
        let mut round_trips: Vec<u64> = one_way_samples
            .iter()
            .flat_map(|a| one_way_samples.iter().map(move |b| a + b))
            .collect();
        round_trips.sort_unstable();
        let p50 = round_trips[500_000] / 1_000_000;
        let p99 = round_trips[990_000] / 1_000_000;
        assert!((10..=11).contains(&p50) && (38..=44).contains(&p99), "{p50} ms, {p99} ms");
    }

    #[test]
    fn round_trip_without_a_median_keeps_the_given_quantiles() {
        let ms = |text, p| {
            let round_trip = KnownQuantiles::parse(text, ANY_LATENCY_RANGE)
                .unwrap()
                .with_derived_median(&example_quantiles());
            round_trip_ns(
                &round_trip
                    .to_one_way()
                    .fill_missing_from(&example_quantiles(), TailExtrapolation::KeepDifferences),
                p,
            ) / 1_000_000
        };
        assert_eq!([0, P50_PPM, P100_PPM].map(|p| ms("10ms..40ms", p)), [10, 25, 40]);
        assert_eq!([900_000, P99_PPM].map(|p| ms("p90 10ms, p99 100ms", p)), [10, 100]);
    }

    #[test]
    fn percentiles_can_be_written_in_several_forms() {
        let expected = KnownQuantiles::parse("p50 2ms, p99 40ms", ANY_LATENCY_RANGE).unwrap();
        for text in ["p50=2ms,p99=40ms", "p50: 2 ms; p99: 40 ms", "P50 2ms, P99 40ms,"] {
            assert_eq!(
                KnownQuantiles::parse(text, ANY_LATENCY_RANGE),
                Ok(expected.clone()),
                "{text}"
            );
        }
        assert_eq!(
            format_filled_quantiles("30ms..40ms", TailExtrapolation::KeepDifferences)
                .split(", ")
                .next(),
            Some("p0 30ms")
        );
    }

    #[test]
    fn parse_errors_show_the_expected_form() {
        let why = |text| KnownQuantiles::parse(text, ANY_LATENCY_RANGE).unwrap_err();
        assert!(why("30").contains("write \"30ms\""), "{}", why("30"));
        assert!(why("2min").contains("allowed: 1ns to 60s"), "{}", why("2min"));
        assert!(why("p99 1ms, p50 2ms").contains("must increase"));
        assert!(why("p99").contains("\"p99 40ms\""));
        assert!(why("").contains("is not a number with a unit"));
    }

    proptest! {
        #[test]
        fn completed_distribution_keeps_the_known_quantiles(
            known in proptest::collection::btree_map(0u32..=P100_PPM, 1u64..60_000_000_000, 1..5),
            links in any::<bool>(),
        ) {
            let mut values: Vec<u64> = known.values().copied().collect();
            values.sort_unstable();
            let known = KnownQuantiles(known.into_keys().zip(values).collect());
            let tail = if links { TailExtrapolation::KeepDifferences } else { TailExtrapolation::KeepRatios };
            let all = known.fill_missing_from(&example_quantiles(), tail);
            for (p, ns) in &known.0 {
                prop_assert_eq!(all.at_ppm(u64::from(*p)), *ns);
            }
        }

        #[test]
        fn no_input_panics(text in "[p0-9 .,=msu]{0,30}") {
            if let Ok(known) = KnownQuantiles::parse(&text, ANY_LATENCY_RANGE) {
                known.fill_missing_from(&example_quantiles(), TailExtrapolation::KeepDifferences);
            }
        }
    }
}
