//! The `program` node, which runs the scenario's command on each host of the cluster. Each boot
//! restarts the command on the disk left by the previous boot.

mod commands;
mod entrypoint;
mod health;
mod init_cache;
mod output;
mod settings;
mod versions;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use filesystem::device::Device;
pub use health::HealthSettings;
use host::program::ProgramExit;
use host::simulated::services::{Deployment, RestartPolicy};
use host::{Host, Members, Mutex, NoteKind};
use init_cache::Preparation;
use output::OutputWatcher;
pub use settings::{
    Config, FileSystemSettings, Journal, NodeSettings, Readiness, RoleSettings, ServiceSettings,
    initial_file_contents, validate_node_settings,
};

use crate::abi::{Signal, WaitStatus};
use crate::boot::{Exit, supervise};
use crate::controller::Controller;
use crate::{Launch, OutputLine, ProgramEvent, vfs};

/// The [`Program::run`] of `init` and `pre_start`, which gives each separate random streams.
const INIT_RUN: u64 = 1;
const PRE_START_RUN: u64 = 2;
/// A program that fails this soon after its first start may not be installed properly.
const STARTUP_TIME_MAX: Duration = Duration::from_millis(200);

/// The node `program`: runs the command of its settings on the host.
pub async fn node(host: Host, settings: NodeSettings, members: Members) -> io::Result<()> {
    boot(host, settings, members, None).await
}

/// Like [`node`], for a server that talks to `controller`.
pub async fn node_with_controller(
    host: Host,
    settings: NodeSettings,
    members: Members,
    controller: Arc<dyn Controller>,
) -> io::Result<()> {
    boot(host, settings, members, Some(controller)).await
}

async fn boot(
    host: Host,
    settings: NodeSettings,
    members: Members,
    controller: Option<Arc<dyn Controller>>,
) -> io::Result<()> {
    let deployment = host.raw_backend().supervision().map(|it| it.deployment()).unwrap_or_default();
    let settings =
        settings.previous_version().filter(|_| !deployment.is_upgraded).unwrap_or(settings);
    let NodeSettings { project, service, roles, supervision, .. } = &settings;
    if !supervision.not_modelled.0.is_empty() && host.raw_backend().is_first_boot() {
        let text = format!("these compose keys are not modelled: {}", supervision.not_modelled.0);
        host.note(NoteKind::Unchecked, &text);
    }
    let node = Node { host: &host, members: &members, settings: &settings, deployment };
    if node.generated_hostname().is_some() {
        let text = format!(
            "the new container of {} has a new host name, as in Docker; set `hostname` if its data or its peers depend on that",
            host.name()
        );
        host.note(NoteKind::Hint, &text);
    }
    let new_disk = host.service::<Box<dyn Device>>().filter(|disk| disk.mount().is_none());
    if let Some(disk) = &new_disk
        && !service.init.0.is_empty()
        && node.run_init(disk.as_ref()).await?.was_asked_to_stop
    {
        return Ok(());
    }
    if !service.pre_start.0.is_empty() && node.run_pre_start().await?.was_asked_to_stop {
        return Ok(());
    }
    let mut launch = node.report_error(node.server_launch())?;
    if let Some(disk) = &new_disk {
        node.share_first_start(disk.as_ref(), &launch).await;
    }
    controller.into_iter().for_each(|controller| launch.set_controller(controller));
    let watcher = OutputWatcher::start(&host, roles, &service.ready);
    let started_at = host.now();
    let exit = node.run(None, launch, watcher).await;
    let fails_at_first_start =
        exit.is_err() && new_disk.is_some() && host.now().since(started_at) < STARTUP_TIME_MAX;
    if fails_at_first_start && !project.install.0.is_empty() {
        let hint = format!("if the program is incomplete or too old, run `{}`", project.install.0);
        host.note(NoteKind::Hint, &hint);
    }
    exit.map(drop)
}

/// One boot of a host.
struct Node<'a> {
    host: &'a Host,
    members: &'a Members,
    settings: &'a NodeSettings,
    deployment: Deployment,
}

impl Node<'_> {
    fn report_error<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.inspect_err(|why| self.host.emit(ProgramEvent::Stuck { why: why.to_string() }))
    }

    /// Runs `init` on a disk in memory, and formats `disk` with its files if it completes.
    async fn run_init(&self, disk: &dyn Device) -> io::Result<Exit> {
        let line = &self.settings.service.init.0;
        let mut launch = self.report_error(self.preparation(line, INIT_RUN))?;
        let crash_model = launch.effective_crash_model();
        if let Some(tree) = init_cache::replay(self.host, &launch, Preparation::Init).await {
            disk.format(tree, crash_model);
            return Ok(Exit {
                status: WaitStatus::Exited(0),
                sidecar: None,
                was_asked_to_stop: false,
                recent_crash: None,
                frames: Vec::new(),
            });
        }
        let scratch = self.report_error(vfs::scratch_disk(self.host, &launch))?;
        launch.scratch_disk = Some(scratch.clone());
        let exit =
            self.run(Some("`init`"), launch, OutputWatcher::without_patterns(self.host)).await?;
        if !exit.was_asked_to_stop {
            let tree = scratch.borrow().tree().clone();
            disk.format(tree, crash_model);
        }
        Ok(exit)
    }

    /// Gives a third-party server the files that its first start leaves, if those can be the same in
    /// all seeds. `initdb` is otherwise half of what a small application costs.
    async fn share_first_start(&self, disk: &dyn Device, launch: &Launch) {
        let is_self_contained =
            launch.container.as_ref().is_some_and(|it| !it.has_shared_volumes())
                && launch.static_addresses.is_empty()
                && disk.mount().is_none();
        if !self.settings.supervision.third_party || !is_self_contained {
            return;
        }
        // A start that its health check would not allow has to fail in the run itself.
        let health = &self.settings.health;
        let limit = if health.has_interval() { health.healthy_within() / 2 } else { Duration::MAX };
        if let Some(tree) =
            init_cache::replay(self.host, launch, Preparation::FirstStart(limit)).await
        {
            disk.format(tree, launch.effective_crash_model());
        }
    }

    async fn run_pre_start(&self) -> io::Result<Exit> {
        let line = &self.settings.service.pre_start.0;
        let launch = self.report_error(self.preparation(line, PRE_START_RUN))?;
        self.run(Some("`pre_start`"), launch, OutputWatcher::without_patterns(self.host)).await
    }

    /// Runs a command, which errors call `helper` unless it is the server, and fails unless it exits cleanly.
    async fn run(
        &self,
        helper: Option<&str>,
        launch: Launch,
        watcher: OutputWatcher,
    ) -> io::Result<Exit> {
        // A listener must be thread-safe.
        let watcher = Arc::new(Mutex::new(watcher));
        let shared = watcher.clone();
        let stop_signal = launch.shutdown.signal;
        let listener = Arc::new(move |line: OutputLine<'_>| {
            shared.lock().on_line(line.text);
            false
        });
        let exit = self.report_error(supervise(self.host.clone(), launch, Some(listener)).await)?;
        let watcher = watcher.lock();
        let code = exit.status.shell_code();
        let is_crash = exit.recent_crash.is_some() || watcher.has_panicked(code);
        // A wrapper may exit with 0 after a crash, and would then count as a job.
        let hides_crash = is_crash
            && self.settings.supervision.restart != RestartPolicy::Unset
            && !exit.was_asked_to_stop;
        if is_clean(&exit, stop_signal) && !hides_crash {
            return Ok(exit);
        }
        self.host.emit(ProgramEvent::Ended { code });
        let sidecar = exit.sidecar.map(|name| format!("the sidecar `{name}`"));
        let error = ProgramExit {
            helper: sidecar.or(helper.map(String::from)),
            code,
            signal: if let WaitStatus::Killed(it) = exit.status {
                Some(it.to_string())
            } else {
                None
            },
            frames: exit.frames,
            last_line: watcher.last_line(),
            is_deliberate: matches!(
                exit.status,
                WaitStatus::Exited(_) | WaitStatus::Killed(Signal::SIGABRT)
            ),
            is_crash,
        };
        if let Some(helper) = &error.helper {
            self.host.emit(ProgramEvent::Stuck {
                why: format!("{helper} exited with {}", error.status()),
            });
        }
        Err(io::Error::other(error))
    }
}

/// Whether an exit is not a failure. After SIGTERM any exit code is accepted (lighttpd exits with
/// 1), and so is the SIGKILL that follows it. A crash during the shutdown is still a crash.
fn is_clean(exit: &Exit, stop_signal: Signal) -> bool {
    match exit.status {
        WaitStatus::Exited(0) => true,
        WaitStatus::Exited(_) | WaitStatus::Killed(Signal::SIGTERM | Signal::SIGKILL) => {
            exit.was_asked_to_stop
        }
        status => exit.was_asked_to_stop && status == WaitStatus::Killed(stop_signal),
    }
}
