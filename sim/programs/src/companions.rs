//! What runs on a host beside its program: sidecars, and the probe that reports when it is ready.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use host::program::ReadinessEvent;

use crate::Program;
use crate::abi::{Signal, WaitStatus};
use crate::fd::Listener;
use crate::machine::Machine;
use crate::process::{Process, exit, spawn};

const PORT_PROBE_INTERVAL: Duration = Duration::from_millis(5);
/// The pause between two runs of a probe's command. Each run costs a process.
const COMMAND_PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// A probe's command is killed after this time, and started again.
const COMMAND_PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// A readiness condition that has to be polled.
#[derive(Clone)]
pub enum Probe {
    /// A socket listens on this TCP port.
    Port(u16),
    /// The command exits with 0. Its first run is not before this delay.
    Command(Box<Program>, Duration),
}

/// The programs have the paths that they see.
#[derive(Clone, Default)]
pub struct Companions {
    pub sidecars: Vec<Program>,
    pub probe: Option<Probe>,
}

impl Companions {
    /// Starts the probe and the sidecars, and returns the latter.
    pub fn start(
        &self,
        machine: &Rc<Machine>,
        listener: &Option<Listener>,
    ) -> io::Result<Vec<Rc<Process>>> {
        if let Some(probe) = self.probe.clone() {
            machine.tasks.spawn_detached(report_when_ready(machine.clone(), probe));
        }
        let start = |program| spawn::start_process(machine, program, listener.clone());
        self.sidecars.iter().map(start).collect()
    }
}

async fn report_when_ready(machine: Rc<Machine>, probe: Probe) {
    let clock = machine.host.clock();
    match probe {
        Probe::Port(port) => {
            while !machine.network.is_listening(port) {
                clock.sleep(PORT_PROBE_INTERVAL).await;
            }
        }
        Probe::Command(program, mut delay) => loop {
            clock.sleep(std::mem::take(&mut delay).max(COMMAND_PROBE_INTERVAL)).await;
            if succeeds(&machine, &program).await {
                break;
            }
        },
    }
    machine.host.emit(ReadinessEvent::Ready);
}

/// Runs a probe's command. Its output goes only to the log, so that no pattern matches it.
async fn succeeds(machine: &Rc<Machine>, program: &Program) -> bool {
    let process = match spawn::start_process(machine, program, Some(Arc::new(|_| true))) {
        Ok(process) => process,
        Err(error) => {
            machine
                .host
                .note(host::NoteKind::Hint, &format!("the command of `ready` cannot run: {error}"));
            return false;
        }
    };
    machine.host.clock().timeout(COMMAND_PROBE_TIMEOUT, process.exited()).await;
    exit::exit_process(machine, &process, WaitStatus::Killed(Signal::SIGKILL));
    process.exit_status.get() == Some(WaitStatus::Exited(0))
}
