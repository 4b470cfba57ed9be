//! A list of bounded length for a stream of any length. When it is full, what lies farthest from any mark
//! goes; the newest item counts as a mark, since nobody knows what comes next. So what stays are unbroken
//! stretches, in which a message still has its cause and its answer, and between them gaps that say how much
//! is missing. Keeping every n-th item would leave a picture of a run that never was.

use kernel::Time;

/// Items kept while the run goes; at twice as many, room is made. Three pages full, for most of them are
/// the newest, which turn out not to matter.
const ITEMS_MAX: usize = 80_000;
/// Marks of each sort: half of them the first, half the last. More would leave each too little.
const MARKS_MAX: usize = 16;
/// By sort of mark: so many times less is kept around it.
const TIMES_LESS: [u64; 3] = [1, 6, 30];

/// How much an instant matters.
#[derive(Clone, Copy)]
pub enum Mark {
    Main,
    Side,
    Faint,
}

/// Between two instants so many items are missing.
pub type Gap = (Time, Time, u64);

pub struct Reel<T> {
    /// Each with its place in the stream and its time.
    items: Vec<(u64, Time, T)>,
    count: u64,
    last_ns: Time,
    /// Places, by sort of mark.
    marks: [Vec<u64>; 3],
}

impl<T> Default for Reel<T> {
    fn default() -> Reel<T> {
        Reel { items: Vec::new(), count: 0, last_ns: 0, marks: Default::default() }
    }
}

impl<T> Reel<T> {
    /// One more; returns its place.
    pub fn push(&mut self, at_ns: Time, item: T) -> u64 {
        if self.items.len() >= 2 * ITEMS_MAX {
            self.thin(Mark::Main, ITEMS_MAX, |_| 1);
        }
        self.items.push((self.count, at_ns, item));
        (self.count, self.last_ns) = (self.count + 1, at_ns);
        self.count - 1
    }

    /// The item of that place, if it is still there.
    pub fn get_mut(&mut self, place: u64) -> Option<&mut T> {
        let at = self.items.binary_search_by_key(&place, |item| item.0).ok()?;
        Some(&mut self.items[at].2)
    }

    /// What is around this instant matters, as far as it is still there.
    pub fn mark(&mut self, at_ns: Time, mark: Mark) {
        let next = self.items.get(self.items.partition_point(|item| item.1 <= at_ns));
        let marks = &mut self.marks[mark as usize];
        if marks.len() == MARKS_MAX {
            marks.remove(MARKS_MAX / 2);
        }
        marks.push(next.map_or(self.count, |item| item.0));
    }

    /// Keeps the nearest items that fit into the room, with such a mark at the end. Returns what they take.
    pub fn thin(&mut self, end: Mark, room: usize, mut size: impl FnMut(&T) -> usize) -> usize {
        let mut marks = self.marks.clone();
        marks[end as usize].push(self.count);
        let rank = |place: u64| {
            let sorts = marks.iter().zip(TIMES_LESS);
            let far =
                sorts.flat_map(|(all, times)| all.iter().map(move |m| m.abs_diff(place) * times));
            (far.min(), place)
        };
        let mut ranked: Vec<_> = self.items.iter().map(|item| (rank(item.0), &item.2)).collect();
        ranked.sort_unstable_by_key(|item| item.0);
        let mut taken = 0;
        for (first_out, item) in ranked {
            let size = size(item);
            if taken + size > room {
                self.items.retain(|item| rank(item.0) < first_out);
                break;
            }
            taken += size;
        }
        taken
    }

    pub fn items(&self) -> impl Iterator<Item = &T> {
        self.items.iter().map(|item| &item.2)
    }

    pub fn gaps(&self) -> Vec<Gap> {
        let mut gaps = Vec::new();
        let mut next = 0;
        let mut from_ns = 0;
        let places = self.items.iter().map(|item| (item.0, item.1));
        for (place, at_ns) in places.chain([(self.count, self.last_ns)]) {
            if place > next {
                gaps.push((from_ns, at_ns, place - next));
            }
            (next, from_ns) = (place + 1, at_ns);
        }
        gaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_stream_keeps_what_is_around_its_marks_and_counts_the_rest() {
        let mut reel = Reel::default();
        for n in 0..300_000 {
            match n {
                50_000 => reel.mark(n, Mark::Side),
                150_000 => reel.mark(n, Mark::Main),
                _ => {}
            }
            reel.push(n, n);
            assert!(reel.items.len() <= 2 * ITEMS_MAX);
        }
        assert_eq!(reel.thin(Mark::Side, 3_005, |_| 2), 3_004);
        let want = (49_900..=50_100).chain(149_400..=150_600).chain(299_900..300_000);
        assert!(reel.items().copied().eq(want));
        let gaps = [(0, 49_900, 49_900), (50_100, 149_400, 99_299), (150_600, 299_900, 149_299)];
        assert_eq!(reel.gaps(), gaps);
        assert_eq!(reel.get_mut(150_000), Some(&mut 150_000));
        assert_eq!(reel.get_mut(7), None);
    }

    #[test]
    fn what_fits_has_no_gap_and_what_does_not_is_one() {
        let mut reel = Reel::default();
        reel.push(5, ());
        reel.thin(Mark::Main, 1, |()| 1);
        assert_eq!(reel.gaps(), []);
        reel.thin(Mark::Main, 0, |()| 1);
        assert_eq!(reel.gaps(), [(0, 5, 1)]);
    }
}
