//! The controller's duty: a broker that it has not heard for the session timeout is fenced, by a
//! command that the group commits. Who was heard when is known to the controller alone and dies
//! with its term; the next one gives every broker a whole session. So does one whose own thread was
//! held: it heard nobody meanwhile.
//!
//! Left out: asking whether it still leads. One that does not cannot commit, and whatever it
//! believes of sessions does no harm.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Mono;

use super::Control;
use super::command::{Answer, Command};
use super::groups::Age;
use super::image::Image;
use crate::event::BrokerEvent;

/// So many looks come within a session.
const LOOKS: u32 = 8;

/// Who was heard when.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    /// Whether this broker led the group when it last looked.
    leads: bool,
    /// Whether it has handed out ids for producers since it leads.
    pub(super) handed_out: bool,
    heard: BTreeMap<i32, Mono>,
    looked: Mono,
}

impl Sessions {
    /// This broker leads the group, or does not.
    pub(super) fn lead(&mut self, leads: bool) {
        if leads && !self.leads {
            self.heard.clear();
            self.handed_out = false;
        }
        self.leads = leads;
    }

    /// The broker was heard.
    pub(super) fn hear(&mut self, broker: i32, now: Mono) {
        self.heard.insert(broker, now);
    }

    /// Who is counted on and was not heard for `session`, with its epoch. Looks are to come every
    /// `every`.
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

/// Looks after the sessions for as long as the boot lasts.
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
    /// Has a broker fenced. What becomes of the proposal nobody may learn, so it is told before.
    pub(super) async fn fence(&self, broker: i32, epoch: i64) -> Answer {
        let election = self.election();
        self.host.emit(BrokerEvent::Fenced { broker });
        self.propose(&Command::Fence { broker, epoch, election }).await
    }

    /// Has it counted on again.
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

    /// Who is silent at each second up to `until`, if n1 alone is heard.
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
    fn who_is_silent_for_a_session_is_found_and_a_new_controller_gives_another() {
        let mut sessions = Sessions::default();
        let mut image = cluster();
        sessions.lead(true);
        assert_eq!(looks(&mut sessions, &image, 100, 108), []);
        assert_eq!(looks(&mut sessions, &image, 109, 109), [(109, 2), (109, 3)]);
        let fence = Command::Fence { broker: 2, epoch: 2, election: Election::Clean };
        image.apply(9, &fence);
        assert_eq!(looks(&mut sessions, &image, 110, 110), [(110, 3)], "it is fenced already");
        sessions.lead(false);
        sessions.lead(true);
        assert_eq!(looks(&mut sessions, &image, 111, 119), []);
        assert_eq!(looks(&mut sessions, &image, 120, 120), [(120, 3)]);
    }

    #[test]
    fn a_controller_that_was_held_counts_from_then() {
        let mut sessions = Sessions::default();
        let image = cluster();
        sessions.lead(true);
        assert_eq!(looks(&mut sessions, &image, 100, 105), []);
        assert_eq!(looks(&mut sessions, &image, 120, 128), []);
        assert_eq!(looks(&mut sessions, &image, 129, 129), [(129, 2), (129, 3)]);
    }
}
