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
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::partition::{Places, Since, at, begins_anew};
use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "below the high watermark all replicas hold the same batches, and no replica truncates them",
    plain::<ReplicasEqualBelowHighWatermark>,
);

/// A batch in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Batch {
    first: i64,
    last: i64,
    epoch: i32,
    crc: u32,
    /// The hash of this batch and all before it.
    chain: u64,
}

/// A log, or its committed prefix, as a hash chain.
#[derive(Clone, Debug, Default)]
struct Chain(Vec<Batch>);

impl Chain {
    fn append(&mut self, epoch: i32, first: i64, last: i64, crc: u32) {
        let mut chain = self.0.last().map_or(0xcbf2_9ce4_8422_2325, |batch| batch.chain);
        for number in [first as u64, last as u64, epoch as u64, u64::from(crc)] {
            chain = (chain.rotate_left(23) ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        }
        self.0.push(Batch { first, last, epoch, crc, chain });
    }

    /// Counts the batches that end before offset `end`.
    fn before(&self, end: i64) -> usize {
        self.0.partition_point(|batch| batch.last < end)
    }

    fn cut(&mut self, end: i64) {
        self.0.truncate(self.before(end));
    }

    /// Returns the offset after the last batch.
    fn end(&self) -> i64 {
        self.0.last().map_or(0, |batch| batch.last + 1)
    }

    /// Returns the hash of the first `batches` batches.
    fn at(&self, batches: usize) -> Option<u64> {
        batches.checked_sub(1).and_then(|last| self.0.get(last)).map(|batch| batch.chain)
    }
}

#[derive(Default)]
struct Logs {
    since: Since,
    hosts: BTreeMap<usize, Chain>,
    /// The committed prefix of the log. `exposed_by` is the first host that exposed its end.
    committed: Chain,
    shown_by: usize,
    /// The highest high watermark of each epoch.
    shown: BTreeMap<i32, i64>,
}

impl Logs {
    fn anew(&mut self, epoch: i32) {
        self.since.anew(epoch);
        self.committed = Chain::default();
        self.shown.clear();
    }

    /// Checks a broker's log when its high watermark reaches `end`, and extends the committed
    /// prefix.
    fn shows(&mut self, host: usize, epoch: i32, end: i64) -> Result<(), String> {
        if !self.since.counts(epoch) {
            return Ok(());
        }
        let shown = self.shown.entry(epoch).or_default();
        *shown = (*shown).max(end);
        let log = self.hosts.entry(host).or_default();
        let own = log.before(end);
        let known = self.committed.before(end);
        let both = own.min(known);
        if log.at(both) != self.committed.at(both) {
            let pairs = log.0.iter().zip(&self.committed.0);
            let (own, known) = pairs
                .clone()
                .find(|(a, b)| a.chain != b.chain)
                .expect("the hashes differ, so some batch differs");
            let show = |b: &Batch| format!("{}..={} of epoch {}", b.first, b.last, b.epoch);
            return Err(format!(
                "its log has {} where {} exposed {}{}",
                show(own),
                node(self.shown_by),
                show(known),
                if own.crc == known.crc { "" } else { ", with a different checksum" }
            ));
        }
        if own < known {
            return Err(format!(
                "its log lacks offset {}, which {} exposed",
                self.committed.0[own].first,
                node(self.shown_by)
            ));
        }
        if own > self.committed.0.len() {
            self.committed.0.extend_from_slice(&log.0[known..own]);
            self.shown_by = host;
        }
        Ok(())
    }

    /// Handles a broker deleting the records before `start`, which may be beyond its log end.
    fn deletes(&mut self, host: usize, start: i64) {
        if self.hosts.get(&host).is_some_and(|log| log.end() > start) {
            return;
        }
        let others = self.hosts.iter().filter(|(other, _)| **other != host).map(|(_, log)| log);
        let known = [&self.committed].into_iter().chain(others).find(|log| log.end() >= start);
        let mut log = known.cloned().unwrap_or_default();
        log.cut(start);
        self.hosts.insert(host, log);
    }

    /// Truncates a broker's log to `end` in `epoch`. Fails if that removes a committed batch.
    fn cuts(&mut self, host: usize, epoch: i32, end: i64) -> Result<(), String> {
        let shown = self.shown.range(..=epoch).map(|(_, end)| *end).max().unwrap_or(0);
        let log = self.hosts.entry(host).or_default();
        let keeps = log.before(end);
        let both = log.0.len().min(self.committed.before(shown));
        // If the first removed batch matches the committed prefix, it was committed.
        let equal = keeps < both && log.at(keeps + 1) == self.committed.at(keeps + 1);
        log.cut(end);
        match equal {
            true => Err(format!(
                "offset {} was below the high watermark that {} exposed",
                self.committed.0[keeps].first,
                node(self.shown_by)
            )),
            false => Ok(()),
        }
    }

    fn hears(&mut self, host: usize, event: &BrokerEvent) -> Result<(), String> {
        match event {
            BrokerEvent::LogOpened { start, end, .. } => {
                self.hosts.entry(host).or_default().cut(*end);
                if *start > 0 {
                    // The broker may have died before it could emit `LogStarts`.
                    self.deletes(host, *start);
                }
                Ok(())
            }
            BrokerEvent::LogStarts { start, .. } => {
                self.deletes(host, *start);
                Ok(())
            }
            BrokerEvent::Appended { epoch, first, last, crc, .. } => {
                self.hosts.entry(host).or_default().append(*epoch, *first, *last, *crc);
                Ok(())
            }
            BrokerEvent::Truncated { end, epoch, .. } => {
                let judged = self.cuts(host, *epoch, *end);
                let text = |why| {
                    format!("truncated committed records from offset {end} in epoch {epoch}; {why}")
                };
                judged.map_err(text)
            }
            BrokerEvent::Watermark { epoch, end, .. } => {
                let judged = self.shows(host, *epoch, *end);
                judged.map_err(|why| {
                    format!("differs from the committed log below high watermark {end}; {why}")
                })
            }
            _ => Ok(()),
        }
    }
}

#[derive(Default)]
struct ReplicasEqualBelowHighWatermark {
    places: Places<Logs>,
}

impl ReplicasEqualBelowHighWatermark {
    fn judge(&mut self, host: usize, event: &BrokerEvent) -> Result<(), Finding> {
        let (BrokerEvent::LogOpened { place, .. }
        | BrokerEvent::Appended { place, .. }
        | BrokerEvent::LogStarts { place, .. }
        | BrokerEvent::Truncated { place, .. }
        | BrokerEvent::Watermark { place, .. }) = event
        else {
            return Ok(());
        };
        let judged = at(&mut self.places, place).hears(host, event);
        judged.map_err(|why| Finding::at(host, format!("{place}: {} {why}", node(host))))
    }
}

impl Check for ReplicasEqualBelowHighWatermark {
    hears!(BrokerEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        if let Some((place, epoch)) = begins_anew(fact, view) {
            at(&mut self.places, place).anew(epoch);
        }
        fact.get().map_or(Ok(()), |event| self.judge(fact.host, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::{appended, cut, opened, shows, starts};

    fn judge(facts: &[(usize, BrokerEvent)]) -> Result<(), String> {
        let mut check = ReplicasEqualBelowHighWatermark::default();
        let judged = facts.iter().try_for_each(|(host, event)| check.judge(*host, event));
        judged.map_err(|finding| finding.text)
    }

    /// n1 and n2 hold offsets 0..=4 of epoch 1 and have exposed them. n1 also holds 5..=9.
    fn cluster() -> Vec<(usize, BrokerEvent)> {
        vec![
            (0, appended(1, 0, 4, 7)),
            (1, appended(1, 0, 4, 7)),
            (0, shows(1, 5)),
            (1, shows(1, 5)),
            (0, appended(1, 5, 9, 8)),
        ]
    }

    fn then(facts: &[(usize, BrokerEvent)]) -> Result<(), String> {
        judge(&[cluster(), facts.to_vec()].concat())
    }

    #[test]
    fn uncommitted_tails_may_differ_and_be_truncated() {
        then(&[
            (1, appended(2, 5, 6, 9)),
            (1, shows(2, 7)),
            (0, cut(5, 2)),
            (0, appended(2, 5, 6, 9)),
            (0, shows(2, 7)),
            (2, appended(1, 0, 4, 7)),
            (2, shows(2, 3)),
            (2, shows(2, 5)),
        ])
        .unwrap();
    }

    #[test]
    fn log_restarted_at_start_offset_inherits_deleted_prefix() {
        let late = |crc| {
            then(&[
                (0, shows(1, 10)),
                (2, starts(5)),
                (2, appended(1, 5, 9, crc)),
                (2, shows(1, 10)),
            ])
        };
        late(8).unwrap();
        assert!(late(9).unwrap_err().contains("a different checksum"));
        then(&[(1, starts(3)), (0, shows(1, 10)), (1, appended(1, 5, 9, 8)), (1, shows(1, 10))])
            .expect("a replica that deletes a prefix keeps the rest of its log");
    }

    #[test]
    fn untruncated_divergent_tail_is_a_violation() {
        let facts = [(1, appended(2, 5, 9, 9)), (1, shows(2, 10)), (0, shows(2, 10))];
        assert_eq!(
            then(&facts).unwrap_err(),
            "t-0: n1 differs from the committed log below high watermark 10; its log has 5..=9 \
             of epoch 1 where n2 exposed 5..=9 of epoch 2, with a different checksum"
        );
        let early = [(2, appended(1, 0, 3, 7)), (2, appended(1, 4, 4, 7)), (2, shows(1, 5))];
        assert!(
            then(&early).unwrap_err().contains("0..=3 of epoch 1"),
            "the batch boundaries differ"
        );
    }

    #[test]
    fn watermark_beyond_log_end_is_a_violation() {
        let text = then(&[(2, shows(1, 5))]).unwrap_err();
        assert_eq!(
            text,
            "t-0: n3 differs from the committed log below high watermark 5; its log lacks offset \
             0, which n2 exposed"
                .replace("n2", "n1")
        );
    }

    #[test]
    fn exposed_records_must_not_be_truncated() {
        let text = then(&[(1, cut(0, 1))]).unwrap_err();
        assert_eq!(
            text,
            "t-0: n2 truncated committed records from offset 0 in epoch 1; offset 0 was below \
             the high watermark that n1 exposed"
        );
        then(&[(0, cut(5, 2))]).expect("the tail was never exposed");
        then(&[(0, shows(3, 10)), (0, cut(5, 2))])
            .expect("the tail was exposed only in a later epoch");
        then(&[(0, shows(3, 10)), (0, cut(5, 4))])
            .expect_err("the tail was exposed in an earlier epoch");
        then(&[(1, opened(0)), (1, appended(1, 0, 4, 7)), (1, shows(1, 5))])
            .expect("the records were lost, not truncated");
    }

    #[test]
    fn chain_starts_over_after_history_reset() {
        let mut logs = Logs::default();
        for (host, event) in cluster() {
            logs.hears(host, &event).unwrap();
        }
        logs.anew(3);
        logs.hears(0, &cut(0, 3)).unwrap();
        logs.hears(1, &shows(1, 5)).expect("epochs before the reset are ignored");
        logs.hears(2, &appended(3, 0, 1, 9)).unwrap();
        logs.hears(2, &shows(3, 2)).unwrap();
        assert!(logs.hears(1, &shows(3, 2)).is_err());
    }
}
