//! The leader epoch cache, which maps each leader epoch to its start offset. A follower uses it to
//! find where its log diverges from the leader's. There is one entry per epoch that has records,
//! ascending in both epoch and offset. The cache needs no separate file, because every batch
//! carries its epoch. Source: KIP-101 and Kafka's `LeaderEpochFileCache`.
//!
//! Not modelled: entries for epochs without records. Kafka adds one when a leader takes over. Here
//! the log end offset serves instead, and it is the same offset until the leader writes.

/// The leader epochs of a log, each with its start offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderEpochCache(Vec<(i32, i64)>);

impl LeaderEpochCache {
    /// The latest leader epoch, or -1 if there is none.
    pub(crate) fn latest_epoch(&self) -> i32 {
        self.0.last().map_or(-1, |(epoch, _)| *epoch)
    }

    /// Assigns `epoch` to the records from `offset` on. Returns false if it is older than the
    /// latest epoch.
    pub(crate) fn assign(&mut self, epoch: i32, offset: i64) -> bool {
        let last = self.latest_epoch();
        if epoch > last {
            self.0.push((epoch, offset));
        }
        epoch >= last
    }

    /// Returns the leader epoch of the record at `offset`, or -1 if `offset` precedes the first
    /// epoch.
    pub(crate) fn epoch_at(&self, offset: i64) -> i32 {
        let after = self.0.partition_point(|(_, start)| *start <= offset);
        after.checked_sub(1).map_or(-1, |i| self.0[i].0)
    }

    /// Removes the epochs that start at or after `end`.
    pub(crate) fn truncate_from_end(&mut self, end: i64) {
        let keep = self.0.partition_point(|(_, start)| *start < end);
        self.0.truncate(keep);
    }

    /// The latest leader epoch and its start offset.
    pub(crate) fn latest_entry(&self) -> Option<(i32, i64)> {
        self.0.last().copied()
    }

    /// Removes old epochs when the first segment now starts at `base`. Keeps the epoch of the
    /// record before `base`, to detect a replica that has an earlier epoch there.
    pub(crate) fn truncate_from_start(&mut self, base: i64) {
        let before = self.0.partition_point(|(_, start)| *start < base);
        self.0.drain(..before.saturating_sub(1));
    }

    /// Returns the epochs that start in the offset range `from..to`.
    pub(crate) fn starting_in_range(&self, from: i64, to: i64) -> &[(i32, i64)] {
        let begin = self.0.partition_point(|(_, start)| *start < from);
        let end = self.0.partition_point(|(_, start)| *start < to);
        &self.0[begin..end]
    }

    /// Returns the largest epoch up to `epoch` and the offset after its last record, for a log that
    /// spans `start..end`. If there is none, the logs have nothing in common, and the result is
    /// `epoch` and the first later epoch's start offset (or `start`).
    pub(crate) fn end_offset_for(&self, epoch: i32, start: i64, end: i64) -> (i32, i64) {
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
        let mut epochs = LeaderEpochCache::default();
        assert_eq!(epochs.end_offset_for(3, 0, 0), (3, 0));
        for (epoch, offset) in [(2, 0), (2, 5), (4, 10), (7, 12)] {
            assert!(epochs.assign(epoch, offset));
        }
        assert!(!epochs.assign(6, 20));
        let ends: Vec<_> = (1..=8).map(|epoch| epochs.end_offset_for(epoch, 0, 20)).collect();
        assert_eq!(ends[..3], [(1, 0), (2, 10), (2, 10)]);
        assert_eq!(ends[3..], [(4, 12), (4, 12), (4, 12), (7, 20), (7, 20)]);
        epochs.truncate_from_end(12);
        assert_eq!((epochs.latest_epoch(), epochs.end_offset_for(7, 0, 12)), (4, (4, 12)));
    }

    proptest! {
        /// Compares the cache with a list that holds every record's epoch.
        #[test]
        fn cache_matches_per_record_epochs(
            steps in prop::collection::vec((0i32..3, 1i64..5), 0..12), cut in 0i64..40,
            epoch in 0i32..30,
        ) {
            let mut epochs = LeaderEpochCache::default();
            let mut model = Vec::new();
            let mut now = 0;
            for (epoch_step, count) in steps {
                now += epoch_step;
                prop_assert!(epochs.assign(now, model.len() as i64));
                model.extend((0..count).map(|_| now));
            }
            model.truncate(cut as usize);
            epochs.truncate_from_end(cut.min(model.len() as i64));
            let end = model.len() as i64;
            for (i, of) in model.iter().enumerate() {
                prop_assert_eq!(epochs.epoch_at(i as i64), *of);
            }
            let ends = model.iter().position(|of| *of > epoch).map_or(end, |i| i as i64);
            let floor = model.iter().rfind(|of| **of <= epoch).copied();
            let expected = floor.map_or((epoch, 0), |of| (of, ends));
            prop_assert_eq!(epochs.end_offset_for(epoch, 0, end), expected);
        }
    }
}
