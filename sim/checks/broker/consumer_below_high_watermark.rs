//! Consumers read what every in-sync replica has made durable, and nothing else. The watermark that a
//! leader shows is at most the end of what each replica that it counts as in sync has on its disk, itself
//! included, by those replicas' own word; an answer to a consumer ends before the watermark that it names;
//! and that watermark is one that the broker had come to in that boot.
//!
//! A replica whose disk a fault had harmed is not asked, and after an unclean leader only later epochs
//! count: what older ones showed may be gone. Left out: answers to followers, which get all there is;
//! replicas that the controller has let in and the leader does not count yet (`isr_rules`). Source: the
//! high watermark of Kafka's replication design; a watermark beyond the shortest in-sync log loses records
//! that were read.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::in_sync::InSync;
use crate::broker::partition::{Places, at, begins_anew, harmed};
use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "consumers read only what every in-sync replica has made durable",
    plain::<ConsumerBelowHighWatermark>,
);

#[derive(Default)]
struct ConsumerBelowHighWatermark {
    in_sync: InSync,
    /// How far each broker came in its present boot.
    shown: Places<BTreeMap<usize, i64>>,
}

impl ConsumerBelowHighWatermark {
    fn judge(
        &mut self,
        host: usize,
        event: &BrokerEvent,
        harmed: impl Fn(usize) -> bool,
    ) -> Result<(), Finding> {
        self.in_sync.notes(host, event);
        match event {
            BrokerEvent::LogOpened { place, .. } => {
                at(&mut self.shown, place).remove(&host);
                Ok(())
            }
            BrokerEvent::Watermark { place, epoch, end, leads } => {
                let shown = at(&mut self.shown, place).entry(host).or_default();
                *shown = (*shown).max(*end);
                let lacks = if *leads {
                    self.in_sync.lacks((place, host, *epoch), *end, harmed)
                } else {
                    None
                };
                lacks.map_or(Ok(()), |(broker, durable)| {
                    Err(format!(
                        "{} shows {place} before {end}, and n{broker}, in sync, has it durable before \
                         {durable} only",
                        node(host)
                    ))
                })
            }
            BrokerEvent::Served { place, last, watermark, to: -1, .. } => {
                let shown = at(&mut self.shown, place).get(&host).copied().unwrap_or(0);
                if last >= watermark {
                    Err(format!(
                        "{} serves a consumer {place} up to {last}, and its high watermark is {watermark}",
                        node(host)
                    ))
                } else if *watermark > shown {
                    Err(format!(
                        "{} names {watermark} as the high watermark of {place}, and it came to {shown}",
                        node(host)
                    ))
                } else {
                    Ok(())
                }
            }
            _ => Ok(()),
        }
        .map_err(|text| Finding::at(host, text))
    }
}

impl Check for ConsumerBelowHighWatermark {
    hears!(BrokerEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        let Some(event) = fact.get() else { return Ok(()) };
        if let Some((place, epoch)) = begins_anew(fact, view) {
            self.in_sync.anew(place, epoch);
        }
        self.judge(fact.host, event, |host| harmed(view, host))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::{begins, changed, opened, served, shows, synced};

    fn judge(facts: &[(usize, BrokerEvent)]) -> Result<(), String> {
        let mut check = ConsumerBelowHighWatermark::default();
        let mut each = facts.iter();
        each.try_for_each(|(host, event)| check.judge(*host, event, |_| false))
            .map_err(|finding| finding.text)
    }

    /// n1 leads with n2 in sync and n3 out of it; they are durable before 20, 10 and 5.
    fn cluster() -> Vec<(usize, BrokerEvent)> {
        let lead = begins(3, 0, &[1, 2]);
        vec![(0, lead), (0, synced(20)), (1, synced(10)), (2, synced(5))]
    }

    fn then(facts: &[(usize, BrokerEvent)]) -> Result<(), String> {
        judge(&[cluster(), facts.to_vec()].concat())
    }

    #[test]
    fn what_all_in_sync_have_may_be_read() {
        then(&[(0, shows(3, 10)), (0, served(3, 9, 10)), (0, served(3, 7, 8))]).unwrap();
        then(&[(0, changed(3, &[(1, 20)], 10)), (0, shows(3, 20)), (0, served(3, 19, 20))])
            .expect("it is in sync alone");
    }

    #[test]
    fn a_watermark_beyond_an_in_sync_log_is_found() {
        let text = then(&[(0, shows(3, 11))]).unwrap_err();
        assert_eq!(text, "n1 shows t-0 before 11, and n2, in sync, has it durable before 10 only");
        assert!(then(&[(0, changed(3, &[(1, 20), (3, 5)], 4)), (0, shows(3, 6))]).is_err());
    }

    #[test]
    fn a_consumer_that_is_served_beyond_the_watermark_is_found() {
        let beyond = then(&[(0, shows(3, 10)), (0, served(3, 10, 10))]).unwrap_err();
        assert!(beyond.ends_with("t-0 up to 10, and its high watermark is 10"), "{beyond}");
        let named = then(&[(0, shows(3, 10)), (0, served(3, 10, 11))]).unwrap_err();
        assert_eq!(named, "n1 names 11 as the high watermark of t-0, and it came to 10");
        let forgotten = then(&[(0, shows(3, 10)), (0, opened(20)), (0, served(4, 3, 10))]);
        assert!(forgotten.is_err(), "after a restart it has come to nothing yet");
    }

    #[test]
    fn a_replica_whose_disk_was_harmed_is_not_asked() {
        let mut check = ConsumerBelowHighWatermark::default();
        for (host, event) in cluster() {
            check.judge(host, &event, |_| false).unwrap();
        }
        check.judge(0, &shows(3, 11), |host| host == 1).unwrap();
    }
}
