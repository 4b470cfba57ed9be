//! Detects mistakes in the test setup, as opposed to bugs in the programs under test: client output
//! that cannot be checked, and a setup in which no client succeeds (a wrong port or protocol, or a
//! server that binds to loopback or exits at startup). It runs in every scenario and never fails a
//! run. A mistake makes the run `unknown` or `vacuous`. It also renders the client history for
//! `run --keep-history`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use events::{AssertionEvent, HistoryEvent, ProgramEvent, Request, SanitizerEvent};
use generic_checks::client::history::ClientHistory;
use generic_checks::common::entry::{define_metric_group, make_without_argument};
use host::program::ReadinessEvent;
use judge::recorded::JepsenEventType;
use record::event::{ClientEvent, KernelEvent};
use record::evidence::{CheckEvidence, TestMistakeKind};
use seed::Time;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;
use seed::service::ServiceEvent;

use super::no_process_crash::CRASH_SIGNALS;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "has no metrics; detects client output that cannot be checked, and setups in which no client \
     succeeds",
    make_without_argument::<SetupMistakeDetector>,
);

/// The exit code of a process that a signal has killed is this plus the signal's number.
const SIGNAL_EXIT_BASE: i32 = 128;
/// The maximum number of lines quoted from the end of a server's output.
const QUOTED_SERVER_LINES_MAX: usize = 20;
/// The maximum number of lines quoted from the end of a client's output.
const QUOTED_CLIENT_LINES_MAX: usize = 5;
/// The maximum number of characters quoted per line.
const QUOTED_LINE_CHARS_MAX: usize = 300;

/// The number of attempts and successes for one kind of operation or command.
#[derive(Clone, Copy, Default)]
struct AttemptCounts {
    total: u64,
    succeeded: u64,
}

impl AttemptCounts {
    fn failed(self) -> u64 {
        self.total - self.succeeded
    }
}

/// One host's output, listening addresses and failure.
#[derive(Default)]
struct HostDiagnostics {
    last_lines: VecDeque<String>,
    /// The addresses that the host listens on, and whether each is a loopback address.
    listen_addresses: BTreeSet<(String, bool)>,
    /// How the host's program last exited, or why its requests failed.
    exit_or_failure: Option<String>,
}

impl HostDiagnostics {
    fn quote_last_lines(&self, name: &str, limit: usize) -> String {
        let lines = self.last_lines.iter().skip(self.last_lines.len().saturating_sub(limit));
        lines.map(|line| format!("\n{name} | {line}")).collect()
    }
}

#[derive(Default)]
struct SetupMistakeDetector {
    hosts: BTreeMap<usize, HostDiagnostics>,
    /// The hosts of the clients that report a history, and whether each is reading back.
    is_reading_back_by_client: BTreeMap<usize, bool>,
    /// Whether the clients are those that test recovery. Their failures are not mistakes.
    is_probing: bool,
    new_client_served_ns: Option<Time>,
    write_attempts: AttemptCounts,
    read_attempts: AttemptCounts,
    read_back_op_count: u64,
    /// Commands that exited during the load.
    load_command_attempts: AttemptCounts,
    /// Commands that exited after the final fault.
    read_back_command_attempts: AttemptCounts,
    /// Whether the run has something that this check cannot assess: clients that are not programs,
    /// a failed node that is not a program, or a sanitizer's report, a violated assertion or a
    /// crash while serving, which is a bug in any setup.
    is_out_of_scope: bool,
    /// The clients with at least one successful operation in their current run.
    clients_with_success: BTreeSet<usize>,
    /// Describes a client run that had a successful operation but still failed, before any fault
    /// had an effect.
    client_failure_before_fault: Option<String>,
    rejected_line_message: Option<String>,
    /// The host that was not ready in time or whose setup command failed, and what happened.
    setup_failure: Option<(usize, String)>,
    /// The client history, if the run has an observer.
    history: ClientHistory,
    /// The time and EDN line of each fault, if the run has an observer.
    fault_edn_lines: Vec<(Time, String)>,
}

impl SetupMistakeDetector {
    fn on_program_event(&mut self, host: usize, event: &ProgramEvent, has_restart_policy: bool) {
        let output = self.hosts.entry(host).or_default();
        match event {
            ProgramEvent::Printed { text } => {
                if output.last_lines.len() == QUOTED_SERVER_LINES_MAX {
                    output.last_lines.pop_front();
                }
                output.last_lines.push_back(text.chars().take(QUOTED_LINE_CHARS_MAX).collect());
            }
            ProgramEvent::Listens { address, only_here } => {
                // A restart policy may have brought it back.
                output.exit_or_failure.take_if(|_| has_restart_policy);
                output.listen_addresses.insert((address.clone(), *only_here));
            }
            ProgramEvent::Ended { code } => {
                let is_serving = !output.listen_addresses.is_empty()
                    && !self.is_reading_back_by_client.is_empty();
                self.is_out_of_scope |=
                    is_serving && CRASH_SIGNALS.contains(&(code - SIGNAL_EXIT_BASE));
                output.exit_or_failure = Some(format!("exited with {code}"))
            }
            ProgramEvent::Stuck { why } => {
                output.exit_or_failure = Some(format!("cannot run: {why}"))
            }
            ProgramEvent::Unserved { why } => {
                output.exit_or_failure.get_or_insert_with(|| format!("failed: {why}"));
            }
            _ => {}
        }
    }

    fn on_simulator_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        event: &KernelEvent,
        view: &CheckView<'_>,
    ) {
        let has_known_problem =
            self.hosts.get(&observed.host).is_some_and(|host| host.exit_or_failure.is_some());
        match event {
            KernelEvent::Panicked { .. } => self.is_out_of_scope = true,
            KernelEvent::Exited { error: Some(_) } => self.is_out_of_scope |= !has_known_problem,
            KernelEvent::Exited { error: None } if !view.has_completed_job(observed.host) => {
                self.hosts.entry(observed.host).or_default().exit_or_failure =
                    Some("exited with 0".to_string());
            }
            KernelEvent::Fault { kind, text } if view.has_observer() => {
                let text = judge::Datum::Text(text.clone());
                let at = observed.at;
                let line = format!(
                    "{{:time {at}, :type :info, :process :nemesis, :f :{kind}, :value {text}}}"
                );
                self.fault_edn_lines.push((at, line));
            }
            _ => {}
        }
    }

    fn on_history_event(&mut self, host: usize, event: &HistoryEvent, view: &CheckView<'_>) {
        match event {
            HistoryEvent::ProbeStarted { .. } => self.is_probing = true,
            HistoryEvent::RunStarted { .. } => self.is_probing = false,
            _ => {}
        }
        if self.is_probing && !matches!(event, HistoryEvent::Rejected { .. }) {
            return;
        }
        let is_final = self.is_reading_back_by_client.get(&host).copied().unwrap_or_default();
        let mut count = |request: &Request, is_new: bool, kind: JepsenEventType| {
            self.read_back_op_count += u64::from(is_final && is_new);
            if !is_final {
                let attempts = if request.is_read() {
                    &mut self.read_attempts
                } else {
                    &mut self.write_attempts
                };
                attempts.total += u64::from(is_new);
                attempts.succeeded += u64::from(kind == JepsenEventType::Ok);
                self.clients_with_success.extend((kind == JepsenEventType::Ok).then_some(host));
            }
        };
        match event {
            HistoryEvent::Invoked { request, .. } => count(request, true, JepsenEventType::Invoke),
            HistoryEvent::Completed { request, kind, .. } => count(request, false, *kind),
            HistoryEvent::Reported { request, kind, .. } => count(request, true, *kind),
            HistoryEvent::RunStarted { is_final } => {
                self.is_reading_back_by_client.insert(host, *is_final);
                self.clients_with_success.remove(&host);
            }
            HistoryEvent::RunExited { code } => {
                let commands = if is_final {
                    &mut self.read_back_command_attempts
                } else {
                    &mut self.load_command_attempts
                };
                commands.total += 1;
                commands.succeeded += u64::from(*code == 0);
                if *code != 0
                    && !is_final
                    && self.clients_with_success.contains(&host)
                    && !view.faults_had_effect()
                {
                    let last = self.hosts.get(&host).and_then(|output| output.last_lines.back());
                    let name = view.host_name(host);
                    let quote = last.map_or(String::new(), |line| format!("\n{name} | {line}"));
                    self.client_failure_before_fault.get_or_insert(format!(
                        "{name} exited with {code} without any fault{quote}"
                    ));
                }
            }
            HistoryEvent::Rejected { line, why } => {
                let host = view.host_name(host);
                let text =
                    || format!("{host} printed a line that cannot be checked: {why}\n{line}");
                self.rejected_line_message.get_or_insert_with(text);
            }
            _ => {}
        }
    }

    fn operation_count(&self) -> u64 {
        self.write_attempts.total + self.read_attempts.total + self.read_back_op_count
    }

    /// Whether clients tried and none succeeded, or a server exited before any client started.
    fn has_no_success(&self, view: &CheckView<'_>) -> bool {
        if self.is_out_of_scope {
            return false;
        }
        if self.is_reading_back_by_client.is_empty() {
            return self.servers(view).any(|(_, host)| host.exit_or_failure.is_some());
        }
        // A server that serves reads but rejects all writes has not been tested either.
        let decisive = [self.write_attempts, self.read_attempts]
            .into_iter()
            .find(|attempts| attempts.total > 0);
        let has_ended = view.phase_times().load_ended.is_some();
        match decisive {
            Some(attempts) => attempts.succeeded == 0,
            None if self.load_command_attempts.succeeded > 0
                || self.new_client_served_ns.is_some() =>
            {
                false
            }
            None if self.operation_count() == 0
                && self.read_back_command_attempts.succeeded > 0 =>
            {
                false
            }
            None => self.load_command_attempts.total > 0 || has_ended,
        }
    }

    fn servers(&self, view: &CheckView<'_>) -> impl Iterator<Item = (usize, &HostDiagnostics)> {
        self.hosts.range(..view.node_count()).map(|(index, host)| (*index, host))
    }

    /// Returns the likely cause, followed by the last output lines of a server and of a client.
    fn describe_likely_cause(&self, view: &CheckView<'_>) -> String {
        let exited = self.servers(view).find(|(_, host)| host.exit_or_failure.is_some());
        let server = exited.or_else(|| self.servers(view).next());
        let clients = || self.hosts.range(view.node_count()..).map(|(index, host)| (*index, host));
        let client =
            clients().find(|(_, host)| host.exit_or_failure.is_some()).or_else(|| clients().next());
        let describe_problem = |(index, host): (usize, &HostDiagnostics)| {
            Some(format!("{} {}", view.host_name(index), host.exit_or_failure.as_ref()?))
        };
        let mut causes: Vec<String> = exited.and_then(describe_problem).into_iter().collect();
        if exited.is_none() {
            let attempts = format!(
                "{} attempted, none succeeded",
                host::human::count_with_noun(
                    self.write_attempts.total + self.read_attempts.total,
                    "operations"
                )
            );
            let otherwise =
                if self.operation_count() > 0 { &attempts } else { "no client command finished" };
            causes.push(client.and_then(describe_problem).unwrap_or_else(|| otherwise.to_string()));
            causes.extend(
                server.map(|(index, host)| describe_listeners(view.host_name(index), host)),
            );
            causes.extend(self.new_client_served_ns.map(|at_ns| {
                let boot_s = Duration::from_nanos(at_ns).as_secs() + 1;
                format!(
                    "new clients were served after the load, so the server may be slow to start: \
                     `--set boot={boot_s}s` waits for it"
                )
            }));
        }
        let mut text = format!("no client succeeded, even without faults: {}", causes.join("; "));
        let quoted = [
            server.map(|host| (host, QUOTED_SERVER_LINES_MAX)),
            client.map(|host| (host, QUOTED_CLIENT_LINES_MAX)),
        ];
        for ((index, host), limit) in quoted.into_iter().flatten() {
            text.push_str(&host.quote_last_lines(view.host_name(index), limit));
        }
        text
    }

    fn describe_setup_failure(&self, view: &CheckView<'_>) -> Option<String> {
        let (index, why) = self.setup_failure.as_ref()?;
        let name = view.host_name(*index);
        let silent = HostDiagnostics::default();
        let host = self.hosts.get(index).unwrap_or(&silent);
        let state = match &host.exit_or_failure {
            Some(exit) => format!("; it {exit}"),
            None if host.listen_addresses.is_empty() => String::new(),
            None => format!("; {}", describe_listeners(name, host)),
        };
        Some(format!("{name} {why}{state}{}", host.quote_last_lines(name, QUOTED_SERVER_LINES_MAX)))
    }

    fn history_as_edn(&self) -> Option<String> {
        let mut lines = self.history.to_edn_lines();
        if lines.is_empty() {
            return None;
        }
        lines.extend(self.fault_edn_lines.iter().cloned());
        lines.sort_by_key(|(at, _)| *at);
        Some(lines.into_iter().map(|(_, line)| line + "\n").collect())
    }
}

/// Describes the addresses that a server listens on.
fn describe_listeners(name: &str, host: &HostDiagnostics) -> String {
    let address = |(address, is_loopback): &(String, bool)| {
        let note = if *is_loopback { " (loopback, which other hosts cannot reach)" } else { "" };
        format!("{address}{note}")
    };
    if host.listen_addresses.is_empty() {
        return format!(
            "{name} is not listening on any port (if it is slow to start, set `ready`)"
        );
    }
    format!(
        "{name} listens on {}",
        host.listen_addresses.iter().map(address).collect::<Vec<_>>().join(", ")
    )
}

impl Check for SetupMistakeDetector {
    hears!(
        KernelEvent,
        ClientEvent,
        ProgramEvent,
        HistoryEvent,
        SanitizerEvent,
        AssertionEvent,
        ReadinessEvent,
        ServiceEvent
    );

    fn observes_whole_run(&self) -> bool {
        true
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if observed.get::<ClientEvent>().is_some() {
            self.is_out_of_scope |= !self.is_reading_back_by_client.contains_key(&observed.host);
        } else if observed.get::<SanitizerEvent>().is_some()
            || matches!(observed.get(), Some(AssertionEvent::Violated { .. }))
        {
            self.is_out_of_scope = true;
        } else if let Some(ServiceEvent::Served) = observed.get() {
            self.new_client_served_ns.get_or_insert(observed.at);
        } else if let Some(ReadinessEvent::SetupFailed { why }) = observed.get() {
            self.setup_failure.get_or_insert((observed.host, why.clone()));
        } else if let Some(event) = observed.get() {
            self.on_simulator_event(observed, event, view);
            self.history.on_host_event(observed.host, observed.at, event);
        } else if let Some(event) = observed.get() {
            self.on_program_event(observed.host, event, view.has_restart_policy(observed.host));
        } else if let Some(event) = observed.get() {
            self.on_history_event(observed.host, event, view);
            if view.has_observer() {
                self.history.record(observed.host, observed.at, event);
            }
        }
        Ok(())
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        let mut evidence = CheckEvidence::default();
        evidence.history_edn = self.history_as_edn();
        if let Some(text) = &self.rejected_line_message {
            return evidence.with_test_mistake(TestMistakeKind::ClientOutput, text);
        }
        if let Some(text) = self.describe_setup_failure(view) {
            return evidence.with_test_mistake(TestMistakeKind::Setup, text);
        }
        if self.has_no_success(view) {
            return evidence
                .with_test_mistake(TestMistakeKind::Setup, self.describe_likely_cause(view));
        }
        if self.is_reading_back_by_client.is_empty() {
            return evidence;
        }
        if let Some(text) = self
            .client_failure_before_fault
            .as_ref()
            .filter(|_| self.load_command_attempts.succeeded == 0)
        {
            return evidence
                .with_vacuity_reason(format!("every client run in the load phase failed; {text}"));
        }
        if self.operation_count() > 0 {
            let failures = [
                (
                    self.write_attempts.failed() + self.read_attempts.failed(),
                    "operations failed or timed out",
                ),
                (self.load_command_attempts.failed(), "client runs failed"),
            ];
            let failures = failures.into_iter().filter(|(count, _)| *count > 0);
            return failures
                .fold(evidence, |evidence, (count, what)| evidence.with_count(count, what));
        }
        let commands =
            self.load_command_attempts.succeeded + self.read_back_command_attempts.succeeded;
        evidence
            .with_count(0, "operations printed by the clients")
            .with_count(commands, "commands exited with 0")
    }
}
