//! Tracks which replicas can become a partition's next leader without data loss: the ISR, as
//! inferred from broker events.
//!
//! An observer cannot be sure which ISR changes the controller has committed, so every possible ISR
//! is kept. Not modelled: unclean leader elections.

use std::collections::BTreeSet;

use broker::event::BrokerEvent;

use crate::broker::partition::host_of;

/// The replicas of one partition that are eligible for a clean leader election.
#[derive(Default)]
pub(crate) struct Heirs {
    /// Every ISR that the controller may hold: the last leader's, those that it proposed, and what
    /// remained of them as the controller fenced brokers while there was no leader.
    in_sync: Vec<Vec<i32>>,
    /// The ISR according to the last leader.
    counted: Vec<i32>,
    epoch: i32,
}

impl Heirs {
    /// Updates the possible ISRs from a broker event. `fenced` holds the brokers that the
    /// controller has fenced, which the leader may not know yet.
    pub(crate) fn leader_says(&mut self, event: &BrokerEvent, fenced: &BTreeSet<i32>) {
        // The elected leader may have died before it started. It was in the ISR, perhaps as the
        // only member.
        if let BrokerEvent::FollowerBegins { epoch, leader, .. } = event
            && *epoch > self.epoch
        {
            self.epoch = *epoch;
            self.in_sync.push(vec![*leader]);
        }
        let (epoch, isr, asks) = match event {
            BrokerEvent::LeaderBegins { epoch, isr, .. }
            | BrokerEvent::IsrChanged { epoch, isr, .. } => (*epoch, isr, false),
            BrokerEvent::IsrAsked { epoch, isr, .. } => (*epoch, isr, true),
            _ => return,
        };
        if epoch < self.epoch {
            return;
        }
        self.epoch = epoch;
        if !asks {
            self.in_sync.clear();
            self.counted.clone_from(isr);
        }
        self.in_sync.push(isr.clone());
        let left: Vec<i32> = isr.iter().copied().filter(|id| !fenced.contains(id)).collect();
        if !left.is_empty() && left != *isr {
            self.in_sync.push(left);
        }
    }

    /// Removes a fenced broker from every possible ISR of which it is not the last member. If it
    /// was `already_fenced`, the earlier controller had lost its majority, and other brokers may
    /// have been fenced in between.
    pub(crate) fn fences(&mut self, broker: i32, again: bool) {
        for isr in self.in_sync.iter_mut().filter(|isr| isr.len() > 1) {
            isr.retain(|id| *id != broker);
        }
        if again && self.counted.contains(&broker) {
            self.in_sync.push(vec![broker]);
        }
    }

    /// Whether some possible ISR consists only of brokers that refuse to serve.
    pub(crate) fn are_gone(&self, refuses: impl Fn(usize) -> bool) -> bool {
        self.in_sync.iter().any(|isr| isr.iter().all(|broker| refuses(host_of(*broker))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::{begins, place};

    #[test]
    fn no_candidate_if_whole_isr_refuses_to_serve() {
        let nobody = BTreeSet::new();
        let says = |heirs: &mut Heirs, event: &BrokerEvent| {
            heirs.leader_says(event, &nobody);
        };
        let mut heirs = Heirs::default();
        assert!(!heirs.are_gone(|_| true), "there has been no leader yet");
        says(&mut heirs, &begins(3, 0, &[1, 2]));
        assert!(!heirs.are_gone(|host| host == 0));
        says(&mut heirs, &BrokerEvent::IsrAsked { place: place(), epoch: 3, isr: vec![1] });
        assert!(heirs.are_gone(|host| host == 0), "the controller may have accepted the proposal");
        says(&mut heirs, &begins(4, 0, &[2, 3]));
        says(&mut heirs, &begins(3, 0, &[1]));
        assert!(!heirs.are_gone(|host| host == 0));
        let follows = |epoch, leader| BrokerEvent::FollowerBegins { place: place(), epoch, leader };
        says(&mut heirs, &follows(5, 1));
        assert!(heirs.are_gone(|host| host == 0), "n1 was elected but never started to lead");
        says(&mut heirs, &begins(5, 0, &[2, 3]));
        says(&mut heirs, &follows(5, 1));
        assert!(!heirs.are_gone(|host| host == 0));
        heirs.fences(2, false);
        heirs.fences(3, false);
        assert!(heirs.are_gone(|host| host == 2), "n3 was fenced last, so it is the whole ISR");
        assert!(!heirs.are_gone(|host| host == 1), "n2 was fenced first, so it left the ISR");
        heirs.fences(4, true);
        assert!(!heirs.are_gone(|host| host == 3), "n4 is not a replica");
        heirs.fences(2, true);
        assert!(heirs.are_gone(|host| host == 1), "n2 was not fenced first after all");
        heirs.leader_says(&begins(6, 0, &[1, 2]), &BTreeSet::from([2]));
        assert!(heirs.are_gone(|host| host == 0), "the controller may have shrunk the ISR to n1");
    }
}
