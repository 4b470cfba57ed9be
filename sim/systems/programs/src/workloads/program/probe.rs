//! Tests whether the cluster serves a newly started client. The command runs in the phase `load`
//! until a write is acknowledged. For a client that never writes, any operation counts, and for one
//! that prints none, the exit code 0.
//!
//! The command is stopped after that write, so that it overwrites as little as possible and the
//! final fault follows closely. While other new clients still wait, it runs again every second,
//! because they may consume what it writes.

use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use generic_workloads::common::mutex::lock;
use generic_workloads::common::timing::next_retry_pause;
use host::unit::show_duration;
use host::{Mono, NoteKind};
use seed::service::{ProbeFailure, ProbeStage, ServerReaction, ServiceEvent};
use seed::workload::Client;
use util::failure_counts::FailureCounts;

use super::activity::Activity;
use super::{ClientProgramLoad, SharedTranscript, WorkloadPhase, op_id_of_command_run};

/// How long a command continues after it was served, for example to record the key that it wrote.
const FINISH_TIMEOUT: Duration = Duration::from_millis(20);
/// How long a command that neither prints operations nor exits must get replies.
const SILENT_CLIENT_RUN_TIME: Duration = Duration::from_secs(1);
/// A client may write in only some of its runs. Runs without an error are repeated without a
/// pause, up to this many times as often as it took in the load phase to get one that wrote.
const RUNS_PER_EXPECTED_WRITE: u64 = 15;
const IMMEDIATE_RUNS_MAX: u64 = 1_000;
/// The pause between the runs of a client that was served, while others wait.
const SUPPLY_PAUSE: Duration = Duration::from_secs(1);
const SUPPLY_POLL: Duration = Duration::from_millis(10);

enum RunEnd {
    Served,
    /// The exit code, or `None` if the simulator cannot run the command.
    Exited(Option<i32>),
    TimedOut,
}

/// The test of one client.
pub(super) struct Probe<'a> {
    pub load: &'a ClientProgramLoad,
    pub client: &'a Client,
    pub stage: ProbeStage,
    /// What the client has done in earlier runs.
    pub habits: Activity,
    /// How many runs of the load phase there were for each that wrote.
    pub runs_per_write: u64,
}

impl Probe<'_> {
    pub async fn run(mut self) {
        let clock = self.client.host.clock();
        let wait = self.load.recovery_timeout(self.client);
        let deadline = clock.now() + wait;
        self.client.set_waiting_for_service(true);
        let is_served = self.seek_service(wait, deadline).await;
        self.client.set_waiting_for_service(false);
        let mut next_run = clock.now() + SUPPLY_PAUSE;
        let may_supply = self.habits.has_attempted_write || !self.habits.prints_operations;
        while is_served
            && may_supply
            && self.client.is_any_waiting_for_service()
            && next_run < deadline
        {
            clock.sleep(SUPPLY_POLL).await;
            if clock.now() >= next_run && clock.now() < deadline {
                self.run_command(deadline.since(clock.now()), &|| {}).await;
                next_run = clock.now() + SUPPLY_PAUSE;
            }
        }
    }

    /// Runs the command until it is served, and returns whether it was.
    async fn seek_service(&mut self, wait: Duration, deadline: Mono) -> bool {
        let clock = self.client.host.clock();
        let client = self.client;
        let on_served = || {
            client.host.emit(ServiceEvent::Served);
            client.set_waiting_for_service(false);
        };
        let mut immediate_runs =
            (self.runs_per_write * RUNS_PER_EXPECTED_WRITE).min(IMMEDIATE_RUNS_MAX);
        let mut pause = Duration::ZERO;
        let mut has_attempted_write = false;
        let mut errors = FailureCounts::default();
        loop {
            let time_left = deadline.since(clock.now());
            let is_last = time_left.is_zero();
            let is_first_start = self.load.run_count(client) == 0;
            let (end, transcript) = self.run_command(time_left, &on_served).await;
            let error = match end {
                RunEnd::Served => return true,
                _ => describe_error(&end, &transcript),
            };
            let activity = lock(&transcript).activity.clone();
            if is_first_start && matches!(end, RunEnd::TimedOut) {
                self.report_first_start(wait, &transcript);
            }
            has_attempted_write |= activity.has_attempted_write;
            self.habits.add(&activity);
            error.iter().for_each(|error| errors.add(error.clone()));
            if is_last || matches!(end, RunEnd::Exited(None)) {
                let error = error.and(errors.summary());
                self.give_up(wait, error, has_attempted_write, &transcript);
                return false;
            }
            if error.is_none() && immediate_runs > 0 {
                immediate_runs -= 1;
            } else {
                pause = next_retry_pause(pause, deadline.since(clock.now()));
                clock.sleep(pause).await;
            }
        }
    }

    /// Runs the command for up to `time_left`. If that is zero, it is the last run.
    async fn run_command(
        &self,
        time_left: Duration,
        on_served: &(dyn Fn() + Sync),
    ) -> (RunEnd, SharedTranscript) {
        let clock = self.client.host.clock();
        let limit =
            if time_left.is_zero() { self.client.last_attempt_timeout() } else { time_left };
        let deadline = clock.now() + limit;
        // The ids of the load phase and of the read-back come first.
        let run = self.load.load_run_count(self.client) + 1 + self.load.run_count(self.client);
        let op = op_id_of_command_run(self.client, run);
        let phase = WorkloadPhase::Probe(self.stage);
        let transcript = self.load.start_transcript(self.client, phase, op);
        let mut command = pin!(self.load.run_command(self.client, phase, op, transcript.clone()));
        let is_served = || self.is_served(&transcript);
        let exit = loop {
            let slice = deadline.since(clock.now()).min(SILENT_CLIENT_RUN_TIME);
            match clock.timeout(slice, run_until(command.as_mut(), is_served)).await {
                Some(exit) => break exit,
                None if self.is_silent_client_answered(&transcript) => {
                    self.client.host.note(
                        NoteKind::Unchecked,
                        "a client neither prints operations nor exits, so any reply counted as service",
                    );
                    break None;
                }
                None if clock.now() >= deadline => {
                    if time_left.is_zero() {
                        self.client.record_blocked_threads();
                    }
                    return (RunEnd::TimedOut, transcript.clone());
                }
                None => {}
            }
        };
        if let Some(code) = exit
            && !is_served()
            && !(code == Some(0) && self.is_exit_enough(&lock(&transcript).activity))
        {
            return (RunEnd::Exited(code), transcript.clone());
        }
        on_served();
        if exit.is_none() {
            let has_moved_on = || lock(&transcript).activity.has_moved_on;
            clock.timeout(FINISH_TIMEOUT, run_until(command, has_moved_on)).await;
        }
        (RunEnd::Served, transcript.clone())
    }

    /// Whether the command's output so far shows service.
    fn is_served(&self, transcript: &SharedTranscript) -> bool {
        let transcript = lock(transcript);
        let run = &transcript.activity;
        let habits = &self.habits;
        let never_writes = !habits.has_attempted_write && !run.has_attempted_write;
        run.first_writer.is_some()
            || (run.has_succeeded && never_writes && habits.has_succeeded && !habits.has_exited)
    }

    /// Whether the exit code 0 shows service after the operations of `run`.
    fn is_exit_enough(&self, run: &Activity) -> bool {
        let never_writes = !self.habits.has_attempted_write && !run.has_attempted_write;
        let never_prints = !self.habits.prints_operations && !run.prints_operations;
        never_prints || (never_writes && run.has_succeeded)
    }

    fn is_silent_client_answered(&self, transcript: &SharedTranscript) -> bool {
        let transcript = lock(transcript);
        let is_silent = |it: &Activity| !it.prints_operations && !it.has_exited;
        let now_ns = self.client.host.virtual_time_ns().unwrap_or_default();
        let is_waiting = transcript.open_request(now_ns).is_some();
        is_silent(&self.habits)
            && is_silent(&transcript.activity)
            && transcript.contacts.is_any_answering()
            && !is_waiting
    }

    /// Reports a first start that tried to write for all of `wait`. No earlier run can be the cause.
    fn report_first_start(&self, wait: Duration, transcript: &SharedTranscript) {
        let transcript = lock(transcript);
        if transcript.activity.has_attempted_write && !transcript.activity.was_refused_lock {
            let mut why = format!("had no write acknowledged within {}", show_duration(wait));
            if !transcript.last_line.is_empty() {
                why.push_str(&format!("; its last line: {}", transcript.last_line));
            }
            self.client.host.emit(ServiceEvent::FirstStartUnserved { why });
        }
    }

    /// Reports why the last run was not served, unless it shows that the client had nothing to do.
    fn give_up(
        &self,
        wait: Duration,
        error: Option<String>,
        has_attempted_write: bool,
        transcript: &SharedTranscript,
    ) {
        let (run, contacts, last_line) = {
            let it = lock(transcript);
            (it.activity.clone(), it.contacts.clone(), it.last_line.clone())
        };
        let is_refused = contacts.is_any_refusing() || contacts.server_error().is_some();
        let unchecked = |why: &str| {
            let text = format!(
                "whether writes work again: as a new client, {} {why}",
                self.client.host.name()
            );
            self.client.host.note(NoteKind::Unchecked, &text);
        };
        if run.was_refused_lock && !is_refused && contacts.is_any_answering() {
            return unchecked("is refused a lock, which a killed client may hold");
        }
        if error.is_none() && run.prints_invocations && run.has_succeeded && !has_attempted_write {
            return unchecked("only reads");
        }
        // With the address of the new leader, say, its next start might have been served.
        if self.client.restarts_on_fresh_files()
            && run.has_exited
            && contacts.may_have_saved_reply()
        {
            return unchecked("saves something for its next start");
        }
        self.client.record_blocked_threads();
        let goal = match &self.habits {
            habits if habits.has_attempted_write => "had no write acknowledged",
            habits if habits.prints_operations => "had no successful operation",
            _ => "did not exit with 0",
        };
        // A consumer may be waiting for an empty queue.
        let may_be_idle =
            error.is_none() || (self.habits.has_consumed && !has_attempted_write && !is_refused);
        let mut why = format!("{goal} within {}", show_duration(wait));
        why.extend(error.map(|error| format!(": {error}")));
        if !last_line.is_empty() {
            why.push_str(&format!("; its last line: {last_line}"));
        }
        let servers = if contacts.is_empty() {
            ServerReaction::NotContacted
        } else if contacts.unanswered().is_some() {
            ServerReaction::Unanswered
        } else if contacts.server_error().is_some() {
            ServerReaction::Failed
        } else if contacts.is_any_answering() {
            ServerReaction::Replied
        } else {
            // It has only tried to resolve a name.
            ServerReaction::Unanswered
        };
        let failure = Some(ProbeFailure { servers, has_operations: run.prints_operations });
        self.client.host.emit(ServiceEvent::Unserved { why, may_be_idle, failure });
    }
}

/// Polls `command` until it exits, and returns its exit; or until `is_done`, and returns `None`. The
/// command prints only while it is polled, so `is_done` needs no waker.
async fn run_until(
    mut command: std::pin::Pin<&mut impl Future<Output = Option<i32>>>,
    is_done: impl Fn() -> bool,
) -> Option<Option<i32>> {
    std::future::poll_fn(move |cx| match command.as_mut().poll(cx) {
        Poll::Ready(exit) => Poll::Ready(Some(exit)),
        Poll::Pending if is_done() => Poll::Ready(None),
        Poll::Pending => Poll::Pending,
    })
    .await
}

/// What went wrong in a run that was not served, if the client or its connections show anything.
fn describe_error(end: &RunEnd, transcript: &SharedTranscript) -> Option<String> {
    let transcript = lock(transcript);
    let activity = &transcript.activity;
    let symptom = match end {
        RunEnd::Exited(None) => Some("its command cannot run".to_string()),
        RunEnd::Exited(Some(0)) => activity.errors.summary(),
        RunEnd::Exited(Some(code)) => Some(format!("its command exits with {code}")),
        _ if activity.has_succeeded && !activity.has_attempted_write => activity.errors.summary(),
        _ => activity.errors.summary().or(Some("its command does not finish".to_string())),
    };
    // A request may be in flight when a command that works is stopped.
    let is_stopped_at_work = symptom.is_none() && matches!(end, RunEnd::TimedOut);
    let unanswered = transcript.contacts.unanswered().filter(|_| !is_stopped_at_work);
    let unanswered = unanswered.or_else(|| transcript.contacts.server_error());
    let parts: Vec<String> = unanswered.into_iter().chain(symptom).collect();
    (!parts.is_empty()).then(|| parts.join(", and "))
}
