//! Finds a storm again in a re-executed test. Here a storm is one `Storm::run`, or one `Sim::run` whose
//! hosts are processes.
//!
//! A storm's closures run on a simulated host by running the test again from its start, with
//! environment variables that name a role and a storm. A test may have several storms, so each has an
//! id, and the re-executed test skips the others.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::Location;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// The names of the cluster's hosts, separated by commas.
pub const HOSTS_ENV_VAR: &str = "WAVETANK_HOSTS";
/// The role of a re-executed test: `client`, `setup` or `host`.
const ROLE_ENV_VAR: &str = "WAVETANK_ROLE";
/// The id of the storm that a re-executed test belongs to.
const STORM_ENV_VAR: &str = "WAVETANK_STORM";
/// The ids of the test's earlier storms that failed. The test caught their panics.
const FAILED_ENV_VAR: &str = "WAVETANK_FAILED_STORMS";
/// A file on the simulated host, which the client writes just before it calls its closure.
const MARKER_ENV_VAR: &str = "WAVETANK_REACHED";

/// What a client prints if its test ended without reaching the storm.
pub const NOT_REACHED_TEXT: &str = "the re-executed test did not reach its storm";

/// The storms that each test of this process has started, in order.
static STARTED: Mutex<BTreeMap<String, Vec<StartedStorm>>> = Mutex::new(BTreeMap::new());

struct StartedStorm {
    fingerprint: u64,
    id: String,
    has_failed: bool,
}

/// What a re-executed test does when it reaches its storm.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It runs the client of a `Storm`.
    Client,
    /// It runs the setup of a `Storm`.
    Setup,
    /// It runs the program of a `Storm`, or asks the simulator which closure of a `Sim` to run.
    Host,
}

impl Role {
    /// The role of this process, if it is a re-executed test.
    pub fn of_process() -> Option<Role> {
        let name = std::env::var(ROLE_ENV_VAR).ok()?;
        [Role::Client, Role::Setup, Role::Host].into_iter().find(|role| role.name() == name)
    }

    fn name(self) -> &'static str {
        match self {
            Role::Client => "client",
            Role::Setup => "setup",
            Role::Host => "host",
        }
    }
}

/// Hashes what tells the storms of a test apart: where their closures were set, and their settings.
/// Paths are left out, because a temporary directory differs in each execution.
pub fn fingerprint<'a>(
    closure_sites: &[&Location<'_>],
    settings: impl Iterator<Item = &'a str>,
) -> u64 {
    let mut hasher = DefaultHasher::new();
    closure_sites.iter().for_each(|site| (site.line(), site.column()).hash(&mut hasher));
    settings.filter(|word| !word.contains('/')).for_each(|word| word.hash(&mut hasher));
    hasher.finish()
}

/// One storm of a test.
pub struct StormInTest {
    /// The name of the test.
    pub test: String,
    /// The number of storms that the test started before.
    pub position: usize,
    /// The fingerprint, and the number of earlier storms that have it too.
    id: String,
}

impl StormInTest {
    /// Records that `test` starts a storm.
    pub fn start(test: String, fingerprint: u64) -> StormInTest {
        let mut started = STARTED.lock().unwrap_or_else(PoisonError::into_inner);
        let storms = started.entry(test.clone()).or_default();
        let repeats = storms.iter().filter(|storm| storm.fingerprint == fingerprint).count();
        let id = format!("{fingerprint:016x}.{repeats}");
        storms.push(StartedStorm { fingerprint, id: id.clone(), has_failed: false });
        StormInTest { test, position: storms.len() - 1, id }
    }

    /// Makes the processes of later storms skip this one with a panic.
    pub fn record_failure(&self) {
        self.with_storms_of_test(|storms| storms[self.position].has_failed = true);
    }

    fn with_storms_of_test<T>(&self, access: impl FnOnce(&mut [StartedStorm]) -> T) -> T {
        let mut started = STARTED.lock().unwrap_or_else(PoisonError::into_inner);
        access(started.get_mut(&self.test).expect("`start` recorded the test"))
    }

    /// Whether this process was re-executed for this storm. A scenario that an earlier release saved
    /// names no storm, and means the first.
    pub fn is_wanted(&self) -> bool {
        std::env::var(STORM_ENV_VAR).ok().is_none_or(|id| id == self.id)
    }

    /// Stands in for a storm that is not wanted: panics with `headline` if it did in the original test.
    pub fn skip(&self, headline: &str) {
        let failed = std::env::var(FAILED_ENV_VAR).unwrap_or_default();
        if failed.split(',').any(|id| id == self.id) {
            std::panic::resume_unwind(Box::new(headline.to_string()));
        }
    }

    /// The environment with which a re-executed test has `role` in this storm, as `NAME=value`.
    pub fn variables(&self, role: Role) -> Vec<String> {
        let failed = self.with_storms_of_test(|storms| {
            let failed = storms.iter().filter(|storm| storm.has_failed);
            failed.map(|storm| storm.id.as_str()).collect::<Vec<_>>().join(",")
        });
        vec![
            format!("{ROLE_ENV_VAR}={}", role.name()),
            format!("{STORM_ENV_VAR}={}", self.id),
            format!("{FAILED_ENV_VAR}={failed}"),
        ]
    }

    /// The executable and the arguments that run only this test.
    pub fn arguments(&self) -> Vec<String> {
        let exe = std::env::current_exe().expect("failed to find the test binary");
        let flags = ["--exact", "--include-ignored", "--nocapture", "--test-threads=1"];
        let test = [exe.display().to_string(), self.test.clone()];
        test.into_iter().chain(flags.map(String::from)).collect()
    }

    /// Returns the command that re-executes the test, in `role`, for this `Storm`.
    pub fn command(&self, role: Role) -> Vec<String> {
        let mut command = vec!["env".to_string()];
        command.extend(self.variables(role));
        command.push(format!("{HOSTS_ENV_VAR}={{hosts}}"));
        command.extend(self.arguments());
        if role != Role::Host {
            // The test harness also exits with 0 if the test returns early or does not exist. The
            // shell turns that into a failure, and uses only builtins to do so.
            let script = format!(
                "export {MARKER_ENV_VAR}=/dev/shm/wavetank-$$; : > ${MARKER_ENV_VAR}; \"$@\"; \
                 code=$?; test -s ${MARKER_ENV_VAR} && exit $code; echo {NOT_REACHED_TEXT}; exit 1"
            );
            command.splice(..0, ["sh".to_string(), "-c".to_string(), script, "sh".to_string()]);
        }
        command
    }
}

/// Tells the shell of [`StormInTest::command`] that the client is about to run.
pub fn mark_reached() {
    if let Some(path) = std::env::var_os(MARKER_ENV_VAR) {
        std::fs::write(path, "reached").expect("failed to write to the simulated host's /dev/shm");
    }
}

/// Returns the name of the current test: the only test that the arguments select exactly, as
/// nextest's do; or else the thread's name; or on the main thread the filter argument.
pub fn current_test_name() -> Option<String> {
    const FLAGS_WITH_VALUE: [&str; 7] =
        ["--skip", "--test-threads", "--color", "--format", "--logfile", "--shuffle-seed", "-Z"];
    let args: Vec<String> = std::env::args_os().map(|it| it.to_string_lossy().into()).collect();
    let is_filter =
        |pair: &&[String]| !pair[1].starts_with('-') && !FLAGS_WITH_VALUE.contains(&&*pair[0]);
    let filters: Vec<&str> = args.windows(2).filter(is_filter).map(|pair| &*pair[1]).collect();
    let is_exact = filters.len() == 1 && args.iter().any(|arg| arg == "--exact");
    match std::thread::current().name() {
        Some(name) if !is_exact && name != "main" => Some(name.to_string()),
        None if !is_exact => None,
        _ => filters.first().map(|filter| filter.to_string()),
    }
}

/// Whether the current thread is that of a test with `#[should_panic]`.
pub fn is_panic_expected() -> bool {
    let thread = std::thread::current();
    let Some(test) = thread.name().filter(|name| *name != "main") else { return false };
    let is_listed = |flags: &[&str]| {
        let mut list = Command::new(std::env::current_exe().ok()?);
        // The harness has no stable option that reveals the attribute.
        list.env("RUSTC_BOOTSTRAP", "1").args([test, "--exact", "--list", "-Zunstable-options"]);
        let output = list.args(flags).output().ok().filter(|output| output.status.success())?;
        Some(output.stdout.starts_with(test.as_bytes()))
    };
    is_listed(&[]) == Some(true) && is_listed(&["--exclude-should-panic"]) == Some(false)
}
