//! Below the high watermark all replicas of a partition hold the same batches, in the same epochs, byte for
//! byte as far as checksums tell: whoever comes to show records up to a watermark, leading or following, has
//! what the first that came there had. And what was shown in an epoch no replica that holds it cuts off its
//! log in that epoch or a later one: replicas cut what the leader's log contradicts, and no later leader's
//! log contradicts that.
//!
//! Each log is a chain in which every batch is hashed with all before it, so one comparison says whether two
//! logs are equal up to an offset; where they part is looked for only once they do. What counts is what
//! brokers say that they appended and cut; what a disk made of it, readers find. After a leader that may
//! have lost what was committed the chain begins anew with the next watermark. A log that begins anew behind
//! what its leader has deleted is taken to have had that. Left out: tails that a power loss took, for they
//! were not promised. Source: the log matching of KIP-101 and KIP-279, and the lost records of cutting to
//! the watermark that they describe.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::partition::{Places, Since, at, begins_anew};
use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "below the high watermark all replicas hold the same batches, and none cuts them off",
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

/// A log, or as much of it as is committed.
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

    /// How many batches end before that offset.
    fn before(&self, end: i64) -> usize {
        self.0.partition_point(|batch| batch.last < end)
    }

    fn cut(&mut self, end: i64) {
        self.0.truncate(self.before(end));
    }

    /// The offset behind the last batch.
    fn end(&self) -> i64 {
        self.0.last().map_or(0, |batch| batch.last + 1)
    }

    /// The hash of so many batches.
    fn at(&self, batches: usize) -> Option<u64> {
        batches.checked_sub(1).and_then(|last| self.0.get(last)).map(|batch| batch.chain)
    }
}

#[derive(Default)]
struct Logs {
    since: Since,
    hosts: BTreeMap<usize, Chain>,
    /// What is committed, and who showed its end first.
    committed: Chain,
    shown_by: usize,
    /// How far anything was shown in each epoch.
    shown: BTreeMap<i32, i64>,
}

impl Logs {
    fn anew(&mut self, epoch: i32) {
        self.since.anew(epoch);
        self.committed = Chain::default();
        self.shown.clear();
    }

    /// A broker shows what is before `end`.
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
            let (own, known) = pairs.clone().find(|(a, b)| a.chain != b.chain).expect("they part");
            let show = |b: &Batch| format!("{}..={} of epoch {}", b.first, b.last, b.epoch);
            return Err(format!(
                "its log has {} where {} has shown {}{}",
                show(own),
                node(self.shown_by),
                show(known),
                if own.crc == known.crc { "" } else { ", another batch" }
            ));
        }
        if own < known {
            return Err(format!(
                "its log ends before {}, which {} has shown",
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

    /// A broker has deleted what lies before that offset, which may be more than it had.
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

    /// A broker cuts its log, as it found in an epoch.
    fn cuts(&mut self, host: usize, epoch: i32, end: i64) -> Result<(), String> {
        let shown = self.shown.range(..=epoch).map(|(_, end)| *end).max().unwrap_or(0);
        let log = self.hosts.entry(host).or_default();
        let keeps = log.before(end);
        let both = log.0.len().min(self.committed.before(shown));
        // If the first batch that goes is that of the others, it was committed.
        let equal = keeps < both && log.at(keeps + 1) == self.committed.at(keeps + 1);
        log.cut(end);
        match equal {
            true => Err(format!(
                "it had {} as {} has shown it",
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
                    // It may have gone down before it could say that it begins there.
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
                let text =
                    |why| format!("cuts off what is from {end} on, found in epoch {epoch}; {why}");
                judged.map_err(text)
            }
            BrokerEvent::Watermark { epoch, end, .. } => {
                let judged = self.shows(host, *epoch, *end);
                judged.map_err(|why| format!("shows what is before {end}; {why}"))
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

    /// n1 and n2 hold 0..=4 of epoch 1, n1 has shown that, and has 5..=9 besides.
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
    fn tails_may_differ_and_are_cut() {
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
    fn a_log_that_begins_anew_has_what_others_had() {
        let late = |crc| {
            then(&[
                (0, shows(1, 10)),
                (2, starts(5)),
                (2, appended(1, 5, 9, crc)),
                (2, shows(1, 10)),
            ])
        };
        late(8).unwrap();
        assert!(late(9).unwrap_err().contains("another batch"));
        then(&[(1, starts(3)), (0, shows(1, 10)), (1, appended(1, 5, 9, 8)), (1, shows(1, 10))])
            .expect("who deletes what it has goes on with the rest");
    }

    #[test]
    fn a_tail_that_was_kept_is_found() {
        let facts = [(1, appended(2, 5, 9, 9)), (1, shows(2, 10)), (0, shows(2, 10))];
        assert_eq!(
            then(&facts).unwrap_err(),
            "t-0: n1 shows what is before 10; its log has 5..=9 of epoch 1 where n2 has shown \
             5..=9 of epoch 2, another batch"
        );
        let early = [(2, appended(1, 0, 3, 7)), (2, appended(1, 4, 4, 7)), (2, shows(1, 5))];
        assert!(then(&early).unwrap_err().contains("0..=3 of epoch 1"), "cut otherwise");
    }

    #[test]
    fn a_watermark_beyond_the_log_is_found() {
        let text = then(&[(2, shows(1, 5))]).unwrap_err();
        assert_eq!(
            text,
            "t-0: n3 shows what is before 5; its log ends before 0, which n2 has shown"
                .replace("n2", "n1")
        );
    }

    #[test]
    fn what_was_shown_is_not_cut_off() {
        let text = then(&[(1, cut(0, 1))]).unwrap_err();
        assert_eq!(
            text,
            "t-0: n2 cuts off what is from 0 on, found in epoch 1; it had 0 as n1 has shown it"
        );
        then(&[(0, cut(5, 2))]).expect("that was not shown");
        then(&[(0, shows(3, 10)), (0, cut(5, 2))]).expect("that was shown later than it leads");
        then(&[(0, shows(3, 10)), (0, cut(5, 4))]).expect_err("and that was not");
        then(&[(1, opened(0)), (1, appended(1, 0, 4, 7)), (1, shows(1, 5))]).expect("it lost it");
    }

    #[test]
    fn after_a_leader_that_lost_something_the_chain_begins_anew() {
        let mut logs = Logs::default();
        for (host, event) in cluster() {
            logs.hears(host, &event).unwrap();
        }
        logs.anew(3);
        logs.hears(0, &cut(0, 3)).unwrap();
        logs.hears(1, &shows(1, 5)).expect("an epoch that counts no more");
        logs.hears(2, &appended(3, 0, 1, 9)).unwrap();
        logs.hears(2, &shows(3, 2)).unwrap();
        assert!(logs.hears(1, &shows(3, 2)).is_err());
    }
}
