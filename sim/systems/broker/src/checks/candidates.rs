//! Tracks which replicas can become a partition's next leader without data loss: the ISR, as
//! inferred from broker events.
//!
//! An observer cannot be sure which ISR changes the controller has committed, so every possible ISR
//! is kept. Not modelled: unclean leader elections.

use std::collections::BTreeSet;

use broker::event::BrokerEvent;

use crate::checks::partition::host_of_broker;

/// The replicas of one partition that are eligible for a clean leader election.
#[derive(Default)]
pub(crate) struct CleanElectionCandidates {
    /// Every ISR that the controller may hold: the last leader's, those that it proposed, and what
    /// remained of them as the controller fenced brokers while there was no leader.
    possible_isrs: Vec<Vec<i32>>,
    /// The ISR according to the last leader.
    leader_isr: Vec<i32>,
    epoch: i32,
}

impl CleanElectionCandidates {
    /// Updates the possible ISRs from a broker event. `fenced` holds the brokers that the
    /// controller has fenced, which the leader may not know yet.
    pub(crate) fn observe(&mut self, event: &BrokerEvent, fenced: &BTreeSet<i32>) {
        // The elected leader may have died before it started. It was in the ISR, perhaps as the
        // only member.
        if let BrokerEvent::FollowerBegins { epoch, leader, .. } = event
            && *epoch > self.epoch
        {
            self.epoch = *epoch;
            self.possible_isrs.push(vec![*leader]);
        }
        let (epoch, isr, is_proposal) = match event {
            BrokerEvent::LeaderBegins { epoch, isr, .. }
            | BrokerEvent::IsrChanged { epoch, isr, .. } => (*epoch, isr, false),
            BrokerEvent::IsrAsked { epoch, isr, .. } => (*epoch, isr, true),
            _ => return,
        };
        if epoch < self.epoch {
            return;
        }
        self.epoch = epoch;
        if !is_proposal {
            self.possible_isrs.clear();
            self.leader_isr.clone_from(isr);
        }
        self.possible_isrs.push(isr.clone());
        let unfenced: Vec<i32> = isr.iter().copied().filter(|id| !fenced.contains(id)).collect();
        if !unfenced.is_empty() && unfenced != *isr {
            self.possible_isrs.push(unfenced);
        }
    }

    /// Removes a fenced broker from every possible ISR of which it is not the last member. If it
    /// was `already_fenced`, the earlier controller had lost its majority, and other brokers may
    /// have been fenced in between.
    pub(crate) fn on_fenced(&mut self, broker: i32, already_fenced: bool) {
        for isr in self.possible_isrs.iter_mut().filter(|isr| isr.len() > 1) {
            isr.retain(|id| *id != broker);
        }
        if already_fenced && self.leader_isr.contains(&broker) {
            self.possible_isrs.push(vec![broker]);
        }
    }

    /// Allows for the registration of a broker that distrusts its logs, which removes it from the
    /// ISR. The last member stays.
    pub(crate) fn on_distrusted(&mut self, broker: i32) {
        for mut isr in self.possible_isrs.clone() {
            isr.retain(|id| *id != broker);
            if !isr.is_empty() && !self.possible_isrs.contains(&isr) {
                self.possible_isrs.push(isr);
            }
        }
    }

    /// Whether some possible ISR consists only of brokers that refuse to serve.
    pub(crate) fn may_whole_isr_refuse(&self, refuses: impl Fn(usize) -> bool) -> bool {
        self.possible_isrs
            .iter()
            .any(|isr| isr.iter().all(|broker| refuses(host_of_broker(*broker))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::{leader_begins_event, test_partition};

    #[test]
    fn distrusted_brokers_may_have_left_the_isr() {
        let mut candidates = CleanElectionCandidates::default();
        candidates.observe(&leader_begins_event(3, 0, &[1, 2, 3]), &BTreeSet::new());
        candidates.on_distrusted(1);
        assert!(!candidates.may_whole_isr_refuse(|host| host == 1), "n3 is still in the ISR");
        candidates.on_distrusted(3);
        assert!(candidates.may_whole_isr_refuse(|host| host == 1));
        candidates.on_distrusted(2);
        assert!(!candidates.may_whole_isr_refuse(|_| false), "an ISR is never empty");
    }

    #[test]
    fn no_candidate_if_whole_isr_refuses_to_serve() {
        let none_fenced = BTreeSet::new();
        let observe = |candidates: &mut CleanElectionCandidates, event: &BrokerEvent| {
            candidates.observe(event, &none_fenced);
        };
        let mut candidates = CleanElectionCandidates::default();
        assert!(!candidates.may_whole_isr_refuse(|_| true), "there has been no leader yet");
        observe(&mut candidates, &leader_begins_event(3, 0, &[1, 2]));
        assert!(!candidates.may_whole_isr_refuse(|host| host == 0));
        observe(
            &mut candidates,
            &BrokerEvent::IsrAsked { place: test_partition(), epoch: 3, isr: vec![1] },
        );
        assert!(
            candidates.may_whole_isr_refuse(|host| host == 0),
            "the controller may have accepted the proposal"
        );
        observe(&mut candidates, &leader_begins_event(4, 0, &[2, 3]));
        observe(&mut candidates, &leader_begins_event(3, 0, &[1]));
        assert!(!candidates.may_whole_isr_refuse(|host| host == 0));
        let follows =
            |epoch, leader| BrokerEvent::FollowerBegins { place: test_partition(), epoch, leader };
        observe(&mut candidates, &follows(5, 1));
        assert!(
            candidates.may_whole_isr_refuse(|host| host == 0),
            "n1 was elected but never started to lead"
        );
        observe(&mut candidates, &leader_begins_event(5, 0, &[2, 3]));
        observe(&mut candidates, &follows(5, 1));
        assert!(!candidates.may_whole_isr_refuse(|host| host == 0));
        candidates.on_fenced(2, false);
        candidates.on_fenced(3, false);
        assert!(
            candidates.may_whole_isr_refuse(|host| host == 2),
            "n3 was fenced last, so it is the whole ISR"
        );
        assert!(
            !candidates.may_whole_isr_refuse(|host| host == 1),
            "n2 was fenced first, so it left the ISR"
        );
        candidates.on_fenced(4, true);
        assert!(!candidates.may_whole_isr_refuse(|host| host == 3), "n4 is not a replica");
        candidates.on_fenced(2, true);
        assert!(
            candidates.may_whole_isr_refuse(|host| host == 1),
            "n2 was not fenced first after all"
        );
        candidates.observe(&leader_begins_event(6, 0, &[1, 2]), &BTreeSet::from([2]));
        assert!(
            candidates.may_whole_isr_refuse(|host| host == 0),
            "the controller may have shrunk the ISR to n1"
        );
    }
}
