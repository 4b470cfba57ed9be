//! The workloads that run once, which are the scripts and the setup steps.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use host::NoteKind;
use host::program::ReadinessEvent;
use host::unit::show_duration;
use seed::workload::{Client as EngineClient, ClientFuture, Workload, WorkloadRun};

use super::check::{CHECK, TestEvent};
use super::client::{Client, Phase};
use super::cluster::Cluster;
use super::error::{Error, UserFn, is_refusal};
use super::spec::{START_DELAY, Spec};
use crate::machine::Environment;

const SETUP_TIMEOUT: Duration = Duration::from_secs(30);
const SETUP_PAUSE: Duration = Duration::from_millis(500);

thread_local! {
    /// The number of scripts that have finished in this thread's run.
    static FINISHED_COUNT: Cell<usize> = const { Cell::new(0) };
}

#[derive(Clone)]
pub(super) struct Scripts {
    pub spec: Arc<Spec>,
    pub environment: Arc<Environment>,
}

impl Workload for Scripts {
    fn clients(&self) -> u64 {
        self.spec.scripts.len() as u64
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
        let spec = &self.spec;
        let ends_load = spec.clients.is_empty() && FINISHED_COUNT.get() == spec.scripts.len();
        ends_load && spec.has_default_faults() && elapsed < spec.duration() / 2
    }
}

impl WorkloadRun for Scripts {
    fn load(self: Arc<Self>, engine: EngineClient) -> ClientFuture {
        Box::pin(async move {
            _ = engine.host.true_delay(START_DELAY).await;
            let client = Client::new(&engine, &self.environment, Phase::Load, 0);
            let process = client.process.clone();
            // Because this precedes the history, a script in which no operation succeeds does not
            // count as a mistake in the setup.
            engine.record_invocation(process.id, "run", "", 0);
            let (cluster, faults) = Cluster::new(client);
            let clients_are_done = engine.host.true_delay(self.spec.duration());
            let limit = self.spec.script_time_limit();
            let started_at = engine.host.now();
            let result = tokio::select! {
                biased;
                result = process.run(&self.spec.scripts[engine.index as usize], cluster) => result,
                _ = engine.host.true_delay(limit) => Err(Error(format!(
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
            process.exit(&result);
            process.record_outcome(&result);
            let has_clients = !self.spec.clients.is_empty();
            if has_clients && result.is_ok() {
                _ = clients_are_done.await;
                _ = engine.host.true_delay(faults.time_left()).await;
            }
            FINISHED_COUNT.set(FINISHED_COUNT.get() + 1);
            if result.is_ok() && self.misses_most_faults(engine.host.now().since(started_at)) {
                let text = "the scripts end before most of the default faults are due; let them \
                            run for the whole `Sim::duration`, or shorten that";
                engine.host.note(NoteKind::Warning, text);
            }
            engine.host.emit(match result {
                Ok(()) => TestEvent::ScriptPassed,
                Err(Error(why)) => TestEvent::ScriptFailed { why },
            });
            while FINISHED_COUNT.get() < self.spec.scripts.len() {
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
        let is_cut_off = FINISHED_COUNT.get() < self.spec.scripts.len();
        is_cut_off.then(|| "the load phase ended before a script did".to_string())
    }
}

#[derive(Clone)]
pub(super) struct Setup {
    pub steps: Vec<UserFn<Client>>,
    pub environment: Arc<Environment>,
}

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
    async fn run_steps(&self, engine: &EngineClient, error: &mut Option<Error>) {
        let mut steps = self.steps.iter().peekable();
        for run in 0.. {
            let Some(step) = steps.peek() else { return };
            let client = Client::new(engine, &self.environment, Phase::Load, run);
            let result = client.process.run(step, client.clone()).await;
            client.process.exit(&result);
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
                why.extend(error.map(|error| format!(": {error:?}")));
                engine.host.emit(ReadinessEvent::SetupFailed { why });
            }
        })
    }

    fn read_back(self: Arc<Self>, _: EngineClient) -> ClientFuture {
        Box::pin(async {})
    }
}
