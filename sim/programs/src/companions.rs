//! What runs on a host beside its program: sidecars, and the probe that reports when it is ready.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use host::Mutex;
use host::program::ReadinessEvent;
use util::{Invalid, invalid};

use crate::Program;
use crate::abi::{Signal, WaitStatus};
use crate::fd::{Listener, OutputLine};
use crate::machine::Machine;
use crate::node::HealthSettings;
use crate::process::{Process, exit, spawn};

const PORT_PROBE_INTERVAL: Duration = Duration::from_millis(5);
/// The pause between two runs of a probe's command. Each run costs a process.
const COMMAND_PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// In an image, the pause doubles after this many failures, up to the limit. A health check is often a
/// script, and services are awaited for minutes.
const QUICK_PROBES_MAX: u32 = 5;
const COMMAND_PROBE_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// How often a healthy host looks whether the run wants another check.
const RECHECK_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A readiness condition that has to be polled.
#[derive(Clone)]
pub enum Probe {
    /// A socket listens on this TCP port.
    Port(u16),
    Command(Box<CommandProbe>),
}

/// A command that has to exit with 0.
#[derive(Clone)]
pub struct CommandProbe {
    pub program: Program,
    /// The least time until its first run.
    pub delay: Duration,
    pub timeout: Duration,
    pub timing: HealthSettings,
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
            machine.host.emit(ReadinessEvent::Ready);
        }
        Probe::Command(probe) => {
            if probe.timing.has_interval() {
                probe.report_health(&machine).await;
            } else {
                clock.sleep(probe.delay.max(COMMAND_PROBE_INTERVAL)).await;
                probe.report_success(&machine).await;
            }
            while machine.vfs.container.is_some() {
                clock.sleep(RECHECK_POLL_INTERVAL).await;
                if machine.host.raw_backend().is_readiness_awaited() {
                    probe.report_success(&machine).await;
                }
            }
        }
    }
}

fn note_failure(machine: &Machine, why: &str) {
    let text = format!("the health check of {} {why}", machine.host.name());
    machine.host.note(host::NoteKind::Hint, &text);
}

impl CommandProbe {
    /// Probes as Docker does after a start, until the first success. Later probes would cost a process
    /// each, and Docker does not act on their results.
    async fn report_health(&self, machine: &Rc<Machine>) {
        let host = &machine.host;
        let started_at = host.now();
        let mut failure_count = 0;
        loop {
            host.clock().sleep(self.timing.pause_at(host.now().since(started_at))).await;
            let counts = host.now().since(started_at) >= self.timing.ready_start_period;
            let Err(why) = self.run(machine).await else { return host.emit(ReadinessEvent::Ready) };
            failure_count += u64::from(counts);
            if counts && failure_count == self.timing.ready_retries {
                note_failure(machine, &why);
                host.emit(ReadinessEvent::Unhealthy { why: why.into() });
            }
        }
    }

    /// Probes often, until the first success.
    async fn report_success(&self, machine: &Rc<Machine>) {
        let mut pause = COMMAND_PROBE_INTERVAL;
        let mut failure_count = 0;
        while let Err(why) = self.run(machine).await {
            failure_count += 1;
            if failure_count == QUICK_PROBES_MAX {
                note_failure(machine, &why);
            } else if failure_count > QUICK_PROBES_MAX && machine.vfs.container.is_some() {
                pause = (pause * 2).min(COMMAND_PROBE_INTERVAL_MAX);
            }
            machine.host.clock().sleep(pause).await;
        }
        machine.host.emit(ReadinessEvent::Ready);
    }

    /// Runs the command once. Its output goes only to the log, so that no pattern matches it.
    async fn run(&self, machine: &Rc<Machine>) -> Result<(), Invalid> {
        let last_line = Arc::new(Mutex::new(String::new()));
        let shared = last_line.clone();
        let listener = Arc::new(move |line: OutputLine<'_>| {
            *shared.lock() = format!(": {:.300}", line.text);
            true
        });
        let process = spawn::start_process(machine, &self.program, Some(listener))
            .map_err(|error| invalid!("cannot run: {error}"))?;
        machine.host.clock().timeout(self.timeout, process.exited()).await;
        let status = process.exit_status.get();
        exit::exit_process(machine, &process, WaitStatus::Killed(Signal::SIGKILL));
        match status {
            Some(WaitStatus::Exited(0)) => Ok(()),
            Some(status) => {
                Err(invalid!("exited with {}{}", status.shell_code(), last_line.lock()))
            }
            None => Err(invalid!(
                "timed out after {} (`ready_timeout`)",
                host::unit::show_duration(self.timeout)
            )),
        }
    }
}
