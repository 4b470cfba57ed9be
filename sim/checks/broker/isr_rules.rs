//! The rules of in-sync replicas. A leader is one of them, and was one of those its predecessor counted or
//! had asked for; with `isr_rules(unclean)` it may have been elected though it was not. Acks=all is
//! answered only while min.insync.replicas are in sync, and only once each of them, by its own word, has
//! the records durable. A replica joins only once it has all that any leader has shown, by the leader's
//! knowledge and by its own. So a leader that drops a replica before the controller has agreed is found
//! when it acknowledges what that replica lacks, or when the controller elects it.
//!
//! With these rules every replica that may be elected has what was acknowledged and what was read. A
//! replica whose disk a fault had harmed is not asked what it has; after an unclean leader only later
//! epochs count. Left out: how long a replica may lag; whether the controller answers at all. Source:
//! Kafka's replication design, KIP-497 (the controller decides), KIP-841 (who may be elected).

use std::collections::BTreeSet;

use broker::event::BrokerEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::in_sync::InSync;
use crate::broker::partition::{Places, Since, at, begins_anew, broker_on, harmed, host_of, list};
use crate::common::node::node;
use crate::common::word::always;

pub const WORD: CheckWord = always(
    "acks=all waits for all replicas in sync, min.insync.replicas at least, and none joins or \
     leads that lacks what is visible; `unclean` in parentheses: unless it was elected so",
    make,
);

fn make(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    match argument {
        None => Ok(Box::new(IsrRules::default())),
        Some("unclean") => Ok(Box::new(IsrRules { unclean: true, ..IsrRules::default() })),
        Some(text) => Err(format!("write `isr_rules` or `isr_rules(unclean)`, not `({text})`")),
    }
}

/// Who may be in sync with a partition.
#[derive(Default)]
struct Partition {
    since: Since,
    /// The latest epoch that began.
    epoch: i32,
    /// Whom its leader counts; nobody began yet if it is empty.
    counted: Vec<i32>,
    /// Whom it has asked for since.
    asked: BTreeSet<i32>,
    /// The first offset that no leader has shown.
    shown: i64,
}

impl Partition {
    fn begins(
        &mut self,
        host: usize,
        epoch: i32,
        isr: &[i32],
        unclean: bool,
    ) -> Result<(), String> {
        let me = broker_on(host);
        if !isr.contains(&me) {
            return Err(format!("leads and is not in sync; {} are", list(isr)));
        }
        if epoch < self.epoch {
            return Ok(());
        }
        let known = !self.counted.is_empty();
        let was = self.counted.contains(&me) || self.asked.contains(&me);
        let before = std::mem::replace(&mut self.counted, isr.to_vec());
        self.epoch = epoch;
        self.asked.clear();
        match known && !was && !unclean {
            true => Err(format!("leads and was not in sync; {} were", list(&before))),
            false => Ok(()),
        }
    }

    /// Whoever was in sync before that epoch was so in a topic that is deleted.
    fn deleted(&mut self, epoch: i32) {
        if self.epoch < epoch {
            self.counted.clear();
            self.asked.clear();
        }
    }

    fn changes(&mut self, epoch: i32, isr: &[i32]) {
        if epoch == self.epoch {
            self.counted = isr.to_vec();
            self.asked.clear();
        }
    }
}

#[derive(Default)]
struct IsrRules {
    /// Whether who was not in sync may lead.
    unclean: bool,
    in_sync: InSync,
    places: Places<Partition>,
}

impl IsrRules {
    fn anew(&mut self, place: &broker::Place, epoch: i32) {
        self.in_sync.anew(place, epoch);
        let partition = at(&mut self.places, place);
        partition.since.anew(epoch);
        partition.shown = 0;
    }

    /// Who joins by a change, and lacks what was shown: its name and how far it has it.
    fn joins_early(
        &self,
        (host, event): (usize, &BrokerEvent),
        harmed: impl Fn(usize) -> bool,
    ) -> Option<String> {
        let BrokerEvent::IsrChanged { place, epoch, isr, ends, watermark } = event else {
            return None;
        };
        let partition = self.places.get(place)?;
        if !partition.since.counts(*epoch) {
            return None;
        }
        let counted = self.in_sync.counted(place, host, *epoch).unwrap_or(&[]);
        let joins = isr.iter().filter(|b| !counted.contains(b) && !harmed(host_of(**b)));
        for broker in joins.filter(|b| **b != broker_on(host)) {
            let known = ends.iter().find(|(b, _)| b == broker).map_or(0, |(_, end)| *end);
            if known < *watermark {
                return Some(format!(
                    "lets n{broker} in, whose log ends at {known} as far as it knows; its high \
                     watermark is {watermark}"
                ));
            }
            let durable = self.in_sync.durable(place, *broker);
            if durable < partition.shown {
                return Some(format!(
                    "lets n{broker} in, whose log is durable before {durable}; {} was shown",
                    partition.shown
                ));
            }
        }
        None
    }

    fn acks(
        &self,
        host: usize,
        event: &BrokerEvent,
        harmed: impl Fn(usize) -> bool,
    ) -> Option<String> {
        let BrokerEvent::Acked { place, epoch, last, acks: -1, isr, min_isr, .. } = event else {
            return None;
        };
        if isr < min_isr {
            return Some(format!("acknowledges {last} with {isr} in sync; {min_isr} have to be"));
        }
        let (broker, durable) = self.in_sync.lacks((place, host, *epoch), last + 1, harmed)?;
        Some(format!(
            "acknowledges {last}, and n{broker}, in sync, has it durable before {durable} only"
        ))
    }

    fn judge(
        &mut self,
        host: usize,
        event: &BrokerEvent,
        harmed: impl Fn(usize) -> bool,
    ) -> Result<(), Finding> {
        let (place, wrong) = match event {
            BrokerEvent::LeaderBegins { place, epoch, isr, unclean, .. } => {
                let excused = *unclean && self.unclean;
                let partition = at(&mut self.places, place);
                let begins = partition.begins(host, *epoch, isr, excused).err();
                let told = "was elected though it was not in sync".to_string();
                (place, begins.or((*unclean && !excused).then_some(told)))
            }
            BrokerEvent::Deleted { place, epoch } => {
                at(&mut self.places, place).deleted(*epoch);
                (place, None)
            }
            BrokerEvent::IsrAsked { place, epoch, isr } => {
                let partition = at(&mut self.places, place);
                if *epoch == partition.epoch {
                    partition.asked.extend(isr);
                }
                (place, None)
            }
            BrokerEvent::IsrChanged { place, epoch, isr, .. } => {
                let early = self.joins_early((host, event), harmed);
                at(&mut self.places, place).changes(*epoch, isr);
                (place, early)
            }
            BrokerEvent::Watermark { place, epoch, end, leads: true } => {
                let partition = at(&mut self.places, place);
                if partition.since.counts(*epoch) {
                    partition.shown = partition.shown.max(*end);
                }
                (place, None)
            }
            BrokerEvent::Acked { place, .. } => (place, self.acks(host, event, harmed)),
            _ => {
                self.in_sync.notes(host, event);
                return Ok(());
            }
        };
        self.in_sync.notes(host, event);
        wrong.map_or(Ok(()), |why| Err(Finding::at(host, format!("{place}: {} {why}", node(host)))))
    }
}

impl Check for IsrRules {
    hears!(BrokerEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        let Some(event) = fact.get() else { return Ok(()) };
        if let Some((place, epoch)) = begins_anew(fact, view) {
            self.anew(place, epoch);
        }
        self.judge(fact.host, event, |host| harmed(view, host))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::{acked, begins, changed, place, shows, synced};

    fn asks(epoch: i32, isr: &[i32]) -> BrokerEvent {
        BrokerEvent::IsrAsked { place: place(), epoch, isr: isr.to_vec() }
    }

    fn judge(facts: &[(usize, BrokerEvent)]) -> Result<(), String> {
        let mut check = IsrRules::default();
        let mut each = facts.iter();
        each.try_for_each(|(host, event)| check.judge(*host, event, |_| false))
            .map_err(|finding| finding.text)
    }

    /// n1 leads with n2 in sync; they are durable before 20 and 10, n3 before 5.
    fn then(facts: &[(usize, BrokerEvent)]) -> Result<(), String> {
        let lead = begins(3, 0, &[1, 2]);
        let cluster = vec![(0, lead), (0, synced(20)), (1, synced(10)), (2, synced(5))];
        judge(&[cluster, facts.to_vec()].concat())
    }

    #[test]
    fn acks_of_all_wait_for_all_in_sync() {
        then(&[(0, acked(3, 9, -1)), (0, acked(3, 19, 1))]).unwrap();
        let text = then(&[(0, acked(3, 10, -1))]).unwrap_err();
        assert_eq!(text, "t-0: n1 acknowledges 10, and n2, in sync, has it durable before 10 only");
        assert!(then(&[(0, acked(3, 20, -1))]).unwrap_err().contains("n1, in sync"));
    }

    #[test]
    fn acks_of_all_need_so_many_in_sync() {
        let acked = |isr| {
            let place = place();
            let epoch = 3;
            let first = 0;
            let last = 0;
            let acks = -1;
            let min_isr = 2;
            let repeated = false;
            BrokerEvent::Acked { place, epoch, first, last, acks, isr, min_isr, repeated }
        };
        then(&[(0, acked(2))]).unwrap();
        let text = then(&[(0, acked(1))]).unwrap_err();
        assert!(text.ends_with("with 1 in sync; 2 have to be"), "{text}");
    }

    #[test]
    fn a_leader_that_drops_a_replica_by_itself_is_found() {
        let shrunk = changed(3, &[(1, 20)], 10);
        then(&[(0, shrunk.clone()), (0, acked(3, 19, -1))]).expect("the controller agreed");
        then(&[(0, acked(3, 19, -1))]).expect_err("it says nothing of that");
        let elected = then(&[(0, shrunk), (1, begins(4, 10, &[1, 2]))]).unwrap_err();
        assert_eq!(elected, "t-0: n2 leads and was not in sync; n1 were");
    }

    #[test]
    fn who_was_in_sync_with_a_deleted_topic_counts_no_more() {
        let new = begins(5, 0, &[3]);
        then(&[(2, new.clone())]).unwrap_err();
        then(&[(0, BrokerEvent::Deleted { place: place(), epoch: 5 }), (2, new)]).unwrap();
    }

    #[test]
    fn a_replica_joins_with_all_that_is_visible() {
        let joins = |end, watermark, shown| {
            let isr = changed(3, &[(1, 20), (2, 10), (3, end)], watermark);
            then(&[(0, shows(3, shown)), (0, isr)])
        };
        joins(5, 5, 5).unwrap();
        assert!(joins(4, 5, 5).unwrap_err().contains("n3 in, whose log ends at 4"));
        let text = joins(8, 6, 6).unwrap_err();
        assert!(text.ends_with("n3 in, whose log is durable before 5; 6 was shown"), "{text}");
        assert!(joins(5, 5, 7).is_err(), "an earlier leader had shown more than this one knows");
    }

    #[test]
    fn who_leads_is_and_was_in_sync() {
        then(&[(1, begins(4, 10, &[1, 2]))]).unwrap();
        then(&[(0, asks(3, &[1, 2, 3])), (2, begins(4, 5, &[3]))])
            .expect("it may have been let in");
        let text = then(&[(2, begins(4, 5, &[3]))]).unwrap_err();
        assert_eq!(text, "t-0: n3 leads and was not in sync; n1 n2 were");
        assert!(then(&[(1, begins(4, 5, &[1]))]).unwrap_err().ends_with("n1 are"));
        then(&[(1, begins(2, 5, &[2, 3]))]).expect("it is late, and others lead already");
    }

    #[test]
    fn an_unclean_leader_is_found_unless_it_may_be() {
        let judge = |unclean| {
            let mut check = IsrRules { unclean, ..IsrRules::default() };
            check.judge(0, &begins(3, 0, &[1, 2]), |_| false).unwrap();
            let place = place();
            let isr = vec![3];
            let begins = BrokerEvent::LeaderBegins { place, epoch: 4, end: 5, isr, unclean: true };
            check.judge(2, &begins, |_| false)
        };
        judge(true).unwrap();
        assert!(judge(false).is_err());
        assert!(make(Some("unclean")).is_ok() && make(Some("clean")).is_err());
    }

    #[test]
    fn a_replica_whose_disk_was_harmed_is_not_asked() {
        let mut check = IsrRules::default();
        let facts = [(0, begins(3, 0, &[1, 2])), (0, synced(20)), (0, acked(3, 9, -1))];
        for (host, event) in facts {
            check.judge(host, &event, |host| host == 1).unwrap();
        }
    }
}
