//! Simulation tests. A [`Sim`] starts hosts from async functions, and then runs a script against
//! them, or clients under random faults, or both.

mod client;
mod closures;
mod cluster;
mod error;
mod executable;
mod host;
mod invocation;
#[cfg(madsim)]
mod one_process;
#[cfg(not(madsim))]
mod processes;

use std::convert::identity;
use std::ops::Range;
use std::time::Duration;

pub use client::{Client, Operation};
use closures::{Closure, Closures};
pub use cluster::Cluster;
pub use error::{Error, HostResult, Result};
pub use host::Host;
#[cfg(madsim)]
use one_process as mode;
#[cfg(not(madsim))]
use processes as mode;
pub use testkit::fault::Fault;
use testkit::fault::FaultFields;
use testkit::spec::Spec;

/// A builder for a simulation test.
///
/// Its closures are called in every seed. Without compiler flags, each call is in a new process, which
/// repeats the test up to [`Sim::run`], so the closures share no memory. With the flags, all seeds run
/// in the test's process, in parallel, and each has a dedicated thread.
#[derive(Default)]
#[must_use = "a test does nothing until `run` is called"]
pub struct Sim {
    spec: Spec,
    closures: Closures,
}

/// The virtual time since the start of the run. Unlike `Instant`, it is the same on all hosts, and no
/// fault changes it. Use it to judge a lease.
///
/// # Panics
/// Outside the closures of a [`Sim`].
pub fn true_time() -> Duration {
    mode::true_time()
}

impl Sim {
    /// Creates a test without hosts.
    pub fn new() -> Sim {
        Sim::default()
    }

    /// Adds a host that runs `main` at each boot. Hosts are also called `n1`, `n2` and so on, and
    /// have the addresses from 10.0.0.1 on.
    ///
    /// As for any process, the other tasks end when `main` returns. A panic fails the test, and so
    /// does an error, unless it follows an injected I/O error.
    #[track_caller]
    pub fn host<F>(mut self, name: &str, main: impl Fn(Host) -> F + Send + Sync + 'static) -> Sim
    where
        F: Future<Output: HostResult> + 'static,
    {
        self.spec.host_names.push(name.to_string());
        self.closures.hosts.push(Closure::new(main, HostResult::into_result));
        self
    }

    /// Adds `count` hosts that run the same `main`. See [`Sim::host`].
    #[track_caller]
    pub fn hosts<F>(mut self, count: u64, main: impl Fn(Host) -> F + Send + Sync + 'static) -> Sim
    where
        F: Future<Output: HostResult> + 'static,
    {
        let main = Closure::new(main, HostResult::into_result);
        for _ in 0..count {
            self.spec.host_names.push(format!("n{}", self.spec.host_names.len() + 1));
            self.closures.hosts.push(main.clone());
        }
        self
    }

    /// Adds a client, on a separate host. It runs repeatedly while faults are injected, and may
    /// return errors then. After the faults are healed, it must get a write acknowledged, or succeed
    /// if it records none. It must succeed after all hosts have lost power, when [`Client::after`]
    /// tells it to read back. A panic always fails the test.
    #[track_caller]
    pub fn client<F>(self, work: impl Fn(Client) -> F + Send + Sync + 'static) -> Sim
    where
        F: Future<Output = Result> + 'static,
    {
        self.clients(1, work)
    }

    /// Adds `count` concurrent clients. See [`Sim::client`].
    #[track_caller]
    pub fn clients<F>(
        mut self,
        count: u64,
        work: impl Fn(Client) -> F + Send + Sync + 'static,
    ) -> Sim
    where
        F: Future<Output = Result> + 'static,
    {
        let work = Closure::new(work, identity);
        self.closures.clients.extend(std::iter::repeat_n(work, count as usize));
        self.spec.client_count = self.closures.clients.len();
        self
    }

    /// Adds a step that runs before the clients, the scripts and the faults. It is repeated until it
    /// succeeds, for up to 30 s.
    #[track_caller]
    pub fn setup<F>(mut self, work: impl Fn(Client) -> F + Send + Sync + 'static) -> Sim
    where
        F: Future<Output = Result> + 'static,
    {
        self.closures.setups.push(Closure::new(work, identity));
        self.spec.setup_count += 1;
        self
    }

    /// Adds a script: a client that runs once, can inject faults, and must succeed. A test with a
    /// script gets no other faults unless it asks for them.
    #[track_caller]
    pub fn script<F>(mut self, script: impl Fn(Cluster) -> F + Send + Sync + 'static) -> Sim
    where
        F: Future<Output = Result> + 'static,
    {
        self.closures.scripts.push(Closure::new(script, identity));
        self.spec.script_count += 1;
        self
    }

    /// Adds a fault to every seed.
    pub fn fault(mut self, fault: Fault) -> Sim {
        self.spec.faults.push(FaultFields::of(fault));
        self
    }

    /// Fails a seed in which a metric exceeds a bound, such as `write_p99 <= 50ms`.
    pub fn bound(mut self, bound: &str) -> Sim {
        self.spec.bounds.push(bound.to_string());
        self
    }

    /// Injects the default faults although the test has a script.
    pub fn with_default_faults(self) -> Sim {
        Sim { spec: Spec { default_faults: Some(true), ..self.spec }, ..self }
    }

    /// Leaves out the default faults, but not the final power loss.
    pub fn without_default_faults(self) -> Sim {
        Sim { spec: Spec { default_faults: Some(false), ..self.spec }, ..self }
    }

    /// Lets a panic in a spawned task of a host end only that task, as it does in production.
    pub fn allow_task_panics(self) -> Sim {
        Sim { spec: Spec { allows_task_panics: true, ..self.spec }, ..self }
    }

    /// Declares that each process is meant to have its own copy of the test's statics, thread-locals
    /// and captured values. Otherwise a test whose hosts are processes fails if it seems to share them.
    pub fn allow_unshared_state(self) -> Sim {
        Sim { spec: Spec { allows_unshared_state: true, ..self.spec }, ..self }
    }

    /// Sets the seeds. The default is `0..100`, or `0..20` without random faults. `MADSIM_TEST_SEED`
    /// and `MADSIM_TEST_NUM` take precedence.
    pub fn seeds(self, seeds: Range<u64>) -> Sim {
        Sim { spec: Spec { seeds: Some(seeds), ..self.spec }, ..self }
    }

    /// Sets the virtual time for which the clients and the random faults run. The default is 5 s. A
    /// script may take 5 minutes longer.
    pub fn duration(self, duration: Duration) -> Sim {
        Sim { spec: Spec { duration: Some(duration), ..self.spec }, ..self }
    }

    /// Sets a key of the test's scenario, such as `profile`, `date`, `settle`, `check.allow_stale_reads`,
    /// `check.final_fault`, `cluster.config.crash_model` or `vars.NAME`.
    pub fn set(mut self, key: &str, value: impl ToString) -> Sim {
        self.spec.settings.insert(key.to_string(), value.to_string());
        self
    }

    /// Runs the seeds.
    ///
    /// # Panics
    /// If a seed fails, with its explanation and the command that replays it. Also if the test is
    /// invalid, if no client succeeds or reads back, or if an added fault fires in no seed.
    #[track_caller]
    pub fn run(self) {
        mode::run(self.spec, self.closures)
    }

    /// Returns a registry that has this test as the scenario `name`. A program that passes it to
    /// `cli::main` has all of Wavetank's commands, such as `sweep`, `study` and `verify`. It needs
    /// the compiler flags.
    ///
    /// # Panics
    /// If the test is invalid.
    #[cfg(madsim)]
    #[track_caller]
    pub fn into_registry(self, name: &str) -> seed::registry::Registry {
        mode::into_registry(self.spec, self.closures, name)
    }
}
