//! A topic's log policy: the maximum age of closed segments, the maximum log size, and the segment
//! size. This module decides which segments to delete.
//!
//! Segments are deleted oldest first, and only if they are entirely below `delete_limit`, the
//! offset that the whole ISR has reached. The same rules apply to the active segment, which is
//! closed in order to be deleted. The `retention` module defines a segment's age. Source: Kafka's
//! `retention.ms`, `retention.bytes`, `segment.bytes` and `segment.ms`.

use std::time::Duration;

use crate::config::BrokerSettings;

/// The retention and segment settings for a topic's logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogRetentionPolicy {
    /// The age at which a closed segment is deleted, or `None` for no age limit.
    pub(crate) retention_age: Option<Duration>,
    /// The oldest segments are deleted as long as at least this many bytes remain. `None` means no
    /// size limit.
    pub(crate) retention_bytes: Option<u64>,
    /// The maximum segment size, in bytes.
    pub(crate) segment_bytes: u64,
    /// How long a segment receives appends, or `None` for no time limit.
    pub(crate) roll_after: Option<Duration>,
}

/// A segment that no longer receives appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClosedSegment {
    /// The offset of the segment's first record.
    pub(crate) base_offset: i64,
    /// The offset after the segment's last record.
    pub(crate) end_offset: i64,
    /// The length of the segment file.
    pub(crate) file_len: u64,
    /// The segment's random salt, which distinguishes it from an earlier segment with the same base
    /// offset.
    pub(crate) salt: u32,
}

impl LogRetentionPolicy {
    /// Returns the broker's default policy, for topics without overrides.
    pub(crate) fn from_broker_settings(own: &BrokerSettings) -> LogRetentionPolicy {
        LogRetentionPolicy {
            retention_age: Some(own.retention).filter(|age| !age.is_zero()),
            retention_bytes: Some(own.retention_bytes.0).filter(|bytes| *bytes > 0),
            segment_bytes: own.segment.0,
            roll_after: None,
        }
    }

    /// Whether the policy has an age or size limit.
    pub(crate) fn has_retention_limit(&self) -> bool {
        self.retention_age.is_some() || self.retention_bytes.is_some()
    }

    /// Returns the new log start offset, or `None` if nothing is to be deleted. `closed` lists the
    /// closed segments with their ages, oldest first, and `bytes` is the log's total size.
    pub(crate) fn new_start_offset(
        &self,
        closed: &[(ClosedSegment, Duration)],
        mut bytes: u64,
        delete_limit: i64,
    ) -> Option<i64> {
        let mut start = None;
        for (segment, age) in closed {
            let expired = self.retention_age.is_some_and(|limit| *age >= limit);
            let rest = bytes.saturating_sub(segment.file_len);
            let over_size = self.retention_bytes.is_some_and(|limit| rest >= limit);
            if segment.end_offset > delete_limit || !(expired || over_size) {
                break;
            }
            (start, bytes) = (Some(segment.end_offset), rest);
        }
        start
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::settings_with;
    use crate::log::state::LogState;
    use crate::log::tests::{make_batch, open_empty_log};

    const NO_DELETE_LIMIT: i64 = i64::MAX;

    fn retention_policy(seconds: u64, bytes: u64) -> LogRetentionPolicy {
        let age = format!("{seconds}s");
        let bytes = format!("{bytes}B");
        LogRetentionPolicy::from_broker_settings(&settings_with(&[
            ("retention", &age),
            ("retention_bytes", &bytes),
        ]))
    }

    /// Builds segments of ten records and 100 bytes each, with the given ages in seconds.
    fn closed_segments_aged(ages: &[u64]) -> Vec<(ClosedSegment, Duration)> {
        let one = |(i, age): (usize, &u64)| {
            let base_offset = 10 * i as i64;
            (
                ClosedSegment { base_offset, end_offset: base_offset + 10, file_len: 100, salt: 0 },
                Duration::from_secs(*age),
            )
        };
        ages.iter().enumerate().map(one).collect()
    }

    #[test]
    fn default_policy_deletes_nothing() {
        let policy = LogRetentionPolicy::from_broker_settings(&BrokerSettings::default());
        assert!(!policy.has_retention_limit());
        assert_eq!(
            policy.new_start_offset(
                &closed_segments_aged(&[u64::MAX / 2, 0]),
                u64::MAX,
                NO_DELETE_LIMIT
            ),
            None
        );
    }

    #[test]
    fn expired_segments_are_deleted_oldest_first() {
        let policy = retention_policy(60, 0);
        assert_eq!(
            policy.new_start_offset(&closed_segments_aged(&[80, 60, 59, 90]), 500, NO_DELETE_LIMIT),
            Some(20)
        );
        assert_eq!(
            policy.new_start_offset(&closed_segments_aged(&[10, 90]), 300, NO_DELETE_LIMIT),
            None,
            "deletion never leaves a gap"
        );
        assert_eq!(
            policy.new_start_offset(&closed_segments_aged(&[80, 60]), 300, 19),
            Some(10),
            "unreplicated records are kept"
        );
    }

    #[test]
    fn segment_rolls_at_the_first_append_after_its_time_limit() {
        let (_, mut fixture) = open_empty_log(&BrokerSettings::default());
        let seconds = [100, 109, 110, 119, 500, 501];
        for _ in seconds {
            fixture.append(0, &make_batch(1, 10, None)).unwrap();
        }
        fixture.commit_until_idle();
        let batches = fixture.read_all(1).unwrap();
        let rolls = |roll_after| {
            let mut state = LogState::default();
            state.policy = LogRetentionPolicy { roll_after, ..retention_policy(0, 0) };
            for (batch, second) in batches.iter().zip(seconds) {
                state.enqueue_batch(batch, || host::Mono(second * 1_000_000_000));
            }
            state.pending_rolls.iter().map(|(base, _)| *base).collect::<Vec<_>>()
        };
        assert_eq!(rolls(Some(Duration::from_secs(10))), [2, 4]);
        assert!(rolls(None).is_empty());
    }

    #[test]
    fn size_retention_keeps_at_least_the_limit() {
        let policy = retention_policy(0, 250);
        let ages = [0; 4];
        assert_eq!(
            policy.new_start_offset(&closed_segments_aged(&ages), 450, NO_DELETE_LIMIT),
            Some(20)
        );
        assert_eq!(
            policy.new_start_offset(&closed_segments_aged(&ages), 349, NO_DELETE_LIMIT),
            None
        );
        assert_eq!(policy.new_start_offset(&closed_segments_aged(&ages), 450, 9), None);
    }
}
