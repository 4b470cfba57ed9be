//! Who leads no more acknowledges nothing. A produce request with acks=1 or acks=all is answered with
//! success only by a broker that, as far as it knows, leads the partition in the epoch it answers in: it
//! has begun that epoch in this boot, and has not ended it. And what is acknowledged with acks=all in an
//! epoch lies within the log with which any later leader begins, whichever of the two comes first.
//!
//! A leader that does not know yet that another leads may answer acks=all at that time: the others had
//! fetched those records before they learnt of the new epoch, so the new leader has them. It may also
//! answer acks=1, and lose that. After a leader that may have lost what was committed only later epochs
//! count. Left out: acks=0, which nobody answers. Source: Kafka's NOT_LEADER_OR_FOLLOWER, KIP-101.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::partition::{Places, Since, at, begins_anew};
use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "only who leads acknowledges records, and what acks=all acknowledged every later leader begins \
     with",
    plain::<NoAckAfterEpochEnd>,
);

#[derive(Default)]
struct Epochs {
    since: Since,
    /// Who leads as far as it knows: its boot and epoch.
    leads: BTreeMap<usize, (u32, i32)>,
    /// The end of its leader's log at the beginning of each epoch, and the leader.
    begun: BTreeMap<i32, (i64, usize)>,
    /// The last offset that acks=all acknowledged in each epoch, and by whom.
    acked: BTreeMap<i32, (i64, usize)>,
}

impl Epochs {
    fn begins(&mut self, host: usize, boot: u32, epoch: i32, end: i64) -> Result<(), String> {
        self.leads.insert(host, (boot, epoch));
        if !self.since.counts(epoch) {
            return Ok(());
        }
        self.begun.insert(epoch, (end, host));
        let since = self.since;
        let older = self.acked.range(..epoch).filter(|(epoch, _)| since.counts(**epoch));
        for (old, (last, who)) in older {
            if *last >= end {
                let who = node(*who);
                return Err(format!(
                    "begins epoch {epoch} with a log that ends at {end}; {who} acknowledged {last} in \
                     epoch {old}"
                ));
            }
        }
        Ok(())
    }

    fn acks(
        &mut self,
        (host, boot): (usize, u32),
        epoch: i32,
        last: i64,
        acks: i16,
    ) -> Result<(), String> {
        if self.leads.get(&host) != Some(&(boot, epoch)) {
            return Err(format!("acknowledges {last} in epoch {epoch}, in which it does not lead"));
        }
        if acks >= 0 || !self.since.counts(epoch) {
            return Ok(());
        }
        let acked = self.acked.entry(epoch).or_insert((last, host));
        *acked = (*acked).max((last, host));
        for (new, (end, who)) in self.begun.range(epoch + 1..) {
            if last >= *end {
                let who = node(*who);
                return Err(format!(
                    "acknowledges {last} in epoch {epoch}; {who} began epoch {new} with a log that ends at \
                     {end}"
                ));
            }
        }
        Ok(())
    }
}

#[derive(Default)]
struct NoAckAfterEpochEnd {
    places: Places<Epochs>,
}

impl NoAckAfterEpochEnd {
    fn judge(&mut self, host: usize, boot: u32, event: &BrokerEvent) -> Result<(), Finding> {
        let (place, judged) = match event {
            BrokerEvent::LeaderBegins { place, epoch, end, .. } => {
                (place, at(&mut self.places, place).begins(host, boot, *epoch, *end))
            }
            BrokerEvent::LeaderEnds { place, epoch } => {
                let leads = &mut at(&mut self.places, place).leads;
                if leads.get(&host) == Some(&(boot, *epoch)) {
                    leads.remove(&host);
                }
                return Ok(());
            }
            BrokerEvent::Acked { place, epoch, last, acks, .. } if *acks != 0 => {
                (place, at(&mut self.places, place).acks((host, boot), *epoch, *last, *acks))
            }
            _ => return Ok(()),
        };
        judged.map_err(|why| Finding::at(host, format!("{place}: {} {why}", node(host))))
    }
}

impl Check for NoAckAfterEpochEnd {
    hears!(BrokerEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        if let Some((place, epoch)) = begins_anew(fact, view) {
            at(&mut self.places, place).since.anew(epoch);
        }
        fact.get().map_or(Ok(()), |event| self.judge(fact.host, fact.boot, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::{acked, begins, place};

    fn judge(facts: &[(usize, u32, BrokerEvent)]) -> Result<(), String> {
        let mut check = NoAckAfterEpochEnd::default();
        let mut each = facts.iter();
        each.try_for_each(|(host, boot, event)| check.judge(*host, *boot, event))
            .map_err(|finding| finding.text)
    }

    fn ends(epoch: i32) -> BrokerEvent {
        BrokerEvent::LeaderEnds { place: place(), epoch }
    }

    #[test]
    fn who_leads_acknowledges() {
        let facts = [
            (0, 1, begins(1, 0, &[1, 2])),
            (0, 1, acked(1, 4, -1)),
            (1, 1, begins(2, 8, &[1, 2])),
            (0, 1, acked(1, 7, -1)),
            (0, 1, acked(1, 30, 1)),
            (0, 1, ends(1)),
            (0, 1, acked(1, 30, 0)),
            (0, 1, begins(3, 8, &[1, 2])),
            (0, 1, acked(3, 9, -1)),
        ];
        judge(&facts).unwrap();
    }

    #[test]
    fn who_leads_no_more_does_not() {
        let ended = [(0, 1, begins(1, 0, &[1])), (0, 1, ends(1)), (0, 1, acked(1, 4, 1))];
        let text = "t-0: n1 acknowledges 4 in epoch 1, in which it does not lead";
        assert_eq!(judge(&ended).unwrap_err(), text);
        let restarted = [(0, 1, begins(1, 0, &[1])), (0, 2, acked(1, 4, 1))];
        assert!(judge(&restarted).is_err());
        let late = [(0, 1, begins(1, 0, &[1])), (0, 1, begins(2, 0, &[1])), (0, 1, acked(1, 4, 1))];
        assert!(judge(&late).is_err());
        assert!(judge(&[(0, 1, acked(1, 4, 1))]).is_err());
    }

    #[test]
    fn a_later_leader_begins_with_all_of_it() {
        let before =
            [(0, 1, begins(1, 0, &[1])), (0, 1, acked(1, 4, -1)), (1, 1, begins(3, 4, &[2]))];
        assert_eq!(
            judge(&before).unwrap_err(),
            "t-0: n2 begins epoch 3 with a log that ends at 4; n1 acknowledged 4 in epoch 1"
        );
        let after =
            [(0, 1, begins(1, 0, &[1])), (1, 1, begins(3, 4, &[2])), (0, 1, acked(1, 4, -1))];
        assert_eq!(
            judge(&after).unwrap_err(),
            "t-0: n1 acknowledges 4 in epoch 1; n2 began epoch 3 with a log that ends at 4"
        );
    }

    #[test]
    fn after_a_leader_that_lost_something_only_later_epochs_count() {
        let mut epochs = Epochs::default();
        epochs.begins(0, 1, 1, 0).unwrap();
        epochs.acks((0, 1), 1, 4, -1).unwrap();
        epochs.since.anew(3);
        epochs.begins(1, 1, 3, 2).unwrap();
        epochs.acks((0, 1), 1, 9, -1).unwrap();
        epochs.acks((1, 1), 3, 2, -1).unwrap();
        assert!(epochs.begins(2, 1, 4, 2).is_err());
    }
}
