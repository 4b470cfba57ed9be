//! Log retention. One task periodically finds segments that exceed the age or size limit and
//! advances the log start offset past them. It starts when the first log gets a policy that deletes
//! data. Leaders delete only up to their high watermark. Followers get the log start offset from
//! their leader.
//!
//! A segment's age is this broker's accumulated uptime since it first saw the segment closed or,
//! for the active segment, at its current length. While a log waits for disk space, the check runs
//! every second.
//!
//! The wall clock and record timestamps are not used, so a clock step or a client with a wrong clock
//! deletes nothing. Ages are saved to disk at each check, for the next restart. A corrupt or
//! missing age restarts at zero, so records are kept longer. Kafka instead compares the largest
//! record timestamp with the wall clock, and therefore rejects future timestamps (KIP-937).

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use host::{Disk, IoClass, Mutex, OpenMode};

use crate::log::ClosedSegment;
use crate::place::PartitionId;
use crate::replica::{Replica, ReplicaContext};

/// The file that stores the segment ages.
const SEGMENT_AGES_FILE: &str = "log/ages";
const SEGMENT_AGES_TEMP_FILE: &str = "log/ages.begun";

/// The interval between checks while a log, here or on a follower, may be waiting for disk space.
const DISK_FULL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The set of logs whose retention policy may delete segments.
pub(crate) struct RetentionWatchList {
    check_interval: Duration,
    /// The replicas to check. `None` until the first is registered and the retention task starts.
    replicas: Mutex<Option<Vec<Weak<Replica>>>>,
}

impl RetentionWatchList {
    /// Creates an empty set. Logs that are added later are checked at the given interval.
    pub(crate) fn with_check_interval(every: Duration) -> RetentionWatchList {
        RetentionWatchList { check_interval: every, replicas: Mutex::default() }
    }

    /// Registers a replica's log for retention checks. The first call starts the retention task.
    pub(crate) fn watch(context: &Arc<ReplicaContext>, replica: &Weak<Replica>) {
        let mut watched = context.retention_watch_list.replicas.lock();
        let is_first = watched.is_none();
        let watched = watched.get_or_insert_default();
        if !watched.iter().any(|known| known.ptr_eq(replica)) {
            watched.push(replica.clone());
        }
        if is_first {
            drop(context.thread.spawn("retention", enforce_retention(context.clone())));
        }
    }

    fn undropped_replicas(&self) -> Vec<Arc<Replica>> {
        let mut watched = self.replicas.lock();
        let Some(watched) = &mut *watched else { return Vec::new() };
        watched.retain(|replica| replica.strong_count() > 0);
        watched.iter().filter_map(Weak::upgrade).collect()
    }
}

/// Whether this broker leads the partition and too few followers keep up. Their disks may be full,
/// and they delete only what their leader has deleted.
fn leads_without_min_isr(replica: &Replica) -> bool {
    replica.with_partition(|partition| partition.is_leader() && !partition.has_min_isr())
}

async fn enforce_retention(context: Arc<ReplicaContext>) {
    let clock = context.host.clock();
    let disk = context.host.disk();
    let mut ages = SegmentAges::read(&disk).await;
    let mut last_check = clock.now();
    loop {
        let due = clock.now() + context.retention_watch_list.check_interval;
        loop {
            clock.sleep_until(due.min(clock.now() + DISK_FULL_CHECK_INTERVAL)).await;
            let replicas = context.retention_watch_list.undropped_replicas();
            let may_need_space = context.control_plane.disk_reserve().has_full_log()
                || replicas.iter().any(|replica| leads_without_min_isr(replica));
            if clock.now() >= due || may_need_space {
                break;
            }
        }
        let now = clock.now();
        let elapsed = now.since(std::mem::replace(&mut last_check, now));
        let mut next = SegmentAges::default();
        for replica in context.retention_watch_list.undropped_replicas() {
            let policy = replica.log.policy();
            if !policy.has_retention_limit() {
                continue;
            }
            // Read the active segment first: if it is closed meanwhile, it is no longer the last.
            let active = replica.log.active_segment_as_closed();
            let (mut closed, bytes) = replica.log.closed_segments();
            let closed_end = closed.last().map_or(i64::MIN, |last| last.end_offset);
            closed.extend(active.filter(|active| active.base_offset >= closed_end));
            let closed = next.age_closed_segments(&ages, elapsed, &replica.partition_id, closed);
            let delete_limit = match context.rules.injected_bugs.deleted_too_early {
                true => i64::MAX,
                // A new leader may hold records that are not yet visible, so no consumer has read
                // them.
                false => replica.with_partition(|p| {
                    p.consumer_fetch_limit().map_or(-1, |end| end.min(p.high_watermark()))
                }),
            };
            let start = if leads_without_min_isr(&replica) {
                // The high watermark may be stuck inside a segment until the followers have space.
                let unlimited = policy.new_start_offset(&closed, bytes, i64::MAX);
                unlimited.map(|start| start.min(delete_limit))
            } else {
                policy.new_start_offset(&closed, bytes, delete_limit)
            };
            if let Some(start) = start {
                // If deletion fails, the next check retries it.
                let _ = replica.log.advance_start_offset(start).await;
            }
        }
        if next != ages {
            let _ = next.write(&disk).await;
            ages = next;
        }
    }
}

/// The ages of closed segments, keyed by partition and segment salt. Offsets would be ambiguous,
/// because a deleted and recreated topic reuses them for new segments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SegmentAges(BTreeMap<PartitionId, BTreeMap<u32, Duration>>);

impl SegmentAges {
    /// Records and returns the ages of a log's closed segments. Each is its age in `before` plus
    /// `elapsed`, or zero if the segment is new.
    fn age_closed_segments(
        &mut self,
        before: &SegmentAges,
        elapsed: Duration,
        partition_id: &PartitionId,
        closed: Vec<ClosedSegment>,
    ) -> Vec<(ClosedSegment, Duration)> {
        let known = before.0.get(partition_id);
        let age = |segment: &ClosedSegment| {
            known
                .and_then(|known| known.get(&segment.salt))
                .map_or(Duration::ZERO, |a| *a + elapsed)
        };
        let aged: Vec<_> = closed.into_iter().map(|segment| (segment, age(&segment))).collect();
        if !aged.is_empty() {
            let ages = aged.iter().map(|(segment, age)| (segment.salt, *age)).collect();
            self.0.insert(partition_id.clone(), ages);
        }
        aged
    }

    /// Encodes a checksum line and then one line per log: the topic, the partition, and each
    /// segment's salt and age in milliseconds.
    fn encode(&self) -> String {
        let mut lines = String::new();
        for (partition_id, ages) in &self.0 {
            lines += &format!("{} {}", partition_id.topic, partition_id.partition);
            for (salt, age) in ages {
                lines += &format!(" {salt} {}", age.as_millis());
            }
            lines.push('\n');
        }
        format!("{:08x}\n{lines}", crc32c::crc32c(lines.as_bytes()))
    }

    fn decode(text: &str) -> Option<SegmentAges> {
        let (sum, lines) = text.split_once('\n')?;
        if u32::from_str_radix(sum, 16).ok()? != crc32c::crc32c(lines.as_bytes()) {
            return None;
        }
        let mut all = BTreeMap::new();
        for line in lines.lines() {
            let mut words = line.split(' ');
            let partition_id = PartitionId::new(words.next()?, words.next()?.parse().ok()?);
            let mut ages = BTreeMap::new();
            while let Some(salt) = words.next() {
                let age = Duration::from_millis(words.next()?.parse().ok()?);
                ages.insert(salt.parse().ok()?, age);
            }
            all.insert(partition_id, ages);
        }
        Some(SegmentAges(all))
    }

    async fn read(disk: &Disk) -> SegmentAges {
        let read = async {
            let file = disk.open(SEGMENT_AGES_FILE, OpenMode::Existing).await?;
            file.read_at(0, file.len().await?).await
        };
        let bytes = read.await.map(|bytes| bytes.to_bytes()).unwrap_or_default();
        std::str::from_utf8(&bytes).ok().and_then(SegmentAges::decode).unwrap_or_default()
    }

    async fn write(&self, disk: &Disk) -> io::Result<()> {
        let class = IoClass("log");
        let file = disk.open(SEGMENT_AGES_TEMP_FILE, OpenMode::Fresh).await?;
        file.append(class, Bytes::from(self.encode()).into()).await?;
        file.sync(class).await?;
        disk.rename(SEGMENT_AGES_TEMP_FILE, SEGMENT_AGES_FILE).await?;
        disk.sync_dir().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn closed_segment(base_offset: i64) -> ClosedSegment {
        ClosedSegment {
            base_offset,
            end_offset: base_offset + 10,
            file_len: 100,
            salt: base_offset as u32,
        }
    }

    #[test]
    fn closed_segments_age_between_checks() {
        let t = PartitionId::new("t", 0);
        let u = PartitionId::new("u.v_w-x", 1);
        let mut first = SegmentAges::default();
        let segment =
            first.age_closed_segments(&SegmentAges::default(), SECOND, &t, vec![closed_segment(0)]);
        assert_eq!(segment, [(closed_segment(0), Duration::ZERO)]);
        assert_eq!(first.age_closed_segments(&SegmentAges::default(), SECOND, &u, Vec::new()), []);
        let mut second = SegmentAges::default();
        let segment = second.age_closed_segments(
            &first,
            SECOND,
            &t,
            vec![closed_segment(0), closed_segment(10)],
        );
        assert_eq!(segment, [(closed_segment(0), SECOND), (closed_segment(10), Duration::ZERO)]);
        second.age_closed_segments(&first, SECOND, &u, vec![closed_segment(7)]);
        assert_eq!(SegmentAges::decode(&second.encode()), Some(second.clone()));
        let recreated = ClosedSegment { salt: 99, ..closed_segment(0) };
        let segment =
            SegmentAges::default().age_closed_segments(&second, SECOND, &t, vec![recreated]);
        assert_eq!(
            segment,
            [(recreated, Duration::ZERO)],
            "a recreated topic's segment starts at age zero"
        );
        let mut third = SegmentAges::default();
        let segment = third.age_closed_segments(&second, SECOND / 2, &t, vec![closed_segment(10)]);
        assert_eq!(segment, [(closed_segment(10), SECOND / 2)]);
        assert_eq!(third.0.len(), 1, "deleted segments are dropped");
    }

    #[test]
    fn truncated_or_corrupt_ages_file_is_ignored() {
        let mut ages = SegmentAges::default();
        ages.age_closed_segments(
            &SegmentAges::default(),
            SECOND,
            &PartitionId::new("t", 3),
            vec![closed_segment(0), closed_segment(10)],
        );
        let text = ages.encode();
        for cut in 0..text.len() {
            assert_ne!(SegmentAges::decode(&text[..cut]), Some(ages.clone()), "{cut}");
        }
        assert_eq!(SegmentAges::decode(&text.replace(" 10 ", " 11 ")), None);
        assert_eq!(
            SegmentAges::decode(&SegmentAges::default().encode()),
            Some(SegmentAges::default())
        );
    }
}
