//! The faults of a script.

use std::ops::Deref;
use std::pin::Pin;

use testkit::fault::{Fault, FaultFields};
use testkit::protocol::{Reply, Request};

use super::client::Client;

/// What a script gets: control of the hosts, and the methods of a [`Client`].
///
/// A fault takes effect immediately, and ends with the load at the latest. To advance time, sleep.
/// Each method panics if there is no host of the given name.
#[derive(Clone)]
pub struct Cluster {
    client: Client,
    pause: PauseFn,
}

/// Waits between two questions to the simulator.
pub(super) type PauseFn = fn() -> Pin<Box<dyn Future<Output = ()> + Send>>;

impl Deref for Cluster {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Cluster {
    pub(super) fn new(client: Client, pause: PauseFn) -> Cluster {
        Cluster { client, pause }
    }

    /// Kills the process until [`Cluster::restart`]. The page cache survives.
    #[track_caller]
    pub fn crash(&self, host: &str) {
        self.fault(Fault::crash().on(host));
    }

    /// Cuts the power until [`Cluster::restart`]. The seed decides which unsynced data survives, and
    /// the host's peers get no reset.
    #[track_caller]
    pub fn power_loss(&self, host: &str) {
        self.fault(Fault::power_loss().on(host));
    }

    /// Stops the process until [`Cluster::heal`], as SIGSTOP does.
    #[track_caller]
    pub fn pause(&self, host: &str) {
        self.fault(Fault::pause().on(host));
    }

    /// Cuts the link between two hosts until [`Cluster::heal`]. The script's own host is `script`.
    #[track_caller]
    pub fn partition(&self, one: &str, other: &str) {
        self.call(Request::Partition(one.into(), other.into()));
    }

    /// Injects any fault now. Without [`Fault::lasts`], it stays until [`Cluster::heal`].
    ///
    /// # Panics
    /// If the fault is invalid, names no host, or has a start time.
    #[track_caller]
    pub fn fault(&self, fault: Fault) {
        self.call(Request::Inject(FaultFields::of(fault)));
    }

    /// Ends the script's faults, except that hosts that are down wait for [`Cluster::restart`].
    pub fn heal(&self) {
        self.call(Request::Heal);
    }

    /// Boots a host, after killing its process if the script has not taken it down. The result
    /// completes once the host listens on as many ports as before, or after 20 s. For a host that
    /// had none, or that uses `madsim::net`, it waits 1 s at most.
    #[track_caller]
    pub fn restart(&self, host: &str) -> impl Future<Output = ()> + Send + use<> {
        let Reply::Id(id) = self.call(Request::Restart(host.into())) else {
            unreachable!("a restart has an id")
        };
        let cluster = self.clone();
        async move {
            while !matches!(cluster.call(Request::HasRestarted(id)), Reply::Flag(true)) {
                (cluster.pause)().await;
            }
        }
    }

    #[track_caller]
    fn call(&self, request: Request) -> Reply {
        match self.link.call(request) {
            Reply::Invalid(why) => panic!("{why}"),
            reply => reply,
        }
    }
}
