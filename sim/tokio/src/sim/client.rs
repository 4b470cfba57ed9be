//! One run of a client: its process, and the history of its operations.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use events::{HistoryEvent, Request};
use filesystem::CrashModel;
use host::Mutex;
use host::internal::FailureCounts;
use judge::Datum;
use judge::recorded::JepsenEventType;
use seed::event::OpOutcome;
use seed::internal::ProbeStage;
use tokio::sync::Notify;

use super::error::{Result, UserFn};
use crate::libc_hooks;
use crate::machine::resource::Resource;
use crate::machine::runtime::run_main;
use crate::machine::{Environment, Machine};

/// An operation's id has the client's number, the number of the run, and this many bits that count
/// the run's operations.
const OPERATION_BITS: u32 = 24;
const RUN_BITS: u32 = 24;

/// The context of a client, through which it records its operations.
#[derive(Clone)]
pub struct Client {
    /// The client's index, starting at 0.
    pub number: u64,
    /// The names of the cluster's hosts.
    pub hosts: Vec<String>,
    /// Whether all hosts have been power-cycled. The client must now read every key that it may have
    /// written, before it writes to that key again.
    pub after: bool,
    /// The number of earlier runs of this client. Each run has a new runtime.
    pub run: u64,
    pub(super) process: Arc<ClientProcess>,
}

impl Client {
    /// Returns the address of the first host as `name:port`.
    pub fn first_host_address(&self, port: u16) -> String {
        format!("{}:{port}", self.hosts[0])
    }

    /// Records the start of a write. Call it before sending the request.
    pub fn invoke_write(&self, key: &str, value: &str) -> Operation {
        self.process.invoke("write", key, datum(Some(value)))
    }

    /// Records the start of a read. Complete it with [`Operation::found`].
    pub fn invoke_read(&self, key: &str) -> Operation {
        self.process.invoke("read", key, Datum::Absent)
    }

    /// Records the start of a compare-and-set. If it does not swap, complete it with
    /// [`Operation::fail`].
    pub fn invoke_cas(&self, key: &str, expected: Option<&str>, new: &str) -> Operation {
        self.process.invoke("cas", key, Datum::List(vec![datum(expected), datum(Some(new))]))
    }
}

fn datum(text: Option<&str>) -> Datum {
    text.map_or(Datum::Absent, |text| Datum::Text(text.to_string()))
}

/// An operation in progress. If it is dropped, for example after a timeout or by `?`, its outcome
/// is unknown: it may take effect at any later time, or never.
#[must_use = "an operation that is dropped has an unknown outcome"]
pub struct Operation(Resource<OpenOperation>);

struct OpenOperation {
    process: Arc<ClientProcess>,
    id: u64,
    request: Arc<Request>,
}

impl Operation {
    /// Records that the service acknowledged the write or the swap.
    #[track_caller]
    pub fn ok(self) {
        assert!(!self.0.request.is_read(), "complete a read with `found`, not with `ok`");
        self.0.process.complete(self.0.id, JepsenEventType::Ok, None);
    }

    /// Records the value that the read returned, or `None` if the key is missing.
    #[track_caller]
    pub fn found(self, value: Option<&str>) {
        assert!(self.0.request.is_read(), "complete a write with `ok`, not with `found`");
        self.0.process.complete(self.0.id, JepsenEventType::Ok, Some(datum(value)));
    }

    /// Records that the operation definitely had no effect.
    pub fn fail(self) {
        self.0.process.complete(self.0.id, JepsenEventType::Fail, None);
    }
}

impl Drop for OpenOperation {
    fn drop(&mut self) {
        self.process.complete(self.id, JepsenEventType::Info, None);
    }
}

/// Why a client runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Load,
    Probe(ProbeStage),
    ReadBack,
}

/// What a run has done so far.
#[derive(Default)]
pub(super) struct Activity {
    pub operation_count: u64,
    pub has_attempted_write: bool,
    pub has_acknowledged_write: bool,
    pub has_succeeded: bool,
    /// The operations that got no answer, or that failed although they have no condition.
    pub failures: FailureCounts,
    /// The operations in progress, with their start times.
    open: BTreeMap<u64, (u64, Arc<Request>)>,
    is_announced: bool,
}

pub(super) struct ClientProcess {
    pub engine: seed::workload::Client,
    pub machine: Arc<Machine>,
    pub activity: Mutex<Activity>,
    pub write_acknowledged: Notify,
    /// The id of the run as a whole. Those of its operations follow.
    pub id: u64,
    phase: Phase,
}

impl Client {
    pub(super) fn new(
        engine: &seed::workload::Client,
        environment: &Arc<Environment>,
        phase: Phase,
        run: u64,
    ) -> Client {
        let machine = Machine::new(engine.host.clone(), environment.clone(), CrashModel::Ext4, run);
        libc_hooks::activate(&machine);
        let process = ClientProcess {
            engine: engine.clone(),
            machine,
            activity: Mutex::default(),
            write_acknowledged: Notify::new(),
            id: (engine.number << RUN_BITS | run) << OPERATION_BITS,
            phase,
        };
        Client {
            number: engine.index,
            hosts: environment.names.servers.clone(),
            after: phase == Phase::ReadBack,
            run,
            process: Arc::new(process),
        }
    }
}

impl ClientProcess {
    /// Runs `work` as this process's `main`.
    pub async fn run<A: 'static>(&self, work: &UserFn<A>, argument: A) -> Result {
        let work = work.clone();
        run_main(self.machine.clone(), move || work(argument)).await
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
    pub fn exit(&self, result: &Result) {
        self.engine.end_madsim_tasks();
        let open: Vec<u64> = self.activity.lock().open.keys().copied().collect();
        open.into_iter().for_each(|id| self.complete(id, JepsenEventType::Info, None));
        if self.activity.lock().is_announced {
            self.explain(result.is_ok());
            self.engine.host.emit(HistoryEvent::RunExited { code: result.is_err().into() });
        }
    }

    /// Records what the connections show of an operation or a run that is about to end.
    fn explain(&self, is_success: bool) {
        let problem = self.machine.replies.as_ref().and_then(|replies| replies.take_problem());
        if let Some(problem) = problem.filter(|_| !is_success) {
            self.engine.host.emit(problem);
        }
    }

    /// Completes the run as a whole, which counts as one operation.
    pub fn record_outcome(&self, result: &Result) {
        let outcome = if result.is_ok() { OpOutcome::Ok } else { OpOutcome::Fail };
        self.engine.record_return(self.id, outcome, 0, 0);
    }

    pub fn now_ns(&self) -> u64 {
        self.engine.host.virtual_time_ns().unwrap_or_default()
    }

    /// The oldest operation in progress, and how long it has waited.
    pub fn oldest_open_operation(&self) -> Option<(String, Duration)> {
        let activity = self.activity.lock();
        let (started_at, request) = activity.open.values().next()?;
        Some((request.describe(), Duration::from_nanos(self.now_ns() - started_at)))
    }

    fn invoke(self: &Arc<Self>, function: &str, key: &str, input: Datum) -> Operation {
        self.announce();
        let request = Arc::new(Request::new(function, Some(datum(Some(key))), input));
        let mut activity = self.activity.lock();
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
                key,
                id,
            );
        }
        Operation(self.machine.resources.add(OpenOperation { process: self.clone(), id, request }))
    }

    /// Does nothing if the operation is complete. The output of a write is its input.
    fn complete(&self, id: u64, kind: JepsenEventType, output: Option<Datum>) {
        let mut activity = self.activity.lock();
        let Some((_, request)) = activity.open.remove(&id) else { return };
        let output = output.unwrap_or_else(|| request.input.clone());
        let outcome = match kind {
            JepsenEventType::Ok => OpOutcome::Ok,
            JepsenEventType::Fail => OpOutcome::Fail,
            _ => OpOutcome::Unknown,
        };
        activity.has_succeeded |= outcome == OpOutcome::Ok;
        match outcome {
            OpOutcome::Ok if request.is_read() => {}
            OpOutcome::Ok => {
                activity.has_acknowledged_write = true;
                self.write_acknowledged.notify_one();
            }
            OpOutcome::Fail if request.f == "cas" => {}
            _ => activity.failures.add(request.describe_result(kind, &output)),
        }
        self.explain(outcome == OpOutcome::Ok);
        self.engine.host.emit(HistoryEvent::Completed { id, request, kind, output });
        if self.phase == Phase::Load {
            self.engine.record_return(id, outcome, 0, id);
        }
    }
}
