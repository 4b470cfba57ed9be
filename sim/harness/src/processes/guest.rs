//! The simulator's end of the control device of one process.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::{Host, Mutex, NoteKind};
use programs::Controller;
use seed::escape::report_escape;
use seed::panics::raise_panic;
use testkit::protocol::{Assignment, Link, Message, Panic, Reply};
use tokio_real::sync::Notify;

use super::test_statics::TestStatics;
use super::unshared_state;
use crate::mode::{RunError, RunResult};
use crate::names::HostNames;
use crate::server::ServerBoot;

/// How many lines an error quotes of a test that has not reached its `Sim`.
const QUOTED_LINES_MAX: usize = 20;

/// What all processes of a test have in common.
pub(super) struct GuestSettings {
    pub names: HostNames,
    pub variables: Vec<String>,
    pub allows_task_panics: bool,
    /// `None` if the test allows each process its own state.
    pub statics: Option<TestStatics>,
}

pub(super) struct Guest {
    host: Host,
    settings: Arc<GuestSettings>,
    assignment: Assignment,
    link: Arc<dyn Link>,
    /// A client has none.
    server: Option<Arc<ServerBoot>>,
    state: Mutex<State>,
    has_panicked: Notify,
}

#[derive(Default)]
struct State {
    has_started: bool,
    /// The last lines that the process has printed before that.
    early_output: Vec<String>,
    first_panic: Option<Panic>,
    result: Option<RunResult>,
}

impl Guest {
    pub fn new(
        host: &Host,
        settings: Arc<GuestSettings>,
        assignment: Assignment,
        link: Arc<dyn Link>,
        server: Option<Arc<ServerBoot>>,
    ) -> Arc<Guest> {
        let state = Mutex::default();
        let has_panicked = Notify::new();
        Arc::new(Guest {
            host: host.clone(),
            settings,
            assignment,
            link,
            server,
            state,
            has_panicked,
        })
    }

    /// Waits for the process. At a panic it kills the process, and fails as a task of the host would.
    pub async fn supervise<T>(
        &self,
        process: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        let exit = tokio_real::select! {
            biased;
            () = self.has_panicked.notified() => None,
            exit = process => Some(exit),
        };
        let first_panic = self.state.lock().first_panic.take();
        if let Some(Panic { text, file, location, .. }) = first_panic {
            raise_panic(format!("{text} ({location})"), &file);
        }
        let exit = exit.expect("only a panic sends the notification");
        let state = self.state.lock();
        // SIGTERM may kill a process at any time.
        if !state.has_started && !seed::run_queries::is_host_stopping(self.host.name()) {
            let cause = exit.as_ref().err().map(ToString::to_string);
            let lines = state.early_output.iter().chain(&cause).map(|line| format!("\n    {line}"));
            report_escape(format!(
                "{}: the test was re-executed on this simulated host, and did not reach its `Sim`. \
                 The code before `Sim::run` must work there: in the directory /data, without the \
                 test's environment variables, and with the same hosts and clients. Its output was:{}",
                self.host.name(),
                lines.collect::<String>()
            ));
        }
        exit
    }

    /// What the closure has returned, if it has.
    pub fn result(&self) -> Option<RunResult> {
        self.state.lock().result.clone()
    }

    fn handle(&self, message: Message) -> Reply {
        let statics = self.settings.statics.as_ref();
        match message {
            Message::Start => {
                self.state.lock().has_started = true;
                if statics.is_some_and(|statics| statics.is_stripped) {
                    let text = "whether the hosts rely on shared statics: the test has no symbols";
                    self.host.note(NoteKind::Unchecked, text);
                }
                let places = statics.map_or(Vec::new(), TestStatics::places);
                return Reply::Started(self.assignment.clone(), places);
            }
            Message::Request(request) => return self.link.call(request),
            Message::TrueTime => {
                return Reply::Time(Duration::from_nanos(self.host.virtual_time_ns().unwrap_or(0)));
            }
            Message::Panic(panic) => self.on_panic(panic),
            Message::Changed(change) => {
                statics.iter().for_each(|it| unshared_state::on_change(&self.host, it, change));
            }
            Message::Finish(result) => self.state.lock().result = Some(result.map_err(RunError)),
        }
        Reply::Done
    }

    fn on_panic(&self, panic: Panic) {
        if self.server.is_some() && self.settings.allows_task_panics && !panic.ends_main {
            let text = format!("`allow_task_panics` ignores a panic at {}", panic.location);
            return self.host.note(NoteKind::Warning, &text);
        }
        self.state.lock().first_panic.get_or_insert(panic);
        self.has_panicked.notify_one();
    }
}

impl Controller for Guest {
    fn respond(&self, request: &[u8]) -> Vec<u8> {
        let reply = match serde_json::from_slice(request) {
            Ok(message) => self.handle(message),
            Err(error) => Reply::Invalid(format!("the simulator cannot parse a request: {error}")),
        };
        let mut reply = serde_json::to_vec(&reply).expect("a reply has no map");
        reply.push(b'\n');
        reply
    }

    fn variables(&self) -> &[String] {
        &self.settings.variables
    }

    fn host_names(&self) -> &[String] {
        &self.settings.names.servers
    }

    /// Keeps the lines of the test harness and of the code before the `Sim` out of the timeline.
    fn takes_line(&self, line: &str) -> bool {
        let mut state = self.state.lock();
        if !state.has_started && !line.is_empty() {
            let excess = (state.early_output.len() + 1).saturating_sub(QUOTED_LINES_MAX);
            state.early_output.drain(..excess);
            state.early_output.push(line.to_string());
        }
        !state.has_started
    }

    fn on_listen(&self) {
        self.server.iter().for_each(|server| server.count_port());
    }
}
