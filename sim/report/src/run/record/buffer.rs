//! A bounded buffer for an unbounded stream. When it is full, the items farthest from any mark are
//! dropped. The newest item counts as a mark, because a mark may follow it.
//!
//! The remaining items form contiguous runs, in which a message still has its cause and its
//! response, separated by gaps that record how many items are missing. Sampling every n-th item
//! instead would show a run that never happened.

use seed::Time;

/// The number of items that survive a trim during the run; a trim starts at twice this number. It
/// is about three times what a report can hold, because most survivors are merely recent and are
/// dropped later.
const RETAINED_ITEMS_MAX: usize = 80_000;
/// The maximum number of marks per priority: the first half and the latest half are kept. With more
/// marks, each would retain too few items.
const MARKS_PER_PRIORITY_MAX: usize = 16;
/// The factor applied to an item's distance from a mark, by priority. A larger factor keeps fewer
/// items around the mark.
const RETENTION_DISTANCE_WEIGHTS: [u64; 3] = [1, 6, 30];

/// The priority of a marked time. More items are kept around marks of higher priority.
#[derive(Clone, Copy)]
pub enum RetentionPriority {
    High,
    Medium,
    Low,
}

/// A run of dropped items: (start time, end time, number of items).
pub type DroppedRange = (Time, Time, u64);

pub struct TrimmedTimelineBuffer<T> {
    /// The retained items, as (sequence number, time, item).
    items: Vec<(u64, Time, T)>,
    next_sequence: u64,
    last_push_ns: Time,
    /// The sequence numbers of the marks, by priority.
    mark_sequences: [Vec<u64>; 3],
}

impl<T> Default for TrimmedTimelineBuffer<T> {
    fn default() -> TrimmedTimelineBuffer<T> {
        TrimmedTimelineBuffer {
            items: Vec::new(),
            next_sequence: 0,
            last_push_ns: 0,
            mark_sequences: Default::default(),
        }
    }
}

impl<T> TrimmedTimelineBuffer<T> {
    /// Appends an item and returns its sequence number.
    pub fn push(&mut self, at_ns: Time, item: T) -> u64 {
        if self.items.len() >= 2 * RETAINED_ITEMS_MAX {
            self.trim(RetentionPriority::High, RETAINED_ITEMS_MAX, |_| 1);
        }
        self.items.push((self.next_sequence, at_ns, item));
        (self.next_sequence, self.last_push_ns) = (self.next_sequence + 1, at_ns);
        self.next_sequence - 1
    }

    /// Returns the item with this sequence number, unless it was dropped.
    pub fn get_mut(&mut self, sequence: u64) -> Option<&mut T> {
        let at = self.items.binary_search_by_key(&sequence, |item| item.0).ok()?;
        Some(&mut self.items[at].2)
    }

    /// Marks a time, so that the items around it are kept in preference to others.
    pub(crate) fn retain_around(&mut self, at_ns: Time, mark: RetentionPriority) {
        let next = self.items.get(self.items.partition_point(|item| item.1 <= at_ns));
        let marks = &mut self.mark_sequences[mark as usize];
        if marks.len() == MARKS_PER_PRIORITY_MAX {
            marks.remove(MARKS_PER_PRIORITY_MAX / 2);
        }
        marks.push(next.map_or(self.next_sequence, |item| item.0));
    }

    /// Keeps the items nearest to a mark whose total size fits in `budget`, and returns that size.
    /// The end of the stream counts as a mark of priority `end`.
    pub fn trim(
        &mut self,
        end: RetentionPriority,
        budget: usize,
        mut size: impl FnMut(&T) -> usize,
    ) -> usize {
        let mut marks = self.mark_sequences.clone();
        marks[end as usize].push(self.next_sequence);
        let rank = |sequence: u64| {
            let priorities = marks.iter().zip(RETENTION_DISTANCE_WEIGHTS);
            let distances = priorities
                .flat_map(|(all, factor)| all.iter().map(move |m| m.abs_diff(sequence) * factor));
            (distances.min(), sequence)
        };
        let mut ranked: Vec<_> = self.items.iter().map(|item| (rank(item.0), &item.2)).collect();
        ranked.sort_unstable_by_key(|item| item.0);
        let mut taken = 0;
        for (item_rank, item) in ranked {
            let size = size(item);
            if taken + size > budget {
                self.items.retain(|item| rank(item.0) < item_rank);
                break;
            }
            taken += size;
        }
        taken
    }

    pub fn items(&self) -> impl Iterator<Item = &T> {
        self.items.iter().map(|item| &item.2)
    }

    pub(crate) fn dropped_ranges(&self) -> Vec<DroppedRange> {
        let mut gaps = Vec::new();
        let mut next = 0;
        let mut from_ns = 0;
        let positions = self.items.iter().map(|item| (item.0, item.1));
        for (sequence, at_ns) in positions.chain([(self.next_sequence, self.last_push_ns)]) {
            if sequence > next {
                gaps.push((from_ns, at_ns, sequence - next));
            }
            (next, from_ns) = (sequence + 1, at_ns);
        }
        gaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trim_keeps_items_near_marks_and_counts_the_rest() {
        let mut buffer = TrimmedTimelineBuffer::default();
        for n in 0..300_000 {
            match n {
                50_000 => buffer.retain_around(n, RetentionPriority::Medium),
                150_000 => buffer.retain_around(n, RetentionPriority::High),
                _ => {}
            }
            buffer.push(n, n);
            assert!(buffer.items.len() <= 2 * RETAINED_ITEMS_MAX);
        }
        assert_eq!(buffer.trim(RetentionPriority::Medium, 3_005, |_| 2), 3_004);
        let want = (49_900..=50_100).chain(149_400..=150_600).chain(299_900..300_000);
        assert!(buffer.items().copied().eq(want));
        let gaps = [(0, 49_900, 49_900), (50_100, 149_400, 99_299), (150_600, 299_900, 149_299)];
        assert_eq!(buffer.dropped_ranges(), gaps);
        assert_eq!(buffer.get_mut(150_000), Some(&mut 150_000));
        assert_eq!(buffer.get_mut(7), None);
    }

    #[test]
    fn gap_appears_only_when_an_item_is_dropped() {
        let mut buffer = TrimmedTimelineBuffer::default();
        buffer.push(5, ());
        buffer.trim(RetentionPriority::High, 1, |()| 1);
        assert_eq!(buffer.dropped_ranges(), []);
        buffer.trim(RetentionPriority::High, 0, |()| 1);
        assert_eq!(buffer.dropped_ranges(), [(0, 5, 1)]);
    }
}
