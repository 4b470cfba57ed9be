//! A map from numbers to numbers that is mostly consecutive: record numbers to offsets, offsets to records.
//! It is kept as runs in which both sides count on together, so a million records that were written in
//! order are one run. Where that is not enough to tell two records apart, a run has a tag.
//!
//! A number has one image. Putting in another is a clash, and the map stays as it was. Left out: removal.

use std::collections::BTreeMap;

/// Numbers to numbers with a tag.
#[derive(Clone, Debug)]
pub(crate) struct Runs<T> {
    /// By their first number.
    runs: BTreeMap<u64, Run<T>>,
}

/// `len` consecutive numbers whose images are `to` and what follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Run<T> {
    /// The first number.
    pub(crate) first: u64,
    /// How many.
    pub(crate) len: u64,
    /// The first image.
    pub(crate) to: u64,
    /// What the images are images of.
    pub(crate) tag: T,
}

/// A number was there with another image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Clash<T> {
    /// The number.
    pub(crate) number: u64,
    /// The image that it had.
    pub(crate) was: (T, u64),
    /// The image that it was to get.
    pub(crate) is: (T, u64),
}

impl<T> Run<T> {
    /// The number after the last.
    pub(crate) fn end(&self) -> u64 {
        self.first + self.len
    }

    /// The first number whose image is that or a later one, and how many there are from it on.
    fn since(&self, image: u64) -> (u64, u64) {
        let before = image.saturating_sub(self.to).min(self.len);
        (self.first + before, self.len - before)
    }

    /// The image of a number from `first` on.
    fn image(&self, number: u64) -> u64 {
        self.to.wrapping_add(number - self.first)
    }
}

impl<T> Default for Runs<T> {
    fn default() -> Runs<T> {
        Runs { runs: BTreeMap::new() }
    }
}

impl<T: Copy + Eq> Runs<T> {
    /// Puts a run in. Numbers that are there already must have the same image.
    pub(crate) fn put(&mut self, run: Run<T>) -> Result<(), Clash<T>> {
        if run.len == 0 {
            return Ok(());
        }
        let mut whole = run;
        let mut end = run.end();
        let mut joined = Vec::new();
        let from = self.runs.range(..run.first).next_back().map_or(run.first, |(first, _)| *first);
        for other in self.runs.range(from..=run.end()).map(|(_, other)| *other) {
            let low = run.first.max(other.first);
            let high = run.end().min(other.end());
            // Counted on from where the other begins, both would map a number to the same image.
            let one = other.to.wrapping_sub(other.first) == run.to.wrapping_sub(run.first)
                && other.tag == run.tag;
            if low < high && !one {
                let was = (other.tag, other.image(low));
                return Err(Clash { number: low, was, is: (run.tag, run.image(low)) });
            }
            if low <= high && one {
                joined.push(other.first);
                if other.first < whole.first {
                    (whole.first, whole.to) = (other.first, other.to);
                }
                end = end.max(other.end());
            }
        }
        for first in joined {
            self.runs.remove(&first);
        }
        whole.len = end - whole.first;
        self.runs.insert(whole.first, whole);
        Ok(())
    }

    /// The first of so many numbers that is not there.
    pub(crate) fn missing(&self, first: u64, len: u64) -> Option<u64> {
        let mut next = first;
        if let Some((_, run)) = self.runs.range(..=first).next_back() {
            next = next.max(run.end());
        }
        for (_, run) in self.runs.range(first..first + len) {
            if run.first > next {
                break;
            }
            next = next.max(run.end());
        }
        (next < first + len).then_some(next)
    }

    /// How many of so many numbers are not there.
    pub(crate) fn absent(&self, first: u64, len: u64) -> u64 {
        let end = first + len;
        let from = self.runs.range(..=first).next_back().map_or(first, |(first, _)| *first);
        let there = |run: &Run<T>| run.end().min(end).saturating_sub(run.first.max(first));
        len - self.runs.range(from..end).map(|(_, run)| there(run)).sum::<u64>()
    }

    /// The first of so many numbers that is there.
    pub(crate) fn present(&self, first: u64, len: u64) -> Option<u64> {
        let before = self.runs.range(..=first).next_back();
        if before.is_some_and(|(_, run)| run.end() > first) {
            return Some(first);
        }
        self.runs.range(first..first + len).next().map(|(first, _)| *first)
    }

    /// The run that holds a number, the one before it, and the one after it.
    pub(crate) fn around(&self, number: u64) -> [Option<Run<T>>; 3] {
        let holds = self.runs.range(..=number).next_back().map(|(_, run)| *run);
        let Some(holds) = holds.filter(|run| number < run.end()) else { return [None; 3] };
        let before = self.runs.range(..holds.first).next_back().map(|(_, run)| *run);
        let after = self.runs.range(holds.end()..).next().map(|(_, run)| *run);
        [Some(holds), before, after]
    }

    /// All of them, in the order of their numbers.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Run<T>> {
        self.runs.values()
    }
}

/// A set of numbers: runs whose images say nothing.
pub(crate) type Numbers = Runs<()>;

impl Runs<()> {
    /// Puts so many numbers in.
    pub(crate) fn add(&mut self, first: u64, len: u64) {
        self.put(Run { first, len, to: first, tag: () }).expect("a number is its own image");
    }

    /// Of the numbers whose image is `image` or a later one: the first that is not among those, and how many
    /// are not.
    pub(crate) fn lacking(&self, there: Option<&Numbers>, image: u64) -> (Option<u64>, u64) {
        let nothing = Numbers::default();
        let there = there.unwrap_or(&nothing);
        let runs = || self.iter().map(|run| run.since(image));
        let first = runs().find_map(|(first, len)| there.missing(first, len));
        (first, runs().map(|(first, len)| there.absent(first, len)).sum())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn run(first: u64, len: u64, to: u64) -> Run<u8> {
        Run { first, len, to, tag: 0 }
    }

    #[test]
    fn images_count_on_from_anywhere() {
        let images = [0, 100, 103, 104, 200].map(|image| run(7, 4, 100).since(image));
        assert_eq!(images, [(7, 4), (7, 4), (10, 1), (11, 0), (11, 0)]);
    }

    #[test]
    fn what_counts_on_is_one_run() {
        let mut runs = Runs::default();
        for batch in [3, 0, 1, 2, 1] {
            runs.put(run(10 * batch, 10, 100 + 10 * batch)).unwrap();
        }
        assert_eq!(runs.iter().copied().collect::<Vec<_>>(), [run(0, 40, 100)]);
    }

    #[test]
    fn another_image_is_a_clash_and_changes_nothing() {
        let mut runs = Runs::default();
        runs.put(run(10, 10, 110)).unwrap();
        let clash = runs.put(run(15, 10, 116)).unwrap_err();
        assert_eq!(clash, Clash { number: 15, was: (0, 115), is: (0, 116) });
        let tagged = Run { tag: 1, ..run(5, 6, 105) };
        assert_eq!(runs.put(tagged).unwrap_err().number, 10);
        assert_eq!(runs.iter().copied().collect::<Vec<_>>(), [run(10, 10, 110)]);
    }

    #[test]
    fn neighbours_are_found() {
        let mut runs = Runs::default();
        for (first, to) in [(0, 0), (5, 50), (9, 40)] {
            runs.put(run(first, 2, to)).unwrap();
        }
        assert_eq!(runs.around(6), [Some(run(5, 2, 50)), Some(run(0, 2, 0)), Some(run(9, 2, 40))]);
        assert_eq!(runs.around(7), [None; 3]);
    }

    proptest! {
        /// Beside the plain map of each number.
        #[test]
        fn runs_are_the_plain_map(
            puts in prop::collection::vec((0u64..40, 1u64..6, 0u64..3, 0u8..2), 1..60),
        ) {
            let mut runs = Runs::default();
            let mut plain: BTreeMap<u64, (u8, u64)> = BTreeMap::new();
            for (first, len, shift, tag) in puts {
                let run = Run { first, len, to: first + 100 * shift, tag };
                let image = |n: u64| (tag, n + 100 * shift);
                let clashes = |n: &u64| plain.get(n).is_some_and(|is| *is != image(*n));
                let first_clash = (first..first + len).find(clashes);
                match runs.put(run) {
                    Ok(()) => {
                        prop_assert_eq!(first_clash, None);
                        plain.extend((first..first + len).map(|n| (n, image(n))));
                    }
                    Err(clash) => prop_assert_eq!(first_clash, Some(clash.number)),
                }
                let each = |r: &Run<u8>| {
                    let Run { first, len, to, tag } = *r;
                    (0..len).map(move |i| (first + i, (tag, to + i)))
                };
                let all = runs.iter().flat_map(each);
                prop_assert_eq!(all.collect::<BTreeMap<_, _>>(), plain.clone());
                let numbers: Vec<u64> = runs.iter().map(|r| r.len).collect();
                prop_assert_eq!(numbers.iter().sum::<u64>(), plain.len() as u64);
                for from in [0, 7, first] {
                    let absent = (from..from + 5).find(|n| !plain.contains_key(n));
                    prop_assert_eq!(runs.missing(from, 5), absent);
                    let absent = (from..from + 5).filter(|n| !plain.contains_key(n)).count();
                    prop_assert_eq!(runs.absent(from, 5), absent as u64);
                    let there = (from..from + 5).find(|n| plain.contains_key(n));
                    prop_assert_eq!(runs.present(from, 5), there);
                }
            }
        }
    }
}
