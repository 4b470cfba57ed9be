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

use super::ControlPlane;
use super::command::{CommandResult, MetadataCommand};
use super::groups::GroupIdleTimer;
use super::image::MetadataImage;
use crate::event::BrokerEvent;

/// The number of liveness checks per session timeout.
const CHECKS_PER_SESSION_TIMEOUT: u32 = 8;

/// The controller's record of when each broker last sent a heartbeat.
#[derive(Debug, Default)]
pub(super) struct BrokerSessions {
    /// Whether this broker was the controller at the last check.
    is_controller: bool,
    /// Whether this broker has allocated producer ids since it became the controller.
    pub(super) has_allocated_producer_ids: bool,
    /// How many bytes consumer groups may still write to each broker that is low on disk space: what
    /// its last heartbeat reported, less the entries proposed since.
    pub(super) group_headroom: BTreeMap<i32, u64>,
    last_heartbeat: BTreeMap<i32, Mono>,
    last_check: Mono,
}

impl BrokerSessions {
    /// Records whether this broker is the controller. Resets the state when it becomes the
    /// controller.
    pub(super) fn set_is_controller(&mut self, is_controller: bool) {
        if is_controller && !self.is_controller {
            self.last_heartbeat.clear();
            self.has_allocated_producer_ids = false;
            self.group_headroom.clear();
        }
        self.is_controller = is_controller;
    }

    /// Records a heartbeat from `broker`.
    pub(super) fn record_heartbeat(&mut self, broker: i32, now: Mono) {
        self.last_heartbeat.insert(broker, now);
    }

    /// Returns the id and epoch of each unfenced broker that sent no heartbeat for `session`.
    /// `interval` is the expected time between calls.
    fn find_expired(
        &mut self,
        now: Mono,
        image: &MetadataImage,
        session: Duration,
        interval: Duration,
    ) -> Vec<(i32, i64)> {
        let was_stalled = now.since(self.last_check) > interval * 2;
        self.last_check = now;
        if was_stalled {
            self.last_heartbeat.clear();
        }
        let mut expired = Vec::new();
        for (id, broker) in image.brokers.iter().filter(|(_, broker)| !broker.fenced) {
            let last_heartbeat = *self.last_heartbeat.entry(*id).or_insert(now);
            if now.since(last_heartbeat) >= session {
                expired.push((*id, broker.epoch));
            }
        }
        expired
    }
}

/// Fences brokers with expired sessions and ages empty groups, until the broker exits.
pub(super) async fn run_session_expiry_task(control: ControlPlane) {
    let session = control.config.session_timeout;
    let interval = (session / CHECKS_PER_SESSION_TIMEOUT).max(Duration::from_millis(1));
    let mut idle_timer = GroupIdleTimer::default();
    loop {
        control.host.clock().sleep(interval).await;
        let is_controller = control.is_controller();
        let expired = {
            let mut sessions = control.sessions.lock();
            sessions.set_is_controller(is_controller);
            if !is_controller {
                idle_timer = GroupIdleTimer::default();
                continue;
            }
            let now = control.host.now();
            control
                .metadata
                .with_applied_image(|image| sessions.find_expired(now, image, session, interval))
        };
        for (broker, epoch) in expired {
            control.fence_broker(broker, epoch).await;
        }
        control.age_empty_groups(&mut idle_timer).await;
    }
}

impl ControlPlane {
    /// Fences a broker. The event is emitted first, because the proposal's outcome may never be
    /// known.
    pub(super) async fn fence_broker(&self, broker: i32, broker_epoch: i64) -> CommandResult {
        let election_policy = self.election_policy();
        self.host.emit(BrokerEvent::Fenced { broker });
        self.propose(&MetadataCommand::FenceBroker { broker, broker_epoch, election_policy }).await
    }

    /// Unfences a broker.
    pub(super) async fn unfence_broker(&self, broker: i32, broker_epoch: i64) -> CommandResult {
        let election_policy = self.election_policy();
        let outcome = self
            .propose(&MetadataCommand::UnfenceBroker { broker, broker_epoch, election_policy })
            .await;
        if outcome == (CommandResult::Done { changed: true }) {
            self.host.emit(BrokerEvent::Unfenced { broker });
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::command::ElectionPolicy;
    use crate::control::image_tests::three_broker_image;

    const BROKER_SESSION_TIMEOUT: Duration = Duration::from_secs(9);
    const CHECK_INTERVAL: Duration = Duration::from_secs(1);

    fn time_at_secs(seconds: u64) -> Mono {
        Mono(seconds * 1_000_000_000)
    }

    /// Runs one check per second from `from` to `end_second`, with only n1 sending heartbeats.
    /// Returns the second and broker id of each expiry.
    fn run_session_expiry_checks(
        sessions: &mut BrokerSessions,
        image: &MetadataImage,
        from: u64,
        end_second: u64,
    ) -> Vec<(u64, i32)> {
        let mut expired = Vec::new();
        for second in from..=end_second {
            sessions.record_heartbeat(1, time_at_secs(second));
            let found = sessions.find_expired(
                time_at_secs(second),
                image,
                BROKER_SESSION_TIMEOUT,
                CHECK_INTERVAL,
            );
            expired.extend(found.into_iter().map(|(broker, _)| (second, broker)));
        }
        expired
    }

    #[test]
    fn silent_broker_expires_and_new_controller_resets_sessions() {
        let mut sessions = BrokerSessions::default();
        let mut image = three_broker_image();
        sessions.set_is_controller(true);
        assert_eq!(run_session_expiry_checks(&mut sessions, &image, 100, 108), []);
        assert_eq!(
            run_session_expiry_checks(&mut sessions, &image, 109, 109),
            [(109, 2), (109, 3)]
        );
        let fence = MetadataCommand::FenceBroker {
            broker: 2,
            broker_epoch: 2,
            election_policy: ElectionPolicy::Clean,
        };
        image.apply(9, &fence);
        assert_eq!(
            run_session_expiry_checks(&mut sessions, &image, 110, 110),
            [(110, 3)],
            "n2 is already fenced"
        );
        sessions.set_is_controller(false);
        sessions.set_is_controller(true);
        assert_eq!(run_session_expiry_checks(&mut sessions, &image, 111, 119), []);
        assert_eq!(run_session_expiry_checks(&mut sessions, &image, 120, 120), [(120, 3)]);
    }

    #[test]
    fn stalled_controller_resets_sessions() {
        let mut sessions = BrokerSessions::default();
        let image = three_broker_image();
        sessions.set_is_controller(true);
        assert_eq!(run_session_expiry_checks(&mut sessions, &image, 100, 105), []);
        assert_eq!(run_session_expiry_checks(&mut sessions, &image, 120, 128), []);
        assert_eq!(
            run_session_expiry_checks(&mut sessions, &image, 129, 129),
            [(129, 2), (129, 3)]
        );
    }
}
