//! Runs a host's processes for one boot, in one task of the host.
//!
//! Virtual time does not advance while a thread runs. Instead, syscalls are charged in batches at the
//! profile's `system_calls` cost, and perhaps the `computation` between them. When a crash or power loss drops the task, the processes
//! are killed immediately, without unwinding or flushing.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use host::program::{SYSCALL_WORK, StackFrame};
use host::simulated::causes::{self, Resumption};
use host::{Host, Work};
use send_wrapper::SendWrapper;

use crate::abi::{Fd, OpenFlags, SigInfo, Signal, WaitStatus};
use crate::context::Context;
use crate::debug::blocked;
use crate::fd::{FileKind, Listener, OpenFile, OutputLine, PipeEnd};
use crate::launch::Launch;
use crate::machine::Machine;
use crate::net::{Network, PortHistory};
use crate::process::{Process, exit, signal, spawn};
use crate::sched::{BootTime, Clocks, Tasks, turn};
use crate::test_commands;
use crate::tracer::{affinity, real_limits};
use crate::variation::{Installation, PowerCycle};
use crate::vfs::{TmpfsContents, Vfs};

/// The number of turns that are charged together.
const TURNS_PER_CHARGE: u64 = 64;
/// An exit this soon after a crash or a panic is taken to be its result.
pub const CRASH_TO_EXIT_MAX: Duration = Duration::from_secs(1);
/// The time between SIGTERM and SIGKILL. Source: docs.docker.com, `docker container stop`.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(10);

const STOP_CONDITION_INTERVAL: Duration = Duration::from_millis(50);

pub type StopCondition = Arc<dyn Fn(&Machine) -> bool + Send + Sync>;

/// How a host's processes are asked to stop.
#[derive(Clone, Copy)]
pub struct Shutdown {
    pub signal: Signal,
    /// The time until SIGKILL.
    pub grace: Duration,
}

impl Default for Shutdown {
    fn default() -> Shutdown {
        Shutdown { signal: Signal::SIGTERM, grace: SHUTDOWN_GRACE }
    }
}

/// Runs a program until it and all its descendants have exited. Returns the exit code of the first
/// process, or 128 plus the signal number if a signal killed it.
pub async fn run_program(host: Host, launch: Launch, listener: Listener) -> io::Result<i32> {
    Ok(supervise(host, launch, Some(listener)).await?.status.shell_code())
}

/// How a program's first process ended, or a sidecar that failed before it.
pub struct Exit {
    pub status: WaitStatus,
    /// The name of that sidecar.
    pub sidecar: Option<String>,
    /// Whether the simulator had sent it SIGTERM.
    pub was_asked_to_stop: bool,
    /// The signal with which any process crashed just before. A wrapper script may hide that.
    pub recent_crash: Option<Signal>,
    /// See [`Process::crash_frames`].
    pub frames: Vec<StackFrame>,
}

pub async fn supervise(host: Host, launch: Launch, listener: Option<Listener>) -> io::Result<Exit> {
    let listener = match launch.controller.clone() {
        Some(controller) => Some(Arc::new(move |line: OutputLine<'_>| {
            controller.takes_line(line.text) || listener.as_ref().is_some_and(|it| it(line))
        }) as Listener),
        None => listener,
    };
    // The future must be `Send`, but ptrace ties it to the thread that first polls it anyway.
    let mut boot = SendWrapper::new(Box::pin(async move {
        let boot = Boot::start(host, &launch)?;
        let machine = &boot.machine;
        let first = spawn::start_process(machine, &machine.program, listener.clone())?;
        let _stdin_writer = launch.keeps_stdin_open.then(|| {
            let [reader, writer] = PipeEnd::pair();
            first.files().replace(
                Fd(0),
                OpenFile::new(FileKind::Pipe(reader), OpenFlags::empty()),
                false,
            );
            writer
        });
        let sidecars = launch.companions.start(machine, &listener)?;
        boot.run(&first, &sidecars).await
    }));
    std::future::poll_fn(|cx| boot.as_mut().poll(cx)).await
}

/// The kernel's memory. It survives a crash of the processes, but not a power loss.
#[derive(Clone)]
struct KernelMemory {
    boot_time: BootTime,
    power_cycle: PowerCycle,
    tmpfs: TmpfsContents,
    ports: PortHistory,
}

/// Kills the processes when the boot ends, however it ends.
struct Boot {
    machine: Rc<Machine>,
    tmpfs: TmpfsContents,
    shutdown: Shutdown,
    stop_condition: Option<StopCondition>,
}

impl Drop for Boot {
    fn drop(&mut self) {
        let machine = &self.machine;
        machine.debugger.before_boot_ends(machine);
        test_commands::on_boot_end(machine);
        for process in machine.live_processes() {
            exit::exit_process(machine, &process, WaitStatus::Killed(Signal::SIGKILL));
        }
        machine.tasks.cancel_all();
        affinity::release_tracer();
        machine.vfs.mappings.drop_unmapped(machine);
        machine.host.retain_for_next_boot(KernelMemory {
            boot_time: machine.clocks.boot_time,
            power_cycle: machine.power_cycle(),
            tmpfs: self.tmpfs.clone(),
            ports: machine.network.ports.history(),
        });
    }
}

impl Boot {
    fn start(host: Host, launch: &Launch) -> io::Result<Boot> {
        let memory = if let Some(memory) = host.take_retained() {
            memory
        } else {
            let power_cycle = PowerCycle::sample(&host);
            KernelMemory {
                boot_time: BootTime::now(&host.clock(), power_cycle.uptime),
                power_cycle,
                tmpfs: TmpfsContents::new(&host, launch)?,
                ports: PortHistory::new(power_cycle.ephemeral_port_count),
            }
        };
        let KernelMemory { boot_time, power_cycle, tmpfs, mut ports } = memory;
        let tmpfs = if launch.has_fresh_files { TmpfsContents::new(&host, launch)? } else { tmpfs };
        if launch.has_fresh_files {
            // A port in TIME_WAIT keeps a program from starting just as a stale lock file does.
            ports.end_time_wait();
        }
        let installation = Installation::of(&host);
        let tasks = Rc::<Tasks>::default();
        let clocks = Clocks::new(&host, tasks.clone(), boot_time, installation.tick);
        let vfs = Vfs::mount(&host, launch, &tmpfs, &installation)?;
        let socket_files = vfs.kernel.socket_files.clone();
        let network = Network::new(host.clone(), tasks.clone(), ports, socket_files, launch);
        let machine =
            Rc::new(Machine::new(host, launch, clocks, tasks, vfs, network, power_cycle)?);
        real_limits::prepare_simulator()
            .iter()
            .for_each(|name| machine.quota.note_real_limit(name));
        machine.vfs.kernel.add_machine(&machine);
        test_commands::on_boot(&machine);
        machine.host.set_thread_inspector(blocked::inspector(&machine));
        Ok(Boot {
            machine,
            tmpfs,
            shutdown: launch.shutdown,
            stop_condition: launch.stop_condition.clone(),
        })
    }

    async fn run(&self, first: &Rc<Process>, sidecars: &[Rc<Process>]) -> io::Result<Exit> {
        let machine = &self.machine;

        let shutdown = shut_down_on_request(
            machine.clone(),
            first.clone(),
            self.shutdown,
            self.stop_condition.clone(),
        );
        let _shutdown = machine.tasks.spawn(shutdown);
        let mut charged_turns = 0;
        loop {
            let next = std::future::poll_fn(|cx| {
                machine.scheduler.poll_woken();
                turn::wake_spinning_threads(machine);
                machine.scheduler.poll_woken();
                machine.usage.report(machine);
                if let Some(exit) = self.exit(first, sidecars, machine.is_stopping.get()) {
                    return Poll::Ready(Err(exit));
                }
                let Some(next) = machine.scheduler.next() else {
                    machine.scheduler.wake_when_needed(cx.waker());
                    return Poll::Pending;
                };
                Poll::Ready(Ok(next))
            });
            let (thread, resume) = match next.await {
                Ok(next) => next,
                Err(exit) => {
                    self.note_survivors();
                    return Ok(exit);
                }
            };
            machine.turns.update(|turns| turns + 1);
            let ctx = Context { machine: machine.clone(), thread };
            let run_turn = || turn::run(&ctx, resume);
            causes::run_as(
                ctx.thread.strand.id(),
                Some(&ctx.thread.name),
                Resumption::Continues,
                run_turn,
            )?;
            drop(ctx);
            if machine.quota.is_exceeded() {
                // The engine ends the run, which kills the processes.
                return std::future::pending().await;
            }
            let uncharged_turns = machine.turns.get() - charged_turns;
            // A fault can only begin while time passes, and it must be able to separate any two changes.
            if machine.has_changed_disk.take() || uncharged_turns >= TURNS_PER_CHARGE {
                charged_turns += uncharged_turns;
                self.charge(uncharged_turns).await;
            }
        }
    }

    /// Tells a crash test about the processes that are killed because the command has ended.
    fn note_survivors(&self) {
        let survivor = self.machine.live_processes().into_iter().next();
        if let Some(process) = survivor.filter(|_| self.machine.vfs.is_crash_test) {
            let text = format!(
                "`{}` was still running when the command exited, so its later writes were not tested",
                process.image().name()
            );
            self.machine.host.note(host::NoteKind::Unchecked, &text);
        }
    }

    /// How the program ended, if it is over.
    ///
    /// A client's command ends with its first process, and so does a service whose first process or
    /// sidecar fails. After an exit with 0, as in daemonizing, or during a shutdown, a service lives
    /// while any process does.
    fn exit(
        &self,
        first: &Process,
        sidecars: &[Rc<Process>],
        was_asked_to_stop: bool,
    ) -> Option<Exit> {
        let is_failure =
            |status: &WaitStatus| *status != WaitStatus::Exited(0) && !was_asked_to_stop;
        let exit_of = |process: &Process, status, sidecar| Exit {
            status,
            sidecar,
            was_asked_to_stop,
            recent_crash: self.recent_crash(status),
            frames: process.crash_frames.take(),
        };
        for sidecar in sidecars {
            if let Some(status) = sidecar.exit_status.get().filter(is_failure) {
                return Some(exit_of(sidecar, status, Some(sidecar.image().name().to_string())));
            }
        }
        let status = first.exit_status.get().filter(|status| {
            is_failure(status)
                || self.machine.program.ends_with_first
                || self.machine.scheduler.thread_count() == 0
        })?;
        Some(exit_of(first, status, None))
    }

    fn recent_crash(&self, status: WaitStatus) -> Option<Signal> {
        let (at, signal) = self.machine.last_crash.get()?;
        let passes_it_on = status.shell_code() == WaitStatus::Killed(signal).shell_code();
        (passes_it_on || self.machine.host.now().since(at) <= CRASH_TO_EXIT_MAX).then_some(signal)
    }

    /// Lets the time of `syscalls` syscalls pass.
    async fn charge(&self, syscalls: u64) {
        let host = &self.machine.host;
        let before = host.now();
        host.thread("main").run_job(Work { kind: SYSCALL_WORK, bytes: syscalls }, || ()).await;
        if host.now() == before {
            // Time must pass even if the profile has no cost, or a loop that polls would not end.
            host.clock().sleep(Duration::from_nanos(syscalls)).await;
        }
    }
}

/// Stops the processes as a container runtime does: SIGTERM for the first, then for those that
/// outlive it, and SIGKILL for all after the grace period.
async fn shut_down_on_request(
    machine: Rc<Machine>,
    first: Rc<Process>,
    shutdown: Shutdown,
    condition: Option<StopCondition>,
) {
    let clock = machine.host.clock();
    match condition {
        Some(holds) => {
            while !holds(&machine) {
                clock.sleep(STOP_CONDITION_INTERVAL).await;
            }
        }
        None => machine.host.stopping().await,
    }
    let deadline = clock.now() + shutdown.grace;
    let send = |process: &Rc<Process>, signal: Signal| {
        signal::send_to_process(&machine, process, SigInfo::from_process(signal, libc::SI_USER, 0));
    };
    machine.is_stopping.set(true);
    if !first.has_exited() {
        send(&first, shutdown.signal);
        clock.timeout(shutdown.grace, first.exited()).await;
    }
    machine.live_processes().iter().for_each(|process| send(process, Signal::SIGTERM));
    clock.sleep_until(deadline).await;
    machine.live_processes().iter().for_each(|process| send(process, Signal::SIGKILL));
}
