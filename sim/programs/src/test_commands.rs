//! Finds the commands of Antithesis test templates in images, and runs them beside a host's server, as
//! `docker exec` does. The workload `antithesis` decides when.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use filesystem::{InodeNumber, Tree};
use host::Mutex;

use crate::abi::{Pid, Signal, WaitStatus};
use crate::launch::Container;
use crate::machine::Machine;
use crate::process::{exit, spawn};
use crate::vfs::image_root;
use crate::{OutputLine, Program};

/// Each directory in it is a template.
pub const TEMPLATES_DIRECTORY: &str = "/opt/antithesis/test/v1";
const QUOTED_CHARS_MAX: usize = 300;

thread_local! {
    /// The hosts on which an image is running, by name. Each run has a thread of its own.
    static MACHINES: RefCell<BTreeMap<String, Weak<Machine>>> = RefCell::default();
}

pub(crate) fn on_boot(machine: &Rc<Machine>) {
    if machine.vfs.container.is_some() {
        MACHINES
            .with_borrow_mut(|all| all.insert(machine.host.name().into(), Rc::downgrade(machine)));
    }
}

pub(crate) fn on_boot_end(machine: &Machine) {
    // At the end of the run's thread, the table may be gone already.
    _ = MACHINES.try_with(|all| all.borrow_mut().remove(machine.host.name()));
}

fn machine_of(host: &str) -> Option<Rc<Machine>> {
    MACHINES.with_borrow(|all| all.get(host)?.upgrade())
}

pub(crate) fn find(container: &Container, disk: &Tree, root: InodeNumber) -> Vec<PathBuf> {
    let list = |directory: PathBuf| {
        let is_helper = |path: &PathBuf| {
            path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"helper_"))
        };
        image_root::list(container, disk, root, &directory)
            .into_iter()
            .filter(move |path| !is_helper(path))
    };
    list(TEMPLATES_DIRECTORY.into()).flat_map(list).collect()
}

/// The files in the templates of `host`, apart from helpers. Empty unless it is running an image.
pub fn template_files(host: &str) -> Vec<PathBuf> {
    let Some(machine) = machine_of(host) else { return Vec::new() };
    let root = machine.vfs.disk.root().number;
    let files = machine.vfs.disk.files();
    machine.vfs.container.iter().flat_map(|container| find(container, files.tree(), root)).collect()
}

/// How a command ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandEnd {
    /// With this code, or 128 plus the number of a signal.
    Exited(i32),
    /// By a fault on its host, or by [`TestCommand::kill`].
    Killed,
    CannotRun(String),
}

#[derive(Default)]
struct CommandState {
    pid: Option<Pid>,
    is_cancelled: bool,
    end: Option<CommandEnd>,
    last_line: String,
}

/// A command that has been handed to a host.
#[derive(Clone)]
pub struct TestCommand {
    host: String,
    state: Arc<Mutex<CommandState>>,
}

/// Records the end of a command whose task is dropped with its boot.
struct KilledUnlessEnded(TestCommand);

impl Drop for KilledUnlessEnded {
    fn drop(&mut self) {
        self.0.state.lock().end.get_or_insert(CommandEnd::Killed);
    }
}

impl TestCommand {
    /// Runs `path` with the user, the environment and the working directory of the host's server.
    /// Returns `None` if the host is down.
    pub fn start(host: &str, path: &str) -> Option<TestCommand> {
        let machine = machine_of(host)?;
        let command = TestCommand { host: host.into(), state: Arc::default() };
        let program =
            Program { path: path.into(), args: vec![path.into()], ..machine.program.clone() };
        let guard = KilledUnlessEnded(command.clone());
        // It is the host's own task that starts the process, so a pause of the host applies.
        machine.tasks.clone().spawn_detached(async move {
            let KilledUnlessEnded(command) = &guard;
            let end = command.run(&machine, &program).await;
            command.state.lock().end = Some(end);
        });
        Some(command)
    }

    async fn run(&self, machine: &Rc<Machine>, program: &Program) -> CommandEnd {
        let command = self.clone();
        let listener = Arc::new(move |line: OutputLine<'_>| {
            if !line.text.is_empty() {
                command.state.lock().last_line = line.text.chars().take(QUOTED_CHARS_MAX).collect();
            }
            false
        });
        let process = match spawn::start_process(machine, program, Some(listener)) {
            Ok(process) => process,
            Err(error) => return CommandEnd::CannotRun(error.to_string()),
        };
        self.state.lock().pid = Some(process.pid);
        process.exited().await;
        match process.exit_status.get() {
            Some(WaitStatus::Exited(0)) => CommandEnd::Exited(0),
            Some(status) if !machine.is_stopping.get() && !self.state.lock().is_cancelled => {
                CommandEnd::Exited(status.shell_code())
            }
            _ => CommandEnd::Killed,
        }
    }

    pub fn end(&self) -> Option<CommandEnd> {
        self.state.lock().end.clone()
    }

    pub fn last_line(&self) -> String {
        self.state.lock().last_line.clone()
    }

    /// Kills the command and the other processes of its session.
    pub fn kill(&self) {
        let Some(machine) = machine_of(&self.host).filter(|_| self.end().is_none()) else { return };
        let command = self.clone();
        machine.tasks.clone().spawn_detached(async move {
            let session = command.state.lock().pid;
            command.state.lock().is_cancelled = true;
            for process in
                machine.live_processes().iter().filter(|it| Some(it.session.get()) == session)
            {
                exit::exit_process(&machine, process, WaitStatus::Killed(Signal::SIGKILL));
            }
        });
    }
}
