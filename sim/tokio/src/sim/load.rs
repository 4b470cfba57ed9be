//! The workload of a test's clients. It restarts each client throughout the load, and retries it in
//! the phases in which it must be served.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use events::ProgramEvent;
use host::internal::FailureCounts;
use host::unit::show_duration;
use host::{Mutex, NoteKind};
use seed::internal::{OpenRequest, ProbeStage, ServiceEvent};
use seed::workload::{Client as EngineClient, ClientFuture, Workload, WorkloadRun};

use super::check::{CHECK, TestEvent};
use super::client::{Client, ClientProcess, Phase};
use super::error::{Error, Result, is_refusal};
use super::spec::{START_DELAY, Spec};
use crate::machine::Environment;

/// The pause between two runs of a client, in milliseconds.
const PAUSE_MS: (u64, u64) = (10, 100);
/// Spreads the operations of a soak over minutes.
const SOAK_PAUSE_FACTOR: u64 = 20;
/// A client is restarted once an operation has waited for this fraction of the load. Without a
/// timeout, it would spend the rest of the seed on a connection to a dead host.
const OPERATION_TIMEOUT_DIVISOR: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Clients {
    pub spec: Arc<Spec>,
    pub environment: Arc<Environment>,
}

impl Workload for Clients {
    fn clients(&self) -> u64 {
        self.spec.clients.len() as u64
    }

    fn start(&self) -> Arc<dyn WorkloadRun> {
        let environment = self.environment.clone();
        Arc::new(Load { spec: self.spec.clone(), environment, habits: Mutex::default() })
    }

    fn required_check(&self) -> Option<&'static str> {
        Some(CHECK.word)
    }
}

struct Load {
    spec: Arc<Spec>,
    environment: Arc<Environment>,
    /// By the client's index.
    habits: Mutex<BTreeMap<u64, Habits>>,
}

/// What a client has done in its runs so far.
#[derive(Default)]
struct Habits {
    run_count: u64,
    latest: Option<Arc<ClientProcess>>,
    /// Whether a run before the latest has attempted a write.
    has_written: bool,
    reported_error: String,
    has_warned: bool,
}

impl Habits {
    fn writes(&self) -> bool {
        self.has_written || self.latest.iter().any(|it| it.activity.lock().has_attempted_write)
    }
}

impl Load {
    fn with_habits<T>(&self, engine: &EngineClient, act: impl FnOnce(&mut Habits) -> T) -> T {
        act(self.habits.lock().entry(engine.index).or_default())
    }

    fn next_run(&self, engine: &EngineClient, phase: Phase) -> Client {
        self.with_habits(engine, |habits| {
            let client = Client::new(engine, &self.environment, phase, habits.run_count);
            habits.run_count += 1;
            habits.has_written = habits.writes();
            habits.latest = Some(client.process.clone());
            client
        })
    }

    /// Runs the client until it returns, or until `interrupt` gives the result.
    async fn run(&self, client: &Client, interrupt: impl Future<Output = Result>) -> Result {
        let process = &client.process;
        process.announce();
        let result = tokio::select! {
            biased;
            result = process.run(&self.spec.clients[client.number as usize], client.clone()) => result,
            result = interrupt => result,
        };
        if let Err(Error(why)) = &result {
            let replace = |it: &mut Habits| std::mem::replace(&mut it.reported_error, why.clone());
            if self.with_habits(&process.engine, replace) != *why {
                process.engine.host.emit(ProgramEvent::Unserved { why: why.clone() });
            }
        }
        process.exit(&result);
        result
    }

    /// An error may be the service's way to reject a request, or the client's way to report a bug.
    fn warn_of_error(&self, engine: &EngineClient, result: &Result, when: &str) {
        if let Err(Error(why)) = result
            && !self.with_habits(engine, |habits| std::mem::replace(&mut habits.has_warned, true))
        {
            let text =
                format!("a client's error {when} was ignored; panic if it shows a bug: {why}");
            engine.host.note(NoteKind::Warning, &text);
        }
    }

    async fn run_repeatedly(&self, engine: &EngineClient) {
        let timeout = self.spec.duration() / OPERATION_TIMEOUT_DIVISOR;
        loop {
            let client = self.next_run(engine, Phase::Load);
            let process = &client.process;
            if !engine.skips_op(process.id) {
                process.announce();
                engine.record_invocation(process.id, "run", "", 0);
                let result = self.run(&client, operation_timeout(process, timeout)).await;
                process.record_outcome(&result);
                if !engine.inspector().faults_had_effect() {
                    self.warn_of_error(engine, &result, "before any fault");
                }
            }
            let pause = engine.host.rng("pause", client.run).between(PAUSE_MS.0, PAUSE_MS.1);
            let pause = if engine.is_soaking() { pause * SOAK_PAUSE_FACTOR } else { pause };
            _ = process.machine.delay(Duration::from_millis(pause)).await;
        }
    }

    /// Repeats the client until `is_served`, or until a run that began after `settle` has ended.
    /// Returns the last run and its result.
    async fn retry(
        &self,
        engine: &EngineClient,
        phase: Phase,
        is_served: impl Fn(&ClientProcess, &Result) -> bool,
    ) -> (Arc<ClientProcess>, Result) {
        let settle = engine.settle_timeout();
        let deadline = engine.host.now() + settle;
        loop {
            let time_left = deadline.since(engine.host.now());
            let limit =
                if time_left.is_zero() { settle.max(self.spec.duration()) } else { time_left };
            let client = self.next_run(engine, phase);
            let process = &client.process;
            // A probe overwrites as little as possible, and the final fault follows it closely.
            let interrupt = async {
                tokio::select! {
                    biased;
                    () = process.write_acknowledged.notified(), if phase != Phase::ReadBack => Ok(()),
                    _ = process.machine.delay(limit) => Err(describe_timeout(process, limit)),
                }
            };
            let result = self.run(&client, interrupt).await;
            if time_left.is_zero() || is_served(process, &result) {
                return (client.process, result);
            }
            // Without a history, nothing else can notice a loss.
            if phase == Phase::ReadBack
                && !is_refusal(&result)
                && !self.with_habits(engine, |it| it.writes())
            {
                self.warn_of_error(engine, &result, "in the read-back");
            }
            _ = process.machine.delay(RETRY_PAUSE).await;
        }
    }
}

/// Fails once an operation has waited for `limit`, if a fault may be the reason. Otherwise the client
/// keeps waiting, and the engine reports a request that is never answered.
async fn operation_timeout(process: &ClientProcess, limit: Duration) -> Result {
    let mut waited = Duration::ZERO;
    while waited < limit || !process.engine.inspector().faults_had_effect() {
        _ = process.machine.delay(limit.saturating_sub(waited).max(RETRY_PAUSE)).await;
        waited = process.oldest_open_operation().unwrap_or_default().1;
    }
    Err(describe_timeout(process, waited))
}

fn describe_timeout(process: &ClientProcess, limit: Duration) -> Error {
    let seconds = limit.as_secs_f64();
    Error(match process.oldest_open_operation() {
        Some((operation, _)) => format!("still waiting for {operation} after {seconds:.1} s"),
        None => format!("the client has not returned after {seconds:.1} s"),
    })
}

/// The error that the client has returned, or else one that it has ignored.
fn error_of(process: &ClientProcess, result: &Result) -> Option<String> {
    let returned = result.as_ref().err().map(|error| error.0.clone());
    returned.or_else(|| process.activity.lock().failures.summary())
}

impl WorkloadRun for Load {
    fn load(self: Arc<Self>, engine: EngineClient) -> ClientFuture {
        Box::pin(async move {
            _ = engine.host.true_delay(START_DELAY).await;
            self.run_repeatedly(&engine).await;
        })
    }

    fn probe_service(self: Arc<Self>, engine: EngineClient, stage: ProbeStage) -> ClientFuture {
        Box::pin(async move {
            let writes = || self.with_habits(&engine, |habits| habits.writes());
            let is_served = |process: &ClientProcess, result: &Result| {
                let writes = writes();
                let activity = process.activity.lock();
                let has_answers = activity.has_succeeded || activity.operation_count == 0;
                activity.has_acknowledged_write || (!writes && has_answers && result.is_ok())
            };
            let errors = Mutex::new(FailureCounts::default());
            let count_and_judge = |process: &ClientProcess, result: &Result| {
                error_of(process, result).into_iter().for_each(|it| errors.lock().add(it));
                is_served(process, result)
            };
            let (process, result) = self.retry(&engine, Phase::Probe(stage), count_and_judge).await;
            if is_served(&process, &result) {
                return engine.host.emit(ServiceEvent::Served);
            }
            let error = error_of(&process, &result).map(|it| errors.lock().summary_ending_with(it));
            if error.is_none() && !process.activity.lock().has_attempted_write {
                let text = "whether writes work again: a client has stopped attempting them";
                return engine.host.note(NoteKind::Unchecked, text);
            }
            let goal = if writes() { "had no write acknowledged" } else { "did not succeed" };
            let mut why = format!("{goal} within {}", show_duration(engine.settle_timeout()));
            why.extend(error.iter().map(|error| format!(": {error}")));
            engine.host.emit(ServiceEvent::Unserved {
                why,
                may_be_idle: error.is_none(),
                failure: None,
            });
        })
    }

    fn read_back(self: Arc<Self>, engine: EngineClient) -> ClientFuture {
        Box::pin(async move {
            let is_served = |process: &_, result: &_| error_of(process, result).is_none();
            let (_, result) = self.retry(&engine, Phase::ReadBack, is_served).await;
            engine.host.emit(match result {
                Ok(()) => TestEvent::ReadBack,
                Err(Error(why)) => TestEvent::ReadBackFailed { why },
            });
        })
    }

    fn open_request(&self, client_number: u64, _: u64) -> Option<OpenRequest> {
        // The clients are the scenario's first workload, so their numbers are their indices.
        let process = self.habits.lock().get(&client_number)?.latest.clone()?;
        let (text, waited) = process.oldest_open_operation()?;
        Some(OpenRequest { text, waited_ns: host::unit::nanos(waited) })
    }

    /// The engine must not give up before the last attempt does.
    fn read_back_timeout(&self) -> Duration {
        Duration::from_secs(2 * 86_400)
    }
}
