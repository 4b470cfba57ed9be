//! Who may lead a partition next without losing anything: whoever is in sync, as far as brokers have said.
//!
//! Nobody knows for sure from outside what the controller has agreed to, so all that may hold is kept. Left
//! out: unclean leaders.

use std::collections::BTreeSet;

use broker::event::BrokerEvent;

use crate::broker::partition::host_of;

/// Who is left of a partition's replicas.
#[derive(Default)]
pub(crate) struct Heirs {
    /// Who is in sync, or may be: whom the last leader counted or had asked for, and whom of those the
    /// controller left when it fenced others while nobody led.
    in_sync: Vec<Vec<i32>>,
    /// Whom the last leader counted.
    counted: Vec<i32>,
    epoch: i32,
}

impl Heirs {
    /// `fenced` are those that the controller has given up, perhaps before the leader learns of it.
    pub(crate) fn leader_says(&mut self, event: &BrokerEvent, fenced: &BTreeSet<i32>) {
        // A leader that never began, because it had gone: it was in sync, perhaps as the last.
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

    /// The controller holds a broker for gone: it is in sync only where it is the last. If one did so before
    /// (`again`), that controller had no majority any more, and others may have gone in between.
    pub(crate) fn fences(&mut self, broker: i32, again: bool) {
        for isr in self.in_sync.iter_mut().filter(|isr| isr.len() > 1) {
            isr.retain(|id| *id != broker);
        }
        if again && self.counted.contains(&broker) {
            self.in_sync.push(vec![broker]);
        }
    }

    /// Whether nobody may be there who could lead.
    pub(crate) fn are_gone(&self, refuses: impl Fn(usize) -> bool) -> bool {
        self.in_sync.iter().any(|isr| isr.iter().all(|broker| refuses(host_of(*broker))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::{begins, place};

    #[test]
    fn nobody_leads_if_all_in_sync_refuse() {
        let nobody = BTreeSet::new();
        let says = |heirs: &mut Heirs, event: &BrokerEvent| {
            heirs.leader_says(event, &nobody);
        };
        let mut heirs = Heirs::default();
        assert!(!heirs.are_gone(|_| true), "nobody has led yet");
        says(&mut heirs, &begins(3, 0, &[1, 2]));
        assert!(!heirs.are_gone(|host| host == 0));
        says(&mut heirs, &BrokerEvent::IsrAsked { place: place(), epoch: 3, isr: vec![1] });
        assert!(heirs.are_gone(|host| host == 0), "the controller may have agreed");
        says(&mut heirs, &begins(4, 0, &[2, 3]));
        says(&mut heirs, &begins(3, 0, &[1]));
        assert!(!heirs.are_gone(|host| host == 0));
        let follows = |epoch, leader| BrokerEvent::FollowerBegins { place: place(), epoch, leader };
        says(&mut heirs, &follows(5, 1));
        assert!(heirs.are_gone(|host| host == 0), "whom others follow, and who never led");
        says(&mut heirs, &begins(5, 0, &[2, 3]));
        says(&mut heirs, &follows(5, 1));
        assert!(!heirs.are_gone(|host| host == 0));
        heirs.fences(2, false);
        heirs.fences(3, false);
        assert!(heirs.are_gone(|host| host == 2), "fenced last, it alone is in sync");
        assert!(!heirs.are_gone(|host| host == 1), "who was fenced first is not asked for");
        heirs.fences(4, true);
        assert!(!heirs.are_gone(|host| host == 3), "it has no copy");
        heirs.fences(2, true);
        assert!(heirs.are_gone(|host| host == 1), "it was not fenced first after all");
        heirs.leader_says(&begins(6, 0, &[1, 2]), &BTreeSet::from([2]));
        assert!(heirs.are_gone(|host| host == 0), "the controller may have left it alone");
    }
}
