//! Clients that are programs, such as a script, a test or a tool. Each client's host runs the
//! command repeatedly during the load phase, and again after the final fault until it succeeds.
//! `WAVETANK_PHASE` holds the phase: `load` or `after`. Each run of the command counts as one
//! operation, whose outcome is its exit code.
//!
//! Output lines that describe operations (see `line`) form the client's history (see `transcript`),
//! which the checks verify. Other lines go to the timeline.

mod line;
mod transcript;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::settings::Text;
use host::unit::Span;
use programs::{OutputLine, Program, ProgramEvent, run_with_listener};
use seed::event::OpEnd;
use seed::workload::{Client, ClientFuture, Load, Workload};

use crate::common::mutex::lock;
use crate::common::per_run::PerRun;
use crate::common::timing::sample_span;
use crate::generic::reporter::Reporter;
use transcript::Transcript;

host::settings! {
    /// The kind of software on the cluster's hosts.
    pub enum Cluster { Programs = "programs", Nodes = "nodes" }

    /// The parameters of `program`.
    pub struct Params {
        /// The command to run. `{hosts}` and `{hosts:PORT}` expand to the cluster's hosts.
        run: Text = "";
        /// The number of clients that run the command concurrently.
        clients: u64 = "1", "1..1000";
        /// The number of times that each client runs the command.
        count: u64 = "10", "1..1000000";
        /// The kind of software on the cluster's hosts: `programs`, or Wavetank's built-in `nodes`,
        /// whose network layer frames each message with its length.
        cluster: Cluster = "programs";
        /// The time from the start of the load phase to the first run. Faults are already active.
        delay: Duration = "0ns", "0ns..1h";
        /// The pause after each run.
        think: Span = "10ms..50ms", "0ns..1h";
        /// How long the command is retried after the final fault, until it succeeds.
        within: Duration = "10s", "1ms..1h";
    }
}

/// The operation kind for one whole run of the command.
const RUN: &str = "run";
/// The pause before a failed read-back is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub const ABOUT: &str = "Clients run a command repeatedly, and again after the final fault. The operations \
                         that it prints are checked.";

pub fn make(params: Params) -> Result<impl Workload, String> {
    if !params.run.0.is_empty() {
        programs::find(&params.run.0)?;
    }
    let clients = params.clients;
    let start = move || Command { params: params.clone(), load_runs: Mutex::default() };
    Ok(PerRun { clients, start })
}

struct Command {
    params: Params,
    /// The number of times that each client has started its command during the load phase.
    load_runs: Mutex<BTreeMap<u64, u64>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Load,
    After,
}

impl Command {
    /// Runs the command once and returns its exit code, or `None` if the simulator cannot run it to
    /// completion.
    async fn run(&self, client: &Client, phase: Phase, op: u64) -> Option<i32> {
        let reporter = Reporter::start(client, phase == Phase::After);
        if phase == Phase::Load {
            client.invoked(op, RUN, &self.params.run.0, 0);
        }
        let transcript = Arc::new(Mutex::new(Transcript::new(reporter, op)));
        let listening = transcript.clone();
        let listener = Arc::new(move |line: OutputLine<'_>| lock(&listening).line(line));
        let exit = match self.program(client, phase, op) {
            Ok(program) => run_with_listener(client.host.clone(), program, listener).await,
            Err(why) => Err(std::io::Error::other(why)),
        };
        match exit {
            Ok(code) => {
                lock(&transcript).exit(code);
                if code != 0 {
                    client.host.emit(ProgramEvent::Ended { code });
                }
                Some(code)
            }
            Err(why) => {
                client.host.emit(ProgramEvent::Stuck { why: why.to_string() });
                None
            }
        }
    }

    fn program(&self, client: &Client, phase: Phase, op: u64) -> Result<Program, String> {
        let mut load_runs = lock(&self.load_runs);
        let runs = load_runs.entry(client.number).or_default();
        let mut program = Program::new(&self.params.run.0, client.host.name(), &client.members)?;
        program.ends_with_first = true;
        program.run = op + u64::from(phase == Phase::After);
        let phase_name = if phase == Phase::Load { "load" } else { "after" };
        program.env.push(format!("WAVETANK_PHASE={phase_name}"));
        program.env.push(format!("WAVETANK_CLIENT={}", client.index));
        program.env.push(format!("WAVETANK_RUN={runs}"));
        program.framed = self.params.cluster == Cluster::Nodes;
        *runs += u64::from(phase == Phase::Load);
        Ok(program)
    }
}

/// Returns the operation id of a run of the command. The operations it prints get the following
/// ids, with a million reserved per run.
fn first_op(client: &Client, run: u64) -> u64 {
    (client.number << 32) | (run * 1_000_000)
}

fn outcome(exit: Option<i32>) -> OpEnd {
    if exit == Some(0) { OpEnd::Ok } else { OpEnd::Fail }
}

impl Load for Command {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            if !self.params.delay.is_zero() {
                client.host.clock().sleep(self.params.delay).await;
            }
            for run in 0..self.params.count {
                let op = first_op(&client, run);
                if !client.skips(op) {
                    let exit = self.run(&client, Phase::Load, op).await;
                    client.returned(op, outcome(exit), 0, 0);
                }
                let pause = sample_span(self.params.think, &mut client.host.rng("load", run));
                client.host.clock().sleep(pause).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let deadline = client.host.now() + self.params.within;
            let op = first_op(&client, self.params.count);
            client.invoked(op, RUN, &self.params.run.0, 0);
            loop {
                let exit = self.run(&client, Phase::After, op).await;
                if matches!(exit, None | Some(0)) || client.host.now() >= deadline {
                    return client.returned(op, outcome(exit), 0, 0);
                }
                client.host.clock().sleep(RETRY_PAUSE).await;
            }
        })
    }

    fn read_back_timeout(&self) -> Duration {
        self.params.within
    }
}
