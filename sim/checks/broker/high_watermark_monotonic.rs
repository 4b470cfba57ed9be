//! The range of a partition that is visible to consumers never shrinks. The high watermark that a
//! leader exposes to consumers only grows. A later leader exposes no high watermark until it has
//! reached the highest one of all earlier epochs, even across restarts. A deposed leader that is
//! unaware of its successor may keep exposing a lower one in its old epoch, but never more than the
//! successor's first.
//!
//! This holds because every in-sync replica has all records below the high watermark, and the next
//! leader, which is one of them, waits until its high watermark reaches the log end offset at its
//! election. The check starts over after a leader that may have lost committed records (unclean, or
//! with a corrupted disk). Not checked: the high watermarks of followers. Source: KIP-207. In the
//! report `chronik_releases`, the high watermark is stored where a single crash loses it.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::partition::{Places, Since, at, begins_anew};
use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "the high watermark that consumers see never decreases, even across leader changes and \
     restarts",
    plain::<HighWatermarkMonotonic>,
);

/// The lowest and highest high watermark exposed in an epoch, and the host that exposed the
/// highest.
#[derive(Clone, Copy)]
struct Shown {
    least: i64,
    most: i64,
    host: usize,
}

#[derive(Default)]
struct Watermarks {
    since: Since,
    epochs: BTreeMap<i32, Shown>,
}

impl Watermarks {
    fn anew(&mut self, epoch: i32) {
        self.since.anew(epoch);
        let since = self.since;
        self.epochs.retain(|epoch, _| since.counts(*epoch));
    }

    /// Checks a high watermark `end` that a leader exposes. Within an epoch it may decrease only if
    /// `is_response`, because fetch responses can be reordered but watermark updates cannot.
    fn shows(&mut self, host: usize, epoch: i32, end: i64, answers: bool) -> Result<(), String> {
        if !self.since.counts(epoch) {
            return Ok(());
        }
        let who = |shown: &Shown, epoch: i32| format!("{} in epoch {epoch}", node(shown.host));
        if let Some((before, shown)) = self.epochs.range(..epoch).next_back()
            && shown.most > end
        {
            return Err(format!("{} had already exposed {}", who(shown, *before), shown.most));
        }
        if let Some((after, shown)) = self.epochs.range(epoch + 1..).next()
            && shown.least < end
        {
            return Err(format!(
                "its successor {} started with only {}",
                who(shown, *after),
                shown.least
            ));
        }
        let new = Shown { least: end, most: end, host };
        let shown = self.epochs.entry(epoch).or_insert(new);
        if !answers && end < shown.most {
            return Err(format!("it had already exposed {}", shown.most));
        }
        shown.least = shown.least.min(end);
        if end > shown.most {
            *shown = Shown { least: shown.least, ..new };
        }
        Ok(())
    }
}

#[derive(Default)]
struct HighWatermarkMonotonic {
    places: Places<Watermarks>,
}

impl HighWatermarkMonotonic {
    fn judge(&mut self, host: usize, event: &BrokerEvent) -> Result<(), Finding> {
        let (place, epoch, end, answers) = match event {
            BrokerEvent::Watermark { place, epoch, end, leads: true } => {
                (place, *epoch, *end, false)
            }
            BrokerEvent::Served { place, epoch, watermark, to: -1, .. } => {
                (place, *epoch, *watermark, true)
            }
            _ => return Ok(()),
        };
        at(&mut self.places, place).shows(host, epoch, end, answers).map_err(|why| {
            let text = format!(
                "{} exposed an out-of-order high watermark for {place}: {end} in epoch {epoch}; \
                 {why}",
                node(host)
            );
            Finding::at(host, text)
        })
    }
}

impl Check for HighWatermarkMonotonic {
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
    use crate::broker::in_sync::tests::{served, shows};

    fn judge(facts: &[(usize, BrokerEvent)]) -> Result<(), String> {
        let mut check = HighWatermarkMonotonic::default();
        let judged = facts.iter().try_for_each(|(host, event)| check.judge(*host, event));
        judged.map_err(|finding| finding.text)
    }

    #[test]
    fn watermarks_ordered_by_epoch_pass() {
        let facts = [
            (0, shows(1, 10)),
            (0, served(1, 4, 10)),
            (1, shows(2, 12)),
            (0, shows(1, 12)),
            (0, served(1, 4, 11)),
            (2, shows(5, 12)),
            (2, served(5, 4, 12)),
        ];
        judge(&facts).unwrap();
    }

    #[test]
    fn decreasing_watermark_is_a_violation() {
        let own = judge(&[(0, shows(1, 10)), (0, shows(1, 9))]).unwrap_err();
        assert_eq!(
            own,
            "n1 exposed an out-of-order high watermark for t-0: 9 in epoch 1; it had already \
             exposed 10"
        );
        let next = judge(&[(0, shows(1, 10)), (1, shows(3, 9))]).unwrap_err();
        assert_eq!(
            next,
            "n2 exposed an out-of-order high watermark for t-0: 9 in epoch 3; n1 in epoch 1 had \
             already exposed 10"
        );
        assert!(judge(&[(0, shows(1, 10)), (1, served(3, 2, 9))]).is_err());
    }

    #[test]
    fn old_leader_passing_successors_first_watermark_is_a_violation() {
        let old = judge(&[(0, shows(1, 10)), (1, shows(3, 10)), (0, shows(1, 11))]).unwrap_err();
        assert_eq!(
            old,
            "n1 exposed an out-of-order high watermark for t-0: 11 in epoch 1; its successor n2 \
             in epoch 3 started with only 10"
        );
    }

    #[test]
    fn check_starts_over_after_history_reset() {
        let mut marks = Watermarks::default();
        marks.shows(0, 1, 10, false).unwrap();
        marks.anew(2);
        marks.shows(1, 2, 3, false).unwrap();
        marks.shows(0, 1, 20, false).expect("epochs before the reset are ignored");
        assert!(marks.shows(2, 3, 2, false).is_err());
    }
}
