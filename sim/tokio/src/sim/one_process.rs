//! The mode in which all hosts share the test's process. Each boot of a host, and each run of a client,
//! is a [`Machine`] with a tokio runtime.

use std::future::poll_fn;
use std::io::{self, Write};
use std::panic::Location;
use std::pin::{Pin, pin};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Once};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use events::{HistoryEvent, ProgramEvent, ReplyEvent, RoleEvent};
use filesystem::CrashModel;
use harness::local_statics::LocalStatic;
use harness::mode::{
    ClientProcess, Contact, Mode, RunError, RunResult, StaticScope, USE_PROCESSES,
};
use harness::names::{HostNames, ip_of};
use harness::server::ServerBoot;
use host::{Host, Members};
use seed::fault::properties::Facility;
use seed::registry::{BootFn, Definition, Registry, define_node};
use testkit::protocol::{Assignment, Link, Reply, Request, TestResult};
use testkit::spec::Spec;

use super::closures::Closures;
use super::executable;
use super::invocation::{self, FAILURE_HEADLINE};
use crate::libc_hooks;
use crate::libc_hooks::thread::spawn_uncaptured;
use crate::machine::runtime::run_main;
use crate::machine::{Environment, Machine, libraries};

const SLOW_TEST: Duration = Duration::from_secs(20);
/// How long a process may take to exit after SIGTERM, before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

#[track_caller]
pub(super) fn run(spec: Spec, closures: Closures) {
    match run_with_watchdog(spec, closures) {
        Ok(summary) => print!("{summary}"),
        Err(explanation) => panic!("{FAILURE_HEADLINE}\n{explanation}"),
    }
}

#[track_caller]
pub(super) fn into_registry(spec: Spec, closures: Closures, name: &str) -> Registry {
    let mode = OneProcess::new(&spec, closures, false);
    harness::into_registry(spec, Arc::new(mode), name).unwrap_or_else(|why| panic!("{why}"))
}

pub(super) fn true_time() -> Duration {
    let time = madsim::time::TimeHandle::try_current();
    time.expect("this works only in the closures of a `Sim`").elapsed()
}

#[track_caller]
fn run_with_watchdog(spec: Spec, closures: Closures) -> TestResult {
    let mode = OneProcess::new(&spec, closures, true);
    let environment = mode.environment.clone();
    let invocation = invocation::of_this_test();
    let (sender, result) = mpsc::channel();
    let work = move || _ = sender.send(harness::run(spec, Arc::new(mode), invocation));
    spawn_uncaptured(work).map_err(|error| format!("cannot start a thread: {error}"))?;
    let started_at = Instant::now();
    loop {
        match result.recv_timeout(Duration::from_secs(1)) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Disconnected) => return Err("the simulator has panicked".into()),
            Err(RecvTimeoutError::Timeout) => {}
        }
        let is_debug_build = cfg!(debug_assertions) && !invocation::is_release_build();
        if started_at.elapsed() > SLOW_TEST && is_debug_build {
            suggest_optimisation();
        }
        if let Some(hang) = environment.watchdog.inspect(&environment.names) {
            libc_hooks::unseeded_libraries::give_up_turns();
            return Err(format!("error: {hang}\n"));
        }
    }
}

fn suggest_optimisation() {
    static ONCE: Once = Once::new();
    let text = b"\nwavetank: this is a debug build; seeds run much faster with `--release`\n";
    // Bypass `eprintln!`, whose output the test harness captures.
    ONCE.call_once(|| _ = io::stderr().write_all(text));
}

host::settings! {
    /// The settings of the node.
    pub struct ServerSettings {
        /// What a power loss can do to unsynced operations: `ext4`, `btrfs` or `posix`.
        crash_model: CrashModel = "ext4";
    }
}

#[derive(Clone)]
struct OneProcess {
    closures: Arc<Closures>,
    environment: Arc<Environment>,
    test_module: String,
}

impl Mode for OneProcess {
    fn node(&self) -> Definition<BootFn> {
        let mode = self.clone();
        let start = move |host, settings, members| mode.clone().boot(host, settings, members);
        let events = &[ProgramEvent::WORDS, HistoryEvent::WORDS, RoleEvent::WORDS];
        define_node("tokio", "The hosts of a test.", &[], events, |_| Ok(()), start)
            .with_unmodified_code()
            .with_wall_clock_events()
    }

    fn client_process(&self, host: &Host, _: &Members, run: u64) -> Arc<dyn ClientProcess> {
        let machine =
            Machine::new(host.clone(), self.environment.clone(), CrashModel::Ext4, run, None);
        libc_hooks::activate(&machine);
        if self.environment.names.servers.is_empty() {
            // The script shares instants with the tasks of its nodes.
            machine.clocks.follow_madsim();
        }
        Arc::new(Client { closures: self.closures.clone(), machine })
    }

    fn client_pause_ms(&self) -> (u64, u64) {
        (10, 100)
    }

    fn lacks(&self, facility: Facility) -> Option<String> {
        let what = match facility {
            Facility::Threads => "threads",
            Facility::Names => "DNS server, and no address changes",
            _ => return None,
        };
        Some(format!("in one process, a host has no {what}; to use it, {USE_PROCESSES}"))
    }

    fn shares_memory(&self) -> bool {
        true
    }

    fn run_isolated(&self, work: &dyn Fn() -> u8, timeout: Duration) -> io::Result<Option<u8>> {
        libc_hooks::fork::run_in_copy(work, timeout)
    }

    fn local_statics(&self) -> &'static [LocalStatic] {
        let test_crate = invocation::binary_name().replace('-', "_");
        libc_hooks::statics::find(executable::addresses().load, &test_crate)
    }

    fn is_of_test(&self, found: &LocalStatic) -> bool {
        found.path.strip_prefix(&self.test_module).is_some_and(|rest| rest.starts_with("::"))
    }

    fn separate_statics(&self, statics: &[&'static LocalStatic], scope: StaticScope) {
        libc_hooks::statics::separate(statics.to_vec(), scope);
    }

    fn nondeterminism_advice(&self) -> String {
        format!(
            "Look for state that outlives a run: a `static`, a task id, or a value that the test's \
             closures have captured. A `thread_local!` is separate for each run. Libraries have such \
             statics too, and those of uuid and hashbrown are found only if the test is not stripped. To start each \
             host with fresh statics, {USE_PROCESSES}."
        )
    }
}

impl OneProcess {
    #[track_caller]
    fn new(spec: &Spec, closures: Closures, captures_output: bool) -> OneProcess {
        libraries::prepare_process(executable::addresses().load);
        let environment = Environment {
            names: HostNames::of(spec),
            allows_task_panics: spec.allows_task_panics,
            captures_output,
            ..Environment::default()
        };
        let test = invocation::test_name().unwrap_or_default();
        let test_module = invocation::own_module(&test, Location::caller().file());
        OneProcess { closures: Arc::new(closures), environment: Arc::new(environment), test_module }
    }

    async fn boot(self, host: Host, settings: ServerSettings, members: Members) -> io::Result<()> {
        let OneProcess { closures, environment, .. } = self;
        let names = &environment.names;
        if names.servers.is_empty() {
            // The test creates its own nodes.
            host.stopping().await;
            return Ok(());
        }
        let (boot, assignment) = ServerBoot::begin(&host, &members, names)?;
        for (number, name) in (1..).zip(&names.servers) {
            madsim::net::NetSim::current()
                .add_dns_record(name, ip_of(&format!("n{number}")).into());
        }
        let machine = Machine::new(host, environment, settings.crash_model, 0, Some(boot.clone()));
        libc_hooks::activate(&machine);
        machine.disk();
        let link = boot.clone();
        let main = move || without_panic_hook(closures.call(assignment, link.clone(), pause), link);
        tokio::select! {
            biased;
            () = when_woken(killed(&machine)) => Ok(()),
            result = run_main(machine.clone(), main) => {
                result.map(|()| boot.on_return()).map_err(|error| io::Error::other(error.0))
            }
        }
    }
}

/// Unlike tokio's `sleep`, this works in a madsim task too.
fn pause() -> Pin<Box<dyn Future<Output = ()> + Send>> {
    let delay = Machine::current().delay(POLL_INTERVAL);
    Box::pin(async { _ = delay.await })
}

/// Removes a panic hook that `main` installs before it listens. A hook that wraps the simulator's
/// cannot be detected, and commonly exits the process before the panic is reported.
async fn without_panic_hook<F: Future>(main: F, boot: Arc<ServerBoot>) -> F::Output {
    let mut main = pin!(main);
    let mut is_starting = true;
    poll_fn(|cx| {
        let poll = main.as_mut().poll(cx);
        if is_starting {
            seed::panics::restore_panic_hook();
            is_starting = boot.port_count() == 0;
        }
        poll
    })
    .await
}

/// Polls `future` only after it has been woken, and not in each turn of the runtime next to it.
async fn when_woken<F: Future>(future: F) -> F::Output {
    struct Flag(AtomicBool, Waker);

    impl Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Relaxed);
            self.1.wake_by_ref();
        }
    }

    let mut future = pin!(future);
    let mut flag: Option<Arc<Flag>> = None;
    poll_fn(|cx| {
        if flag.as_ref().is_some_and(|it| !it.0.load(Relaxed) && it.1.will_wake(cx.waker())) {
            return Poll::Pending;
        }
        let new = flag.insert(Arc::new(Flag(false.into(), cx.waker().clone())));
        future.as_mut().poll(&mut Context::from_waker(&new.clone().into()))
    })
    .await
}

/// Delivers a request to stop as a signal, and completes when that kills the process.
async fn killed(machine: &Machine) {
    machine.host.stopping().await;
    let handler_of = |signal| machine.signal_handlers.lock().get(&signal).cloned();
    if let Some(handler) = handler_of(libc::SIGTERM).or_else(|| handler_of(libc::SIGINT)) {
        handler.send_replace(());
        _ = machine.delay(STOP_TIMEOUT).await;
        let text = "a process had to be killed, because it had not exited 5 s after its signal";
        machine.host.note(host::NoteKind::Warning, text);
    }
}

struct Client {
    closures: Arc<Closures>,
    machine: Arc<Machine>,
}

impl ClientProcess for Client {
    fn run(
        self: Arc<Self>,
        assignment: Assignment,
        link: Arc<dyn Link>,
    ) -> Pin<Box<dyn Future<Output = RunResult> + Send>> {
        let link = Arc::new(ClientLink { machine: self.machine.clone(), link });
        let run =
            run_main(self.machine.clone(), move || self.closures.call(assignment, link, pause));
        Box::pin(async { run.await.map_err(|error| RunError(error.0)) })
    }

    fn take_problem(&self) -> Option<ReplyEvent> {
        self.machine.replies.as_ref()?.take_problem()
    }

    fn contact(&self) -> Contact {
        // The simulator does not see who talks on madsim's network.
        let is_unseen = seed::run_queries::is_madsim_net_used();
        if is_unseen { Contact::Reached } else { *self.machine.contact.lock() }
    }
}

/// Keeps the order in which an exiting runtime drops its tasks out of the history. The harness ends
/// their operations afterwards.
struct ClientLink {
    machine: Arc<Machine>,
    link: Arc<dyn Link>,
}

impl Link for ClientLink {
    fn call(&self, request: Request) -> Reply {
        match request {
            Request::Complete { .. } if self.machine.resources.is_exiting() => Reply::Done,
            request => self.link.call(request),
        }
    }
}
