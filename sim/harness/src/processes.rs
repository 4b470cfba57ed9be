//! The mode in which each host is a process: the test binary, re-executed as a program. It runs the
//! test up to its `Sim`, and then asks the control device which closure to call.

mod guest;
mod hidden_variables;
mod test_statics;
mod unshared_state;

use std::io::{self, BufRead};
use std::pin::Pin;
use std::sync::Arc;

use events::{AssertionEvent, HistoryEvent, ProgramEvent, ReplyEvent, RoleEvent, SanitizerEvent};
use guest::{Guest, GuestSettings};
use host::{Host, Members};
use programs::{
    ClientSettings, NodeSettings, OutputLine, ProjectSettings, Readiness, ServerContacts,
    node_with_controller,
};
use runner::error::Error;
use seed::fault::properties::Facility;
use seed::outcome::exit;
use seed::panics::exit_process;
use seed::registry::{BootFn, Definition, define_node};
use test_statics::TestStatics;
pub use testkit::protocol::SUBCOMMAND;
use testkit::protocol::{Assignment, Link, ProcessTest, VERSION};

use crate::mode::{ClientProcess, Contact, Mode, RunError, RunResult};
use crate::names::HostNames;
use crate::server::ServerBoot;

/// A shell's exit codes from this one on mean that a signal has killed the process.
const SIGNAL_CODE_MIN: i32 = 128;
const SIGNAL_CODE_MAX: i32 = SIGNAL_CODE_MIN + 64;

/// Runs the test that stdin describes, and returns its result in JSON. `version` is the test's
/// [`VERSION`]. The process exits when stdin is closed, because then the test has been killed.
pub fn serve(version: u32) -> Result<String, Error> {
    if version != VERSION {
        return Err(Error::usage(
            "the test and the simulator are from different versions of Wavetank",
        ));
    }
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line).map_err(|it| Error::usage(format!("stdin: {it}")))?;
    let test: ProcessTest =
        serde_json::from_str(&line).map_err(|it| Error::usage(format!("stdin: {it}")))?;
    std::thread::spawn(|| {
        _ = io::copy(&mut io::stdin(), &mut io::sink());
        exit_process(exit::OK)
    });

    let ProcessTest { spec, invocation, command, variables, module } = test;
    let executable = command.first().ok_or_else(|| Error::usage("the test has no command"))?;
    for name in hidden_variables::named_in(executable) {
        eprintln!(
            "\n{}: warning: the hosts and clients do not see the environment variable {name}, which \
             the test's executable names. If it selects what is tested, read it with `option_env!`",
            invocation.name
        );
    }
    let statics = (!spec.allows_unshared_state).then(|| TestStatics::find(executable, &module));
    let command = shlex::try_join(command.iter().map(String::as_str));
    let mode = Processes {
        command: command.map_err(|it| Error::usage(it.to_string()))?,
        settings: Arc::new(GuestSettings {
            names: HostNames::of(&spec),
            variables,
            allows_task_panics: spec.allows_task_panics,
            statics,
        }),
    };
    let result = crate::test::run(spec, Arc::new(mode), invocation);
    Ok(serde_json::to_string(&result).expect("the result has only strings"))
}

#[derive(Clone)]
struct Processes {
    command: String,
    settings: Arc<GuestSettings>,
}

impl Mode for Processes {
    fn node(&self) -> Definition<BootFn> {
        let settings = self.settings.clone();
        let start = move |host, node, members| boot(host, node, members, settings.clone());
        let events = &[
            ProgramEvent::WORDS,
            HistoryEvent::WORDS,
            SanitizerEvent::WORDS,
            RoleEvent::WORDS,
            AssertionEvent::WORDS,
        ];
        // Reports and sweeps know programs by the name of their node.
        define_node("program", "The hosts of a test.", &[], events, validate, start)
            .with_wall_clock_events()
    }

    fn node_keys(&self) -> Vec<(&'static str, String)> {
        vec![("cluster.config.run", self.command.clone())]
    }

    fn client_process(&self, host: &Host, members: &Members, _: u64) -> Arc<dyn ClientProcess> {
        Arc::new(Client {
            mode: self.clone(),
            host: host.clone(),
            members: members.clone(),
            contacts: ServerContacts::default(),
        })
    }

    /// Those of `storm`. Each run costs an `exec`, and each operation dozens of syscalls.
    fn client_pause_ms(&self) -> (u64, u64) {
        (100, 300)
    }

    fn lacks(&self, facility: Facility) -> Option<String> {
        (facility == Facility::Tasks).then(|| "the simulator sees no tasks in a process".into())
    }

    fn shares_memory(&self) -> bool {
        false
    }

    fn nondeterminism_advice(&self) -> String {
        "Look for a real file that changes while the test runs, or for a warning about replay above."
            .into()
    }
}

fn validate(settings: &NodeSettings) -> Result<(), String> {
    if !matches!(settings.service.ready, Readiness::Unreported) {
        return Err("`ready` does not apply to a `Sim`; wait for the hosts in `Sim::setup`".into());
    }
    programs::validate_node_settings(settings)
}

async fn boot(
    host: Host,
    node: NodeSettings,
    members: Members,
    settings: Arc<GuestSettings>,
) -> io::Result<()> {
    let (boot, assignment) = ServerBoot::begin(&host, &members, &settings.names)?;
    let guest = Guest::new(&host, settings, assignment, boot.clone(), Some(boot.clone()));
    let exit = guest.supervise(node_with_controller(host, node, members, guest.clone())).await;
    match guest.result() {
        Some(Err(RunError(why))) => Err(io::Error::other(why)),
        Some(Ok(())) => exit.inspect(|()| boot.on_return()),
        None => exit,
    }
}

struct Client {
    mode: Processes,
    host: Host,
    members: Members,
    contacts: ServerContacts,
}

impl Client {
    /// Returns the exit code.
    async fn start(&self, guest: &Arc<Guest>, run: u64) -> io::Result<i32> {
        let Client { mode, host, members, contacts } = self;
        let project = ProjectSettings::default();
        let launch = ClientSettings::default().launch(&mode.command, host, members, &project);
        let mut launch = launch.map_err(io::Error::other)?;
        launch.program.run = run;
        launch.record_contacts(contacts);
        launch.set_controller(guest.clone());
        let listener = Arc::new(|_: OutputLine<'_>| false);
        programs::run_program(host.clone(), launch, listener).await
    }
}

impl ClientProcess for Client {
    fn run(
        self: Arc<Self>,
        assignment: Assignment,
        link: Arc<dyn Link>,
    ) -> Pin<Box<dyn Future<Output = RunResult> + Send>> {
        Box::pin(async move {
            let run = assignment.run;
            let guest = Guest::new(&self.host, self.mode.settings.clone(), assignment, link, None);
            let exit = guest.supervise(self.start(&guest, run)).await;
            guest.result().unwrap_or_else(|| match exit {
                // An abort or a stack overflow is no error that a client may return.
                Ok(code @ SIGNAL_CODE_MIN..=SIGNAL_CODE_MAX) => {
                    let text =
                        format!("the client was killed by signal {}", code - SIGNAL_CODE_MIN);
                    seed::panics::raise_panic(text, "")
                }
                // Even with 0, the rest of the closure and its assertions have not run.
                Ok(code) => Err(RunError(format!("the process has called `exit({code})`"))),
                Err(error) => {
                    self.host.emit(ProgramEvent::Stuck { why: error.to_string() });
                    Err(RunError(error.to_string()))
                }
            })
        })
    }

    fn take_problem(&self) -> Option<ReplyEvent> {
        self.contacts.take_problem(self.host.virtual_time_ns()?)
    }

    fn contact(&self) -> Contact {
        if self.contacts.has_reached_host() {
            Contact::Reached
        } else if self.contacts.is_empty() {
            Contact::None
        } else {
            Contact::Failed
        }
    }
}
