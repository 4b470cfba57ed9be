//! Below the high watermark, all replicas of a partition hold the same batches with the same epochs
//! and checksums. Any leader or follower that reaches a high watermark has the same log below it as
//! the first replica that reached it. Also, a replica never truncates records that were exposed in
//! the current or an earlier epoch: replicas truncate only where they diverge from the leader, and
//! no later leader diverges from exposed records.
//!
//! Each log is modelled as a hash chain, so one comparison shows whether two logs are equal up to
//! an offset. The point of divergence is searched for only after a mismatch. The check uses the
//! appends and truncations that brokers report; readers detect corruption on disk. After a leader
//! that may have lost committed records, the chain starts over at the next high watermark. A log
//! that restarts at its leader's log start offset is assumed to have had the deleted records. Not
//! checked: tails lost in a power loss, which were never guaranteed. Source: log matching in
//! KIP-101 and KIP-279, and the data loss that they describe for truncation to the high watermark.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::partition::{
    FirstCheckedEpoch, PerPartition, detect_history_reset, get_or_default,
};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "below the high watermark all replicas hold the same batches, and no replica truncates them",
    make_without_argument::<ReplicasEqualBelowHighWatermark>,
);

/// A batch in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LoggedBatch {
    first_offset: i64,
    last_offset: i64,
    epoch: i32,
    crc: u32,
    /// The hash of this batch and all before it.
    chain_hash: u64,
}

/// A log, or its committed prefix, as a hash chain.
#[derive(Clone, Debug, Default)]
struct BatchHashChain(Vec<LoggedBatch>);

impl BatchHashChain {
    fn append(&mut self, epoch: i32, first_offset: i64, last_offset: i64, crc: u32) {
        let mut chain = self.0.last().map_or(0xcbf2_9ce4_8422_2325, |batch| batch.chain_hash);
        for number in [first_offset as u64, last_offset as u64, epoch as u64, u64::from(crc)] {
            chain = (chain.rotate_left(23) ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        }
        self.0.push(LoggedBatch { first_offset, last_offset, epoch, crc, chain_hash: chain });
    }

    /// Counts the batches that end before offset `end`.
    fn count_batches_before(&self, end: i64) -> usize {
        self.0.partition_point(|batch| batch.last_offset < end)
    }

    fn truncate(&mut self, end: i64) {
        self.0.truncate(self.count_batches_before(end));
    }

    /// Returns the offset after the last batch.
    fn end_offset(&self) -> i64 {
        self.0.last().map_or(0, |batch| batch.last_offset + 1)
    }

    /// Returns the hash of the first `batches` batches.
    fn prefix_hash(&self, batches: usize) -> Option<u64> {
        batches.checked_sub(1).and_then(|last| self.0.get(last)).map(|batch| batch.chain_hash)
    }
}

#[derive(Default)]
struct ReplicaLogs {
    first_checked_epoch: FirstCheckedEpoch,
    by_host: BTreeMap<usize, BatchHashChain>,
    /// The committed prefix of the log.
    committed_prefix: BatchHashChain,
    /// The first host that exposed the end of `committed_prefix`.
    first_exposing_host: usize,
    /// The highest high watermark of each epoch.
    watermark_by_epoch: BTreeMap<i32, i64>,
}

impl ReplicaLogs {
    fn forget_epochs_before(&mut self, epoch: i32) {
        self.first_checked_epoch.raise(epoch);
        self.committed_prefix = BatchHashChain::default();
        self.watermark_by_epoch.clear();
    }

    /// Checks a broker's log when its high watermark reaches `end`, and extends the committed
    /// prefix.
    fn on_watermark(&mut self, host: usize, epoch: i32, end: i64) -> Result<(), String> {
        if !self.first_checked_epoch.is_checked(epoch) {
            return Ok(());
        }
        let watermark = self.watermark_by_epoch.entry(epoch).or_default();
        *watermark = (*watermark).max(end);
        let log = self.by_host.entry(host).or_default();
        let own = log.count_batches_before(end);
        let committed = self.committed_prefix.count_batches_before(end);
        let common = own.min(committed);
        if log.prefix_hash(common) != self.committed_prefix.prefix_hash(common) {
            let pairs = log.0.iter().zip(&self.committed_prefix.0);
            let (own, committed) = pairs
                .clone()
                .find(|(a, b)| a.chain_hash != b.chain_hash)
                .expect("the hashes differ, so some batch differs");
            let show = |b: &LoggedBatch| {
                format!("{}..={} of epoch {}", b.first_offset, b.last_offset, b.epoch)
            };
            return Err(format!(
                "its log has {} where {} exposed {}{}",
                show(own),
                node_name(self.first_exposing_host),
                show(committed),
                if own.crc == committed.crc { "" } else { ", with a different checksum" }
            ));
        }
        if own < committed {
            return Err(format!(
                "its log lacks offset {}, which {} exposed",
                self.committed_prefix.0[own].first_offset,
                node_name(self.first_exposing_host)
            ));
        }
        if own > self.committed_prefix.0.len() {
            self.committed_prefix.0.extend_from_slice(&log.0[committed..own]);
            self.first_exposing_host = host;
        }
        Ok(())
    }

    /// Handles a broker deleting the records before `start`, which may be beyond its log end.
    fn on_log_start(&mut self, host: usize, start: i64) {
        if self.by_host.get(&host).is_some_and(|log| log.end_offset() > start) {
            return;
        }
        let others = self.by_host.iter().filter(|(other, _)| **other != host).map(|(_, log)| log);
        let known = [&self.committed_prefix]
            .into_iter()
            .chain(others)
            .find(|log| log.end_offset() >= start);
        let mut log = known.cloned().unwrap_or_default();
        log.truncate(start);
        self.by_host.insert(host, log);
    }

    /// Truncates a broker's log to `end` in `epoch`. Fails if that removes a committed batch.
    fn on_truncate(&mut self, host: usize, epoch: i32, end: i64) -> Result<(), String> {
        let watermark =
            self.watermark_by_epoch.range(..=epoch).map(|(_, end)| *end).max().unwrap_or(0);
        let log = self.by_host.entry(host).or_default();
        let kept = log.count_batches_before(end);
        let common = log.0.len().min(self.committed_prefix.count_batches_before(watermark));
        // If the first removed batch matches the committed prefix, it was committed.
        let removes_committed = kept < common
            && log.prefix_hash(kept + 1) == self.committed_prefix.prefix_hash(kept + 1);
        log.truncate(end);
        match removes_committed {
            true => Err(format!(
                "offset {} was below the high watermark that {} exposed",
                self.committed_prefix.0[kept].first_offset,
                node_name(self.first_exposing_host)
            )),
            false => Ok(()),
        }
    }

    fn on_broker_event(&mut self, host: usize, event: &BrokerEvent) -> Result<(), String> {
        match event {
            BrokerEvent::LogOpened { start, end, .. } => {
                self.by_host.entry(host).or_default().truncate(*end);
                if *start > 0 {
                    // The broker may have died before it could emit `LogStarts`.
                    self.on_log_start(host, *start);
                }
                Ok(())
            }
            BrokerEvent::LogStarts { start, .. } => {
                self.on_log_start(host, *start);
                Ok(())
            }
            BrokerEvent::Appended { epoch, first, last, crc, .. } => {
                self.by_host.entry(host).or_default().append(*epoch, *first, *last, *crc);
                Ok(())
            }
            BrokerEvent::Truncated { end, epoch, .. } => {
                let result = self.on_truncate(host, *epoch, *end);
                let text = |why| {
                    format!("truncated committed records from offset {end} in epoch {epoch}; {why}")
                };
                result.map_err(text)
            }
            BrokerEvent::Watermark { epoch, end, .. } => {
                let result = self.on_watermark(host, *epoch, *end);
                result.map_err(|why| {
                    format!("differs from the committed log below high watermark {end}; {why}")
                })
            }
            _ => Ok(()),
        }
    }
}

#[derive(Default)]
struct ReplicasEqualBelowHighWatermark {
    partitions: PerPartition<ReplicaLogs>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl ReplicasEqualBelowHighWatermark {
    fn check_event(&mut self, host: usize, event: &BrokerEvent) -> Result<(), Finding> {
        let (BrokerEvent::LogOpened { place, .. }
        | BrokerEvent::Appended { place, .. }
        | BrokerEvent::LogStarts { place, .. }
        | BrokerEvent::Truncated { place, .. }
        | BrokerEvent::Watermark { place, .. }) = event
        else {
            return Ok(());
        };
        let result = get_or_default(&mut self.partitions, place).on_broker_event(host, event);
        self.compared_count += u64::from(matches!(event, BrokerEvent::Watermark { end: 1.., .. }));
        result.map_err(|why| {
            let is_truncation = matches!(event, BrokerEvent::Truncated { .. });
            self.broken_rule =
                if is_truncation { "truncated_committed" } else { "different_batches" };
            Finding::on_host(host, format!("{place}: {} {why}", node_name(host)))
        })
    }
}

impl Check for ReplicasEqualBelowHighWatermark {
    hears!(BrokerEvent);
    compares!(|check| check.compared_count);
    violation_code!(|check| check.broken_rule);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if let Some((partition_id, epoch)) = detect_history_reset(observed, view) {
            get_or_default(&mut self.partitions, partition_id).forget_epochs_before(epoch);
        }
        observed.get().map_or(Ok(()), |event| self.check_event(observed.host, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::{
        appended_event, log_opened_event, log_start_moved_event, log_truncated_event,
        watermark_event,
    };

    fn run_check_on_events(events: &[(usize, BrokerEvent)]) -> Result<(), String> {
        let mut check = ReplicasEqualBelowHighWatermark::default();
        let result = events.iter().try_for_each(|(host, event)| check.check_event(*host, event));
        result.map_err(|finding| finding.text)
    }

    /// n1 and n2 hold offsets 0..=4 of epoch 1 and have exposed them. n1 also holds 5..=9.
    fn setup_events() -> Vec<(usize, BrokerEvent)> {
        vec![
            (0, appended_event(1, 0, 4, 7)),
            (1, appended_event(1, 0, 4, 7)),
            (0, watermark_event(1, 5)),
            (1, watermark_event(1, 5)),
            (0, appended_event(1, 5, 9, 8)),
        ]
    }

    fn run_check_after_setup(events: &[(usize, BrokerEvent)]) -> Result<(), String> {
        run_check_on_events(&[setup_events(), events.to_vec()].concat())
    }

    #[test]
    fn uncommitted_tails_may_differ_and_be_truncated() {
        run_check_after_setup(&[
            (1, appended_event(2, 5, 6, 9)),
            (1, watermark_event(2, 7)),
            (0, log_truncated_event(5, 2)),
            (0, appended_event(2, 5, 6, 9)),
            (0, watermark_event(2, 7)),
            (2, appended_event(1, 0, 4, 7)),
            (2, watermark_event(2, 3)),
            (2, watermark_event(2, 5)),
        ])
        .unwrap();
    }

    #[test]
    fn log_restarted_at_start_offset_inherits_deleted_prefix() {
        let late = |crc| {
            run_check_after_setup(&[
                (0, watermark_event(1, 10)),
                (2, log_start_moved_event(5)),
                (2, appended_event(1, 5, 9, crc)),
                (2, watermark_event(1, 10)),
            ])
        };
        late(8).unwrap();
        assert!(late(9).unwrap_err().contains("a different checksum"));
        run_check_after_setup(&[
            (1, log_start_moved_event(3)),
            (0, watermark_event(1, 10)),
            (1, appended_event(1, 5, 9, 8)),
            (1, watermark_event(1, 10)),
        ])
        .expect("a replica that deletes a prefix keeps the rest of its log");
    }

    #[test]
    fn untruncated_divergent_tail_is_a_violation() {
        let events = [
            (1, appended_event(2, 5, 9, 9)),
            (1, watermark_event(2, 10)),
            (0, watermark_event(2, 10)),
        ];
        assert_eq!(
            run_check_after_setup(&events).unwrap_err(),
            "t-0: n1 differs from the committed log below high watermark 10; its log has 5..=9 \
             of epoch 1 where n2 exposed 5..=9 of epoch 2, with a different checksum"
        );
        let early = [
            (2, appended_event(1, 0, 3, 7)),
            (2, appended_event(1, 4, 4, 7)),
            (2, watermark_event(1, 5)),
        ];
        assert!(
            run_check_after_setup(&early).unwrap_err().contains("0..=3 of epoch 1"),
            "the batch boundaries differ"
        );
    }

    #[test]
    fn watermark_beyond_log_end_is_a_violation() {
        let text = run_check_after_setup(&[(2, watermark_event(1, 5))]).unwrap_err();
        assert_eq!(
            text,
            "t-0: n3 differs from the committed log below high watermark 5; its log lacks offset \
             0, which n2 exposed"
                .replace("n2", "n1")
        );
    }

    #[test]
    fn exposed_records_must_not_be_truncated() {
        let text = run_check_after_setup(&[(1, log_truncated_event(0, 1))]).unwrap_err();
        assert_eq!(
            text,
            "t-0: n2 truncated committed records from offset 0 in epoch 1; offset 0 was below \
             the high watermark that n1 exposed"
        );
        run_check_after_setup(&[(0, log_truncated_event(5, 2))])
            .expect("the tail was never exposed");
        run_check_after_setup(&[(0, watermark_event(3, 10)), (0, log_truncated_event(5, 2))])
            .expect("the tail was exposed only in a later epoch");
        run_check_after_setup(&[(0, watermark_event(3, 10)), (0, log_truncated_event(5, 4))])
            .expect_err("the tail was exposed in an earlier epoch");
        run_check_after_setup(&[
            (1, log_opened_event(0)),
            (1, appended_event(1, 0, 4, 7)),
            (1, watermark_event(1, 5)),
        ])
        .expect("the records were lost, not truncated");
    }

    #[test]
    fn chain_starts_over_after_history_reset() {
        let mut logs = ReplicaLogs::default();
        for (host, event) in setup_events() {
            logs.on_broker_event(host, &event).unwrap();
        }
        logs.forget_epochs_before(3);
        logs.on_broker_event(0, &log_truncated_event(0, 3)).unwrap();
        logs.on_broker_event(1, &watermark_event(1, 5))
            .expect("epochs before the reset are ignored");
        logs.on_broker_event(2, &appended_event(3, 0, 1, 9)).unwrap();
        logs.on_broker_event(2, &watermark_event(3, 2)).unwrap();
        assert!(logs.on_broker_event(1, &watermark_event(3, 2)).is_err());
    }
}
