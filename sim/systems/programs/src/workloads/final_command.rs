//! A command that must succeed at the end of the run, such as a query for double charges. It runs on
//! a client's host, and is repeated for `settle`, so that the cluster can finish its work. The check
//! `final_command_succeeds` reports the result.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use generic_workloads::common::mutex::lock;
use generic_workloads::common::timing::next_retry_pause;
use host::settings::Text;
use programs::{ClientSettings, OutputLine, ProjectSettings, ServerContacts, run_program};
use seed::service::ServiceEvent;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use util::Invalid;

/// How much of the end of the output is kept.
const OUTPUT_LINES_MAX: usize = 20;
const OUTPUT_LINE_CHARS_MAX: usize = 300;

host::settings! {
    /// The parameters of `final_command`.
    pub struct FinalCommandParams {
        /// The command to run. `{hosts}` and `{hosts:PORT}` expand to the hosts that are in no group.
        run: Text = "";
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Runs a command at the end of the run, which must exit with 0 within `settle`. \
    `check.final_command` is the short way to add it.";

pub fn make_workload(
    ((params, settings), project): ((FinalCommandParams, ClientSettings), ProjectSettings),
) -> Result<impl Workload, Invalid> {
    let project = project.for_other_commands();
    settings.validate(&params.run.0, &project, ProjectSettings::validate_without_shell)?;
    Ok(FinalCommand { params, settings, project })
}

#[derive(Clone)]
struct FinalCommand {
    params: FinalCommandParams,
    settings: ClientSettings,
    project: ProjectSettings,
}

/// A run of the command that did not succeed.
struct Failure {
    /// The rest of a sentence that starts with the command.
    how: String,
    last_lines: VecDeque<String>,
    contacts: ServerContacts,
}

impl Workload for FinalCommand {
    fn clients(&self) -> u64 {
        1
    }

    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(self.clone())
    }

    fn required_check(&self) -> Option<&'static str> {
        Some("final_command_succeeds")
    }
}

impl FinalCommand {
    async fn run_once(&self, client: &Client, run: u64, limit: Duration) -> Result<(), Failure> {
        let contacts = ServerContacts::default();
        let output = Arc::new(Mutex::new(VecDeque::new()));
        let shared_output = output.clone();
        let listener = Arc::new(move |line: OutputLine<'_>| {
            let mut lines = lock(&shared_output);
            if !line.text.is_empty() {
                lines.push_back(line.text.chars().take(OUTPUT_LINE_CHARS_MAX).collect());
            }
            if lines.len() > OUTPUT_LINES_MAX {
                lines.pop_front();
            }
            false
        });
        let command = async {
            let mut launch = self.settings.launch(
                &self.params.run.0,
                &client.host,
                &client.members,
                &self.project,
            )?;
            launch.program.run = run;
            launch.record_contacts(&contacts);
            let exit = run_program(client.host.clone(), launch, listener).await;
            exit.map_err(|error| error.to_string())
        };
        let how = match client.host.clock().timeout(limit, command).await {
            Some(Ok(0)) => return Ok(()),
            Some(Ok(code)) => format!("exits with {code}"),
            Some(Err(why)) => format!("cannot run: {why}"),
            None => {
                format!("does not exit within {} s", client.last_attempt_timeout().as_secs())
            }
        };
        let last_lines = std::mem::take(&mut *lock(&output));
        Err(Failure { how, last_lines, contacts })
    }

    async fn repeat(&self, client: &Client) -> Result<(), Failure> {
        let clock = client.host.clock();
        let deadline = clock.now() + client.settle_timeout();
        let mut pause = Duration::ZERO;
        let mut run = 0;
        loop {
            let limit = deadline.since(clock.now()) + client.last_attempt_timeout();
            let result = self.run_once(client, run, limit).await;
            if result.is_ok() || clock.now() >= deadline {
                return result;
            }
            run += 1;
            pause = next_retry_pause(pause, deadline.since(clock.now()));
            clock.sleep(pause).await;
        }
    }
}

impl WorkloadRun for FinalCommand {
    fn load(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }

    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }

    fn has_final_command(&self) -> bool {
        true
    }

    fn final_command(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let Err(Failure { how, mut last_lines, contacts }) = self.repeat(&client).await else {
                let (failure, output) = Default::default();
                return client.host.emit(ServiceEvent::FinalCommandEnded { failure, output });
            };
            client.record_blocked_threads();
            if let Some(why) = contacts.unanswered() {
                client.host.emit(ServiceEvent::Unanswered { why });
            }
            let output = last_lines.make_contiguous().join("\n");
            client.host.emit(ServiceEvent::FinalCommandEnded { failure: how, output });
        })
    }
}
