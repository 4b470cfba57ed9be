//! Clients that are programs, such as a script, a test or a tool. Each client's host runs the
//! command repeatedly during the load phase, and again after the final fault until it succeeds.
//! `WAVETANK_PHASE` holds the phase: `load` or `after`. Each run of the command counts as one
//! operation, whose outcome is its exit code.
//!
//! Output lines that describe operations (see `line`) form the client's history (see `transcript`),
//! which the checks verify. Other lines go to the timeline. `probe` restarts the command, to test
//! that the cluster has recovered.

mod activity;
mod line;
mod probe;
mod transcript;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use activity::Activity;
use generic_workloads::common::mutex::lock;
use generic_workloads::common::timing::{next_retry_pause, sample_duration};
use host::program::ReadinessEvent;
use host::settings::Text;
use host::unit::DurationRange;
use probe::Probe;
use programs::{ClientSettings, Launch, OutputLine, ProgramEvent, ProjectSettings, run_program};
use record::event::OpOutcome;
use seed::service::{ObservedAttempt, OpenRequest, ProbeStage, ServiceEvent};
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use transcript::ClientOutputRecorder;
use util::Invalid;

use crate::workloads::reporter::HistoryRecorder;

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
        /// How long the command is retried until it succeeds, after the heal and after the final
        /// fault. If `settle` is longer, that applies.
        within: Duration = "10s", "1ms..1h";
    }
}

/// The operation kind for one whole run of the command.
const COMMAND_RUN_OP_KIND: &str = "run";

/// A command whose first runs all fail before they reach any server is broken, whatever the faults.
const FAILED_STARTS_MAX: u64 = 3;

/// Starting a command costs CPU time, and waiting does not.
const SOAK_PAUSE: Duration = Duration::from_secs(2);

pub const WORKLOAD_DESCRIPTION: &str = "\
    Clients run a command repeatedly, and again after the final fault. The operations that it \
    prints are checked.";

pub fn make_workload(
    ((params, settings), project): ((ProgramParams, ClientSettings), ProjectSettings),
) -> Result<impl Workload, Invalid> {
    settings.validate(&params.run.0, &project, ProjectSettings::validate)?;
    Ok(ClientProgramLoad { params, settings, project, clients: Mutex::default() })
}

impl Workload for ClientProgramLoad {
    fn clients(&self) -> u64 {
        self.params.clients
    }

    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(ClientProgramLoad {
            params: self.params.clone(),
            settings: self.settings.clone(),
            project: self.project.clone(),
            clients: Mutex::default(),
        })
    }

    fn accepts_faults(&self) -> bool {
        true
    }
}

struct ClientProgramLoad {
    params: ProgramParams,
    settings: ClientSettings,
    project: ProjectSettings,
    clients: Mutex<BTreeMap<u64, ClientState>>,
}

type SharedTranscript = Arc<Mutex<ClientOutputRecorder>>;

#[derive(Default)]
struct ClientState {
    /// The number of times that the command has started with `WAVETANK_PHASE=load`.
    run_count: u64,
    /// The number of the next run of the load phase. A run that a fault has killed uses up a number.
    next_load_run: u64,
    /// How many runs faults have killed. They do not count towards `count`.
    killed_run_count: u64,
    /// The number of finished runs of the load phase that attempted a write.
    writing_run_count: u64,
    /// What those runs did, whether or not they wrote.
    activity: Activity,
    /// Whether one of them has contacted a server.
    has_contacted_server: bool,
    /// The run of the load phase that has not exited.
    current_run: Option<SharedTranscript>,
}

impl ClientState {
    fn finish_current_run(&mut self) {
        let Some(transcript) = self.current_run.take() else { return };
        let ClientOutputRecorder { activity, contacts, .. } = &*lock(&transcript);
        self.has_contacted_server |= !contacts.is_empty();
        self.writing_run_count += u64::from(activity.has_attempted_write);
        self.activity.add(activity);
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WorkloadPhase {
    Load,
    Probe(ProbeStage),
    ReadBack,
}

impl ClientProgramLoad {
    fn with_state<T>(&self, client: &Client, act: impl FnOnce(&mut ClientState) -> T) -> T {
        act(lock(&self.clients).entry(client.number).or_default())
    }

    fn run_count(&self, client: &Client) -> u64 {
        self.with_state(client, |state| state.run_count)
    }

    /// The most runs that the client starts in the load phase.
    fn load_run_count(&self, client: &Client) -> u64 {
        self.params.count + self.with_state(client, |state| state.killed_run_count)
    }

    /// Closes the run that was in progress when a fault took the client's host down, if there was one.
    fn account_for_killed_run(&self, client: &Client) {
        let killed_run = self.with_state(client, |state| {
            state.current_run.as_ref()?;
            state.finish_current_run();
            state.killed_run_count += 1;
            Some(state.next_load_run - 1)
        });
        if let Some(run) = killed_run {
            client.record_return(op_id_of_command_run(client, run), OpOutcome::Unknown, 0, 0);
        }
    }

    /// How long the cluster may take to serve the client again.
    fn recovery_timeout(&self, client: &Client) -> Duration {
        self.params.within.max(client.settle_timeout())
    }

    /// Records the start of a run whose operations get the ids after `op`.
    fn start_transcript(&self, client: &Client, phase: WorkloadPhase, op: u64) -> SharedTranscript {
        let recorder = match phase {
            WorkloadPhase::Probe(stage) => HistoryRecorder::start_probe(client, stage),
            _ => HistoryRecorder::start_run(client, phase == WorkloadPhase::ReadBack),
        };
        Arc::new(Mutex::new(ClientOutputRecorder::new(recorder, op)))
    }

    /// Runs the command once and returns its exit code, or `None` if the simulator cannot run it to
    /// completion.
    async fn run_command(
        &self,
        client: &Client,
        phase: WorkloadPhase,
        op: u64,
        transcript: SharedTranscript,
    ) -> Option<i32> {
        let recorder = transcript.clone();
        let listener = Arc::new(move |line: OutputLine<'_>| lock(&recorder).process_line(line));
        let exit = match self.prepare_launch(client, phase, op) {
            Ok(mut launch) => {
                launch.record_contacts(&lock(&transcript).contacts);
                client.throttle(run_program(client.host.clone(), launch, listener)).await
            }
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
        let launch = self.settings.launch(line, &client.host, &client.members, &self.project);
        let line = launch.map_or_else(|_| line.clone(), |launch| launch.to_simulated(line));
        client.record_invocation(op, COMMAND_RUN_OP_KIND, &line, 0);
    }

    fn prepare_launch(
        &self,
        client: &Client,
        phase: WorkloadPhase,
        op: u64,
    ) -> Result<Launch, Invalid> {
        let is_read_back = phase == WorkloadPhase::ReadBack;
        let runs = self.run_count(client);
        let mut launch = self.settings.launch(
            &self.params.run.0,
            &client.host,
            &client.members,
            &self.project,
        )?;
        if matches!(phase, WorkloadPhase::Probe(_)) && client.restarts_on_fresh_files() {
            launch.use_fresh_files();
        }
        let program = &mut launch.program;
        program.run = op + u64::from(is_read_back);
        let phase_name = if is_read_back { "after" } else { "load" };
        program.env.push(format!("WAVETANK_PHASE={phase_name}"));
        program.env.push(format!("WAVETANK_CLIENT={}", client.index));
        program.env.push(format!("WAVETANK_RUN={runs}"));
        if let hosts @ [_, ..] = client.cut_off_hosts() {
            program.env.push(format!("WAVETANK_CUT_OFF={}", hosts.join(",")));
        }
        program.framed = self.params.cluster == ClusterSoftware::BuiltInNodes;
        self.with_state(client, |state| state.run_count += u64::from(!is_read_back));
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

impl WorkloadRun for ClientProgramLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            self.account_for_killed_run(&client);
            if !self.params.delay.is_zero() && self.run_count(&client) == 0 {
                client.host.clock().sleep(self.params.delay).await;
            }
            let mut failed_starts = 0;
            let first_run = self.with_state(&client, |state| state.next_load_run);
            let renewed_count = if client.is_load_renewed() { first_run } else { 0 };
            for run in first_run..self.load_run_count(&client) + renewed_count {
                if client.is_stopping() {
                    return;
                }
                self.with_state(&client, |state| state.next_load_run = run + 1);
                let op = op_id_of_command_run(&client, run);
                if !client.skips_op(op) {
                    let transcript = self.start_transcript(&client, WorkloadPhase::Load, op);
                    self.record_invocation(&client, op);
                    self.with_state(&client, |state| state.current_run = Some(transcript.clone()));
                    let exit = self
                        .run_command(&client, WorkloadPhase::Load, op, transcript.clone())
                        .await;
                    if client.is_stopping() {
                        return;
                    }
                    self.with_state(&client, ClientState::finish_current_run);
                    client.record_return(op, outcome_of_exit_code(exit), 0, 0);
                    let has_failed = exit.is_some_and(|code| code != 0);
                    failed_starts += u64::from(has_failed && lock(&transcript).has_done_nothing());
                    let is_hopeless = failed_starts == run + 1
                        && run + 1 == FAILED_STARTS_MAX.min(self.params.count);
                    if is_hopeless && client.must_be_served() {
                        let why = "fails at startup, before it contacts any server".to_string();
                        return client.host.emit(ReadinessEvent::SetupFailed { why });
                    }
                }
                let pause = sample_duration(self.params.think, &mut client.host.rng("load", run));
                let pause = if client.is_soaking() { pause.max(SOAK_PAUSE) } else { pause };
                client.think(pause).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let deadline = client.host.now() + self.recovery_timeout(&client);
            let op = op_id_of_command_run(&client, self.load_run_count(&client));
            self.record_invocation(&client, op);
            let mut pause = Duration::ZERO;
            loop {
                let phase = WorkloadPhase::ReadBack;
                let transcript = self.start_transcript(&client, phase, op);
                let exit = self.run_command(&client, phase, op, transcript.clone()).await;
                if matches!(exit, None | Some(0)) {
                    return client.record_return(op, outcome_of_exit_code(exit), 0, 0);
                }
                if client.host.now() >= deadline {
                    client.record_blocked_threads();
                    let contacts = lock(&transcript).contacts.clone();
                    if let Some(why) = contacts.unanswered() {
                        client.host.emit(ServiceEvent::Unanswered { why });
                    } else if contacts.is_empty()
                        && self.with_state(&client, |it| it.has_contacted_server)
                    {
                        // A command that never needs a server is itself the system under test.
                        client.host.emit(ServiceEvent::FailedLocally);
                    }
                    return client.record_return(op, OpOutcome::Fail, 0, 0);
                }
                pause = next_retry_pause(pause, deadline.since(client.host.now()));
                client.host.clock().sleep(pause).await;
            }
        })
    }

    fn read_back_timeout(&self) -> Duration {
        self.params.within
    }

    fn probe_service(self: Arc<Self>, client: Client, stage: ProbeStage) -> ClientFuture {
        Box::pin(async move {
            let probe = self.with_state(&client, |state| {
                state.finish_current_run();
                let habits = state.activity.clone();
                let runs_per_write = state.run_count.checked_div(state.writing_run_count);
                let runs_per_write = runs_per_write.unwrap_or_default();
                Probe { load: &self, client: &client, stage, habits, runs_per_write }
            });
            probe.run().await;
        })
    }

    fn open_request(&self, client_number: u64, now_ns: u64) -> Option<OpenRequest> {
        let transcript = lock(&self.clients).get(&client_number)?.current_run.clone()?;
        lock(&transcript).open_request(now_ns)
    }

    fn take_unprinted_attempt(&self, client_number: u64, now_ns: u64) -> Option<ObservedAttempt> {
        let transcript = lock(&self.clients).get(&client_number)?.current_run.clone()?;
        lock(&transcript).take_unprinted_attempt(now_ns)
    }
}
