//! A bounded buffer for an unbounded stream. When it is full, the items farthest from any mark are
//! dropped. The newest item counts as a mark, because a mark may follow it.
//!
//! The remaining items form contiguous runs, in which a message still has its cause and its
//! response, separated by gaps that record how many items are missing. Sampling every n-th item
//! instead would show a run that never happened.

use kernel::Time;

/// The number of items that survive a trim during the run; a trim starts at twice this number. It
/// is about three times what a report can hold, because most survivors are merely recent and are
/// dropped later.
const ITEMS_MAX: usize = 80_000;
/// The maximum number of marks per priority: the first half and the latest half are kept. With more
/// marks, each would retain too few items.
const MARKS_MAX: usize = 16;
/// The factor applied to an item's distance from a mark, by priority. A larger factor keeps fewer
/// items around the mark.
const TIMES_LESS: [u64; 3] = [1, 6, 30];

/// The priority of a marked time. More items are kept around marks of higher priority.
#[derive(Clone, Copy)]
pub enum Mark {
    Main,
    Side,
    Faint,
}

/// A run of dropped items: (start time, end time, number of items).
pub type Gap = (Time, Time, u64);

pub struct Reel<T> {
    /// The retained items, as (sequence number, time, item).
    items: Vec<(u64, Time, T)>,
    count: u64,
    last_ns: Time,
    /// The sequence numbers of the marks, by priority.
    marks: [Vec<u64>; 3],
}

impl<T> Default for Reel<T> {
    fn default() -> Reel<T> {
        Reel { items: Vec::new(), count: 0, last_ns: 0, marks: Default::default() }
    }
}

impl<T> Reel<T> {
    /// Appends an item and returns its sequence number.
    pub fn push(&mut self, at_ns: Time, item: T) -> u64 {
        if self.items.len() >= 2 * ITEMS_MAX {
            self.thin(Mark::Main, ITEMS_MAX, |_| 1);
        }
        self.items.push((self.count, at_ns, item));
        (self.count, self.last_ns) = (self.count + 1, at_ns);
        self.count - 1
    }

    /// Returns the item with this sequence number, unless it was dropped.
    pub fn get_mut(&mut self, place: u64) -> Option<&mut T> {
        let at = self.items.binary_search_by_key(&place, |item| item.0).ok()?;
        Some(&mut self.items[at].2)
    }

    /// Marks a time, so that the items around it are kept in preference to others.
    pub fn mark(&mut self, at_ns: Time, mark: Mark) {
        let next = self.items.get(self.items.partition_point(|item| item.1 <= at_ns));
        let marks = &mut self.marks[mark as usize];
        if marks.len() == MARKS_MAX {
            marks.remove(MARKS_MAX / 2);
        }
        marks.push(next.map_or(self.count, |item| item.0));
    }

    /// Keeps the items nearest to a mark whose total size fits in `budget`, and returns that size.
    /// The end of the stream counts as a mark of priority `end`.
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
    fn trim_keeps_items_near_marks_and_counts_the_rest() {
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
    fn gap_appears_only_when_an_item_is_dropped() {
        let mut reel = Reel::default();
        reel.push(5, ());
        reel.thin(Mark::Main, 1, |()| 1);
        assert_eq!(reel.gaps(), []);
        reel.thin(Mark::Main, 0, |()| 1);
        assert_eq!(reel.gaps(), [(0, 5, 1)]);
    }
}
