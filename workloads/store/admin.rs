//! Tracks whether the admin requests of a workload (`operate`, `reconfigure`) tested anything. They
//! did if one took effect. They also count if one got no response in a run in which faults had an
//! effect, because the faults may have starved it and it may have been applied. Otherwise the
//! requests could never have taken effect.

use std::sync::Mutex;

use seed::workload::{Client, RunProbe};
use store::client::{NO_LEADER, NO_REPLY, Outcome, UNKNOWN_LEADER};

use crate::common::mutex::lock;

/// The outcomes of the admin requests of all clients of one workload.
#[derive(Default)]
pub(crate) struct AdminRequests(Mutex<Tally>);

#[derive(Default)]
struct Tally {
    /// Set by the first request.
    probe: Option<RunProbe>,
    /// The number of requests that are in flight or timed out.
    unanswered: u64,
    applied: bool,
    last_rejection: Option<&'static str>,
}

impl AdminRequests {
    /// Records that a client issues a request.
    pub(crate) fn issued(&self, client: &Client) {
        let mut tally = lock(&self.0);
        tally.probe = Some(client.probe());
        tally.unanswered += 1;
    }

    /// Records the outcome of an issued request.
    pub(crate) fn ended(&self, outcome: &Outcome) {
        let mut tally = lock(&self.0);
        match outcome {
            Outcome::Unknown | Outcome::Fail(NO_LEADER | NO_REPLY | UNKNOWN_LEADER) => return,
            Outcome::Ok { .. } => tally.applied = true,
            Outcome::Fail(why) => tally.last_rejection = Some(why),
            Outcome::Mismatch { .. } => tally.last_rejection = Some("version mismatch"),
        }
        tally.unanswered -= 1;
    }

    /// Returns the reason why the requests tested nothing, or `None` if they tested something.
    /// `not_issued` supplies the reason if there was no request.
    pub(crate) fn untested(&self, not_issued: impl FnOnce() -> String) -> Option<String> {
        let tally = lock(&self.0);
        let Some(probe) = tally.probe else { return Some(not_issued()) };
        if tally.applied || (tally.unanswered > 0 && probe.faults_had_effect()) {
            return None;
        }
        Some(match tally.last_rejection {
            Some(why) => format!("refused ({why})"),
            None => {
                "no response before `within` or the load ended, although no fault had an effect"
                    .to_string()
            }
        })
    }
}
