//! Simulation tests. A [`Sim`] starts hosts from async functions, and then runs a script against
//! them, or clients under random faults, or both.

mod applicable;
mod check;
mod client;
mod cluster;
mod error;
mod explain;
#[path = "../../storm/fault.rs"]
mod fault;
mod load;
mod scenario;
mod script;
mod server;
mod spec;
#[path = "../../storm/target_directory.rs"]
mod target_directory;
mod test;
mod unwritten_keys;
mod weak_history;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub use client::{Client, Operation};
pub use cluster::Cluster;
pub use error::{Error, HostResult, Result};
pub use fault::Fault;
pub use server::Host;
use spec::{Spec, erase};

/// A builder for a simulation test.
///
/// Its closures are called in every seed, and seeds run in parallel. State that hosts and clients
/// share within one seed belongs in a `thread_local!`, because each run has a dedicated thread.
#[derive(Default)]
#[must_use = "a test does nothing until `run` is called"]
pub struct Sim(Spec);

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
    pub fn host<F>(mut self, name: &str, main: impl Fn(Host) -> F + Send + Sync + 'static) -> Sim
    where
        F: Future<Output: HostResult> + 'static,
    {
        self.0.host_names.push(name.to_string());
        self.0.mains.push(erase(move |host| {
            let main = main(host);
            async move { main.await.into_result() }
        }));
        self
    }

    /// Adds `count` hosts that run the same `main`. See [`Sim::host`].
    pub fn hosts<F>(self, count: u64, main: impl Fn(Host) -> F + Send + Sync + 'static) -> Sim
    where
        F: Future<Output: HostResult> + 'static,
    {
        let main = Arc::new(main);
        (0..count).fold(self, |sim, _| {
            let main = main.clone();
            let name = format!("n{}", sim.0.host_names.len() + 1);
            sim.host(&name, move |host| main(host))
        })
    }

    /// Adds a client, on a separate host. It runs repeatedly while faults are injected, and may
    /// return errors then. It must succeed after the faults are healed, and again after all hosts
    /// have lost power, when [`Client::after`] tells it to read back. A panic always fails the test.
    pub fn client<F>(self, work: impl Fn(Client) -> F + Send + Sync + 'static) -> Sim
    where
        F: Future<Output = Result> + 'static,
    {
        self.clients(1, work)
    }

    /// Adds `count` concurrent clients. See [`Sim::client`].
    pub fn clients<F>(
        mut self,
        count: u64,
        work: impl Fn(Client) -> F + Send + Sync + 'static,
    ) -> Sim
    where
        F: Future<Output = Result> + 'static,
    {
        self.0.clients.extend(std::iter::repeat_n(erase(work), count as usize));
        self
    }

    /// Adds a step that runs before the clients, the scripts and the faults. It is repeated until it
    /// succeeds, for up to 30 s.
    pub fn setup<F>(mut self, work: impl Fn(Client) -> F + Send + Sync + 'static) -> Sim
    where
        F: Future<Output = Result> + 'static,
    {
        self.0.setups.push(erase(work));
        self
    }

    /// Adds a script: a client that runs once, can inject faults, and must succeed. A test with a
    /// script gets no other faults unless it asks for them.
    pub fn script<F>(mut self, script: impl Fn(Cluster) -> F + Send + Sync + 'static) -> Sim
    where
        F: Future<Output = Result> + 'static,
    {
        self.0.scripts.push(erase(script));
        self
    }

    /// Adds a fault to every seed.
    pub fn fault(mut self, fault: Fault) -> Sim {
        self.0.faults.push(fault);
        self
    }

    /// Fails a seed in which a metric exceeds a bound, such as `write_p99 <= 50ms`.
    pub fn bound(mut self, bound: &str) -> Sim {
        self.0.bounds.push(bound.to_string());
        self
    }

    /// Injects the default faults although the test has a script.
    pub fn with_default_faults(self) -> Sim {
        Sim(Spec { default_faults: Some(true), ..self.0 })
    }

    /// Leaves out the default faults, but not the final power loss.
    pub fn without_default_faults(self) -> Sim {
        Sim(Spec { default_faults: Some(false), ..self.0 })
    }

    /// Lets a panic in a spawned task of a host end only that task, as it does in production.
    pub fn allow_task_panics(self) -> Sim {
        Sim(Spec { allows_task_panics: true, ..self.0 })
    }

    /// Sets the seeds. The default is `0..100`, or `0..20` without random faults. `MADSIM_TEST_SEED`
    /// and `MADSIM_TEST_NUM` take precedence.
    pub fn seeds(self, seeds: Range<u64>) -> Sim {
        Sim(Spec { seeds: Some(seeds), ..self.0 })
    }

    /// Sets the virtual time for which the clients and the random faults run. The default is 5 s. A
    /// script may take 5 minutes longer.
    pub fn duration(self, duration: Duration) -> Sim {
        Sim(Spec { duration: Some(duration), ..self.0 })
    }

    /// Sets a key of the test's scenario, such as `profile`, `settle`, `check.allow_stale_reads`,
    /// `check.final_fault`, `cluster.config.crash_model` or `vars.NAME`.
    pub fn set(mut self, key: &str, value: impl ToString) -> Sim {
        self.0.settings.insert(key.to_string(), value.to_string());
        self
    }

    /// Runs the seeds.
    ///
    /// # Panics
    /// If a seed fails, with its explanation and the command that replays it. Also if the test is
    /// invalid, if no client succeeds or reads back, or if an added fault fires in no seed.
    #[track_caller]
    pub fn run(self) {
        match test::run(self.0) {
            Ok(summary) => print!("{summary}"),
            Err(explanation) => panic!("simulation test failed\n{explanation}"),
        }
    }

    /// Returns a registry that has this test as the scenario `name`. A program that passes it to
    /// `cli::main` has all of Wavetank's commands, such as `sweep`, `study` and `verify`.
    ///
    /// # Panics
    /// If the test is invalid.
    #[track_caller]
    pub fn into_registry(self, name: &str) -> seed::registry::Registry {
        let environment = Arc::new(self.0.environment());
        let (registry, scenario) =
            scenario::build(&self.0, &environment).unwrap_or_else(|why| panic!("{why}"));
        // A registry can hold a scenario only as the text of its file.
        let scenarios = vec![(&*name.to_string().leak(), &*scenario.to_toml().leak())];
        seed::registry::Registry { scenarios, ..registry }
    }
}
