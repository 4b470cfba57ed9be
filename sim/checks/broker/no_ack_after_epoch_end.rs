//! A former leader acknowledges nothing. A broker acknowledges an acks=1 or acks=all produce
//! request only in an epoch in which it considers itself leader: it started that epoch in this boot
//! and has not stepped down. Also, records acknowledged with acks=all are within the initial log of
//! every later leader, whether the acknowledgement or the election comes first.
//!
//! A deposed leader that is unaware of its successor may still acknowledge acks=all requests: the
//! followers fetched those records before they learnt of the new epoch, so the new leader has them.
//! It may also acknowledge acks=1 requests and lose their records. After a leader that may have
//! lost committed records, only later epochs are checked. Not checked: acks=0, which gets no
//! response. Source: Kafka's NOT_LEADER_OR_FOLLOWER, KIP-101.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::partition::{Places, Since, at, begins_anew};
use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "only a leader acknowledges records, and every later leader starts with all records that \
     were acknowledged with acks=all",
    plain::<NoAckAfterEpochEnd>,
);

#[derive(Default)]
struct Epochs {
    since: Since,
    /// The boot and epoch of each host that considers itself leader.
    leads: BTreeMap<usize, (u32, i32)>,
    /// For each epoch, the leader's log end offset when it started, and the leader's host.
    begun: BTreeMap<i32, (i64, usize)>,
    /// For each epoch, the last offset acknowledged with acks=all, and the host that acknowledged
    /// it.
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
                    "begins epoch {epoch} with a log that ends at {end}; {who} acknowledged \
                     offset {last} in epoch {old}"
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
            return Err(format!(
                "acknowledged offset {last} in epoch {epoch}, in which it is not the leader"
            ));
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
                    "acknowledged offset {last} in epoch {epoch}, but a later leader lacks it; \
                     {who} began epoch {new} with a log that ends at {end}"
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
    fn leader_may_acknowledge() {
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
    fn former_leader_must_not_acknowledge() {
        let ended = [(0, 1, begins(1, 0, &[1])), (0, 1, ends(1)), (0, 1, acked(1, 4, 1))];
        let text = "t-0: n1 acknowledged offset 4 in epoch 1, in which it is not the leader";
        assert_eq!(judge(&ended).unwrap_err(), text);
        let restarted = [(0, 1, begins(1, 0, &[1])), (0, 2, acked(1, 4, 1))];
        assert!(judge(&restarted).is_err());
        let late = [(0, 1, begins(1, 0, &[1])), (0, 1, begins(2, 0, &[1])), (0, 1, acked(1, 4, 1))];
        assert!(judge(&late).is_err());
        assert!(judge(&[(0, 1, acked(1, 4, 1))]).is_err());
    }

    #[test]
    fn later_leader_must_start_with_all_acked_records() {
        let before =
            [(0, 1, begins(1, 0, &[1])), (0, 1, acked(1, 4, -1)), (1, 1, begins(3, 4, &[2]))];
        assert_eq!(
            judge(&before).unwrap_err(),
            "t-0: n2 begins epoch 3 with a log that ends at 4; n1 acknowledged offset 4 in epoch 1"
        );
        let after =
            [(0, 1, begins(1, 0, &[1])), (1, 1, begins(3, 4, &[2])), (0, 1, acked(1, 4, -1))];
        assert_eq!(
            judge(&after).unwrap_err(),
            "t-0: n1 acknowledged offset 4 in epoch 1, but a later leader lacks it; n2 began \
             epoch 3 with a log that ends at 4"
        );
    }

    #[test]
    fn epochs_before_history_reset_are_ignored() {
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
