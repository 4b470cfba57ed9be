//! Which leader's epoch begins at which offset: what a follower needs to find out how far its log
//! agrees with its leader's. One entry for each epoch that left records, ascending in both. Nothing of
//! it is stored: each batch says its epoch. Source: KIP-101 and Kafka's `LeaderEpochFileCache`.
//!
//! Left out: an entry for an epoch in which nothing was written. Kafka makes one when a leader begins;
//! here the end of the log stands for it, which is the same offset for as long as the leader has
//! written nothing.

/// The epochs of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Epochs(Vec<(i32, i64)>);

impl Epochs {
    /// The last epoch; -1 if there is none.
    pub(crate) fn last(&self) -> i32 {
        self.0.last().map_or(-1, |(epoch, _)| *epoch)
    }

    /// Records from `offset` on are of that epoch. False if it is older than the last one.
    pub(crate) fn note(&mut self, epoch: i32, offset: i64) -> bool {
        let last = self.last();
        if epoch > last {
            self.0.push((epoch, offset));
        }
        epoch >= last
    }

    /// The epoch of the record at that offset; -1 before the first.
    pub(crate) fn at(&self, offset: i64) -> i32 {
        let after = self.0.partition_point(|(_, start)| *start <= offset);
        after.checked_sub(1).map_or(-1, |i| self.0[i].0)
    }

    /// The log ends at `end` now.
    pub(crate) fn cut(&mut self, end: i64) {
        let keep = self.0.partition_point(|(_, start)| *start < end);
        self.0.truncate(keep);
    }

    /// The last one, and where it begins.
    pub(crate) fn latest(&self) -> Option<(i32, i64)> {
        self.0.last().copied()
    }

    /// The log's files begin at `base` now. The epoch of the record before that stays: whoever has an earlier
    /// one there is found out by it.
    pub(crate) fn begin(&mut self, base: i64) {
        let before = self.0.partition_point(|(_, start)| *start < base);
        self.0.drain(..before.saturating_sub(1));
    }

    /// Those that begin in this range of offsets.
    pub(crate) fn within(&self, from: i64, to: i64) -> &[(i32, i64)] {
        let begin = self.0.partition_point(|(_, start)| *start < from);
        let end = self.0.partition_point(|(_, start)| *start < to);
        &self.0[begin..end]
    }

    /// The greatest epoch that is not after `epoch`, and the offset behind its last record, in a log
    /// that begins at `start` and ends at `end`. If there is none, `epoch` itself and the first offset
    /// of a later one: nothing agrees.
    pub(crate) fn end_of(&self, epoch: i32, start: i64, end: i64) -> (i32, i64) {
        let after = self.0.partition_point(|(known, _)| *known <= epoch);
        let ends = self.0.get(after).map_or(end, |(_, start)| *start);
        match after.checked_sub(1) {
            Some(i) => (self.0[i].0, ends),
            None => (epoch, self.0.first().map_or(start, |(_, first)| *first)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_epoch_ends_where_the_next_begins() {
        let mut epochs = Epochs::default();
        assert_eq!(epochs.end_of(3, 0, 0), (3, 0));
        for (epoch, offset) in [(2, 0), (2, 5), (4, 10), (7, 12)] {
            assert!(epochs.note(epoch, offset));
        }
        assert!(!epochs.note(6, 20));
        let asked: Vec<_> = (1..=8).map(|epoch| epochs.end_of(epoch, 0, 20)).collect();
        assert_eq!(asked[..3], [(1, 0), (2, 10), (2, 10)]);
        assert_eq!(asked[3..], [(4, 12), (4, 12), (4, 12), (7, 20), (7, 20)]);
        epochs.cut(12);
        assert_eq!((epochs.last(), epochs.end_of(7, 0, 12)), (4, (4, 12)));
    }

    proptest! {
        /// Against the plain list of each record's epoch.
        #[test]
        fn the_list_says_what_the_records_say(
            steps in prop::collection::vec((0i32..3, 1i64..5), 0..12), cut in 0i64..40,
            epoch in 0i32..30,
        ) {
            let mut epochs = Epochs::default();
            let mut plain = Vec::new();
            let mut now = 0;
            for (rise, count) in steps {
                now += rise;
                prop_assert!(epochs.note(now, plain.len() as i64));
                plain.extend((0..count).map(|_| now));
            }
            plain.truncate(cut as usize);
            epochs.cut(cut.min(plain.len() as i64));
            let end = plain.len() as i64;
            for (i, of) in plain.iter().enumerate() {
                prop_assert_eq!(epochs.at(i as i64), *of);
            }
            let ends = plain.iter().position(|of| *of > epoch).map_or(end, |i| i as i64);
            let floor = plain.iter().rfind(|of| **of <= epoch).copied();
            let wanted = floor.map_or((epoch, 0), |of| (of, ends));
            prop_assert_eq!(epochs.end_of(epoch, 0, end), wanted);
        }
    }
}
