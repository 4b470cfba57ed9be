//! Bounded storage for one series. When a run outgrows the buckets, neighbours are merged.

use util::Time;

/// A series has between half this many buckets and this many, unless the run is very short.
pub(super) const BUCKETS_MAX: usize = 512;
/// Widths are powers of two, so that finding a bucket is a shift. The first is about 8 ms: each
/// narrower one would cost every seed another merge of all its series.
const FIRST_WIDTH_BITS: u32 = 23;

/// The width of the buckets of a run that ends at `end`, as a power of two.
pub(super) fn width_bits_for(end: Time) -> u32 {
    (Time::BITS - (end / BUCKETS_MAX as Time).leading_zeros()).max(FIRST_WIDTH_BITS)
}

/// The summary of an interval.
pub(super) trait Bucket: Clone + Default {
    /// Extends the interval by the next one.
    fn merge(&mut self, next: &Self);
}

#[derive(Clone, Debug)]
pub(super) struct Track<B> {
    width_bits: u32,
    buckets: Vec<B>,
}

impl<B> Default for Track<B> {
    fn default() -> Track<B> {
        Track { width_bits: FIRST_WIDTH_BITS, buckets: Vec::new() }
    }
}

impl<B: Bucket> Track<B> {
    /// The bucket of `now`. Buckets that do not exist yet start as `fill`.
    #[inline]
    pub fn at(&mut self, now: Time, fill: impl FnOnce() -> B) -> &mut B {
        if (now >> self.width_bits) as usize >= self.buckets.len() {
            self.extend_to(now, fill());
        }
        &mut self.buckets[(now >> self.width_bits) as usize]
    }

    #[inline(never)]
    fn extend_to(&mut self, now: Time, fill: B) {
        while (now >> self.width_bits) as usize >= BUCKETS_MAX {
            self.widen();
        }
        self.buckets.resize((now >> self.width_bits) as usize + 1, fill);
    }

    #[cold]
    fn widen(&mut self) {
        let mut merged = Vec::with_capacity(self.buckets.capacity().min(BUCKETS_MAX));
        let (pairs, odd) = self.buckets.as_chunks_mut();
        merged.extend(pairs.iter_mut().map(|[bucket, next]| {
            let mut bucket = std::mem::take(bucket);
            bucket.merge(next);
            bucket
        }));
        merged.extend_from_slice(odd);
        self.buckets = merged;
        self.width_bits += 1;
    }

    pub fn is_empty(&self) -> bool {
        self.buckets.is_empty()
    }

    /// The buckets of a run that ends at `end`. All tracks of the run give the same number.
    pub fn finished(&self, end: Time, fill: B) -> Vec<B> {
        let mut track = self.clone();
        track.at(end, || fill);
        assert_eq!(track.width_bits, width_bits_for(end), "a track has data after the run's end");
        track.buckets
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Max(u64);

impl Bucket for Max {
    fn merge(&mut self, next: &Max) {
        self.0 = self.0.max(next.0);
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Sum(u64);

impl Bucket for Sum {
    fn merge(&mut self, next: &Sum) {
        self.0 = self.0.saturating_add(next.0);
    }
}

/// A level, such as a size, with its peak in each bucket.
#[derive(Clone, Debug, Default)]
pub(super) struct Gauge {
    track: Track<Max>,
    value: u64,
}

impl Gauge {
    pub fn value(&self) -> u64 {
        self.value
    }

    #[inline]
    pub fn set(&mut self, now: Time, value: u64) {
        if value != self.value {
            self.spike(now, value);
            self.value = value;
        }
    }

    /// Records a level that lasts only for an instant.
    #[inline]
    pub(crate) fn spike(&mut self, now: Time, value: u64) {
        let before = self.value;
        self.track.at(now, || Max(before)).merge(&Max(value));
    }

    pub fn peak(&self) -> u64 {
        self.track.buckets.iter().map(|bucket| bucket.0).max().unwrap_or(0)
    }

    pub fn peaks(&self, end: Time) -> Vec<f64> {
        self.track.finished(end, Max(self.value)).iter().map(|bucket| bucket.0 as f64).collect()
    }
}

/// An amount that accrues, such as operations or busy time.
#[derive(Clone, Debug, Default)]
pub(super) struct Counter(Track<Sum>);

impl Counter {
    #[inline]
    pub fn add(&mut self, now: Time, amount: u64) {
        self.0.at(now, Sum::default).merge(&Sum(amount));
    }

    /// Adds `weight` for each nanosecond from `from` up to `to`.
    #[inline(always)]
    fn add_span(&mut self, from: Time, to: Time, weight: u64) {
        // Nearly every packet and disk job takes this path.
        if (from ^ to) >> self.0.width_bits == 0 {
            self.add(to, (to - from).saturating_mul(weight));
        } else {
            self.add_long_span(from, to, weight);
        }
    }

    #[inline(never)]
    fn add_long_span(&mut self, mut from: Time, to: Time, weight: u64) {
        self.0.at(to, Sum::default);
        let bits = self.0.width_bits;
        while from < to {
            let index = from >> bits;
            let until = to.min((index + 1) << bits);
            self.0.buckets[index as usize].merge(&Sum((until - from).saturating_mul(weight)));
            from = until;
        }
    }

    /// The amount per nanosecond in each bucket.
    pub fn means(&self, end: Time) -> Vec<f64> {
        let width = 1 << width_bits_for(end);
        let mean = |(index, sum): (Time, Sum)| {
            // One event in a sliver at the end of the run is not a high rate.
            let covered = (end - index * width).clamp(width / 2, width);
            sum.0 as f64 / covered as f64
        };
        (0..).zip(self.0.finished(end, Sum(0))).map(mean).collect()
    }
}

/// How many units of a resource are taken, with the mean in each bucket.
#[derive(Clone, Debug, Default)]
pub(super) struct Occupancy {
    counter: Counter,
    taken: u64,
    since: Time,
    /// When the units are released, unless something changes before.
    until: Time,
}

impl Occupancy {
    #[inline]
    pub fn set(&mut self, now: Time, taken: u64) {
        if taken != self.taken {
            self.change(now, taken, Time::MAX);
        }
    }

    /// Takes one unit from now up to `until`, instead of what was taken.
    #[inline]
    pub(crate) fn hold_until(&mut self, now: Time, until: Time) {
        self.change(now, 1, until);
    }

    pub fn is_taken(&self) -> bool {
        self.taken > 0
    }

    pub fn held_until(&self) -> Time {
        self.until
    }

    #[inline(always)]
    fn change(&mut self, now: Time, taken: u64, until: Time) {
        if self.taken > 0 && self.until > self.since {
            self.counter.add_span(self.since, now.min(self.until), self.taken);
        }
        self.taken = taken;
        self.since = now;
        self.until = until;
    }

    pub fn means(&self, end: Time) -> Vec<f64> {
        let mut closed = self.clone();
        closed.change(end, 0, end);
        let width = 1 << width_bits_for(end);
        let mean =
            |(index, sum): (Time, Sum)| sum.0 as f64 / (end - index * width).clamp(1, width) as f64;
        (0..).zip(closed.counter.0.finished(end, Sum(0))).map(mean).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Times in ascending order whose gaps range from nanoseconds to hours, each with a value.
    fn changes() -> impl Strategy<Value = Vec<(Time, u64)>> {
        prop::collection::vec((0_u32..44, 0_u64..1_000, 0_u64..9), 1..200).prop_map(|steps| {
            let advance = |now: &mut Time, (bits, part, value): (u32, u64, u64)| {
                *now += (1 << bits) * part / 1_000;
                Some((*now, value))
            };
            steps.into_iter().scan(0, advance).collect()
        })
    }

    proptest! {
        #[test]
        fn gauge_has_the_exact_peak_of_each_bucket(changes in changes()) {
            let mut gauge = Gauge::default();
            changes.iter().for_each(|(now, value)| gauge.set(*now, *value));
            let end = changes.last().unwrap().0 + 5;
            let bits = width_bits_for(end);
            let peaks = gauge.peaks(end);
            prop_assert!(peaks.len() <= BUCKETS_MAX);
            prop_assert_eq!(peaks.len() as u64, (end >> bits) + 1);
            for (index, peak) in (0..).zip(peaks) {
                let carried = changes.iter().rfind(|(at, _)| at >> bits < index);
                let inside = changes.iter().filter(|(at, _)| at >> bits == index);
                let expected = inside.chain(carried).map(|it| it.1).max().unwrap_or(0);
                prop_assert_eq!(peak, expected as f64, "bucket {}", index);
            }
        }

        #[test]
        fn occupancy_loses_no_time(changes in changes()) {
            let mut occupancy = Occupancy::default();
            changes.iter().for_each(|(now, value)| occupancy.set(*now, *value));
            let (end, _) = *changes.last().unwrap();
            let expected: u64 = changes.windows(2).map(|it| (it[1].0 - it[0].0) * it[0].1).sum();
            let width = 1 << width_bits_for(end);
            let area = |(index, mean): (u64, f64)| mean * (end - index * width).min(width) as f64;
            let total: f64 = (0..).zip(occupancy.means(end)).map(area).sum();
            prop_assert!((total - expected as f64).abs() <= 1.0 + expected as f64 * 1e-9);
        }
    }

    #[test]
    fn hold_ends_by_itself() {
        let width = 1 << FIRST_WIDTH_BITS;
        let mut lease = Occupancy::default();
        lease.hold_until(0, width);
        lease.hold_until(width / 2, width + width / 2);
        lease.hold_until(3 * width, Time::MAX);
        assert_eq!(lease.means(4 * width - 1), [1.0, 0.5, 0.0, 1.0]);
    }
}
