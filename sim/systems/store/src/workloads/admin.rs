//! Tracks whether the admin requests of a workload (`operate`, `reconfigure`) tested anything. They
//! did if one took effect. They also count if one got no response in a run in which faults had an
//! effect, because the faults may have starved it and it may have been applied. Otherwise the
//! requests could never have taken effect.

use std::sync::Mutex;

use generic_workloads::common::mutex::lock;
use seed::workload::{Client, RunInspector};
use store::client::{Outcome, REASON_LEADER_NOT_LISTED, REASON_NO_LEADER, REASON_NO_REPLY};

/// Returns the value that a membership change records: the voters as a bitmask, with n1 in the
/// lowest bit.
pub(crate) fn voter_mask<'a>(voters: impl IntoIterator<Item = &'a u64>) -> u64 {
    voters.into_iter().filter(|id| (1..=64).contains(*id)).fold(0, |mask, id| mask | 1 << (id - 1))
}

/// The outcomes of the admin requests of all clients of one workload.
#[derive(Default)]
pub(crate) struct AdminRequestTracker(Mutex<AdminRequestTally>);

#[derive(Default)]
struct AdminRequestTally {
    /// Set by the first request.
    run_inspector: Option<RunInspector>,
    /// The number of requests that are in flight or timed out.
    unanswered_count: u64,
    any_applied: bool,
    last_rejection: Option<&'static str>,
}

impl AdminRequestTracker {
    /// Records that a client issues a request.
    pub(crate) fn record_issued(&self, client: &Client) {
        let mut tally = lock(&self.0);
        tally.run_inspector = Some(client.inspector());
        tally.unanswered_count += 1;
    }

    /// Records the outcome of an issued request.
    pub(crate) fn record_outcome(&self, outcome: &Outcome) {
        let mut tally = lock(&self.0);
        match outcome {
            Outcome::Unknown
            | Outcome::Fail(REASON_NO_LEADER | REASON_NO_REPLY | REASON_LEADER_NOT_LISTED) => {
                return;
            }
            Outcome::Ok { .. } => tally.any_applied = true,
            Outcome::Fail(why) => tally.last_rejection = Some(why),
            Outcome::Mismatch { .. } => tally.last_rejection = Some("version mismatch"),
        }
        tally.unanswered_count -= 1;
    }

    /// Returns the reason why the requests tested nothing, or `None` if they tested something.
    /// `not_issued` supplies the reason if there was no request.
    pub(crate) fn untested_reason(&self, not_issued: impl FnOnce() -> String) -> Option<String> {
        let tally = lock(&self.0);
        let Some(probe) = tally.run_inspector else { return Some(not_issued()) };
        if tally.any_applied || (tally.unanswered_count > 0 && probe.faults_had_effect()) {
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
