//! The interface to the two ways in which the closures of a test run.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use events::ReplyEvent;
use host::{Host, Members};
pub(crate) use runner::default_faults::CLIENT_START_DELAY as START_DELAY;
use seed::fault::properties::Facility;
use seed::registry::{BootFn, Definition};
pub use seed::unsupported::USE_PROCESSES;
use testkit::protocol::{Assignment, Link};
use testkit::spec::Spec;

use crate::local_statics::LocalStatic;
use crate::names::HostNames;

/// How the closures of a test run.
pub trait Mode: Send + Sync {
    /// The node whose boot runs the closure of a host.
    fn node(&self) -> Definition<BootFn>;

    /// The keys of the scenario that this node needs.
    fn node_keys(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// Prepares a process on a client's host. `run` is the number of earlier ones.
    fn client_process(&self, host: &Host, members: &Members, run: u64) -> Arc<dyn ClientProcess>;

    /// The least and the most milliseconds between two runs of a client.
    fn client_pause_ms(&self) -> (u64, u64);

    /// Why faults on `facility` cannot apply, unless they can.
    fn lacks(&self, facility: Facility) -> Option<String>;

    /// Whether all hosts and seeds are in one real process.
    fn shares_memory(&self) -> bool;

    /// Runs `work` so that the test's memory does not change, and gives up after `timeout`. Returns its
    /// result, unless the code under test has ended it.
    fn run_isolated(&self, work: &dyn Fn() -> u8, _timeout: Duration) -> io::Result<Option<u8>> {
        Ok(Some(work()))
    }

    /// The statics of the test and the service that the hosts share.
    fn local_statics(&self) -> &'static [LocalStatic] {
        &[]
    }

    /// Whether one of those is in the test's own code.
    fn is_of_test(&self, _static: &LocalStatic) -> bool {
        false
    }

    /// Gives the servers new copies of some of those. Only the work of `run_isolated` may call it.
    fn separate_statics(&self, _statics: &[&'static LocalStatic], _scope: StaticScope) {}

    /// What to look for if two runs of a seed differ.
    fn nondeterminism_advice(&self) -> String;
}

/// Who has a copy of a static in common.
#[derive(Clone, Copy)]
pub enum StaticScope {
    /// All boots of all servers, but no client.
    AllServers,
    /// The boots of one host.
    Host,
    /// One boot, as with real processes.
    Boot,
}

/// A process of a client, a script or a step of the setup.
pub trait ClientProcess: Send + Sync {
    /// Runs the closure, once. The drop of the result kills the process.
    fn run(
        self: Arc<Self>,
        assignment: Assignment,
        link: Arc<dyn Link>,
    ) -> Pin<Box<dyn Future<Output = RunResult> + Send>>;

    /// Why an operation that ends now may not have succeeded. Call it for each operation, so that none
    /// inherits the problem of an earlier one.
    fn take_problem(&self) -> Option<ReplyEvent>;

    /// Whether it has used the network so far.
    fn contact(&self) -> Contact;
}

/// Whether a process has reached another host, in ascending order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contact {
    /// It has not tried.
    #[default]
    None,
    /// None of its connections was established.
    Failed,
    /// It has had a connection, or has sent a datagram.
    Reached,
}

/// The message of the error that a closure has returned.
#[derive(Clone, Debug)]
pub struct RunError(pub String);

/// What a closure has returned.
pub type RunResult = Result<(), RunError>;

/// Whether the error quotes `ECONNREFUSED`. Only its message is known, so this is good only for advice.
pub(crate) fn is_refusal(result: &RunResult) -> bool {
    result.as_ref().is_err_and(|error| error.0.contains("Connection refused"))
}

/// The attachment of the run that is shown to the user.
pub struct RecordOutput;

/// What all runs of a test have in common.
pub(crate) struct TestContext {
    pub spec: Spec,
    pub names: HostNames,
    pub mode: Arc<dyn Mode>,
}

impl TestContext {
    pub fn new(spec: Spec, mode: Arc<dyn Mode>) -> Arc<TestContext> {
        Arc::new(TestContext { names: HostNames::of(&spec), spec, mode })
    }
}
