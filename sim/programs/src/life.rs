//! Process and thread lifecycle: creation, exec and exit. The real kernel creates processes and
//! threads. They start in a ptrace stop and are assigned simulated pids and tids.
//!
//! A program starts with ASLR disabled, a fixed environment and fixed "random" bytes on its stack,
//! so even a program that hashes pointers is deterministic.
//!
//! Not supported: `clone3` (libraries fall back to `clone`), and executables that exist only on the
//! simulated disk.

use std::ffi::CString;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::bell::{any, lock};
use crate::call::{Call, calls};
use crate::descriptor::Table;
use crate::errno::{AGAIN, Errno, INVALID, Outcome};
use crate::event::ProgramEvent;
use crate::folders::Listing;
use crate::futex;
use crate::machine::Machine;
use crate::maps::common;
use crate::os::{self, Image, Real, Status};
use crate::process::{Action, Ending, Process, Thread};
use crate::signals;
use crate::told;
use crate::tracee::{Made, ResumeAction, Tracee};
use crate::turns::Doing;

calls! {
    SYS_clone => clone,
    SYS_fork => fork,
    SYS_vfork => vfork,
    SYS_execve => execve,
    SYS_exit => exit,
    SYS_exit_group => exit_group,
    SYS_wait4 => wait4,
    SYS_waitid => waitid,
}

/// The auxiliary vector entry that holds the address of 16 random bytes. Source: elf.h.
const AT_RANDOM: u64 = 25;
/// The auxiliary vector entry that holds the address of the vDSO. Source: elf.h.
const AT_SYSINFO_EHDR: u64 = 33;

/// Starts the host's first process and has it become its program.
pub async fn start(machine: &Arc<Machine>) -> io::Result<Arc<Process>> {
    let program = &machine.program;
    let text = |text: &String| CString::new(text.as_str()).map_err(io::Error::other);
    let image = Image {
        path: text(&program.path)?,
        args: program.args.iter().map(text).collect::<io::Result<_>>()?,
        env: program.env.iter().map(text).collect::<io::Result<_>>()?,
    };
    let real = os::spawn(&image, &machine.filter)?;
    let id = machine.number();
    let table = Table::with_output(&machine.host, machine.listener.as_ref());
    let process = Arc::new(Process::first(id, real, table, machine.chance(id)));
    machine.add(&process);
    *lock(&process.folder) = Arc::new(Listing::of(machine, &program.folder));
    lock(&process.args).clone_from(&program.args);
    let thread = Arc::new(Thread::new(process.id, process.clone(), Tracee::before_call(real)?));
    machine.turns.add(thread.clone(), Doing::Asks);
    let (number, args) = lock(&thread.tracee).call();
    let call = Call { machine: machine.clone(), thread: thread.clone(), number, args };
    let begun = become_program(&call, &program.path, args);
    if let Err(errno) = begun {
        end(machine, &process, libc::SIGKILL);
        let why = io::Error::from_raw_os_error(errno.0);
        return Err(io::Error::new(why.kind(), format!("{}: {why}", program.path)));
    }
    machine.turns.set(thread.id, Doing::Ready(ResumeAction::Signal(0)));
    Ok(process)
}

/// Has a thread's process execute the program at `path`; the other arguments are those of `execve`.
fn become_program(call: &Call, path: &str, args: [u64; 6]) -> Outcome<()> {
    let thread = &call.thread;
    let process = call.process();
    let at = call.lend(path)?;
    let made = lock(&thread.tracee).make(libc::SYS_execve, [at, args[1], args[2], 0, 0, 0])?;
    match made {
        Made::Event(libc::PTRACE_EVENT_EXEC) => {}
        Made::Value(value) => return Err(Errno(-value as i32)),
        Made::Event(_) => return Err(INVALID),
    }
    lock(&thread.tracee).begin_anew();
    thread.clear.store(0, Ordering::Relaxed);
    thread.robust.store(0, Ordering::Relaxed);
    lock(&process.timers).retain(|id, _| *id < 0);
    process.memory.store(process.id, Ordering::Relaxed);
    lock(&process.shares).clear();
    *lock(&process.program) = path.to_string();
    lock(&process.actions).retain(|_, action| *action == Action::Ignore);
    let table = process.table().copy();
    table.become_program();
    *lock(&process.table) = Arc::new(table);
    process.released.ring();
    settle(call)
}

/// Makes the start of a program the same in every run.
fn settle(call: &Call) -> Outcome<()> {
    let mut at = os::registers(call.thread.real())?.rsp;
    // The number of arguments, they and a zero; then the environment and a zero.
    at += 8 * (call.long(at)? + 2);
    while call.long(at)? != 0 {
        at += 8;
    }
    at += 8;
    loop {
        let [kind, value] = call.numbers(at)?;
        match kind {
            0 => return Ok(()),
            AT_RANDOM => call.write(value, &call.process().random(16))?,
            AT_SYSINFO_EHDR => *lock(&call.process().clock_page) = Some(value),
            _ => {}
        }
        at += 16;
    }
}

async fn execve(call: Call) -> Outcome {
    let path = crate::path::resolve(&call, libc::AT_FDCWD, &call.text(call.args[0])?)?;
    let real = crate::path::program(&call, &path)?;
    let mut args = Vec::new();
    let mut at = call.args[1];
    while let (true, text) = (at != 0, call.long(at)?) {
        if text == 0 {
            break;
        }
        args.push(call.text(text)?);
        at += 8;
    }
    let others = call.machine.turns.threads();
    if others.iter().any(|t| t.process.id == call.process().id && t.id != call.thread.id) {
        // The kernel would end them first, and wait for us meanwhile.
        return Err(AGAIN);
    }
    become_program(&call, &real, call.args)?;
    *lock(&call.process().args) = args;
    Ok(0)
}

async fn fork(call: Call) -> Outcome {
    begin(&call, [libc::SIGCHLD as u64, 0, 0, 0, 0, 0]).await
}

async fn vfork(call: Call) -> Outcome {
    let flags = libc::CLONE_VM | libc::CLONE_VFORK | libc::SIGCHLD;
    begin(&call, [flags as u64, 0, 0, 0, 0, 0]).await
}

async fn clone(call: Call) -> Outcome {
    begin(&call, call.args).await
}

/// Makes a thread or a process. Arguments: flags, stack, where to write its number in the parent and in the
/// child, and its thread-locals.
async fn begin(call: &Call, args: [u64; 6]) -> Outcome {
    let machine = &call.machine;
    let parent = call.process();
    let [flags, stack, parent_number, child_number, ..] = args;
    let is = |flag: i32| flags & flag as u64 != 0;
    let apart = libc::CLONE_NEWNS | libc::CLONE_NEWUSER | libc::CLONE_NEWPID | libc::CLONE_NEWNET;
    if is(apart | libc::CLONE_NEWIPC | libc::CLONE_NEWUTS | libc::CLONE_NEWCGROUP) {
        return Err(Errno(libc::EPERM));
    }
    // Its parent waits here, not in the kernel: else nobody could be asked what the child does.
    let mut passed = flags & !(libc::CLONE_VFORK as u64 | libc::CLONE_UNTRACED as u64);
    if !is(libc::CLONE_THREAD) {
        // For the machine it is the simulator's child: so it is gone when the simulator has seen its end, and
        // the kernel sends nobody else a signal for it.
        passed |= libc::CLONE_PARENT as u64;
    }
    let child = make(call, [passed, stack, args[2], args[3], args[4], 0])?;
    let id = machine.number();
    let process = if is(libc::CLONE_THREAD) {
        parent.clone()
    } else {
        let memory = if is(libc::CLONE_VM) { parent.memory.load(Ordering::Relaxed) } else { id };
        let process =
            Arc::new(parent.child(id, child, memory, is(libc::CLONE_FILES), machine.chance(id)));
        lock(&parent.children).push(process.clone());
        machine.add(&process);
        process
    };
    let thread = Arc::new(Thread::new(id, process.clone(), Tracee::new(child)));
    if is(libc::CLONE_PARENT_SETTID) {
        call.write(parent_number, &id.to_le_bytes())?;
    }
    if is(libc::CLONE_CHILD_SETTID) {
        os::write(child, child_number, &id.to_le_bytes());
    }
    if is(libc::CLONE_CHILD_CLEARTID) {
        thread.clear.store(child_number, Ordering::Relaxed);
    }
    machine.turns.add(thread, Doing::Ready(ResumeAction::Signal(0)));
    if is(libc::CLONE_VFORK) && !process.has_ended() {
        any(vec![process.released.clone()]).await;
    }
    Ok(i64::from(id))
}

/// Has the kernel make it; the number is the operating system's. It stands still, with the registers that its
/// parent had.
fn make(call: &Call, args: [u64; 6]) -> Outcome<Real> {
    let mut tracee = lock(&call.thread.tracee);
    match tracee.make(libc::SYS_clone, args)? {
        Made::Value(value) => return Err(Errno(-value as i32)),
        Made::Event(_) => {}
    }
    let child = os::message(tracee.real)?;
    tracee.go_on()?;
    if os::wait(child)? != Status::Signal(libc::SIGSTOP) {
        return Err(AGAIN);
    }
    let mut registers = os::registers(child)?;
    [registers.rdi, registers.rsi, registers.rdx, registers.r10, registers.r8, registers.r9] =
        call.args;
    registers.orig_rax = u64::MAX;
    os::set_registers(child, &registers)?;
    Ok(child)
}

async fn exit(call: Call) -> Outcome {
    let machine = &call.machine;
    let thread = &call.thread;
    let mates = machine.turns.threads();
    if !mates.iter().any(|t| t.process.id == thread.process.id && t.id != thread.id) {
        end(machine, call.process(), (call.int(0) & 0xff) << 8);
        return Ok(0);
    }
    if !thread.leads() {
        // The first thread stays where it is until the process ends: only then does the kernel tell of its
        // end.
        os::go_on(thread.real(), false, 0)?;
        os::wait(thread.real())?;
    }
    leave(machine, thread);
    Ok(0)
}

async fn exit_group(call: Call) -> Outcome {
    call.machine.twins.collect_all().await?;
    end(&call.machine, call.process(), (call.int(0) & 0xff) << 8);
    Ok(0)
}

/// A thread is gone: who joins it learns that by a word of its memory.
fn leave(machine: &Machine, thread: &Thread) {
    futex::abandon(machine, thread);
    let clear = thread.clear.load(Ordering::Relaxed);
    if clear != 0 {
        os::write(thread.process.real, clear, &[0; 4]);
        let word = common(&thread.process, clear).unwrap_or((0, clear));
        machine.futexes.wake(word, u32::MAX, usize::MAX);
    }
    drop(machine.turns.remove(thread.id));
}

/// The operating system has ended a thread, and its process with it.
pub fn died(machine: &Arc<Machine>, thread: &Thread, ending: Ending) {
    if ending & 0x7f != 0 {
        let program = lock(&thread.process.program).clone();
        machine.host.emit(ProgramEvent::Died { program, signal: ending as u64 & 0x7f });
    }
    end(machine, &thread.process, ending);
}

/// Ends a process, whatever it does.
pub fn end(machine: &Arc<Machine>, process: &Arc<Process>, ending: Ending) {
    if lock(&process.ended).replace(ending).is_some() {
        return;
    }
    let threads = machine.turns.threads();
    let own = || threads.iter().filter(|thread| thread.process.id == process.id);
    own().for_each(|thread| futex::abandon(machine, thread));
    os::send(process.real, 0, libc::SIGKILL);
    let mut undone = Vec::new();
    for thread in own() {
        undone.push(machine.turns.remove(thread.id));
        if !thread.leads() {
            until_gone(thread.real());
        }
    }
    until_gone(process.real);
    drop(undone);
    lock(&process.timers).clear();
    // Connections close with the last descriptor.
    *lock(&process.table) = Arc::default();
    process.released.ring();
    // What it had locked is free.
    machine.locks.bell.ring();
    let children = lock(&process.children).clone();
    for child in children.iter().filter(|child| !child.has_ended()) {
        let signal = child.orphaned.load(Ordering::Relaxed);
        if signal != 0 {
            signals::post(machine, child, signal, told::sent(signal, libc::SI_USER, process.id));
        }
    }
    if let Some(parent) = process.parent.upgrade() {
        // Who does not want to hear of its children need not fetch them. Source: wait(2).
        if lock(&parent.actions).get(&libc::SIGCHLD) == Some(&Action::Ignore) {
            lock(&parent.children).retain(|child| child.id != process.id);
        }
        parent.bell.ring();
        signals::post(machine, &parent, libc::SIGCHLD, told::child(process.id, ending));
    }
}

fn until_gone(thread: Real) {
    while let Ok(status) = os::wait(thread) {
        if matches!(status, Status::Exited(_) | Status::Killed(_)) {
            return;
        }
        // It stopped once more on its way.
        let _ = os::go_on(thread, false, 0);
    }
}

/// Which children: any, one by its number, or a group.
fn wanted(which: i64, child: &Process) -> bool {
    let group = i64::from(child.group.load(Ordering::Relaxed));
    match which {
        -1 | 0 => true,
        id if id > 0 => i64::from(child.id) == id,
        other => group == -other,
    }
}

/// A child that has ended, once there is one; `None` if it is not waited for.
async fn ended(
    call: &Call,
    which: i64,
    options: i32,
    reap: bool,
) -> Outcome<Option<(u32, Ending)>> {
    loop {
        let found = {
            let mut children = lock(&call.process().children);
            let mut all =
                children.iter().enumerate().filter(|(_, child)| wanted(which, child)).peekable();
            if all.peek().is_none() {
                return Err(Errno(libc::ECHILD));
            }
            let ended =
                all.find_map(|(i, child)| lock(&child.ended).map(|ending| (i, child.id, ending)));
            ended.map(|(i, id, ending)| {
                if reap {
                    children.remove(i);
                }
                (id, ending)
            })
        };
        if found.is_some() || options & libc::WNOHANG != 0 {
            return Ok(found);
        }
        any(vec![call.process().bell.clone()]).await;
    }
}

async fn wait4(call: Call) -> Outcome {
    let Some((id, ending)) = ended(&call, i64::from(call.int(0)), call.int(2), true).await? else {
        return Ok(0);
    };
    call.fill(call.args[1], &ending.to_le_bytes())?;
    call.fill(call.args[3], &[0; 144])?;
    Ok(i64::from(id))
}

async fn waitid(call: Call) -> Outcome {
    let which = match call.int(0) as u32 {
        libc::P_PID => i64::from(call.int(1)),
        libc::P_PGID => -i64::from(call.int(1)),
        _ => -1,
    };
    let reap = call.int(3) & libc::WNOWAIT == 0;
    let found = ended(&call, which, call.int(3), reap).await?;
    let info = found.map_or_else(|| vec![0; 128], |(id, ending)| told::child(id, ending));
    call.fill(call.args[2], &info)
}
