//! Leader epochs go forwards. An epoch of a partition is begun once: by one broker, in one of its boots. A
//! broker that begins to lead does so in a later epoch than any in which it led before, whatever it lost
//! in between; one that leads or follows goes on to later epochs for as long as it is up. A leader appends
//! in the epoch that it leads, and in no log does an earlier epoch follow a later one.
//!
//! Two logs that hold the same epoch at the same offset are then the same up to there, which is what
//! replicas cut their logs by. Left out: which epoch a broker follows after a restart; what it knows of
//! the metadata then may be old. Source: KIP-101, KIP-279, KIP-320.

use std::collections::BTreeMap;

use broker::Place;
use broker::event::BrokerEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::broker::partition::{Places, at};
use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "each leader epoch of a partition is begun by one broker in one boot, epochs never go back, \
     and a leader appends in its own",
    plain::<EpochMonotonic>,
);

#[derive(Default)]
struct EpochMonotonic {
    places: Places<Epochs>,
}

/// The epochs of a partition.
#[derive(Default)]
struct Epochs {
    /// Who began each.
    begun: BTreeMap<i32, usize>,
    hosts: BTreeMap<usize, Replica>,
}

/// A replica as far as its epochs go.
#[derive(Default)]
struct Replica {
    /// The boot that the rest is about, but for `led`.
    boot: u32,
    /// The last epoch in which it led, in any boot.
    led: Option<i32>,
    /// Whether it still does.
    leads: bool,
    /// The last epoch of which it knew.
    knows: Option<i32>,
    /// Where batches of each epoch begin in its log.
    log: BTreeMap<i32, i64>,
}

impl Replica {
    /// Goes on to an epoch.
    fn enters(&mut self, boot: u32, epoch: i32) -> Result<(), String> {
        if self.boot != boot {
            (self.boot, self.knows, self.leads) = (boot, None, false);
        }
        match self.knows.replace(epoch) {
            Some(known) if known > epoch => Err(format!("it knew of epoch {known}")),
            _ => Ok(()),
        }
    }

    /// A batch of that epoch is at `first`.
    fn appends(&mut self, epoch: i32, first: i64) -> Result<(), String> {
        if let Some((last, _)) = self.log.last_key_value()
            && *last > epoch
        {
            return Err(format!("its log has epoch {last}"));
        }
        self.log.entry(epoch).or_insert(first);
        Ok(())
    }
}

impl Epochs {
    fn begins(&mut self, host: usize, boot: u32, epoch: i32) -> Result<(), String> {
        if let Some(who) = self.begun.insert(epoch, host) {
            return Err(format!("{} began that before", node(who)));
        }
        let replica = self.hosts.entry(host).or_default();
        replica.enters(boot, epoch)?;
        replica.leads = true;
        match replica.led.replace(epoch) {
            Some(led) if led > epoch => Err(format!("it led in epoch {led}")),
            _ => Ok(()),
        }
    }

    /// What is wrong with the fact: which epoch it names and why.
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

/// Whose fact it is, and what it does there.
fn about(event: &BrokerEvent) -> Option<(&Place, &'static str)> {
    match event {
        BrokerEvent::LeaderBegins { place, .. } => Some((place, "leads")),
        BrokerEvent::FollowerBegins { place, .. } => Some((place, "follows in")),
        BrokerEvent::Appended { place, .. } => Some((place, "appends to")),
        BrokerEvent::LeaderEnds { place, .. } => Some((place, "leads no more in")),
        BrokerEvent::LogOpened { place, .. } => Some((place, "opens")),
        BrokerEvent::Truncated { place, .. } => Some((place, "cuts")),
        _ => None,
    }
}

impl EpochMonotonic {
    fn judge(&mut self, host: usize, boot: u32, event: &BrokerEvent) -> Result<(), Finding> {
        let Some((place, does)) = about(event) else { return Ok(()) };
        let judged = at(&mut self.places, place).hears(host, boot, event);
        judged.map_err(|(epoch, why)| {
            let text = format!("{} {does} {place} in epoch {epoch}, and {why}", node(host));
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
    fn leaders_come_and_go_with_later_epochs() {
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
        judge(&[(0, 1, follows(5)), (0, 2, follows(4))]).expect("its knowledge may be old");
    }

    #[test]
    fn an_epoch_is_begun_once() {
        let two = judge(&[(0, 1, begins(1, 0, &[1])), (1, 1, begins(1, 0, &[2]))]).unwrap_err();
        assert_eq!(two, "n2 leads t-0 in epoch 1, and n1 began that before");
        let again = judge(&[(0, 1, begins(1, 0, &[1])), (0, 2, begins(1, 0, &[1]))]);
        assert!(again.is_err(), "not even by the same broker");
    }

    #[test]
    fn nobody_goes_back() {
        let led = judge(&[(0, 1, begins(3, 0, &[1])), (0, 2, begins(2, 0, &[1]))]).unwrap_err();
        assert!(led.ends_with("it led in epoch 3"), "{led}");
        let followed = judge(&[(0, 1, follows(3)), (0, 1, begins(2, 0, &[1]))]).unwrap_err();
        assert!(followed.ends_with("it knew of epoch 3"), "{followed}");
    }

    #[test]
    fn a_leader_appends_in_its_epoch_and_behind_no_later_one() {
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
        assert_eq!(log.appends(3, 11).unwrap_err(), "its log has epoch 4");
    }
}
