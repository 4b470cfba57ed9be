//! Runs the commands of an Antithesis test template on the hosts whose images have them.
//!
//! One `first_` command runs before the faults, the drivers and `anytime_` commands under them, and one
//! `eventually_` or `finally_` command ends the run. Each has the assertion that it exits with 0, and
//! one that has not got that far under the faults must do so after them. The client only schedules them, from the stream `template`, and no fault affects it.

mod template;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use generic_workloads::common::mutex::lock;
use generic_workloads::common::per_run::PerRunWorkload;
use generic_workloads::common::timing::sample_duration;
use host::NoteKind;
use host::program::ReadinessEvent;
use host::settings::Text;
use host::unit::{DurationRange, show_duration};
use programs::{
    Assertion, AssertionEvent, AssertionKind, CommandEnd, TEMPLATES_DIRECTORY, TestCommand,
    template_files,
};
use record::event::OpOutcome;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use template::{Command, Kind, Selection};
use util::Invalid;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

host::settings! {
    /// The parameters of `antithesis`.
    pub struct AntithesisParams {
        /// The name of the template. If empty, each seed picks one.
        template: Text = "";
        /// The pause before a command of the load phase starts.
        think: DurationRange = "50ms..500ms", "1ms..1h";
        /// The time for each step without faults: `setup_complete`, the first command, the end of the
        /// drivers, and the last command.
        within: Duration = "5min", "1ms..20min";
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Runs the commands under /opt/antithesis/test/v1 in the hosts' images, as their prefixes say. \
    Each must exit with 0.";

pub fn make_workload(params: AntithesisParams) -> Result<impl Workload, Invalid> {
    let new_load = move || TemplateRun { params: params.clone(), state: Mutex::default() };
    Ok(PerRunWorkload { client_count: 1, new_load })
}

struct TemplateRun {
    params: AntithesisParams,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    selection: Selection,
    /// With their operation ids.
    running: Vec<(u64, Command, TestCommand)>,
    start_count: u64,
    has_started_driver: bool,
    /// The names of the commands that have exited by themselves.
    completed: BTreeSet<String>,
    has_killed_command: bool,
}

impl State {
    /// Returns `false` if the command's host is down.
    fn start(&mut self, client: &Client, command: &Command) -> bool {
        let path = format!("{TEMPLATES_DIRECTORY}/{}", command.name);
        let Some(process) = TestCommand::start(&command.host, &path) else { return false };
        let op = client.number << 32 | self.start_count;
        self.start_count += 1;
        self.has_started_driver |= command.kind.is_driver();
        client.record_invocation(op, "exec", &format!("{} on {}", command.name, command.host), 0);
        self.running.push((op, command.clone(), process));
        true
    }

    /// Reports the commands that have ended, and returns the kinds of the others.
    fn reap(&mut self, client: &Client) -> Vec<Kind> {
        self.running.retain(|(op, command, process)| {
            let Some(end) = process.end() else { return true };
            self.has_killed_command |= end == CommandEnd::Killed;
            if end != CommandEnd::Killed {
                self.completed.insert(command.name.clone());
                completion_goal(command)
                    .into_iter()
                    .for_each(|assertion| client.host.emit(AssertionEvent::Held { assertion }));
            }
            let outcome =
                if end == CommandEnd::Exited(0) { OpOutcome::Ok } else { OpOutcome::Unknown };
            client.record_return(*op, outcome, 0, 0);
            match end {
                CommandEnd::Exited(0) => {
                    client.host.emit(AssertionEvent::Held { assertion: exits_with_0(command) })
                }
                CommandEnd::Exited(code) => {
                    report_failure(client, command, process, &format!("exit code {code}"))
                }
                CommandEnd::CannotRun(why) => fail_setup(
                    client,
                    format!("cannot run a test command on {}: {why}", command.host),
                ),
                CommandEnd::Killed => {}
            }
            false
        });
        self.running.iter().map(|(_, command, _)| command.kind).collect()
    }
}

fn exits_with_0(command: &Command) -> Assertion {
    Assertion::new(
        AssertionKind::AlwaysOrUnreachable,
        format!("{} exits with 0", command.name),
        String::new(),
    )
}

/// What some seed of a sweep must reach, for the commands that a seed may cut short or skip.
fn completion_goal(command: &Command) -> Option<Assertion> {
    let what = match command.kind {
        Kind::Finally => "finally_ command",
        kind if kind.is_driver() => "driver",
        _ => return None,
    };
    Some(Assertion::new(
        AssertionKind::Reachable,
        format!("a {what} of {} completes", command.template()),
        String::new(),
    ))
}

fn report_failure(client: &Client, command: &Command, process: &TestCommand, what: &str) {
    let mut details = format!("{what} on {}", command.host);
    details.extend(
        Some(process.last_line()).filter(|it| !it.is_empty()).map(|line| format!(": {line}")),
    );
    client.host.emit(AssertionEvent::Violated { assertion: exits_with_0(command), details });
}

fn fail_setup(client: &Client, why: String) {
    client.host.emit(ReadinessEvent::SetupFailed { why });
}

impl TemplateRun {
    /// Polls `condition` for `within`, and returns whether it held.
    async fn wait_until(&self, client: &Client, condition: impl Fn() -> bool) -> bool {
        let clock = client.host.clock();
        let poll = async {
            while !condition() {
                clock.sleep(POLL_INTERVAL).await;
            }
        };
        clock.timeout(self.params.within, poll).await.is_some()
    }

    /// Waits for the running commands. One that does not exit although there are no faults is stuck.
    async fn wait_for_commands(&self, client: &Client) {
        if !self.wait_until(client, || lock(&self.state).reap(client).is_empty()).await {
            self.report_stuck_command(client, None);
        }
    }

    /// Lets each command of the load phase exit once. Otherwise one that is longer than the load would
    /// never get to its own checks.
    async fn complete_each_command(&self, client: &Client) {
        let commands = lock(&self.state).selection.commands.clone();
        for command in commands.iter().filter(|it| it.kind.runs_under_faults()) {
            let is_over = || {
                let state = &mut *lock(&self.state);
                let running = state.reap(client);
                if state.completed.contains(&command.name) {
                    return true;
                }
                if state.running.iter().any(|(_, it, _)| it.name == command.name) {
                    return false;
                }
                if command.kind == Kind::Singleton && state.has_started_driver {
                    let text = format!("the end of {}, which a fault killed", command.name);
                    client.host.note(NoteKind::Unchecked, &text);
                    return true;
                }
                if client.is_cluster_ready() && state.selection.admits(command.kind, &running) {
                    state.start(client, command);
                }
                false
            };
            if !self.wait_until(client, is_over).await {
                return self.report_stuck_command(client, Some(command));
            }
        }
    }

    /// Reports a run of `awaited`, or else the oldest command, which keeps that from starting.
    fn report_stuck_command(&self, client: &Client, awaited: Option<&Command>) {
        let what = format!("no exit within {} (`within`)", show_duration(self.params.within));
        let running = &lock(&self.state).running;
        let named =
            running.iter().find(|(_, it, _)| awaited.is_some_and(|other| other.name == it.name));
        if let Some((_, command, process)) = named.or(running.first()) {
            report_failure(client, command, process, &what);
        }
    }

    async fn run_alone(&self, client: &Client, command: &Command) {
        if !self.wait_until(client, || lock(&self.state).start(client, command)).await {
            fail_setup(
                client,
                format!("cannot run {}, because {} is down", command.name, command.host),
            );
        }
        self.wait_for_commands(client).await;
    }

    fn find_commands(&self, client: &Client) -> Vec<Command> {
        let mut commands = Vec::new();
        for host in client.members.all.iter().map(|member| &member.name) {
            for path in template_files(host) {
                match Command::of_file(host, &path) {
                    Some(command) => commands.push(command),
                    None if path.ends_with("__pycache__") => {}
                    None => client.host.note(
                        NoteKind::Unchecked,
                        &format!(
                            "{} is not run, because its name has no known prefix",
                            path.display()
                        ),
                    ),
                }
            }
        }
        commands.retain(|it| ["", it.template()].contains(&self.params.template.0.as_str()));
        for template in commands.iter().map(Command::template) {
            if !commands.iter().any(|it| it.template() == template && it.kind.runs_under_faults()) {
                client.host.note(
                    NoteKind::Unchecked,
                    &format!(
                        "the template `{template}`, which has no driver or `anytime_` command"
                    ),
                );
            }
        }
        commands
    }
}

impl WorkloadRun for TemplateRun {
    fn has_preparation(&self) -> bool {
        true
    }

    fn prepare(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            if !self.wait_until(&client, || client.is_setup_complete()).await {
                let within = show_duration(self.params.within);
                return fail_setup(
                    &client,
                    format!(
                        "cannot start the test template: no program reported `setup_complete` within {within}"
                    ),
                );
            }
            self.wait_until(&client, || client.is_cluster_ready()).await;
            let mut rng = client.host.rng("template", 0);
            let Some(selection) = Selection::sample(self.find_commands(&client), &mut rng) else {
                let name = &self.params.template.0;
                return fail_setup(
                    &client,
                    format!(
                        "found no driver or `anytime_` command under {TEMPLATES_DIRECTORY}/{name} on any host that is still running"
                    ),
                );
            };
            selection
                .commands
                .iter()
                .filter_map(completion_goal)
                .for_each(|assertion| client.host.emit(AssertionEvent::Declared { assertion }));
            let first = selection.choose(|kind| kind == Kind::First, &mut rng);
            lock(&self.state).selection = selection;
            if let Some(first) = first {
                self.run_alone(&client, &first).await;
            }
        })
    }

    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let mut rng = client.host.rng("template", 1);
            // The next driver keeps its turn, or parallel drivers would starve a serial one.
            let mut next_driver = lock(&self.state).selection.choose(Kind::is_driver, &mut rng);
            loop {
                {
                    let state = &mut *lock(&self.state);
                    let running = state.reap(&client);
                    if let Some(driver) = &next_driver
                        && state.selection.admits(driver.kind, &running)
                        && state.start(&client, driver)
                    {
                        next_driver = state
                            .selection
                            .choose(|kind| matches!(kind, Kind::Parallel | Kind::Serial), &mut rng);
                    }
                    if let Some(command) =
                        state.selection.choose(|kind| kind == Kind::Anytime, &mut rng)
                        && state.selection.admits(Kind::Anytime, &running)
                        && rng.below(2) == 0
                    {
                        state.start(&client, &command);
                    }
                }
                client.think(sample_duration(self.params.think, &mut rng)).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }

    fn has_final_command(&self) -> bool {
        true
    }

    fn final_command(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let mut rng = client.host.rng("template", 2);
            let mut choose_last = || {
                let state = &mut *lock(&self.state);
                state.reap(&client);
                let may_run = |kind| {
                    kind == Kind::Eventually || kind == Kind::Finally && !state.has_killed_command
                };
                state
                    .selection
                    .choose(may_run, &mut rng)
                    .filter(|_| state.has_started_driver || !state.selection.has(Kind::is_driver))
            };
            self.complete_each_command(&client).await;
            let mut last = choose_last();
            if last.as_ref().is_some_and(|command| command.kind == Kind::Eventually) {
                lock(&self.state).running.iter().for_each(|(_, _, process)| process.kill());
            }
            self.wait_for_commands(&client).await;
            // A host that was still stopping may have killed a command in the meantime.
            if lock(&self.state).has_killed_command {
                last = choose_last();
            }
            if let Some(last) = last {
                self.wait_until(&client, || client.is_cluster_ready()).await;
                self.run_alone(&client, &last).await;
            } else if lock(&self.state).selection.has(|kind| kind == Kind::Finally) {
                client.host.note(
                    NoteKind::Unchecked,
                    "the `finally_` commands, because a fault killed another command",
                );
            }
        })
    }
}
