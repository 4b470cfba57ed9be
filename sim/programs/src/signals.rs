//! Signals. A process registers its handlers with the real kernel, which also runs them. The
//! simulated host decides when a signal is sent and to which thread. A signal with a handler
//! interrupts a blocked syscall, which then fails or restarts as described in signal(7).
//!
//! Not supported: stopping and continuing processes (`SIGSTOP`, job control).

use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use crate::bell::{Bell, any_until, lock};
use crate::call::{Call, calls};
use crate::clock::timespec_if;
use crate::descriptor::Object;
use crate::errno::{AGAIN, Errno, INVALID, Outcome};
use crate::life;
use crate::machine::Machine;
use crate::os;
use crate::process::{Action, Process, Thread};
use crate::told::{self, Info};
use crate::tracee::ResumeAction;
use crate::turns::Doing;
use crate::watch;

calls! {
    SYS_rt_sigaction => sigaction,
    SYS_rt_sigtimedwait => sigtimedwait,
    SYS_rt_sigsuspend => sigsuspend,
    SYS_rt_sigpending => native,
    SYS_signalfd4 => signalfd4,
    SYS_pause => pause,
    SYS_kill => kill,
    SYS_tkill | SYS_tgkill => tkill,
    SYS_rt_sigqueueinfo | SYS_rt_tgsigqueueinfo => queue;
    SYS_signalfd(Same, Same, Same) => signalfd4,
}

/// Signals that end nobody who has no handler for them.
const HARMLESS: &[i32] = &[
    libc::SIGCHLD,
    libc::SIGURG,
    libc::SIGWINCH,
    libc::SIGCONT,
    libc::SIGSTOP,
    libc::SIGTSTP,
    libc::SIGTTIN,
    libc::SIGTTOU,
];

/// Calls that a signal with `SA_RESTART` only interrupts. Source: signal(7).
const BEGIN_AGAIN: &[i64] = &[
    libc::SYS_read,
    libc::SYS_readv,
    libc::SYS_write,
    libc::SYS_writev,
    libc::SYS_wait4,
    libc::SYS_waitid,
    libc::SYS_accept,
    libc::SYS_accept4,
    libc::SYS_connect,
    libc::SYS_recvfrom,
    libc::SYS_recvmsg,
    libc::SYS_sendto,
    libc::SYS_sendmsg,
    libc::SYS_futex,
    libc::SYS_fcntl,
    libc::SYS_flock,
];

/// Calls that move bytes, which a signal interrupts unless they are a disk's.
const MOVE_BYTES: &[i64] = &[libc::SYS_read, libc::SYS_readv, libc::SYS_write, libc::SYS_writev];

/// Calls that a signal always ends.
const ONLY_WAIT: &[i64] = &[
    libc::SYS_poll,
    libc::SYS_ppoll,
    libc::SYS_select,
    libc::SYS_pselect6,
    libc::SYS_epoll_wait,
    libc::SYS_epoll_pwait,
    libc::SYS_epoll_pwait2,
    libc::SYS_nanosleep,
    libc::SYS_clock_nanosleep,
    libc::SYS_pause,
    libc::SYS_rt_sigsuspend,
    libc::SYS_rt_sigtimedwait,
];

async fn native(call: Call) -> Outcome {
    call.make_as_is()
}

async fn sigaction(call: Call) -> Outcome {
    let done = call.make_as_is()?;
    if call.args[1] != 0 {
        let [handler, flags] = call.numbers(call.args[1])?;
        let mut actions = lock(&call.process().actions);
        match handler as usize {
            libc::SIG_DFL => drop(actions.remove(&call.int(0))),
            libc::SIG_IGN => drop(actions.insert(call.int(0), Action::Ignore)),
            _ => {
                let has = |flag: i32| flags & flag as u32 as u64 != 0;
                let restart = has(libc::SA_RESTART);
                let once = has(libc::SA_RESETHAND);
                actions.insert(call.int(0), Action::Handle { restart, once });
            }
        }
    }
    Ok(done)
}

/// What the kernel says of a thread's signals in some lines of its status.
fn masks(real: os::Real, lines: &[&str]) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{real}/status")).unwrap_or_default();
    let parts = status.lines().filter_map(|line| line.split_once(':'));
    let masks = parts.filter(|(name, _)| lines.contains(name));
    let masks = masks.filter_map(|(_, mask)| u64::from_str_radix(mask.trim(), 16).ok());
    masks.fold(0, |all, one| all | one)
}

/// The signals that a thread keeps waiting.
fn blocked(thread: &Thread) -> u64 {
    masks(thread.real(), &["SigBlk"])
}

/// Sends a signal to a process.
pub fn post(machine: &Arc<Machine>, process: &Arc<Process>, signal: i32, info: Info) {
    let mates = machine.turns.threads().into_iter().filter(|t| t.process.id == process.id);
    let awake = |thread: &Arc<Thread>| blocked(thread) & (1 << (signal - 1)) == 0;
    match mates.into_iter().find(awake) {
        Some(thread) => post_to(machine, &thread, signal, info),
        None if process.has_ended() => {}
        None => {
            process.told.put(0, signal, info);
            // Who unblocks it gets it from the kernel; who waits for it fetches it.
            os::send(process.real, 0, signal);
            process.bell.ring();
        }
    }
}

/// Sends a signal to the thread that makes a call.
pub fn raise(call: &Call, signal: i32) {
    let info = told::sent(signal, libc::SI_USER, call.process().id);
    let _ = to_thread(call, call.thread.id, signal, info);
}

/// Sends a signal to a thread that does not block it.
fn post_to(machine: &Arc<Machine>, thread: &Arc<Thread>, signal: i32, info: Info) {
    let process = &thread.process;
    let action = lock(&process.actions).get(&signal).copied();
    match action {
        Some(Action::Ignore) => {}
        None if HARMLESS.contains(&signal) => {}
        None => life::end(machine, process, signal),
        Some(Action::Handle { restart, .. }) => {
            process.told.put(thread.id, signal, info);
            os::send(process.real, thread.real(), signal);
            // Whoever has an outcome by now gets that.
            machine.turns.look(thread.id);
            if machine.turns.waits(thread.id) && is_interrupted(thread) {
                let (number, _) = lock(&thread.tracee).call();
                let done = thread.progress.load(Relaxed);
                let answer = match restart && BEGIN_AGAIN.contains(&number) {
                    _ if done > 0 => ResumeAction::Value(done as i64),
                    true => ResumeAction::Again,
                    false => ResumeAction::Value(-i64::from(libc::EINTR)),
                };
                drop(machine.turns.set(thread.id, Doing::Ready(answer)));
            }
        }
    }
}

/// Whether a signal interrupts the call that a thread waits in. Disks are not interrupted. Source: signal(7).
fn is_interrupted(thread: &Thread) -> bool {
    let (number, args) = lock(&thread.tracee).call();
    if MOVE_BYTES.contains(&number) {
        let open = thread.process.table().get(args[0] as i32);
        return open.is_ok_and(|open| {
            !matches!(open.object, Object::File(_) | Object::Text(_) | Object::Folder(_))
        });
    }
    BEGIN_AGAIN.contains(&number) || ONLY_WAIT.contains(&number)
}

/// What a signal that is about to reach a thread is.
pub enum Arrival {
    /// One for the thread.
    Signal,
    /// One that ends the process: it has no handler for it, and does not ignore it.
    Ends,
    /// One that only concerns the simulator.
    Nothing,
    /// It says that the thread computes and computes; others come first.
    GivesWay,
}

/// A signal is about to reach a thread.
pub fn arrives(machine: &Arc<Machine>, thread: &Thread, signal: i32) -> io::Result<Arrival> {
    Ok(match signal {
        watch::STOPS => match machine.computes(thread)? {
            true => Arrival::GivesWay,
            false => Arrival::Nothing,
        },
        libc::SIGSEGV if reads_processor_clock(machine, thread)? => Arrival::Nothing,
        _ => {
            if let Some(info) = thread.process.told.take(thread.id, signal) {
                os::tell(thread.real(), &info)?;
            }
            let mut actions = lock(&thread.process.actions);
            match actions.get(&signal) {
                None if !HARMLESS.contains(&signal) => Arrival::Ends,
                Some(Action::Handle { once: true, .. }) => {
                    actions.remove(&signal);
                    Arrival::Signal
                }
                _ => Arrival::Signal,
            }
        }
    })
}

/// `rdtsc` and `rdtscp` are made to fail, and get the host's time here: a processor of 1 GHz.
fn reads_processor_clock(machine: &Machine, thread: &Thread) -> io::Result<bool> {
    if !os::is_from_kernel(thread.real()) {
        return Ok(false);
    }
    let mut registers = os::registers(thread.real())?;
    let mut code = [0; 3];
    os::read(thread.real(), registers.rip, &mut code);
    let len = match code {
        [0x0f, 0x31, _] => 2,
        [0x0f, 0x01, 0xf9] => 3,
        _ => return Ok(false),
    };
    let now = machine.host.clock().now().0;
    (registers.rax, registers.rdx) = (now & 0xffff_ffff, now >> 32);
    if len == 3 {
        registers.rcx = 0;
    }
    registers.rip += len;
    os::set_registers(thread.real(), &registers)?;
    Ok(true)
}

fn of_number(call: &Call, id: u32) -> Outcome<Arc<Thread>> {
    call.machine.turns.thread(id).ok_or(Errno(libc::ESRCH))
}

async fn kill(call: Call) -> Outcome {
    let which = call.int(0);
    let signal = call.int(1);
    if !(0..=64).contains(&signal) {
        return Err(INVALID);
    }
    let own = call.process().group.load(Relaxed);
    let meant = |process: &Arc<Process>| match which {
        0 => process.group.load(Relaxed) == own,
        -1 => process.id != call.process().id,
        id if id > 0 => process.id == id as u32,
        other => process.group.load(Relaxed) == other.unsigned_abs(),
    };
    let found: Vec<Arc<Process>> = call.machine.processes().into_iter().filter(meant).collect();
    if found.is_empty() {
        return Err(Errno(libc::ESRCH));
    }
    if signal != 0 {
        let info = told::sent(signal, libc::SI_USER, call.process().id);
        found.iter().for_each(|process| post(&call.machine, process, signal, info.clone()));
    }
    Ok(0)
}

/// Sends one with a value, to a process or to one of its threads.
async fn queue(call: Call) -> Outcome {
    let threads = call.number == libc::SYS_rt_tgsigqueueinfo;
    let (signal, at) = if threads { (2, 3) } else { (1, 2) };
    let info = call.read(call.args[at], told::LEN as u64)?;
    let signal = call.int(signal);
    if !(0..=64).contains(&signal) {
        return Err(INVALID);
    }
    if threads {
        return to_thread(&call, call.args[1] as u32, signal, info);
    }
    let all = call.machine.processes();
    let process = all.into_iter().find(|process| process.id == call.args[0] as u32);
    let process = process.ok_or(Errno(libc::ESRCH))?;
    if signal != 0 {
        post(&call.machine, &process, signal, info);
    }
    Ok(0)
}

async fn tkill(call: Call) -> Outcome {
    // The newer call names the process first.
    let first = usize::from(call.number == libc::SYS_tgkill);
    let id = call.args[first] as u32;
    let signal = call.int(first + 1);
    to_thread(&call, id, signal, told::sent(signal, libc::SI_TKILL, call.process().id))
}

fn to_thread(call: &Call, id: u32, signal: i32, info: Info) -> Outcome {
    if !(0..=64).contains(&signal) {
        return Err(INVALID);
    }
    let thread = of_number(call, id)?;
    if signal == 0 {
        return Ok(0);
    }
    if blocked(&thread) & (1 << (signal - 1)) != 0 {
        thread.process.told.put(id, signal, info);
        os::send(thread.process.real, thread.real(), signal);
        thread.process.bell.ring();
    } else {
        post_to(&call.machine, &thread, signal, info);
    }
    Ok(0)
}

/// Waits for a blocked signal and fetches it. The kernel keeps them, so it is asked each time one comes.
async fn sigtimedwait(call: Call) -> Outcome {
    let clock = call.machine.host.clock();
    let until = timespec_if(&call, call.args[2])?.map(|within| clock.now() + within);
    loop {
        let zero = lock(&call.thread.tracee).scratch(16);
        call.write(zero, &[0; 16])?;
        match call
            .make(libc::SYS_rt_sigtimedwait, [call.args[0], call.args[1], zero, call.args[3], 0, 0])
        {
            Err(AGAIN) => {}
            Ok(signal) => {
                let info = call.process().told.take(call.thread.id, signal as i32);
                if let Some(info) = info.filter(|_| call.args[1] != 0) {
                    call.write(call.args[1], &info)?;
                }
                return Ok(signal);
            }
            other => return other,
        }
        if !any_until(&clock, vec![call.process().bell.clone()], until).await {
            return Err(AGAIN);
        }
    }
}

/// Signals that are fetched by reading a descriptor.
pub struct Fetched {
    pub bell: Arc<Bell>,
    process: Weak<Process>,
    mask: AtomicU64,
}

impl Fetched {
    pub fn ready(&self) -> u32 {
        let Some(process) = self.process.upgrade() else { return 0 };
        if pending(process.real) & self.mask.load(Relaxed) != 0 { libc::EPOLLIN as u32 } else { 0 }
    }

    /// Fetches one with the thread that reads, as `struct signalfd_siginfo`.
    pub fn take(&self, call: &Call) -> Outcome<Vec<u8>> {
        let at = lock(&call.thread.tracee).scratch(256);
        call.write(at, &[self.mask.load(Relaxed).to_le_bytes().to_vec(), vec![0; 24]].concat())?;
        let signal = call.make(libc::SYS_rt_sigtimedwait, [at, at + 64, at + 8, 8, 0, 0])?;
        let info = call.process().told.take(call.thread.id, signal as i32);
        Ok(told::for_reader(&info.map_or_else(|| call.read(at + 64, told::LEN as u64), Ok)?))
    }
}

/// Waits under another mask end when a signal waits that only this mask lets through. The kernel sets the
/// mask and runs the handler as one, so it is asked for that by a wait that is over at once.
pub fn let_through(call: &Call, mask: u64) -> Outcome<()> {
    if mask != 0 && pending(call.thread.real()) & !call.long(mask)? != 0 {
        call.make(libc::SYS_ppoll, [0, 0, 0, mask, 8, 0])?;
    }
    Ok(())
}

/// Signals that a process or its first thread keeps waiting.
fn pending(real: os::Real) -> u64 {
    masks(real, &["SigPnd", "ShdPnd"])
}

async fn signalfd4(call: Call) -> Outcome {
    let mask = call.long(call.args[1])?;
    if call.int(0) != -1 {
        let Object::Signals(fetched) = &call.open(0)?.object else { return Err(INVALID) };
        fetched.mask.store(mask, Relaxed);
        return Ok(i64::from(call.int(0)));
    }
    let bell = call.process().bell.clone();
    let process = Arc::downgrade(call.process());
    let fetched = Fetched { bell, process, mask: AtomicU64::new(mask) };
    call.give(Object::Signals(fetched), call.int(3))
}

/// Waits for a signal under another mask. The kernel does both as one, so its own call is made once there is
/// something for it to return for.
async fn sigsuspend(call: Call) -> Outcome {
    loop {
        let mask = call.long(call.args[0])?;
        if pending(call.thread.real()) & !mask != 0 {
            return call.make_as_is();
        }
        any_until(&call.machine.host.clock(), vec![call.process().bell.clone()], None).await;
    }
}

async fn pause(_: Call) -> Outcome {
    std::future::pending().await
}
