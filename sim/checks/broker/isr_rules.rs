//! The rules for the set of in-sync replicas (ISR):
//! - A leader is in its own ISR, and was in an ISR that its predecessor had or proposed.
//!   `isr_rules(unclean)` also allows unclean elections.
//! - An acks=all request is acknowledged only while the ISR has at least min.insync.replicas
//!   members, and only after each member has reported the records as durable.
//! - A replica joins the ISR only once it has all records below every exposed high watermark,
//!   according to both the leader and the replica itself.
//!
//! A leader that drops a replica before the controller agrees is therefore caught when it
//! acknowledges records that the replica lacks, or when the controller elects that replica.
//!
//! Under these rules, every electable replica has all records that were acknowledged or read. The
//! logs of replicas whose disk a fault has corrupted are ignored. After an unclean election only
//! later epochs are checked. Not checked: how long a replica may lag, and whether the controller
//! responds at all. Source: Kafka's replication design, KIP-497 (the controller decides ISR
//! changes), KIP-841 (which replicas may be elected).

use std::collections::BTreeSet;

use broker::event::BrokerEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::in_sync::InSync;
use crate::broker::partition::{Places, Since, at, begins_anew, broker_on, harmed, host_of, list};
use crate::common::node::node;
use crate::common::word::always;

pub const WORD: CheckWord = always(
    "acks=all waits for the whole ISR, which has at least min.insync.replicas members, and no \
     replica joins the ISR or becomes leader while it lacks records visible to consumers; \
     `unclean` in parentheses allows unclean leader elections",
    make,
);

fn make(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    match argument {
        None => Ok(Box::new(IsrRules::default())),
        Some("unclean") => Ok(Box::new(IsrRules { unclean: true, ..IsrRules::default() })),
        Some(text) => Err(format!("expected `isr_rules` or `isr_rules(unclean)`, not `({text})`")),
    }
}

/// The replicas that may be in a partition's ISR.
#[derive(Default)]
struct Partition {
    since: Since,
    /// The latest epoch that a leader has started.
    epoch: i32,
    /// The ISR according to the latest leader. Empty until the first leader starts.
    counted: Vec<i32>,
    /// The brokers in ISRs that the leader has proposed since `isr` last changed.
    asked: BTreeSet<i32>,
    /// The highest high watermark that any leader has exposed.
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
            return Err(format!(
                "became leader but is not in its own ISR; the ISR is {}",
                list(isr)
            ));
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
            true => Err(format!(
                "became leader but was not in the previous ISR; that ISR was {}",
                list(&before)
            )),
            false => Ok(()),
        }
    }

    /// Forgets an ISR from before `epoch`, because it belonged to a deleted topic.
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
    /// Whether unclean leader elections are allowed.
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

    /// Returns a violation text if the ISR change adds a replica that lacks records below the high
    /// watermark.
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
                    "added n{broker} to the ISR with a known log end of only {known}; the high \
                     watermark is {watermark}"
                ));
            }
            let durable = self.in_sync.durable(place, *broker);
            if durable < partition.shown {
                return Some(format!(
                    "added n{broker} to the ISR although it is durable only before offset \
                     {durable}; the high watermark had reached {}",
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
            return Some(format!(
                "acknowledged offset {last} with an ISR of size {isr}; min.insync.replicas is \
                 {min_isr}"
            ));
        }
        let (broker, durable) = self.in_sync.lacks((place, host, *epoch), last + 1, harmed)?;
        Some(format!(
            "acknowledged offset {last}, but in-sync replica n{broker} is durable only before \
             offset {durable}"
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

    /// n1 is the leader, n2 is in the ISR and n3 is not. Their logs are durable before offsets 20,
    /// 10 and 5.
    fn then(facts: &[(usize, BrokerEvent)]) -> Result<(), String> {
        let lead = begins(3, 0, &[1, 2]);
        let cluster = vec![(0, lead), (0, synced(20)), (1, synced(10)), (2, synced(5))];
        judge(&[cluster, facts.to_vec()].concat())
    }

    #[test]
    fn acks_all_waits_for_whole_isr() {
        then(&[(0, acked(3, 9, -1)), (0, acked(3, 19, 1))]).unwrap();
        let text = then(&[(0, acked(3, 10, -1))]).unwrap_err();
        assert_eq!(
            text,
            "t-0: n1 acknowledged offset 10, but in-sync replica n2 is durable only before \
             offset 10"
        );
        assert!(then(&[(0, acked(3, 20, -1))]).unwrap_err().contains("in-sync replica n1"));
    }

    #[test]
    fn acks_all_requires_min_insync_replicas() {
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
        assert!(text.ends_with("with an ISR of size 1; min.insync.replicas is 2"), "{text}");
    }

    #[test]
    fn leader_shrinking_isr_without_controller_is_caught() {
        let shrunk = changed(3, &[(1, 20)], 10);
        then(&[(0, shrunk.clone()), (0, acked(3, 19, -1))]).expect("the controller agreed");
        then(&[(0, acked(3, 19, -1))]).expect_err("the ISR never shrank");
        let elected = then(&[(0, shrunk), (1, begins(4, 10, &[1, 2]))]).unwrap_err();
        assert_eq!(
            elected,
            "t-0: n2 became leader but was not in the previous ISR; that ISR was n1"
        );
    }

    #[test]
    fn isr_of_deleted_topic_is_forgotten() {
        let new = begins(5, 0, &[3]);
        then(&[(2, new.clone())]).unwrap_err();
        then(&[(0, BrokerEvent::Deleted { place: place(), epoch: 5 }), (2, new)]).unwrap();
    }

    #[test]
    fn joining_replica_must_have_all_visible_records() {
        let joins = |end, watermark, shown| {
            let isr = changed(3, &[(1, 20), (2, 10), (3, end)], watermark);
            then(&[(0, shows(3, shown)), (0, isr)])
        };
        joins(5, 5, 5).unwrap();
        assert!(
            joins(4, 5, 5).unwrap_err().contains("n3 to the ISR with a known log end of only 4")
        );
        let text = joins(8, 6, 6).unwrap_err();
        assert!(
            text.ends_with(
                "n3 to the ISR although it is durable only before offset 5; the high watermark had \
             reached 6"
            ),
            "{text}"
        );
        assert!(
            joins(5, 5, 7).is_err(),
            "an earlier leader exposed a higher watermark than this one knows"
        );
    }

    #[test]
    fn leader_must_be_in_current_and_previous_isr() {
        then(&[(1, begins(4, 10, &[1, 2]))]).unwrap();
        then(&[(0, asks(3, &[1, 2, 3])), (2, begins(4, 5, &[3]))])
            .expect("the controller may have accepted the proposal");
        let text = then(&[(2, begins(4, 5, &[3]))]).unwrap_err();
        assert_eq!(
            text,
            "t-0: n3 became leader but was not in the previous ISR; that ISR was n1 n2"
        );
        assert!(then(&[(1, begins(4, 5, &[1]))]).unwrap_err().ends_with("the ISR is n1"));
        then(&[(1, begins(2, 5, &[2, 3]))]).expect("a later epoch has already started");
    }

    #[test]
    fn unclean_leader_is_a_violation_unless_allowed() {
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
    fn replica_with_corrupted_disk_is_ignored() {
        let mut check = IsrRules::default();
        let facts = [(0, begins(3, 0, &[1, 2])), (0, synced(20)), (0, acked(3, 9, -1))];
        for (host, event) in facts {
            check.judge(host, &event, |host| host == 1).unwrap();
        }
    }
}
