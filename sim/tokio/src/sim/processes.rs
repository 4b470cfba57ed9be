//! The mode in which each host is a process. The test hands its description to the `wavetank`
//! program, which re-executes the test for each boot of a host and each run of a client.

mod guest;
mod watch;

use std::io::{self, Read, Write};
use std::panic::Location;
use std::process::{Command, Stdio};

use testkit::protocol::{ProcessTest, SUBCOMMAND, TestResult, VERSION};
use testkit::replay::{self, Role, StormInTest};
use testkit::simulator::simulator_binary;
use testkit::spec::Spec;

use super::closures::Closures;
use super::invocation::{self, FAILURE_HEADLINE};
pub(super) use guest::true_time;

#[track_caller]
pub(super) fn run(spec: Spec, closures: Closures) {
    // A `main` has no test harness, and is repeated with its own arguments.
    let is_main = std::thread::current().name() == Some("main")
        && std::env::args_os().all(|argument| argument != "--exact");
    let name = if is_main { Some(String::new()) } else { replay::current_test_name() };
    let name = name.expect(
        "the hosts re-execute the test, whose name is unknown on this thread; call `Sim::run` on \
         the test's own thread",
    );
    let test = StormInTest::start(name, fingerprint(&spec, &closures));
    match Role::of_process() {
        None => {}
        Some(_) if test.is_wanted() => guest::run(closures, !spec.allows_unshared_state),
        Some(_) => return test.skip(FAILURE_HEADLINE),
    }
    let mut command = test.arguments();
    if is_main {
        command.splice(1.., std::env::args().skip(1));
    }
    let description = ProcessTest {
        spec,
        invocation: invocation::of_this_test(),
        command,
        variables: test.variables(Role::Host),
        module: invocation::own_module(&test.test, Location::caller().file()),
    };
    match ask_simulator(&description) {
        Ok(Ok(summary)) => print!("{summary}"),
        Ok(Err(explanation)) => {
            test.record_failure();
            panic!("{FAILURE_HEADLINE}\n{explanation}")
        }
        Err(error) => {
            let message = format!(
                "the test could not run: {}: {error}. The variable WAVETANK may name a `wavetank` \
                 program of the same version as the crate",
                simulator_binary().display()
            );
            // With `#[should_panic]`, a test fails by not panicking.
            assert!(replay::is_panic_expected(), "{message}");
            eprintln!("{message}");
        }
    }
}

/// Tells the `Sim`s of one test apart. It leaves out what only the simulator reads, such as the seeds,
/// which may depend on an environment that a re-executed test does not have.
fn fingerprint(spec: &Spec, closures: &Closures) -> u64 {
    let Closures { hosts, clients, setups, scripts } = closures;
    let mut sites: Vec<&Location<'_>> = hosts.iter().map(|it| it.site).collect();
    sites.extend(clients.iter().chain(setups).map(|it| it.site));
    sites.extend(scripts.iter().map(|it| it.site));
    replay::fingerprint(&sites, spec.host_names.iter().map(String::as_str))
}

/// The simulator's warnings go straight to the terminal, which shows them even if the test passes.
fn ask_simulator(test: &ProcessTest) -> io::Result<TestResult> {
    let mut simulator = Command::new(simulator_binary())
        .args([SUBCOMMAND, &VERSION.to_string()])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    // It stays open, so that the simulator notices if this process is killed.
    let mut stdin = simulator.stdin.take().expect("stdin is piped");
    // If the simulator has refused its arguments, its exit status says more than `EPIPE` does.
    _ = writeln!(stdin, "{}", serde_json::to_string(test)?);
    let mut result = String::new();
    simulator.stdout.take().expect("stdout is piped").read_to_string(&mut result)?;
    let status = simulator.wait()?;
    if !status.success() {
        return Err(io::Error::other(format!("it has failed ({status})")));
    }
    Ok(serde_json::from_str(&result)?)
}
