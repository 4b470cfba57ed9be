//! The closures of a test, without their types.

use std::panic::Location;
use std::pin::Pin;
use std::sync::Arc;

use testkit::protocol::{Assignment, Link, Role};

use super::client::Client;
use super::cluster::{Cluster, PauseFn};
use super::error::Result;
use super::host::Host;

pub(super) type MainFuture = Pin<Box<dyn Future<Output = Result>>>;

/// An async function of the test.
pub(super) struct Closure<A> {
    call: Arc<dyn Fn(A) -> MainFuture + Send + Sync>,
    /// Where the test has added it.
    pub site: &'static Location<'static>,
    /// The user's closure itself, whose memory has what it has captured.
    pub captures: Arc<dyn Send + Sync>,
}

impl<A> Clone for Closure<A> {
    fn clone(&self) -> Self {
        Closure { call: self.call.clone(), site: self.site, captures: self.captures.clone() }
    }
}

impl<A> Closure<A> {
    #[track_caller]
    pub fn new<F: Future + 'static>(
        function: impl Fn(A) -> F + Send + Sync + 'static,
        into_result: fn(F::Output) -> Result,
    ) -> Closure<A> {
        let function = Arc::new(function);
        let captures = function.clone();
        let call = move |argument| -> MainFuture {
            let work = function(argument);
            Box::pin(async move { into_result(work.await) })
        };
        Closure { call: Arc::new(call), site: Location::caller(), captures }
    }
}

#[derive(Default)]
pub(super) struct Closures {
    pub hosts: Vec<Closure<Host>>,
    pub clients: Vec<Closure<Client>>,
    pub setups: Vec<Closure<Client>>,
    pub scripts: Vec<Closure<Cluster>>,
}

impl Closures {
    /// Calls the closure of a role. That may already need a runtime.
    pub fn call(&self, assignment: Assignment, link: Arc<dyn Link>, pause: PauseFn) -> MainFuture {
        match assignment.role {
            Role::Host(index) => (self.hosts[index].call)(Host::new(assignment, link)),
            Role::Client(index) => (self.clients[index].call)(Client::new(assignment, link)),
            Role::Setup(index) => (self.setups[index].call)(Client::new(assignment, link)),
            Role::Script(index) => {
                (self.scripts[index].call)(Cluster::new(Client::new(assignment, link), pause))
            }
        }
    }
}
