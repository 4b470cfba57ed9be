//! Fault-injection tests for your own program. Add one dev-dependency and run `cargo test`:
//!
//! ```no_run
//! wavetank::Storm::new("target/debug/shop")
//!     .args(|host| ["--data", "/data", "--name", &host.name].map(String::from))
//!     .client(|client| async move {
//!         let answer = ask(&client.first_host_address(8080), "buy").await;
//!         assert_eq!(answer, "sold");
//!     })
//!     .seeds(0..100)
//!     .run();
//! # async fn ask(_: &str, _: &str) -> String { String::new() }
//! ```
//!
//! Your program runs unmodified, in its own process, on simulated hosts with disk, network, clock
//! and process faults. The client runs the same way: it is the test binary, re-executed. The
//! simulator is a separate binary. It is built once from this package, unless the `WAVETANK`
//! environment variable gives the path of an existing one.
//!
//! Each run of the client therefore repeats the test up to [`Storm::run`], on a simulated host,
//! without the test's environment variables, and skipping its other storms. That code must reach
//! the same storm with the same settings, or the storm fails.

#![warn(missing_docs)]

mod client;
mod runtime;
mod setup;

use std::fmt::Debug;
use std::future::Future;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, Location};
use std::path::PathBuf;
use std::pin::Pin;
use std::process::{Command, Stdio};

pub use client::{Client, Operation};
pub use testkit::fault::Fault;
use testkit::fault::FaultFields;
use testkit::replay::{self, Role, StormInTest};
use testkit::simulator::simulator_binary;
use testkit::target_directory::target_directory;
use toml_writer::ToTomlValue;

/// The maximum number of report lines in a failing test's panic message.
const REPORT_LINES_MAX: usize = 40;
/// The first line of the panic message of a storm that ran and failed.
const FAILURE_HEADLINE: &str = "storm test failed";
/// The options of `wavetank storm` that configure the program. Others, such as `--jobs`, may depend
/// on environment variables, which a re-executed test does not have.
const PROGRAM_OPTIONS: [&str; 3] = ["--env", "--others", "--set"];
/// When a fault without a time starts: while the clients run. The simulator expands `{duration}`.
const DEFAULT_FAULT_TIME: &str = "1s..{duration}";

/// Placeholders for a host's identity, for use in [`Storm::args`]. The simulator expands them on
/// each host, so they can be embedded in arguments but not parsed or computed with.
#[derive(Clone, Debug)]
pub struct Host {
    /// A placeholder for the host's number, starting at 1.
    pub id: String,
    /// A placeholder for the host name, by which the other hosts reach it.
    pub name: String,
}

impl Host {
    /// Returns a placeholder for the addresses of the other hosts, such as `n2:7000,n3:7000`.
    pub fn peers(&self, port: u16) -> String {
        format!("{{peers:{port}}}")
    }

    /// Returns a placeholder for the addresses of all hosts, including this one.
    pub fn all_addresses(&self, port: u16) -> String {
        format!("{{hosts:{port}}}")
    }
}

/// The output of a client's future: `()`, or a `Result` whose error means that the client failed.
pub trait ClientReturnValue {
    /// Returns the failure message, or `None` on success.
    fn failure(self) -> Option<String>;
}

impl ClientReturnValue for () {
    fn failure(self) -> Option<String> {
        None
    }
}

impl<E: Debug> ClientReturnValue for Result<(), E> {
    fn failure(self) -> Option<String> {
        self.err().map(|error| format!("{error:?}"))
    }
}

type ClientFn = Box<dyn Fn(Client) -> Pin<Box<dyn Future<Output = Option<String>>>>>;

fn box_client_fn<F>(work: impl Fn(Client) -> F + 'static) -> ClientFn
where
    F: Future + 'static,
    F::Output: ClientReturnValue,
{
    Box::new(move |client| {
        let work = work(client);
        Box::pin(async move { work.await.failure() })
    })
}

enum ProgramUnderTest {
    Program(PathBuf),
    MainFunction(Box<dyn Fn() + Send>),
}

/// A builder for a test that runs your program under injected faults.
pub struct Storm {
    program_under_test: ProgramUnderTest,
    program_args: Vec<String>,
    host_count: u64,
    client_fn: Option<ClientFn>,
    setup_fn: Option<ClientFn>,
    faults: Vec<FaultFields>,
    has_default_faults: bool,
    /// Where the test called `of`, `client` and `setup`.
    closure_sites: Vec<&'static Location<'static>>,
    seeds: Range<u64>,
    simulator_args: Vec<String>,
}

impl Storm {
    /// Creates a storm that tests a binary, such as `env!("CARGO_BIN_EXE_shop")`.
    pub fn new(program: impl Into<PathBuf>) -> Storm {
        Storm::with_program_under_test(ProgramUnderTest::Program(program.into()))
    }

    /// Creates a storm that tests a `main` function, such as `shop::main`. The function takes no
    /// arguments, and should store its data under `/data`.
    #[track_caller]
    pub fn of<T: 'static>(main: fn() -> T) -> Storm {
        let main = ProgramUnderTest::MainFunction(Box::new(move || drop(main())));
        Storm { closure_sites: vec![Location::caller()], ..Storm::with_program_under_test(main) }
    }

    fn with_program_under_test(program_under_test: ProgramUnderTest) -> Storm {
        Storm {
            program_under_test,
            program_args: Vec::new(),
            host_count: 1,
            client_fn: None,
            setup_fn: None,
            faults: Vec::new(),
            has_default_faults: true,
            closure_sites: Vec::new(),
            seeds: 0..20,
            simulator_args: Vec::new(),
        }
    }

    /// Sets the number of hosts that run the program. The default is 1.
    pub fn hosts(self, host_count: u64) -> Storm {
        Storm { host_count, ..self }
    }

    /// Sets the program's arguments. Use the placeholders in [`Host`] for values that differ
    /// between hosts.
    pub fn args<I>(self, args: impl FnOnce(Host) -> I) -> Storm
    where
        I: IntoIterator,
        I::Item: Into<String>,
    {
        let host = Host { id: "{id}".into(), name: "{host}".into() };
        Storm { program_args: args(host).into_iter().map(Into::into).collect(), ..self }
    }

    /// Sets the client. It runs repeatedly while faults are injected, and again after they are
    /// healed, when it must succeed. It runs on tokio and may use any library.
    #[track_caller]
    pub fn client<F>(mut self, work: impl Fn(Client) -> F + 'static) -> Storm
    where
        F: Future + 'static,
        F::Output: ClientReturnValue,
    {
        self.closure_sites.push(Location::caller());
        Storm { client_fn: Some(box_client_fn(work)), ..self }
    }

    /// Sets a step that prepares the service, for example by creating a table. It runs like a client,
    /// before the clients and the faults, and is repeated until it succeeds, for up to 30 s. Operations
    /// that it records are ignored: its data is the initial state.
    #[track_caller]
    pub fn setup<F>(mut self, work: impl Fn(Client) -> F + 'static) -> Storm
    where
        F: Future + 'static,
        F::Output: ClientReturnValue,
    {
        self.closure_sites.push(Location::caller());
        Storm { setup_fn: Some(box_client_fn(work)), ..self }
    }

    /// Adds a fault to every seed, besides the default ones. Its time counts from boot, or from the
    /// end of [`Storm::setup`]. The clients start at 1 s.
    pub fn fault(mut self, fault: Fault) -> Storm {
        self.faults.push(FaultFields::of(fault));
        self
    }

    /// Injects only the faults of [`Storm::fault`], and the final power loss.
    pub fn without_default_faults(self) -> Storm {
        Storm { has_default_faults: false, ..self }
    }

    /// Sets the seeds. Each seed is a separate run with its own faults. The default is `0..20`.
    pub fn seeds(self, seeds: Range<u64>) -> Storm {
        Storm { seeds, ..self }
    }

    /// Passes an option to `wavetank storm`, as in `.option("--duration", "10s")`.
    pub fn option(mut self, name: &str, value: &str) -> Storm {
        self.simulator_args.extend([name.to_string(), value.to_string()]);
        self
    }

    /// Passes a flag without a value to `wavetank storm`, as in `.flag("--allow-stale-reads")`.
    pub fn flag(mut self, name: &str) -> Storm {
        self.simulator_args.push(name.to_string());
        self
    }

    /// Runs all seeds.
    ///
    /// # Panics
    /// Panics if a seed fails. The message includes the seed, the failure, and a command that shows
    /// the details. Also panics if the client could not be run, except under `#[should_panic]`,
    /// where it prints the cause and returns, so that the test fails.
    #[track_caller]
    pub fn run(self) {
        let Some(test) = replay::current_test_name() else {
            panic!(
                "the storm could not run: its client re-executes the test, whose name is unknown \
                 on this thread; call `Storm::run` on the test's own thread"
            );
        };
        let storm = StormInTest::start(test, self.fingerprint());
        match Role::of_process() {
            None => self.run_simulator(&storm),
            Some(role) if storm.is_wanted() => self.run_in_role(role),
            Some(_) => storm.skip(FAILURE_HEADLINE),
        }
    }

    fn fingerprint(&self) -> u64 {
        let host_count = self.host_count.to_string();
        let options = self.simulator_args.windows(2);
        let options = options.filter(|pair| PROGRAM_OPTIONS.contains(&pair[0].as_str())).flatten();
        let settings = self.program_args.iter().chain(options).chain([&host_count]);
        replay::fingerprint(&self.closure_sites, settings.map(String::as_str))
    }

    /// Runs the client, the setup or the program in a re-executed test, and exits.
    fn run_in_role(self, role: Role) -> ! {
        // End the line that the test harness has started.
        println!();
        let run = || match (role, self.program_under_test) {
            (Role::Client, _) => {
                let work = self.client_fn.expect("the client role requires `Storm::client`");
                replay::mark_reached();
                let failure = runtime::block_on(|| work(Client::from_env()));
                failure.inspect(|why| println!("{why}")).map_or(0, |_| 1)
            }
            (Role::Setup, _) => {
                let work = self.setup_fn.expect("the setup role requires `Storm::setup`");
                replay::mark_reached();
                setup::run(|| runtime::block_on(|| work(Client::from_env())))
            }
            (Role::Host, ProgramUnderTest::MainFunction(main)) => {
                runtime::call_main(main);
                0
            }
            (Role::Host, ProgramUnderTest::Program(_)) => 127,
        };
        // A panic must not reach the test, which may catch it or have `#[should_panic]`.
        std::process::exit(std::panic::catch_unwind(AssertUnwindSafe(run)).unwrap_or(101))
    }

    #[track_caller]
    fn run_simulator(self, storm: &StormInTest) {
        let args_are_valid = self.program_args.is_empty()
            || matches!(self.program_under_test, ProgramUnderTest::Program(_));
        assert!(
            args_are_valid,
            "`Storm::args` cannot be used with `Storm::of`; use environment variables instead"
        );
        let mut command = Command::new(simulator_binary());
        command.args(["storm", "--hosts", &self.host_count.to_string()]);
        command.args(["--seeds", &format!("{}..{}", self.seeds.start, self.seeds.end)]);
        let exe = std::env::current_exe().unwrap_or_default();
        let scenario_dir = target_directory(&exe).join("storms");
        std::fs::create_dir_all(&scenario_dir)
            .expect("failed to create the directory for the scenario");
        let mut name = storm.test.replace("::", ".");
        if storm.position > 0 {
            name += &format!("-{}", storm.position + 1);
        }
        command.arg("--save").arg(scenario_dir.join(format!("{name}.toml")));
        let command_line = |role| {
            shlex::try_join(storm.command(role).iter().map(String::as_str))
                .expect("arguments have no NUL")
        };
        if self.client_fn.is_some() {
            command.args(["--client", &command_line(Role::Client)]);
        }
        if self.setup_fn.is_some() {
            command.args(["--setup-command", &command_line(Role::Setup)]);
        }
        for fault in &self.faults {
            command.args(["--fault-table", &fault_table(fault)]);
        }
        if !self.has_default_faults && !self.simulator_args.iter().any(|arg| arg == "--calm") {
            command.arg("--calm");
        }
        command.args(&self.simulator_args).arg("--");
        match &self.program_under_test {
            ProgramUnderTest::Program(path) => command.arg(path),
            ProgramUnderTest::MainFunction(_) => command.args(storm.command(Role::Host)),
        };
        let output = command
            .args(&self.program_args)
            .stdin(Stdio::null())
            .output()
            .expect("failed to start the simulator");
        if output.status.success() {
            return;
        }
        let stdout = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        // The sweep summary is followed by the report of the first failing seed, if there is one.
        let lines: Vec<&str> = stdout.lines().collect();
        let report =
            lines.iter().position(|line| line.contains("   seed ")).unwrap_or(1).min(lines.len());
        let mut text: Vec<&str> = lines.iter().take(1).copied().collect();
        text.extend(lines.iter().skip(report).take(REPORT_LINES_MAX));
        let commands = ["  rerun ", "  shrink ", "  more "];
        let is_command = |line: &&&str| commands.iter().any(|command| line.starts_with(command));
        text.extend(lines.iter().skip(report + REPORT_LINES_MAX).filter(is_command));
        text.extend(errors.lines().filter(|line| line.starts_with("error")));
        let text = text.join("\n");
        // The test harness prints its summary only if the test has returned.
        let is_not_reached = |line: &&str| {
            line.ends_with(replay::NOT_REACHED_TEXT) || line.contains("test result: ok.")
        };
        if lines.iter().any(is_not_reached) {
            let message = format!(
                "the storm could not run: the test `{}` was re-executed on a simulated host, and \
                 did not reach this storm. The code before `Storm::run` must work there, on the \
                 test's own thread, and give the same settings without the test's environment \
                 variables.\n{text}\n",
                storm.test
            );
            // With `#[should_panic]`, a test fails by not panicking.
            assert!(replay::is_panic_expected(), "{message}");
            return eprintln!("{message}");
        }
        storm.record_failure();
        panic!("{FAILURE_HEADLINE}\n{text}\n");
    }
}

/// The `[[fault]]` table with which a fault reaches the simulator's process.
fn fault_table(fault: &FaultFields) -> String {
    let keys = fault.keys(DEFAULT_FAULT_TIME).into_iter();
    let lines = keys.map(|(key, value)| format!("{key} = {}\n", value.to_toml_value()));
    format!("[[fault]]\n{}", lines.collect::<String>())
}
