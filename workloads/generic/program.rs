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
use host::unit::DurationRange;
use programs::{Launch, OutputLine, ProgramEvent, ProjectSettings, run_with_listener};
use seed::event::OpOutcome;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};

use crate::common::mutex::lock;
use crate::common::per_run::PerRunWorkload;
use crate::common::timing::sample_duration;
use crate::generic::reporter::HistoryRecorder;
use transcript::ClientOutputRecorder;

host::settings! {
    /// The kind of software on the cluster's hosts.
    pub enum ClusterSoftware { Programs = "programs", BuiltInNodes = "nodes" }

    /// The parameters of `program`.
    pub struct ProgramParams {
        /// The command to run. `{hosts}` and `{hosts:PORT}` expand to the hosts that are in no group.
        run: Text = "";
        /// The number of clients that run the command concurrently.
        clients: u64 = "1", "1..1000";
        /// The number of times that each client runs the command.
        count: u64 = "10", "1..1000000";
        /// The kind of software on the cluster's hosts: `programs`, or Wavetank's built-in `nodes`,
        /// whose network layer frames each message with its length.
        cluster: ClusterSoftware = "programs";
        /// The time from the start of the load phase to the first run. Faults are already active.
        delay: Duration = "0ns", "0ns..1h";
        /// The pause after each run.
        think: DurationRange = "10ms..50ms", "0ns..1h";
        /// How long the command is retried after the final fault, until it succeeds.
        within: Duration = "10s", "1ms..1h";
    }
}

/// The operation kind for one whole run of the command.
const COMMAND_RUN_OP_KIND: &str = "run";
const READ_BACK_PAUSE_MIN: Duration = Duration::from_millis(100);
const READ_BACK_PAUSE_MAX: Duration = Duration::from_secs(3);

pub const WORKLOAD_DESCRIPTION: &str = "\
    Clients run a command repeatedly, and again after the final fault. The operations that it \
    prints are checked.";

pub fn make_workload(
    (params, project): (ProgramParams, ProjectSettings),
) -> Result<impl Workload, String> {
    project.validate(&params.run.0)?;
    let client_count = params.clients;
    let new_load = move || ClientProgramLoad {
        params: params.clone(),
        project: project.clone(),
        load_runs_by_client: Mutex::default(),
    };
    Ok(PerRunWorkload { client_count, new_load })
}

struct ClientProgramLoad {
    params: ProgramParams,
    project: ProjectSettings,
    /// The number of times that each client has started its command during the load phase.
    load_runs_by_client: Mutex<BTreeMap<u64, u64>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WorkloadPhase {
    Load,
    ReadBack,
}

impl ClientProgramLoad {
    /// Runs the command once and returns its exit code, or `None` if the simulator cannot run it to
    /// completion.
    async fn run_command(&self, client: &Client, phase: WorkloadPhase, op: u64) -> Option<i32> {
        let reporter = HistoryRecorder::start_run(client, phase == WorkloadPhase::ReadBack);
        if phase == WorkloadPhase::Load {
            self.record_invocation(client, op);
        }
        let transcript = Arc::new(Mutex::new(ClientOutputRecorder::new(reporter, op)));
        let recorder = transcript.clone();
        let listener = Arc::new(move |line: OutputLine<'_>| lock(&recorder).process_line(line));
        let exit = match self.prepare_launch(client, phase, op) {
            Ok(launch) => run_with_listener(client.host.clone(), launch, listener).await,
            Err(why) => Err(std::io::Error::other(why)),
        };
        match exit {
            Ok(code) => {
                lock(&transcript).record_exit(code);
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

    /// Records the command with the paths that it sees, which are the same in every checkout.
    fn record_invocation(&self, client: &Client, op: u64) {
        let line = &self.params.run.0;
        let launch = Launch::on_host(line, &client.host, &client.members, &self.project);
        let line = launch.map_or_else(|_| line.clone(), |launch| launch.to_simulated(line));
        client.record_invocation(op, COMMAND_RUN_OP_KIND, &line, 0);
    }

    fn prepare_launch(
        &self,
        client: &Client,
        phase: WorkloadPhase,
        op: u64,
    ) -> Result<Launch, String> {
        let mut load_runs = lock(&self.load_runs_by_client);
        let runs = load_runs.entry(client.number).or_default();
        let mut launch =
            Launch::on_host(&self.params.run.0, &client.host, &client.members, &self.project)?;
        let program = &mut launch.program;
        program.ends_with_first = true;
        program.run = op + u64::from(phase == WorkloadPhase::ReadBack);
        let phase_name = if phase == WorkloadPhase::Load { "load" } else { "after" };
        program.env.push(format!("WAVETANK_PHASE={phase_name}"));
        program.env.push(format!("WAVETANK_CLIENT={}", client.index));
        program.env.push(format!("WAVETANK_RUN={runs}"));
        program.framed = self.params.cluster == ClusterSoftware::BuiltInNodes;
        *runs += u64::from(phase == WorkloadPhase::Load);
        Ok(launch)
    }
}

/// Returns the operation id of a run of the command. The operations it prints get the following
/// ids, with a million reserved per run.
fn op_id_of_command_run(client: &Client, run: u64) -> u64 {
    (client.number << 32) | (run * 1_000_000)
}

fn outcome_of_exit_code(exit: Option<i32>) -> OpOutcome {
    if exit == Some(0) { OpOutcome::Ok } else { OpOutcome::Fail }
}

/// The pause before a failed read-back is retried. It grows, because starting an interpreter costs
/// more CPU time than seconds of an idle cluster. It shrinks near the deadline, so that a late
/// recovery still counts.
fn next_read_back_pause(previous: Duration, time_left: Duration) -> Duration {
    (2 * previous).min(time_left / 2).clamp(READ_BACK_PAUSE_MIN, READ_BACK_PAUSE_MAX)
}

impl WorkloadRun for ClientProgramLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            if !self.params.delay.is_zero() {
                client.host.clock().sleep(self.params.delay).await;
            }
            for run in 0..self.params.count {
                let op = op_id_of_command_run(&client, run);
                if !client.skips_op(op) {
                    let exit = self.run_command(&client, WorkloadPhase::Load, op).await;
                    client.record_return(op, outcome_of_exit_code(exit), 0, 0);
                }
                let pause = sample_duration(self.params.think, &mut client.host.rng("load", run));
                client.host.clock().sleep(pause).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let deadline = client.host.now() + self.params.within;
            let op = op_id_of_command_run(&client, self.params.count);
            self.record_invocation(&client, op);
            let mut pause = Duration::ZERO;
            loop {
                let exit = self.run_command(&client, WorkloadPhase::ReadBack, op).await;
                if matches!(exit, None | Some(0)) || client.host.now() >= deadline {
                    return client.record_return(op, outcome_of_exit_code(exit), 0, 0);
                }
                pause = next_read_back_pause(pause, deadline.since(client.host.now()));
                client.host.clock().sleep(pause).await;
            }
        })
    }

    fn read_back_timeout(&self) -> Duration {
        self.params.within
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_back_is_retried_rarely_except_at_the_start_and_before_the_deadline() {
        let mut time_left = Duration::from_secs(10);
        let mut pause = Duration::ZERO;
        let mut millis = Vec::new();
        while !time_left.is_zero() {
            pause = next_read_back_pause(pause, time_left);
            time_left = time_left.saturating_sub(pause);
            millis.push(pause.as_millis());
        }
        assert_eq!(millis, [100, 200, 400, 800, 1600, 3000, 1950, 975, 487, 243, 121, 100, 100]);
    }
}
