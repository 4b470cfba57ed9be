//! What a topic's settings say of its logs: how long closed segments stay, how many bytes there may be, and
//! how long a segment grows. Which segments go is decided here, out of what is known of them.
//!
//! The oldest goes first, and only if all of it lies before `below`, which is what every replica in sync
//! has. The segment that is written to stays, however old. Source: Kafka's `retention.ms`, `retention.bytes`
//! and `segment.bytes`; what a segment's age is, `retention` says. Left out: segments that are closed by
//! time.

use std::time::Duration;

use crate::config::Own;

/// What holds for the logs of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Policy {
    /// A closed segment goes at that age; `None`: never.
    pub(crate) retention: Option<Duration>,
    /// The oldest go while so many bytes are left without them; `None`: never.
    pub(crate) retention_bytes: Option<u64>,
    /// The longest segment.
    pub(crate) segment: u64,
}

/// A segment that is not written to any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Closed {
    /// Its first offset.
    pub(crate) base: i64,
    /// The offset behind its last record.
    pub(crate) end: i64,
    /// The length of its file.
    pub(crate) bytes: u64,
    /// What tells it from one that began at the same offset before.
    pub(crate) salt: u32,
}

impl Policy {
    /// What holds for a topic of which nothing else is said.
    pub(crate) fn of(own: &Own) -> Policy {
        Policy {
            retention: Some(own.retention).filter(|age| !age.is_zero()),
            retention_bytes: Some(own.retention_bytes.0).filter(|bytes| *bytes > 0),
            segment: own.segment.0,
        }
    }

    /// Whether anything is ever to go.
    pub(crate) fn deletes(&self) -> bool {
        self.retention.is_some() || self.retention_bytes.is_some()
    }

    /// Where a log of so many bytes is to begin, whose closed segments are these, each with its age, the
    /// oldest first; `None` if it is to stay as it is.
    pub(crate) fn begins(
        &self,
        closed: &[(Closed, Duration)],
        mut bytes: u64,
        below: i64,
    ) -> Option<i64> {
        let mut begins = None;
        for (segment, age) in closed {
            let old = self.retention.is_some_and(|most| *age >= most);
            let rest = bytes.saturating_sub(segment.bytes);
            let many = self.retention_bytes.is_some_and(|most| rest >= most);
            if segment.end > below || !(old || many) {
                break;
            }
            (begins, bytes) = (Some(segment.end), rest);
        }
        begins
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::own;

    const NEVER: i64 = i64::MAX;

    fn policy(seconds: u64, bytes: u64) -> Policy {
        let age = format!("{seconds}s");
        let bytes = format!("{bytes}B");
        Policy::of(&own(&[("retention", &age), ("retention_bytes", &bytes)]))
    }

    /// Segments of ten records and 100 bytes, of those ages in seconds.
    fn closed(ages: &[u64]) -> Vec<(Closed, Duration)> {
        let one = |(i, age): (usize, &u64)| {
            let base = 10 * i as i64;
            (Closed { base, end: base + 10, bytes: 100, salt: 0 }, Duration::from_secs(*age))
        };
        ages.iter().enumerate().map(one).collect()
    }

    #[test]
    fn by_default_everything_stays() {
        let policy = Policy::of(&Own::default());
        assert!(!policy.deletes());
        assert_eq!(policy.begins(&closed(&[u64::MAX / 2, 0]), u64::MAX, NEVER), None);
    }

    #[test]
    fn old_segments_go_in_their_order() {
        let policy = policy(60, 0);
        assert_eq!(policy.begins(&closed(&[80, 60, 59, 90]), 500, NEVER), Some(20));
        assert_eq!(policy.begins(&closed(&[10, 90]), 300, NEVER), None, "a gap is never made");
        assert_eq!(policy.begins(&closed(&[80, 60]), 300, 19), Some(10), "not all is replicated");
    }

    #[test]
    fn so_many_bytes_are_left_at_least() {
        let policy = policy(0, 250);
        let ages = [0; 4];
        assert_eq!(policy.begins(&closed(&ages), 450, NEVER), Some(20));
        assert_eq!(policy.begins(&closed(&ages), 349, NEVER), None);
        assert_eq!(policy.begins(&closed(&ages), 450, 9), None);
    }
}
