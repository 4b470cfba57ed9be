//! Turns the flags that look inside programs into the [`DebugOptions`] of a run.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;

use host::backend::Attachment;
use programs::{DebugOptions, GdbOptions, GdbStop, LogSink};
use record::evidence::NoteKind;
use report::run::labels::HostLabels;
use report::run::logs::{LogDestination, LogFilter, LogWriter};
use runner::error::Error;
use runner::session::{Session, require_known_name};
use seed::outcome::{Outcome, exit};
use seed::scenario::Scenario;

use crate::args::{GdbProcessArg, OutputFormat, ProgramDebugArgs, StopArg};
use crate::render::gdb;

/// The virtual time that a wrapper script may take to exit after its program has crashed.
const CRASH_TO_VIOLATION_NS_MAX: u64 = 100_000_000;

/// What one run records about its programs. The default only adds backtraces to crashes.
#[derive(Default)]
pub struct ProgramDebugging {
    options: Arc<DebugOptions>,
    log: Option<Arc<LogWriter>>,
}

impl ProgramDebugging {
    /// Adds backtraces to crashes, and writes core files.
    pub(crate) fn with_core_files(
        session: &Session,
        scenario: &Scenario,
        seed: u64,
    ) -> ProgramDebugging {
        ProgramDebugging {
            options: Arc::new(core_file_options(session, scenario, seed)),
            log: None,
        }
    }

    /// Adds the logs and the stop for gdb that `args` ask for. `trial_run` runs the same seed, and
    /// is called only if the time of the violation is needed.
    pub(crate) fn from_args(
        session: &Session,
        (scenario, seed): (&Scenario, u64),
        (args, format): (&ProgramDebugArgs, OutputFormat),
        trial_run: impl FnOnce() -> Result<Outcome, Error>,
    ) -> Result<ProgramDebugging, Error> {
        let hosts = runner::program_hosts(scenario);
        check_hosts(args, scenario, &hosts)?;
        let log = open_log(args, format, hosts, HostLabels::of(scenario))?.map(Arc::new);
        let mut options = core_file_options(session, scenario, seed);
        options.log = log.clone().map(|log| log as Arc<dyn LogSink>);
        if let Some(target) = &args.gdb {
            options.gdb = listen_for_gdb(target, args, trial_run)?;
        }
        Ok(ProgramDebugging { options: Arc::new(options), log })
    }

    pub fn attachment(&self) -> Attachment {
        self.options.clone()
    }

    /// Whether the run prints or waits for gdb, so that a progress line would be in the way.
    pub(crate) fn uses_terminal(&self) -> bool {
        self.options.gdb.is_some() || self.log.as_ref().is_some_and(|log| log.is_printing())
    }

    /// Reports on the logs and on gdb, after the run.
    pub fn finish(&self) -> Result<(), Error> {
        self.options.gdb.iter().for_each(gdb::warn_if_never_stopped);
        self.log.as_ref().map_or(Ok(()), |log| log.finish())
    }
}

fn core_file_options(session: &Session, scenario: &Scenario, seed: u64) -> DebugOptions {
    let mut options = DebugOptions::default();
    let directory = session.state_dir("cores").join(format!("{}-{seed}", scenario.name));
    options.core_directory = Some(directory);
    options
}

/// Checks that the hosts in `args` are among `hosts`, the ones that run programs.
fn check_hosts(
    args: &ProgramDebugArgs,
    scenario: &Scenario,
    hosts: &[String],
) -> Result<(), Error> {
    let flags = [
        ("--logs", args.logs, "--trace full"),
        ("--strace", args.strace, "--trace full"),
        ("--log-dir", args.log_dir.is_some(), "--trace full"),
        ("--gdb", args.gdb.is_some(), "--break-on"),
    ];
    if let Some((flag, _, alternative)) = flags.iter().find(|(_, is_given, _)| *is_given)
        && hosts.is_empty()
    {
        return Err(Error::usage(format!(
            "{flag}: the scenario `{}` runs no programs; for built-in nodes, use {alternative}",
            scenario.name
        )));
    }
    let labels = HostLabels::of(scenario);
    let selected: Vec<String> = args.hosts.iter().flat_map(|name| labels.hosts_of(name)).collect();
    let filtered = selected.iter().map(|host| ("--host", host));
    for (flag, host) in filtered.chain(args.gdb.iter().map(|target| ("--gdb", &target.host))) {
        let message = format!("{flag}: no program runs on host");
        require_known_name(host, hosts.iter().map(String::as_str), &message)?;
    }
    Ok(())
}

fn open_log(
    args: &ProgramDebugArgs,
    format: OutputFormat,
    all_hosts: Vec<String>,
    labels: HostLabels,
) -> Result<Option<LogWriter>, Error> {
    let destination = match (&args.log_dir, format) {
        (Some(directory), _) => LogDestination::Directory(directory.clone()),
        (None, _) if !args.logs && !args.strace => return Ok(None),
        (None, OutputFormat::Human) => LogDestination::Stdout,
        (None, OutputFormat::Json) => LogDestination::Stderr,
    };
    let hosts = if args.hosts.is_empty() {
        all_hosts
    } else {
        args.hosts.iter().flat_map(|name| labels.hosts_of(name)).collect()
    };
    let filter = LogFilter {
        with_output: args.logs || !args.strace,
        with_syscalls: args.strace,
        hosts: hosts.into_iter().collect(),
        time: args.time,
        pattern: args.grep.clone().map(|pattern| std::sync::Arc::new(pattern) as _),
    };
    LogWriter::open(filter, destination, labels).map(Some)
}

/// Returns `None` if the run is to stop at a violation and has none.
fn listen_for_gdb(
    target: &GdbProcessArg,
    args: &ProgramDebugArgs,
    trial_run: impl FnOnce() -> Result<Outcome, Error>,
) -> Result<Option<GdbOptions>, Error> {
    let port = args.gdb_port.unwrap_or(0);
    let cannot_listen = |error| {
        let text = format!("cannot listen on 127.0.0.1:{port}: {error}; choose another --gdb-port");
        Error::new(exit::IO, text)
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(cannot_listen)?;
    let address = listener.local_addr().map_err(cannot_listen)?;
    let stop = match args.at {
        None => Some(GdbStop::AtCrashOrEnd),
        Some(StopArg::Time(at_ns)) => Some(GdbStop::At(at_ns)),
        Some(StopArg::Crash) => Some(GdbStop::AtCrash),
        Some(StopArg::Violation) => stop_at_violation(&trial_run()?, &target.host),
    };
    let Some(stop) = stop else {
        gdb::warn_never_stopped("the run has no violation");
        return Ok(None);
    };
    let host = target.host.clone();
    let mut options = GdbOptions::new(host.clone(), stop, listener, move |stopped| {
        gdb::announce_stop(&host, address, stopped);
    });
    options.process.clone_from(&target.process);
    Ok(Some(options))
}

/// If the violation follows a crash on `host`, the process is gone by then, so the run stops at the
/// crash.
fn stop_at_violation(run: &Outcome, host: &str) -> Option<GdbStop> {
    let at_ns = run.violations.first()?.at_ns;
    let just_before = at_ns.saturating_sub(CRASH_TO_VIOLATION_NS_MAX)..=at_ns;
    let has_crashed = run.evidence.notes.iter().any(|note| {
        note.kind == NoteKind::Crash && note.host == host && just_before.contains(&note.at_ns)
    });
    Some(if has_crashed { GdbStop::AtCrash } else { GdbStop::At(at_ns) })
}
