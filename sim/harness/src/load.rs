//! The workload of a test's clients. It restarts each client throughout the load, and retries it in
//! the phases in which it must be served.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use events::ProgramEvent;
use host::unit::show_duration;
use host::{Mutex, NoteKind};
use seed::service::{OpenRequest, ProbeStage, ServiceEvent};
use seed::workload::{Client as EngineClient, ClientFuture, Workload, WorkloadRun};
use testkit::protocol::Role;
use util::failure_counts::FailureCounts;

use crate::check::{CHECK, TestEvent};
use crate::client::{ClientRun, Phase};
use crate::mode::{Contact, RunError, RunResult, START_DELAY, TestContext, is_refusal};
use crate::wipe_control::WipeControl;

/// Spreads the operations of a soak over minutes.
const SOAK_PAUSE_FACTOR: u64 = 20;
/// A client is restarted once an operation has waited for this fraction of the load. Without a
/// timeout, it would spend the rest of the seed on a connection to a dead host.
const OPERATION_TIMEOUT_DIVISOR: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct Clients(pub Arc<TestContext>);

impl Workload for Clients {
    fn clients(&self) -> u64 {
        self.0.spec.client_count as u64
    }

    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(Load {
            test: self.0.clone(),
            habits: Mutex::default(),
            has_had_fault: false.into(),
        })
    }

    fn required_check(&self) -> Option<&'static str> {
        Some(CHECK.word)
    }
}

struct Load {
    test: Arc<TestContext>,
    /// Whether a fault had had an effect when a run of the load ended.
    has_had_fault: AtomicBool,
    /// By the client's index.
    habits: Mutex<BTreeMap<u64, Habits>>,
}

/// What a client has done in its runs so far.
#[derive(Default)]
struct Habits {
    run_count: u64,
    latest: Option<Arc<ClientRun>>,
    /// Whether a run before the latest has attempted a write.
    has_written: bool,
    reported_error: String,
    has_warned: bool,
    /// How far the runs before the latest got.
    reach: Reach,
    /// `Ok` if a run has succeeded in the load, or else the error of the last one that has ended.
    best_result_in_load: Option<RunResult>,
}

/// How much a client has to do with the service, in ascending order.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    #[default]
    Nothing,
    /// It takes time, so it may be watching memory that it shares with the servers.
    Waits,
    /// Its connections fail, which shows that it does not watch memory.
    FailsToConnect,
    /// It reaches a server, or records an operation.
    Service,
}

impl Habits {
    fn reach(&self) -> Reach {
        let of_run = |run: &Arc<ClientRun>| match (run.process.contact(), run.activity.lock()) {
            (Contact::Reached, _) => Reach::Service,
            (_, activity) if activity.operation_count > 0 => Reach::Service,
            (Contact::Failed, _) => Reach::FailsToConnect,
            (Contact::None, activity) if activity.has_waited => Reach::Waits,
            (Contact::None, _) => Reach::Nothing,
        };
        self.latest.iter().map(of_run).fold(self.reach, Reach::max)
    }

    fn count_result_in_load(&mut self, result: &RunResult) {
        if !matches!(self.best_result_in_load, Some(Ok(()))) {
            self.best_result_in_load = Some(result.clone());
        }
    }

    fn has_done_nothing_yet(&self) -> bool {
        let is_idle = |run: &Arc<ClientRun>| run.activity.lock().operation_count == 0;
        self.run_count == 1 && self.best_result_in_load.is_none() && self.latest.iter().all(is_idle)
    }

    fn writes(&self) -> bool {
        self.has_written || self.latest.iter().any(|it| it.activity.lock().has_attempted_write)
    }
}

impl Load {
    fn with_habits<T>(&self, engine: &EngineClient, act: impl FnOnce(&mut Habits) -> T) -> T {
        act(self.habits.lock().entry(engine.index).or_default())
    }

    fn next_run(&self, engine: &EngineClient, phase: Phase) -> Arc<ClientRun> {
        self.with_habits(engine, |habits| {
            let run = ClientRun::new(engine, &self.test, phase, habits.run_count);
            habits.run_count += 1;
            habits.has_written = habits.writes();
            habits.reach = habits.reach();
            habits.latest.insert(run).clone()
        })
    }

    /// Runs the client until it returns, or until `interrupt` gives the result.
    async fn run(
        &self,
        run: &Arc<ClientRun>,
        interrupt: impl Future<Output = RunResult>,
    ) -> RunResult {
        run.announce();
        let result = tokio_real::select! {
            biased;
            result = run.execute(Role::Client(run.engine.index as usize), run.clone()) => result,
            result = interrupt => result,
        };
        if let Err(RunError(why)) = &result {
            let replace = |it: &mut Habits| std::mem::replace(&mut it.reported_error, why.clone());
            if self.with_habits(&run.engine, replace) != *why {
                run.engine.host.emit(ProgramEvent::Unserved { why: why.clone() });
            }
        }
        run.exit(&result);
        result
    }

    /// An error may be the service's way to reject a request, or the client's way to report a bug.
    fn warn_of_error(&self, engine: &EngineClient, result: &RunResult, when: &str) {
        if let Err(RunError(why)) = result
            && !self.with_habits(engine, |habits| std::mem::replace(&mut habits.has_warned, true))
        {
            let text =
                format!("a client's error {when} was ignored; panic if it shows a bug: {why}");
            engine.host.note(NoteKind::Warning, &text);
        }
    }

    async fn run_repeatedly(&self, engine: &EngineClient) {
        let timeout = self.test.spec.duration() / OPERATION_TIMEOUT_DIVISOR;
        loop {
            let run = &self.next_run(engine, Phase::Load);
            if !engine.skips_op(run.id) {
                run.announce();
                engine.record_invocation(run.id, "run", "", 0);
                let result = self.run(run, operation_timeout(run, timeout)).await;
                run.record_outcome(&result);
                self.with_habits(engine, |habits| habits.count_result_in_load(&result));
                if engine.inspector().faults_had_effect() {
                    self.has_had_fault.store(true, Relaxed);
                } else {
                    self.warn_of_error(engine, &result, "before any fault");
                }
            }
            let (min_ms, max_ms) = self.test.mode.client_pause_ms();
            let pause = engine.host.rng("pause", run.number).between(min_ms, max_ms);
            let pause = if engine.is_soaking() { pause * SOAK_PAUSE_FACTOR } else { pause };
            _ = run.engine.host.true_delay(Duration::from_millis(pause)).await;
        }
    }

    /// Repeats the client until `is_served`, or until a run that began after `settle` has ended.
    /// Returns the last run and its result.
    async fn retry(
        &self,
        engine: &EngineClient,
        phase: Phase,
        is_served: impl Fn(&ClientRun, &RunResult) -> bool,
    ) -> (Arc<ClientRun>, RunResult) {
        let settle = engine.settle_timeout();
        let deadline = engine.host.now() + settle;
        loop {
            let time_left = deadline.since(engine.host.now());
            let limit =
                if time_left.is_zero() { settle.max(self.test.spec.duration()) } else { time_left };
            let run = &self.next_run(engine, phase);
            // A probe overwrites as little as possible, and the final fault follows it closely.
            let interrupt = async {
                tokio_real::select! {
                    biased;
                    () = run.write_acknowledged.notified(), if phase != Phase::ReadBack => Ok(()),
                    _ = run.engine.host.true_delay(limit) => Err(describe_timeout(run, limit)),
                }
            };
            let result = self.run(run, interrupt).await;
            if time_left.is_zero() || is_served(run, &result) {
                return (run.clone(), result);
            }
            // Without a history, nothing else can notice a loss.
            if phase == Phase::ReadBack
                && !is_refusal(&result)
                && !self.with_habits(engine, |it| it.writes())
            {
                self.warn_of_error(engine, &result, "in the read-back");
            }
            _ = run.engine.host.true_delay(RETRY_PAUSE).await;
        }
    }
}

/// Fails once an operation has waited for `limit`, if a fault may be the reason. Otherwise the client
/// keeps waiting, and the engine reports a request that is never answered.
async fn operation_timeout(run: &ClientRun, limit: Duration) -> RunResult {
    let mut waited = Duration::ZERO;
    while waited < limit || !run.engine.inspector().faults_had_effect() {
        _ = run.engine.host.true_delay(limit.saturating_sub(waited).max(RETRY_PAUSE)).await;
        waited = run.oldest_open_operation().unwrap_or_default().1;
    }
    Err(describe_timeout(run, waited))
}

fn describe_timeout(run: &ClientRun, limit: Duration) -> RunError {
    let seconds = limit.as_secs_f64();
    RunError(match run.oldest_open_operation() {
        Some((operation, _)) => format!("still waiting for {operation} after {seconds:.1} s"),
        None => format!("the client has not returned after {seconds:.1} s"),
    })
}

/// The error that the client has returned, or else one that it has ignored.
fn error_of(run: &ClientRun, result: &RunResult) -> Option<String> {
    let returned = result.as_ref().err().map(|error| error.0.clone());
    returned.or_else(|| run.activity.lock().failures.summary())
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
            if self.with_habits(&engine, |habits| habits.has_done_nothing_yet()) {
                let text = "the load ended before a client had returned or recorded anything; a slow client \
                            needs a longer `Sim::duration`";
                engine.host.note(NoteKind::Hint, text);
            }
            let writes = || self.with_habits(&engine, |habits| habits.writes());
            let is_served = |run: &ClientRun, result: &RunResult| {
                let writes = writes();
                let activity = run.activity.lock();
                let has_answers = activity.has_succeeded || activity.operation_count == 0;
                activity.has_acknowledged_write || (!writes && has_answers && result.is_ok())
            };
            let errors = Mutex::new(FailureCounts::default());
            let count_and_judge = |run: &ClientRun, result: &RunResult| {
                error_of(run, result).into_iter().for_each(|it| errors.lock().add(it));
                is_served(run, result)
            };
            let (run, result) = self.retry(&engine, Phase::Probe(stage), count_and_judge).await;
            if is_served(&run, &result) {
                return engine.host.emit(ServiceEvent::Served);
            }
            let error = error_of(&run, &result).map(|it| errors.lock().summary_ending_with(it));
            if error.is_none() && !run.activity.lock().has_attempted_write {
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
            WipeControl::wipe_if_attached(&engine);
            let is_served = |run: &_, result: &_| error_of(run, result).is_none();
            let (_, result) = self.retry(&engine, Phase::ReadBack, is_served).await;
            engine.host.emit(match result {
                Ok(()) => TestEvent::ReadBack,
                Err(RunError(why)) => TestEvent::ReadBackFailed { why },
            });
        })
    }

    fn open_request(&self, client_number: u64, _: u64) -> Option<OpenRequest> {
        // The clients are the scenario's first workload, so their numbers are their indices.
        let run = self.habits.lock().get(&client_number)?.latest.clone()?;
        let (text, waited) = run.oldest_open_operation()?;
        Some(OpenRequest { text, waited_ns: host::unit::nanos(waited) })
    }

    fn untested(&self) -> Option<String> {
        let habits = self.habits.lock();
        let reach = habits.values().map(Habits::reach).max()?;
        let may_watch_memory = reach == Reach::Waits && self.test.mode.shares_memory();
        if reach != Reach::Service && !may_watch_memory && self.test.spec.script_count == 0 {
            let text = "no client has reached a server or recorded an operation, so nothing was \
                        checked; see `Client::invoke_write`";
            return Some(text.to_string());
        }
        let has_calm_load = !self.has_had_fault.load(Relaxed);
        habits.iter().filter(|_| has_calm_load).find_map(|(index, habits)| {
            let RunError(why) = habits.best_result_in_load.clone()?.err()?;
            Some(format!(
                "client {index} has returned an error in each of its runs, without any fault; panic \
                 if the error shows a bug, or else return `Ok`: {why}"
            ))
        })
    }

    /// The engine must not give up before the last attempt does.
    fn read_back_timeout(&self) -> Duration {
        Duration::from_secs(2 * 86_400)
    }
}
