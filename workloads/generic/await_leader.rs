//! One client that asks for nothing and waits for a leader that lasts: one after whom nobody else is
//! elected for a while. Then the load is over, and with it the run of a scenario that studies one
//! election, however long that took. Before that it may wait for deaths: for so many processes to have
//! crashed or lost power.
//!
//! It watches what the nodes and their machines record, as the triggers of a plan do, and no node can
//! tell that it is there. What it waited for counts as one operation that was done. Left out: whether
//! it is the leader that was hoped for.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use seed::event::OpEnd;
use seed::workload::{Client, ClientFuture, Load, Workload};

use crate::common::per_run::PerRun;

/// What ends a process, by the words of events.
const DEATHS: [&str; 2] = ["crashed", "power_lost"];
/// What says that somebody leads.
const ELECTED: [&str; 1] = ["leader_elected"];

host::settings! {
    /// The parameters of `await_leader`.
    pub struct Params {
        /// How many processes have to die first.
        deaths: u64 = "0", "0..64";
        /// For how long nobody else may be elected after the leader.
        lasts: Duration = "400ms", "0ns..1h";
    }
}

pub const ABOUT: &str = "Asks for nothing: the load is over when so many processes have died, \
                         somebody has been elected since, and nobody else for a while.";

pub fn make(params: Params) -> Result<impl Workload, String> {
    let start = move || AwaitLeader { params: params.clone(), ..AwaitLeader::default() };
    Ok(PerRun { clients: 1, start })
}

#[derive(Default)]
struct AwaitLeader {
    params: Params,
    /// The deaths seen so far.
    deaths: AtomicU64,
    /// Whether a leader was elected after them.
    elected: AtomicBool,
}

impl Load for AwaitLeader {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            client.invoked(0, "await", "leader", 0);
            for _ in 0..self.params.deaths {
                client.event(&DEATHS).await;
                self.deaths.fetch_add(1, Ordering::Relaxed);
            }
            client.event(&ELECTED).await;
            self.elected.store(true, Ordering::Relaxed);
            let clock = client.host.clock();
            while clock.within(self.params.lasts, client.event(&ELECTED)).await.is_some() {}
            client.returned(0, OpEnd::Ok, 0, 0);
        })
    }

    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }

    fn untested(&self) -> Option<String> {
        let seen = self.deaths.load(Ordering::Relaxed);
        let wanted = self.params.deaths;
        if seen < wanted {
            return Some(format!(
                "`await_leader` saw {seen} of the {wanted} crashes that `deaths` requires"
            ));
        }
        let elected = self.elected.load(Ordering::Relaxed);
        (!elected).then(|| "`await_leader` saw no election during the load".to_string())
    }
}
