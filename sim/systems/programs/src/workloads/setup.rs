//! A command that prepares the cluster, for example by creating a table or joining the members. It
//! runs on a client's host once the cluster is ready, before any other workload or fault, and is
//! repeated until it succeeds. If it never does, the run is vacuous.

use std::sync::Arc;
use std::time::Duration;

use host::program::ReadinessEvent;
use host::settings::Text;
use host::unit::show_duration;
use programs::{ClientSettings, ProjectSettings, run_program};
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use util::Invalid;

const RETRY_PAUSE: Duration = Duration::from_millis(500);

host::settings! {
    /// The parameters of `setup`.
    pub struct SetupParams {
        /// The command to run. `{hosts}` and `{hosts:PORT}` expand to the hosts that are in no group.
        run: Text = "";
        /// The time within which it must exit with 0. Until then it is started again if it fails.
        within: Duration = "30s", "1ms..1h";
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Runs a command when the cluster is ready, until it succeeds once. Other workloads and the \
    faults start afterwards.";

pub fn make_workload(
    ((params, settings), project): ((SetupParams, ClientSettings), ProjectSettings),
) -> Result<impl Workload, Invalid> {
    settings.validate(&params.run.0, &project, ProjectSettings::validate_without_shell)?;
    Ok(Setup { params, settings, project })
}

#[derive(Clone)]
struct Setup {
    params: SetupParams,
    settings: ClientSettings,
    project: ProjectSettings,
}

impl Workload for Setup {
    fn clients(&self) -> u64 {
        1
    }

    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(self.clone())
    }

    fn comes_before(&self) -> bool {
        true
    }

    fn is_setup(&self) -> bool {
        true
    }
}

impl Setup {
    /// Repeats the command until it exits with 0, and keeps the last other code in `exit_code`.
    async fn repeat(&self, client: &Client, exit_code: &mut Option<i32>) -> Result<(), Invalid> {
        let mut launch = self.settings.launch(
            &self.params.run.0,
            &client.host,
            &client.members,
            &self.project,
        )?;
        loop {
            let exit = run_program(client.host.clone(), launch.clone(), Arc::new(|_| false));
            match exit.await.map_err(|error| error.to_string())? {
                0 => return Ok(()),
                code => *exit_code = Some(code),
            }
            launch.program.run += 1;
            client.host.clock().sleep(RETRY_PAUSE).await;
        }
    }
}

impl WorkloadRun for Setup {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let within = self.params.within;
            let mut exit_code = None;
            let attempts = self.repeat(&client, &mut exit_code);
            let result = client.host.clock().timeout(within, attempts).await;
            let within = show_duration(within);
            let why = match (result, exit_code) {
                (Some(Ok(())), _) => return,
                (Some(Err(why)), _) => format!("cannot run the setup command: {why}"),
                (None, Some(code)) => {
                    format!("repeated the setup command for {within}; it exited with {code}")
                }
                (None, None) => format!("did not finish the setup command within {within}"),
            };
            client.host.emit(ReadinessEvent::SetupFailed { why });
        })
    }

    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }
}
