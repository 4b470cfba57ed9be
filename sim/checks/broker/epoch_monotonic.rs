//! Leader epochs only increase:
//! - Each epoch of a partition is started once, by one broker in one boot.
//! - A broker becomes leader only in a later epoch than any in which it led before, even if it lost
//!   data in between.
//! - While a broker stays up, the epoch in which it leads or follows never decreases.
//! - A leader appends only in its own epoch, and epochs never decrease along a log.
//!
//! Two logs with the same epoch at the same offset are therefore identical up to that offset, which
//! replicas rely on when they truncate. Not checked: the epoch in which a broker follows after a
//! restart, because its metadata may be stale then. Source: KIP-101, KIP-279, KIP-320.

use std::collections::BTreeMap;

use broker::Place;
use broker::event::BrokerEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::partition::{Places, at};
use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "each leader epoch of a partition is started by one broker in one boot, epochs never \
     decrease, and a leader appends only in its own epoch",
    plain::<EpochMonotonic>,
);

#[derive(Default)]
struct EpochMonotonic {
    places: Places<Epochs>,
}

/// The epochs of a partition.
#[derive(Default)]
struct Epochs {
    /// The host that started each epoch.
    begun: BTreeMap<i32, usize>,
    hosts: BTreeMap<usize, Replica>,
}

/// The epoch state of one replica.
#[derive(Default)]
struct Replica {
    /// The boot to which `is_leader` and `current_epoch` apply.
    boot: u32,
    /// The last epoch in which the replica was leader, in any boot.
    led: Option<i32>,
    /// Whether the replica is still the leader in `last_led_epoch`.
    leads: bool,
    /// The latest epoch that the replica has seen in this boot.
    knows: Option<i32>,
    /// The first offset of each epoch in the replica's log.
    log: BTreeMap<i32, i64>,
}

impl Replica {
    /// Moves the replica to `epoch`. Fails if it has seen a later epoch in this boot.
    fn enters(&mut self, boot: u32, epoch: i32) -> Result<(), String> {
        if self.boot != boot {
            (self.boot, self.knows, self.leads) = (boot, None, false);
        }
        match self.knows.replace(epoch) {
            Some(known) if known > epoch => Err(format!("it had already seen epoch {known}")),
            _ => Ok(()),
        }
    }

    /// Records a batch of `epoch` at offset `first`. Fails if the log contains a later epoch.
    fn appends(&mut self, epoch: i32, first: i64) -> Result<(), String> {
        if let Some((last, _)) = self.log.last_key_value()
            && *last > epoch
        {
            return Err(format!("its log already contains epoch {last}"));
        }
        self.log.entry(epoch).or_insert(first);
        Ok(())
    }
}

impl Epochs {
    fn begins(&mut self, host: usize, boot: u32, epoch: i32) -> Result<(), String> {
        if let Some(who) = self.begun.insert(epoch, host) {
            return Err(format!("{} had already started that epoch", node(who)));
        }
        let replica = self.hosts.entry(host).or_default();
        replica.enters(boot, epoch)?;
        replica.leads = true;
        match replica.led.replace(epoch) {
            Some(led) if led > epoch => Err(format!("it had already been leader in epoch {led}")),
            _ => Ok(()),
        }
    }

    /// Applies an event. On a violation, returns the event's epoch and the reason.
    fn hears(&mut self, host: usize, boot: u32, event: &BrokerEvent) -> Result<(), (i32, String)> {
        match event {
            BrokerEvent::LeaderBegins { epoch, .. } => {
                self.begins(host, boot, *epoch).map_err(|why| (*epoch, why))
            }
            BrokerEvent::LeaderEnds { epoch, .. } => {
                let replica = self.hosts.entry(host).or_default();
                replica.leads &= replica.led != Some(*epoch);
                Ok(())
            }
            BrokerEvent::FollowerBegins { epoch, .. } => {
                let replica = self.hosts.entry(host).or_default();
                replica.enters(boot, *epoch).map_err(|why| (*epoch, why))
            }
            BrokerEvent::LogOpened { end, .. } | BrokerEvent::Truncated { end, .. } => {
                let log = &mut self.hosts.entry(host).or_default().log;
                log.retain(|_, first| *first < *end);
                Ok(())
            }
            BrokerEvent::Appended { epoch, first, leads, .. } => {
                let replica = self.hosts.entry(host).or_default();
                let own = replica.leads && replica.boot == boot && replica.led == Some(*epoch);
                if *leads && !own {
                    return Err((*epoch, "it does not lead in that epoch".into()));
                }
                replica.appends(*epoch, *first).map_err(|why| (*epoch, why))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the event's partition and the verb that describes the event in a violation text.
fn about(event: &BrokerEvent) -> Option<(&Place, &'static str)> {
    match event {
        BrokerEvent::LeaderBegins { place, .. } => Some((place, "leads")),
        BrokerEvent::FollowerBegins { place, .. } => Some((place, "is a follower of")),
        BrokerEvent::Appended { place, .. } => Some((place, "appends to")),
        BrokerEvent::LeaderEnds { place, .. } => Some((place, "stops leading")),
        BrokerEvent::LogOpened { place, .. } => Some((place, "opens")),
        BrokerEvent::Truncated { place, .. } => Some((place, "truncates")),
        _ => None,
    }
}

impl EpochMonotonic {
    fn judge(&mut self, host: usize, boot: u32, event: &BrokerEvent) -> Result<(), Finding> {
        let Some((place, does)) = about(event) else { return Ok(()) };
        let judged = at(&mut self.places, place).hears(host, boot, event);
        judged.map_err(|(epoch, why)| {
            let text = format!("{} {does} {place} in epoch {epoch}, but {why}", node(host));
            Finding::at(host, text)
        })
    }
}

impl Check for EpochMonotonic {
    hears!(BrokerEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        fact.get().map_or(Ok(()), |event| self.judge(fact.host, fact.boot, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::{appended, begins, cut, opened, place};

    fn judge(facts: &[(usize, u32, BrokerEvent)]) -> Result<(), String> {
        let mut check = EpochMonotonic::default();
        let mut each = facts.iter();
        each.try_for_each(|(host, boot, event)| check.judge(*host, *boot, event))
            .map_err(|finding| finding.text)
    }

    fn follows(epoch: i32) -> BrokerEvent {
        BrokerEvent::FollowerBegins { place: place(), epoch, leader: 1 }
    }

    fn ends(epoch: i32) -> BrokerEvent {
        BrokerEvent::LeaderEnds { place: place(), epoch }
    }

    #[test]
    fn leader_changes_with_increasing_epochs_pass() {
        let facts = [
            (0, 1, begins(1, 0, &[1])),
            (0, 1, appended(1, 0, 4, 7)),
            (1, 1, begins(2, 5, &[2])),
            (0, 1, appended(1, 5, 6, 7)),
            (0, 1, follows(2)),
            (0, 1, cut(5, 2)),
            (0, 2, opened(3)),
            (0, 2, begins(4, 3, &[1])),
            (0, 2, appended(4, 3, 3, 7)),
        ];
        judge(&facts).unwrap();
        judge(&[(0, 1, follows(5)), (0, 2, follows(4))])
            .expect("metadata may be stale after a restart");
    }

    #[test]
    fn epoch_is_started_only_once() {
        let two = judge(&[(0, 1, begins(1, 0, &[1])), (1, 1, begins(1, 0, &[2]))]).unwrap_err();
        assert_eq!(two, "n2 leads t-0 in epoch 1, but n1 had already started that epoch");
        let again = judge(&[(0, 1, begins(1, 0, &[1])), (0, 2, begins(1, 0, &[1]))]);
        assert!(again.is_err(), "not even by the same broker");
    }

    #[test]
    fn epoch_must_not_decrease() {
        let led = judge(&[(0, 1, begins(3, 0, &[1])), (0, 2, begins(2, 0, &[1]))]).unwrap_err();
        assert!(led.ends_with("it had already been leader in epoch 3"), "{led}");
        let followed = judge(&[(0, 1, follows(3)), (0, 1, begins(2, 0, &[1]))]).unwrap_err();
        assert!(followed.ends_with("it had already seen epoch 3"), "{followed}");
    }

    #[test]
    fn leader_appends_only_in_own_epoch_and_in_epoch_order() {
        let lead = begins(1, 0, &[1]);
        assert!(judge(&[(0, 1, lead.clone()), (0, 1, appended(2, 0, 0, 7))]).is_err());
        assert!(
            judge(&[(0, 1, lead.clone()), (0, 1, ends(1)), (0, 1, appended(1, 0, 0, 7))]).is_err()
        );
        assert!(judge(&[(0, 1, lead.clone()), (0, 2, appended(1, 0, 0, 7))]).is_err());
        let facts = [(0, 1, lead), (0, 1, appended(1, 0, 0, 7)), (0, 1, ends(1))];
        judge(&facts).unwrap();
        let mut log = Replica::default();
        log.appends(4, 10).unwrap();
        assert_eq!(log.appends(3, 11).unwrap_err(), "its log already contains epoch 4");
    }
}
