//! One boot of a server, as its closure and the scripts see it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use events::RoleEvent;
use host::{Host, Members, NoteKind};
use testkit::protocol::{Assignment, Link, Reply, Request, Role};

use crate::names::HostNames;

thread_local! {
    /// The latest boot of each host in this thread's run.
    static LATEST_BOOTS: RefCell<BTreeMap<String, Arc<ServerBoot>>> = RefCell::default();
}

pub(crate) fn latest_boot(host: &str) -> Option<Arc<ServerBoot>> {
    LATEST_BOOTS.with_borrow(|boots| boots.get(host).cloned())
}

/// Handles the requests of a host's closure.
pub struct ServerBoot {
    host: Host,
    /// The number of earlier boots of this host.
    pub number: u64,
    port_count: AtomicUsize,
}

impl ServerBoot {
    /// Records that `host` boots, and returns what it is to run.
    pub fn begin(
        host: &Host,
        members: &Members,
        names: &HostNames,
    ) -> io::Result<(Arc<ServerBoot>, Assignment)> {
        let number = members.me - 1;
        if number >= names.servers.len() as u64 {
            return Err(io::Error::other("the test has fewer hosts"));
        }
        let boot_number = latest_boot(host.name()).map_or(0, |boot| boot.number + 1);
        let boot =
            Arc::new(ServerBoot { host: host.clone(), number: boot_number, port_count: 0.into() });
        LATEST_BOOTS.with_borrow_mut(|boots| boots.insert(host.name().into(), boot.clone()));
        let role = Role::Host(number as usize);
        Ok((boot, Assignment { role, hosts: names.servers.clone(), number, run: 0, after: false }))
    }

    /// Records that the closure has returned `Ok`. Unless it was asked to stop, the rest of the test
    /// may pass without this host.
    pub fn on_return(&self) {
        if !seed::run_queries::is_host_stopping(self.host.name()) {
            let text = "a host's closure has returned, which ends its tasks and leaves it down; a \
                        server must await them";
            self.host.note(NoteKind::Warning, text);
        }
    }

    /// Records that a socket has begun to listen on a port of the program's choice.
    pub fn count_port(&self) {
        self.port_count.fetch_add(1, Relaxed);
    }

    /// The number of such sockets so far.
    pub fn port_count(&self) -> usize {
        self.port_count.load(Relaxed)
    }
}

impl Link for ServerBoot {
    fn call(&self, request: Request) -> Reply {
        match request {
            Request::Variable(name) => {
                Reply::Value(self.host.scenario_names().variables.remove(&name))
            }
            Request::ReportLeader { term } => {
                self.host.emit(RoleEvent::Leader { term: Some(term), is_exclusive: true });
                Reply::Done
            }
            other => Reply::Invalid(format!("a host cannot ask for {other:?}")),
        }
    }
}
