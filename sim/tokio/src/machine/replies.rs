//! What a client's connections show of why an operation did not succeed.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use events::{ReplyEvent, ReplyMonitor, ServerProblem};
use host::{Host, Mutex};

/// The client's address and the server's.
type Endpoints = (SocketAddr, SocketAddr);

pub(crate) struct Replies {
    host: Host,
    monitors: Mutex<BTreeMap<Endpoints, ReplyMonitor>>,
    /// How the last exchange since `take_problem` went wrong, if it did.
    problem: Mutex<Option<(SocketAddr, ServerProblem)>>,
}

impl Replies {
    pub fn new(host: Host) -> Replies {
        Replies { host, monitors: Mutex::default(), problem: Mutex::default() }
    }

    /// Records the problem that `observe` finds on a connection, if any.
    pub fn observe(
        &self,
        endpoints: Endpoints,
        observe: impl FnOnce(&mut ReplyMonitor, u64) -> Option<ServerProblem>,
    ) {
        let Some(now_ns) = self.host.virtual_time_ns() else { return };
        if let Some(problem) = observe(self.monitors.lock().entry(endpoints).or_default(), now_ns) {
            *self.problem.lock() = Some((endpoints.1, problem));
        }
    }

    pub fn on_drop(&self, endpoints: Endpoints) {
        self.observe(endpoints, |monitor, now_ns| monitor.silence(now_ns));
        self.monitors.lock().remove(&endpoints);
    }

    /// Why an operation that ends now may not have succeeded. Call it for each operation, so that none
    /// inherits the problem of an earlier one.
    pub fn take_problem(&self) -> Option<ReplyEvent> {
        let now_ns = self.host.virtual_time_ns()?;
        let (server, problem) = self.problem.lock().take().or_else(|| {
            let monitors = self.monitors.lock();
            monitors.iter().find_map(|((_, server), it)| Some((*server, it.silence(now_ns)?)))
        })?;
        Some(ReplyEvent::Unserved { server: server.to_string(), problem })
    }
}
