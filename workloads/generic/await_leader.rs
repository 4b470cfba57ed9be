//! A single client that sends no requests and waits for a stable leader: an election that no other
//! election follows within `lasts`. The load phase then ends, so a scenario that studies one
//! election runs for as long as that election takes. The client can first wait for `deaths`
//! processes to crash or lose power.
//!
//! It observes the events of nodes and hosts, as a plan's triggers do, and is invisible to the
//! nodes. The wait counts as one successful operation. Not checked: whether the expected node was
//! elected.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use record::event::OpOutcome;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use util::Invalid;

use crate::common::per_run::PerRunWorkload;

/// The names of the events that end a process.
const CRASH_EVENT_NAMES: [&str; 2] = ["crashed", "power_lost"];
/// The name of the event that reports a new leader.
const ELECTION_EVENT_NAMES: [&str; 1] = ["leader_elected"];

host::settings! {
    /// The parameters of `await_leader`.
    pub struct AwaitLeaderParams {
        /// The number of crashes or power losses to wait for first.
        deaths: u64 = "0", "0..64";
        /// How long after an election no other may occur, for the leader to count as stable.
        lasts: Duration = "400ms", "0ns..1h";
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Sends no requests. Ends the load phase once `deaths` processes have died and a leader elected \
    after that has remained for `lasts`.";

pub fn make_workload(params: AwaitLeaderParams) -> Result<impl Workload, Invalid> {
    let new_load = move || AwaitLeaderLoad { params: params.clone(), ..AwaitLeaderLoad::default() };
    Ok(PerRunWorkload { client_count: 1, new_load })
}

#[derive(Default)]
struct AwaitLeaderLoad {
    params: AwaitLeaderParams,
    /// The number of crashes and power losses seen so far.
    crashes_seen: AtomicU64,
    /// Whether a leader was elected after the required number of `deaths`.
    has_elected_after_crashes: AtomicBool,
}

impl WorkloadRun for AwaitLeaderLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            client.record_invocation(0, "await", "leader", 0);
            for _ in 0..self.params.deaths {
                client.wait_for_event(&CRASH_EVENT_NAMES).await;
                self.crashes_seen.fetch_add(1, Ordering::Relaxed);
            }
            client.wait_for_event(&ELECTION_EVENT_NAMES).await;
            self.has_elected_after_crashes.store(true, Ordering::Relaxed);
            let clock = client.host.clock();
            while clock
                .timeout(self.params.lasts, client.wait_for_event(&ELECTION_EVENT_NAMES))
                .await
                .is_some()
            {}
            client.record_return(0, OpOutcome::Ok, 0, 0);
        })
    }

    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }

    fn untested(&self) -> Option<String> {
        let seen = self.crashes_seen.load(Ordering::Relaxed);
        let wanted = self.params.deaths;
        if seen < wanted {
            return Some(format!(
                "`await_leader` saw {seen} of the {wanted} crashes that `deaths` requires"
            ));
        }
        let elected = self.has_elected_after_crashes.load(Ordering::Relaxed);
        (!elected).then(|| "`await_leader` saw no election during the load".to_string())
    }
}
