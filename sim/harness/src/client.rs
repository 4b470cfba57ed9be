//! One run of a client, a script or a step of the setup, and the history of its operations.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use events::{HistoryEvent, Request};
use host::{Mutex, NoteKind};
use judge::Datum;
use judge::recorded::JepsenEventType;
use record::event::OpOutcome;
use seed::service::ProbeStage;
use testkit::protocol::{self, Assignment, Call, Completion, Link, Reply, Role};
use tokio_real::sync::Notify;
use util::failure_counts::FailureCounts;

use crate::mode::{ClientProcess, RunResult, TestContext};
use crate::wipe_control::WipeControl;

/// An operation's id has the client's number, the number of the run, and this many bits that count
/// the run's operations.
const OPERATION_BITS: u32 = 24;
const RUN_BITS: u32 = 24;
/// The shortest sleep of tokio.
const WAIT_MIN_NS: u64 = 1_000_000;

fn datum(text: Option<String>) -> Datum {
    text.map_or(Datum::Absent, Datum::Text)
}

/// Why a client runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Load,
    Probe(ProbeStage),
    ReadBack,
}

/// What a run has done so far.
#[derive(Default)]
pub(crate) struct Activity {
    pub operation_count: u64,
    pub has_attempted_write: bool,
    pub has_acknowledged_write: bool,
    pub has_succeeded: bool,
    /// Whether an operation has ended with an unknown outcome.
    has_dropped_operation: bool,
    /// Whether it has taken longer than any poll does.
    pub has_waited: bool,
    /// The operations that got no answer, or that failed although they have no condition.
    pub failures: FailureCounts,
    /// The operations in progress, with their start times.
    open: BTreeMap<u64, (u64, Arc<Request>)>,
    /// The process names of the history that have no operation in progress.
    idle_processes: Vec<String>,
    is_announced: bool,
}

impl Activity {
    /// A process has one operation at a time, so operations that overlap need one each.
    fn take_process(&mut self) -> String {
        let new_name = |busy| if busy == 0 { String::new() } else { format!("{busy}") };
        self.idle_processes.pop().unwrap_or_else(|| new_name(self.open.len()))
    }
}

pub(crate) struct ClientRun {
    pub engine: seed::workload::Client,
    pub test: Arc<TestContext>,
    pub process: Arc<dyn ClientProcess>,
    pub activity: Mutex<Activity>,
    pub write_acknowledged: Notify,
    /// The number of earlier runs on its host.
    pub number: u64,
    /// The id of the run as a whole. Those of its operations follow.
    pub id: u64,
    phase: Phase,
    wipe_control: Option<Arc<WipeControl>>,
}

impl Link for ClientRun {
    fn call(&self, request: protocol::Request) -> Reply {
        match request {
            protocol::Request::Invoke { key, call } => return Reply::Id(self.invoke(key, call)),
            protocol::Request::Complete { id, completion } => match completion {
                Completion::Ok => self.complete(id, JepsenEventType::Ok, None),
                Completion::Found(it) => self.complete(id, JepsenEventType::Ok, Some(datum(it))),
                Completion::Fail => self.complete(id, JepsenEventType::Fail, None),
                Completion::Dropped => self.complete(id, JepsenEventType::Info, None),
            },
            other => return Reply::Invalid(format!("a client cannot ask for {other:?}")),
        }
        Reply::Done
    }
}

/// Ends the operations that a process leaves open, also if the end of the load cancels it.
struct AbandonsOperations<'a>(&'a ClientRun, u64);

impl Drop for AbandonsOperations<'_> {
    fn drop(&mut self) {
        let AbandonsOperations(run, started_at_ns) = *self;
        let mut activity = run.activity.lock();
        activity.has_waited = run.now_ns().saturating_sub(started_at_ns) >= WAIT_MIN_NS;
        let open: Vec<u64> = activity.open.keys().copied().collect();
        drop(activity);
        open.into_iter().for_each(|id| run.complete(id, JepsenEventType::Info, None));
    }
}

impl ClientRun {
    pub fn new(
        engine: &seed::workload::Client,
        test: &Arc<TestContext>,
        phase: Phase,
        number: u64,
    ) -> Arc<ClientRun> {
        Arc::new(ClientRun {
            engine: engine.clone(),
            test: test.clone(),
            process: test.mode.client_process(&engine.host, &engine.members, number),
            activity: Mutex::default(),
            write_acknowledged: Notify::new(),
            number,
            id: (engine.number << RUN_BITS | number) << OPERATION_BITS,
            phase,
            wipe_control: engine.host.attachment(),
        })
    }

    /// Runs the closure of `role`, whose requests go to `link`.
    pub async fn execute(&self, role: Role, link: Arc<dyn Link>) -> RunResult {
        let _abandons = AbandonsOperations(self, self.now_ns());
        let assignment = Assignment {
            role,
            hosts: self.test.names.servers.clone(),
            number: self.engine.index,
            run: self.number,
            after: self.phase == Phase::ReadBack,
        };
        self.process.clone().run(assignment, link).await
    }

    /// Tells the checks that the run has started. Its first operation does that too.
    pub fn announce(&self) {
        if std::mem::replace(&mut self.activity.lock().is_announced, true) {
            return;
        }
        self.engine.host.emit(match self.phase {
            Phase::Probe(stage) => HistoryEvent::ProbeStarted {
                is_after_read_back: stage == ProbeStage::AfterReadBack,
            },
            phase => HistoryEvent::RunStarted { is_final: phase == Phase::ReadBack },
        });
    }

    /// Ends what is left of the run, and tells the checks.
    pub fn exit(&self, result: &RunResult) {
        self.engine.end_madsim_tasks();
        if self.activity.lock().is_announced {
            self.explain(result.is_ok());
            self.engine.host.emit(HistoryEvent::RunExited { code: result.is_err().into() });
        }
    }

    /// Records what the connections show of an operation or a run that is about to end.
    fn explain(&self, is_success: bool) {
        if let Some(problem) = self.process.take_problem().filter(|_| !is_success) {
            self.engine.host.emit(problem);
        }
    }

    /// Without a fault, an unknown outcome in a run that succeeds is usually a missing call.
    fn hint_at_dropped_operation(&self, result: &RunResult) {
        let is_suspect = result.is_ok() && self.activity.lock().has_dropped_operation;
        if is_suspect && !self.engine.inspector().faults_had_effect() {
            let text = "a closure has returned `Ok` after it dropped an operation, whose outcome is \
                        therefore unknown; complete each with `ok`, `found` or `fail`";
            self.engine.host.note(NoteKind::Hint, text);
        }
    }

    /// Completes the run as a whole, which counts as one operation.
    pub fn record_outcome(&self, result: &RunResult) {
        self.hint_at_dropped_operation(result);
        let outcome = if result.is_ok() { OpOutcome::Ok } else { OpOutcome::Fail };
        self.engine.record_return(self.id, outcome, 0, 0);
    }

    pub fn now_ns(&self) -> u64 {
        self.engine.host.virtual_time_ns().unwrap_or_default()
    }

    /// The oldest operation in progress, and how long it has waited.
    pub(crate) fn oldest_open_operation(&self) -> Option<(String, Duration)> {
        let activity = self.activity.lock();
        let (started_at, request) = activity.open.values().next()?;
        Some((request.describe(), Duration::from_nanos(self.now_ns() - started_at)))
    }

    fn invoke(&self, key: String, call: Call) -> u64 {
        self.announce();
        let (function, input) = match call {
            Call::Read => ("read", Datum::Absent),
            Call::Write(value) => ("write", Datum::Text(value)),
            Call::Cas { expected, new } => {
                ("cas", Datum::List(vec![datum(expected), Datum::Text(new)]))
            }
        };
        let mut activity = self.activity.lock();
        let mut request = Request::new(function, Some(Datum::Text(key.clone())), input);
        request.process = activity.take_process();
        let request = Arc::new(request);
        self.wipe_control.iter().for_each(|control| control.on_invocation(&request));
        activity.operation_count += 1;
        activity.has_attempted_write |= !request.is_read();
        let id = self.id + activity.operation_count;
        activity.open.insert(id, (self.now_ns(), request.clone()));
        self.engine.host.emit(HistoryEvent::Invoked { id, request: request.clone() });
        // Metrics and triggers count only the load.
        if self.phase == Phase::Load {
            self.engine.record_invocation(
                id,
                if request.is_read() { "get" } else { "put" },
                &key,
                id,
            );
        }
        id
    }

    /// Does nothing if the operation is complete. The output of a write is its input.
    fn complete(&self, id: u64, kind: JepsenEventType, output: Option<Datum>) {
        let mut activity = self.activity.lock();
        let Some((_, request)) = activity.open.remove(&id) else { return };
        activity.idle_processes.push(request.process.clone());
        let output = output.unwrap_or_else(|| request.input.clone());
        let outcome = match kind {
            JepsenEventType::Ok => OpOutcome::Ok,
            JepsenEventType::Fail => OpOutcome::Fail,
            _ => OpOutcome::Unknown,
        };
        activity.has_succeeded |= outcome == OpOutcome::Ok;
        activity.has_dropped_operation |= outcome == OpOutcome::Unknown;
        match outcome {
            OpOutcome::Ok if request.is_read() => {}
            OpOutcome::Ok => {
                activity.has_acknowledged_write = true;
                self.write_acknowledged.notify_one();
            }
            OpOutcome::Fail if request.f == "cas" => {}
            _ => activity.failures.add(request.describe_result(kind, &output)),
        }
        if let Some(control) = self.wipe_control.as_ref().filter(|_| outcome == OpOutcome::Ok) {
            control.on_success(&request, &output);
        }
        self.explain(outcome == OpOutcome::Ok);
        self.engine.host.emit(HistoryEvent::Completed { id, request, kind, output });
        if self.phase == Phase::Load {
            self.engine.record_return(id, outcome, 0, id);
        }
    }
}
