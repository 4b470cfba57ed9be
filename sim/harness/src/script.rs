//! The workloads that run once, which are the scripts and the setup steps.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use host::NoteKind;
use host::program::ReadinessEvent;
use host::unit::show_duration;
use seed::workload::{Client as EngineClient, ClientFuture, Workload, WorkloadRun};
use testkit::protocol::Role;

use crate::check::{CHECK, TestEvent};
use crate::client::{ClientRun, Phase};
use crate::mode::{RunError, START_DELAY, TestContext, is_refusal};
use crate::script_faults::ScriptFaults;

const SETUP_TIMEOUT: Duration = Duration::from_secs(30);
const SETUP_PAUSE: Duration = Duration::from_millis(500);

thread_local! {
    /// The number of scripts that have finished in this thread's run.
    static FINISHED_COUNT: Cell<usize> = const { Cell::new(0) };
}

#[derive(Clone)]
pub(crate) struct Scripts(pub Arc<TestContext>);

impl Workload for Scripts {
    fn clients(&self) -> u64 {
        self.0.spec.script_count as u64
    }

    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(self.clone())
    }

    fn required_check(&self) -> Option<&'static str> {
        Some(CHECK.word)
    }
}

impl Scripts {
    /// Whether the load ends with the script that has just finished, and too early.
    fn misses_most_faults(&self, elapsed: Duration) -> bool {
        let spec = &self.0.spec;
        let ends_load = spec.client_count == 0 && FINISHED_COUNT.get() == spec.script_count;
        ends_load && spec.has_default_faults() && elapsed < spec.duration() / 2
    }
}

impl WorkloadRun for Scripts {
    fn load(self: Arc<Self>, engine: EngineClient) -> ClientFuture {
        Box::pin(async move {
            if self.0.spec.creates_own_nodes() {
                engine.allow_created_nodes();
            }
            _ = engine.host.true_delay(START_DELAY).await;
            let run = ClientRun::new(&engine, &self.0, Phase::Load, 0);
            // Because this precedes the history, a script in which no operation succeeds does not
            // count as a mistake in the setup.
            engine.record_invocation(run.id, "run", "", 0);
            let (link, faults) = ScriptFaults::new(run.clone());
            let clients_are_done = engine.host.true_delay(self.0.spec.duration());
            let limit = self.0.spec.script_time_limit();
            let started_at = engine.host.now();
            let result = tokio_real::select! {
                biased;
                result = run.execute(Role::Script(engine.index as usize), link) => result,
                _ = engine.host.true_delay(limit) => Err(RunError(format!(
                    "it has not finished after {} of virtual time; it waits for something that does not \
                     happen, or needs a longer `Sim::duration`",
                    show_duration(limit)
                ))),
            };
            if is_refusal(&result) && !engine.inspector().faults_had_effect() {
                let text = "scripts start 1 s after the boot; to wait for a slower server, connect \
                            to it in `Sim::setup`";
                engine.host.note(NoteKind::Hint, text);
            }
            run.exit(&result);
            run.record_outcome(&result);
            let has_clients = self.0.spec.client_count > 0;
            if has_clients && result.is_ok() {
                _ = clients_are_done.await;
                _ = engine.host.true_delay(faults.time_left()).await;
            }
            FINISHED_COUNT.set(FINISHED_COUNT.get() + 1);
            if FINISHED_COUNT.get() == self.0.spec.script_count {
                seed::created_nodes::pause_created_nodes();
            }
            if result.is_ok() && self.misses_most_faults(engine.host.now().since(started_at)) {
                let text = "the scripts end before most of the default faults are due; let them \
                            run for the whole `Sim::duration`, or shorten that";
                engine.host.note(NoteKind::Warning, text);
            }
            engine.host.emit(match result {
                Ok(()) => TestEvent::ScriptPassed,
                Err(RunError(why)) => TestEvent::ScriptFailed { why },
            });
            while FINISHED_COUNT.get() < self.0.spec.script_count {
                engine.wait_for_event(TestEvent::WORDS).await;
            }
            drop(faults);
            // The clients keep running, so that the engine sees a request that is still open.
            if has_clients {
                engine.end_load_phase();
            }
        })
    }

    fn read_back(self: Arc<Self>, _: EngineClient) -> ClientFuture {
        Box::pin(async {})
    }

    fn untested(&self) -> Option<String> {
        let is_cut_off = FINISHED_COUNT.get() < self.0.spec.script_count;
        is_cut_off.then(|| "the load phase ended before a script did".to_string())
    }
}

#[derive(Clone)]
pub(crate) struct Setup(pub Arc<TestContext>);

impl Workload for Setup {
    fn clients(&self) -> u64 {
        1
    }

    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(self.clone())
    }

    fn comes_before(&self) -> bool {
        true
    }

    fn is_setup(&self) -> bool {
        true
    }
}

impl Setup {
    /// Repeats each step until it succeeds, and keeps the error of the last attempt.
    async fn run_steps(&self, engine: &EngineClient, error: &mut Option<RunError>) {
        let mut steps = (0..self.0.spec.setup_count).peekable();
        for number in 0.. {
            let Some(step) = steps.peek() else { return };
            let run = ClientRun::new(engine, &self.0, Phase::Load, number);
            let result = run.execute(Role::Setup(*step), run.clone()).await;
            run.exit(&result);
            *error = result.err();
            steps.next_if(|_| error.is_none());
            _ = engine.host.true_delay(SETUP_PAUSE).await;
        }
    }
}

impl WorkloadRun for Setup {
    fn load(self: Arc<Self>, engine: EngineClient) -> ClientFuture {
        Box::pin(async move {
            _ = engine.host.true_delay(START_DELAY).await;
            let mut error = None;
            let steps = self.run_steps(&engine, &mut error);
            if engine.host.clock().timeout(SETUP_TIMEOUT, steps).await.is_none() {
                let mut why =
                    format!("did not finish the setup within {}", show_duration(SETUP_TIMEOUT));
                why.extend(error.map(|RunError(error)| format!(": {error}")));
                engine.host.emit(ReadinessEvent::SetupFailed { why });
            }
        })
    }

    fn read_back(self: Arc<Self>, _: EngineClient) -> ClientFuture {
        Box::pin(async {})
    }
}
