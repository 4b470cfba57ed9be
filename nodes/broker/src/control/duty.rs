//! The controller's liveness checks. A broker that sends no heartbeat for the session timeout is
//! fenced by a command in the metadata log. Heartbeat times are kept only in the controller's
//! memory and are lost when its term ends, so a new controller gives every broker a full session.
//! So does a controller whose own thread was stalled, because it could not receive heartbeats
//! during the stall.
//!
//! The controller does not confirm its leadership first. A deposed controller cannot commit, so its
//! stale session state is harmless.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Mono;

use super::Control;
use super::command::{Answer, Command};
use super::groups::Age;
use super::image::Image;
use crate::event::BrokerEvent;

/// The number of liveness checks per session timeout.
const LOOKS: u32 = 8;

/// The controller's record of when each broker last sent a heartbeat.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    /// Whether this broker was the controller at the last check.
    leads: bool,
    /// Whether this broker has allocated producer ids since it became the controller.
    pub(super) handed_out: bool,
    heard: BTreeMap<i32, Mono>,
    looked: Mono,
}

impl Sessions {
    /// Records whether this broker is the controller. Resets the state when it becomes the
    /// controller.
    pub(super) fn lead(&mut self, leads: bool) {
        if leads && !self.leads {
            self.heard.clear();
            self.handed_out = false;
        }
        self.leads = leads;
    }

    /// Records a heartbeat from `broker`.
    pub(super) fn hear(&mut self, broker: i32, now: Mono) {
        self.heard.insert(broker, now);
    }

    /// Returns the id and epoch of each unfenced broker that sent no heartbeat for `session`.
    /// `interval` is the expected time between calls.
    fn silent(
        &mut self,
        now: Mono,
        image: &Image,
        session: Duration,
        every: Duration,
    ) -> Vec<(i32, i64)> {
        let held = now.since(self.looked) > every * 2;
        self.looked = now;
        if held {
            self.heard.clear();
        }
        let mut silent = Vec::new();
        for (id, broker) in image.brokers.iter().filter(|(_, broker)| !broker.fenced) {
            let heard = *self.heard.entry(*id).or_insert(now);
            if now.since(heard) >= session {
                silent.push((*id, broker.epoch));
            }
        }
        silent
    }
}

/// Fences brokers with expired sessions and ages empty groups, until the broker exits.
pub(super) async fn watch(control: Control) {
    let session = control.own.session_timeout;
    let every = (session / LOOKS).max(Duration::from_millis(1));
    let mut age = Age::default();
    loop {
        control.host.clock().sleep(every).await;
        let leads = control.leads();
        let silent = {
            let mut sessions = control.sessions.lock();
            sessions.lead(leads);
            if !leads {
                age = Age::default();
                continue;
            }
            let now = control.host.now();
            control.metadata.with(|image| sessions.silent(now, image, session, every))
        };
        for (broker, epoch) in silent {
            control.fence(broker, epoch).await;
        }
        control.age_groups(&mut age).await;
    }
}

impl Control {
    /// Fences a broker. The event is emitted first, because the proposal's outcome may never be
    /// known.
    pub(super) async fn fence(&self, broker: i32, epoch: i64) -> Answer {
        let election = self.election();
        self.host.emit(BrokerEvent::Fenced { broker });
        self.propose(&Command::Fence { broker, epoch, election }).await
    }

    /// Unfences a broker.
    pub(super) async fn unfence(&self, broker: i32, epoch: i64) -> Answer {
        let election = self.election();
        let answer = self.propose(&Command::Unfence { broker, epoch, election }).await;
        if answer == (Answer::Done { changed: true }) {
            self.host.emit(BrokerEvent::Unfenced { broker });
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::command::Election;
    use crate::control::image_tests::cluster;

    const SESSION: Duration = Duration::from_secs(9);
    const EVERY: Duration = Duration::from_secs(1);

    fn at(seconds: u64) -> Mono {
        Mono(seconds * 1_000_000_000)
    }

    /// Runs one check per second from `from` to `end_second`, with only n1 sending heartbeats.
    /// Returns the second and broker id of each expiry.
    fn looks(sessions: &mut Sessions, image: &Image, from: u64, until: u64) -> Vec<(u64, i32)> {
        let mut silent = Vec::new();
        for second in from..=until {
            sessions.hear(1, at(second));
            let found = sessions.silent(at(second), image, SESSION, EVERY);
            silent.extend(found.into_iter().map(|(broker, _)| (second, broker)));
        }
        silent
    }

    #[test]
    fn silent_broker_expires_and_new_controller_resets_sessions() {
        let mut sessions = Sessions::default();
        let mut image = cluster();
        sessions.lead(true);
        assert_eq!(looks(&mut sessions, &image, 100, 108), []);
        assert_eq!(looks(&mut sessions, &image, 109, 109), [(109, 2), (109, 3)]);
        let fence = Command::Fence { broker: 2, epoch: 2, election: Election::Clean };
        image.apply(9, &fence);
        assert_eq!(looks(&mut sessions, &image, 110, 110), [(110, 3)], "n2 is already fenced");
        sessions.lead(false);
        sessions.lead(true);
        assert_eq!(looks(&mut sessions, &image, 111, 119), []);
        assert_eq!(looks(&mut sessions, &image, 120, 120), [(120, 3)]);
    }

    #[test]
    fn stalled_controller_resets_sessions() {
        let mut sessions = Sessions::default();
        let image = cluster();
        sessions.lead(true);
        assert_eq!(looks(&mut sessions, &image, 100, 105), []);
        assert_eq!(looks(&mut sessions, &image, 120, 128), []);
        assert_eq!(looks(&mut sessions, &image, 129, 129), [(129, 2), (129, 3)]);
    }
}
