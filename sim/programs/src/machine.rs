//! Runs a host's processes for one boot. They share the host's disk, ports and clocks.
//!
//! All processes run within one host task. Virtual time does not advance while a thread computes.
//! Instead, syscalls are charged in batches at the profile's `system_calls` cost, which also lets a
//! loop that spins on the clock finish. When a crash or power loss drops the task, the processes
//! are killed immediately, without unwinding or flushing.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use host::{Host, Rng, Work};

use crate::bell::{any_until, lock};
use crate::call::{Answering, Call, Entry, LOOKS, entries};
use crate::disk::Disk;
use crate::errno::UNKNOWN;
use crate::event::ProgramEvent;
use crate::fifos::Fifos;
use crate::filter::Filter;
use crate::futex::Futexes;
use crate::local::Ports;
use crate::locks::Locks;
use crate::maps::Twins;
use crate::os::Status;
use crate::output::{Listener, OutputLine};
use crate::process::{Process, Thread};
use crate::segments::Segments;
use crate::signals::Arrival;
use crate::told;
use crate::tracee::ResumeAction;
use crate::turns::{Doing, Turns};
use crate::{Program, life, page, signals};

/// So many calls are charged together.
const CHARGE_EVERY: u64 = 64;
/// Seconds of a processor after which a thread that makes no call is given up.
const SPINS_AFTER: u64 = 30;
/// A thread that makes no call for so many seconds of a processor gives way to others.
const GIVES_WAY_AFTER: u64 = 2;
/// Programs that are asked to end are given so long. Source: docs.docker.com, `docker container stop`.
const STOPS_WITHIN: Duration = Duration::from_secs(10);
/// The longest that passes at once while threads wait without a call.
const REST: Duration = Duration::from_secs(1);
/// The first number of a process.
const FIRST: u32 = 100;

/// What the programs of a host share.
pub struct Machine {
    pub host: Host,
    pub program: Program,
    pub disk: Disk,
    pub ports: Ports,
    pub turns: Turns,
    pub futexes: Futexes,
    pub locks: Locks,
    pub twins: Twins,
    pub segments: Segments,
    pub fifos: Fifos,
    pub filter: Filter,
    pub listener: Option<Listener>,
    /// Whether the first process was still running when the simulator sent it SIGTERM.
    terminated: AtomicBool,
    /// Calls that nobody answers, and who made them first.
    unanswered: Mutex<BTreeMap<i64, String>>,
    /// All that were started; one that has ended is here until its parent has asked for it.
    processes: Mutex<BTreeMap<u32, Weak<Process>>>,
    next: AtomicU32,
    calls: AtomicU64,
    /// Calls when a thread was last seen to have computed for a second, and for how many it has.
    computing: Mutex<(u64, u64)>,
    main: Mutex<Option<Arc<Process>>>,
    table: Vec<Option<&'static Entry>>,
}

/// Ends the processes when the boot ends, however it ends.
struct Boot(Arc<Machine>);

impl Drop for Boot {
    fn drop(&mut self) {
        for thread in self.0.turns.threads() {
            life::end(&self.0, &thread.process, libc::SIGKILL);
        }
        self.0.host.retain_for_next_boot(self.0.twins.remains());
    }
}

/// Runs a program until it and all its descendants have exited. Returns the exit code of the first
/// process, or 128 plus the signal number if a signal killed it.
pub async fn run(host: Host, program: Program) -> io::Result<i32> {
    let listener = program
        .hears
        .clone()
        .map(|hears| Arc::new(move |line: OutputLine<'_>| hears(line.text)) as Listener);
    Ok(supervise(host, program, listener).await?.code)
}

/// Like [`run`], with a listener that takes the place of [`Program::hears`].
pub async fn run_with_listener(
    host: Host,
    program: Program,
    listener: Listener,
) -> io::Result<i32> {
    Ok(supervise(host, program, Some(listener)).await?.code)
}

/// How a program's first process ended.
pub struct Exit {
    /// The exit code, or 128 plus the signal.
    pub code: i32,
    /// The signal that killed it.
    pub signal: Option<i32>,
    /// Whether the simulator had sent it SIGTERM.
    pub terminated: bool,
}

pub async fn supervise(
    host: Host,
    program: Program,
    listener: Option<Listener>,
) -> io::Result<Exit> {
    let disk = Disk::mount(&host, &program).await?;
    let machine = Arc::new(Machine {
        disk,
        ports: Ports::default(),
        turns: Turns::new(host.rng("turns", program.run)),
        futexes: Futexes::default(),
        locks: Locks::default(),
        twins: Twins::default(),
        segments: Segments::default(),
        fifos: Fifos::default(),
        filter: Filter::new(),
        listener,
        terminated: AtomicBool::new(false),
        unanswered: Mutex::default(),
        processes: Mutex::default(),
        next: AtomicU32::new(FIRST),
        calls: AtomicU64::new(0),
        computing: Mutex::default(),
        main: Mutex::default(),
        table: table(),
        host,
        program,
    });
    let boot = Boot(machine.clone());
    let main = life::start(&machine).await?;
    *lock(&machine.main) = Some(main.clone());
    machine.live(&main).await?;
    drop(boot);
    let ending = lock(&main.ended).unwrap_or_default();
    let signal = Some(ending & 0x7f).filter(|signal| *signal != 0);
    let code = signal.map_or(ending >> 8, |signal| 128 + signal);
    Ok(Exit { code, signal, terminated: machine.terminated.load(Ordering::Relaxed) })
}

fn table() -> Vec<Option<&'static Entry>> {
    let mut table = vec![None; 512];
    entries().for_each(|entry| table[entry.number as usize] = Some(entry));
    table
}

impl Machine {
    /// A number for a new process or thread.
    pub fn number(&self) -> u32 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    /// A new process.
    pub fn add(&self, process: &Arc<Process>) {
        lock(&self.processes).insert(process.id, Arc::downgrade(process));
    }

    /// The processes of the host.
    pub fn processes(&self) -> Vec<Arc<Process>> {
        let mut processes = lock(&self.processes);
        processes.retain(|_, process| process.strong_count() > 0);
        processes.values().filter_map(Weak::upgrade).collect()
    }

    async fn live(self: &Arc<Machine>, main: &Arc<Process>) -> io::Result<()> {
        let mut stopping = std::pin::pin!(self.stop(main));
        let mut stopped = false;
        let mut unpaid = 0;
        let mut rest = Duration::from_millis(1);
        let mut continue_spinning = false;
        loop {
            std::future::poll_fn(|cx| {
                stopped = stopped || stopping.as_mut().poll(cx).is_ready();
                self.turns.poll_woken(cx)
            })
            .await;
            if self.is_over(main) {
                return Ok(());
            }
            if self.turns.only_spinning() {
                // They wait for somebody who waits for time to pass; it has to pass ever faster.
                self.host.clock().sleep(rest).await;
                rest = (rest * 10).min(REST);
                continue_spinning = true;
            } else if !continue_spinning {
                rest = Duration::from_millis(1);
            }
            while let Some((thread, answer)) = self.turns.next() {
                continue_spinning = false;
                let gives_way = self.turn(&thread, answer)?;
                unpaid += 1;
                if gives_way {
                    break;
                }
                if unpaid >= CHARGE_EVERY {
                    self.charge(unpaid).await;
                    unpaid = 0;
                    break;
                }
                if self.is_over(main) {
                    return Ok(());
                }
            }
        }
    }

    /// A client's command ends with its first process, and so does a service whose first process fails. After
    /// an exit with 0, as in daemonizing, or during a shutdown, a service lives while any process does.
    fn is_over(&self, main: &Process) -> bool {
        let Some(ending) = *lock(&main.ended) else { return false };
        let failed = ending != 0 && !self.terminated.load(Ordering::Relaxed);
        failed || self.program.ends_with_first || self.turns.threads().is_empty()
    }

    /// Ends the host's programs once it is to stop, as a container does: the first one is asked, then those
    /// that it leaves behind, and whoever does not listen is ended.
    async fn stop(self: &Arc<Machine>, main: &Arc<Process>) {
        self.host.stopping().await;
        let clock = self.host.clock();
        let until = clock.now() + STOPS_WITHIN;
        let ask = |process: &Arc<Process>| {
            let info = told::sent(libc::SIGTERM, libc::SI_USER, 0);
            signals::post(self, process, libc::SIGTERM, info);
        };
        if !main.has_ended() {
            self.terminated.store(true, Ordering::Relaxed);
            ask(main);
        }
        while !main.has_ended() && any_until(&clock, vec![main.released.clone()], Some(until)).await
        {
        }
        self.processes().iter().filter(|process| !process.has_ended()).for_each(ask);
        clock.sleep_until(until).await;
        for process in self.processes().iter().filter(|process| !process.has_ended()) {
            life::end(self, process, libc::SIGKILL);
        }
        self.turns.wake();
    }

    /// So many calls take their time.
    async fn charge(&self, calls: u64) {
        let before = self.host.clock().now();
        let work = Work { kind: "system_calls", bytes: calls };
        self.host.thread("main").run_job(work, || ()).await;
        if self.host.clock().now() == before {
            // Without a price time must pass all the same, or who waits for it would wait for ever.
            self.host.clock().sleep(Duration::from_nanos(calls)).await;
        }
    }

    /// One turn of a thread: until its next call, which is answered if that can be done at once. `true`: it
    /// has made none, and others come first.
    fn turn(self: &Arc<Machine>, thread: &Arc<Thread>, answer: ResumeAction) -> io::Result<bool> {
        drop(self.turns.set(thread.id, Doing::Asks));
        page::show(self, &thread.process);
        let mut status = lock(&thread.tracee).run(answer)?;
        // What only the simulator notices comes when the real machine likes: it must not cost a turn or a
        // draw.
        while let Status::Signal(signal) = status {
            match signals::arrives(self, thread, signal)? {
                Arrival::Nothing => status = lock(&thread.tracee).run(ResumeAction::Signal(0))?,
                Arrival::GivesWay => {
                    self.turns.gives_way(thread.id);
                    drop(self.turns.set(thread.id, Doing::Ready(ResumeAction::Signal(0))));
                    return Ok(true);
                }
                Arrival::Ends => {
                    life::died(self, thread, signal);
                    return Ok(false);
                }
                Arrival::Signal => break,
            }
        }
        match status {
            Status::Call => {
                self.calls.fetch_add(1, Ordering::Relaxed);
                let (number, args) = lock(&thread.tracee).call();
                self.turns.calls(thread.id);
                thread.progress.store(0, Ordering::Relaxed);
                if !LOOKS.contains(&number) {
                    thread.vain.store(0, Ordering::Relaxed);
                }
                let call = Call { machine: self.clone(), thread: thread.clone(), number, args };
                let new = lock(&thread.process.clock_page).take();
                if let Some(kernels) = new {
                    page::install(&call, kernels)
                        .map_err(|errno| io::Error::from_raw_os_error(errno.0))?;
                }
                let answering = self.answer(call);
                self.turns.poll(thread.id, answering);
            }
            Status::Signal(signal) => {
                drop(self.turns.set(thread.id, Doing::Ready(ResumeAction::Signal(signal))));
            }
            Status::Killed(signal) => life::died(self, thread, signal),
            Status::Exited(code) => life::died(self, thread, code << 8),
            Status::Edge | Status::Event(_) => {
                return Err(io::Error::other(format!("a program stopped at {status:?}")));
            }
        }
        Ok(false)
    }

    /// How many calls were made; nothing has run while that stays the same.
    pub fn calls(&self) -> u64 {
        self.calls.load(Ordering::Relaxed)
    }

    fn answer(&self, call: Call) -> Answering {
        match self.table.get(call.number as usize).copied().flatten() {
            Some(entry) => (entry.answer)(call),
            None => {
                self.miss(&call);
                Box::pin(std::future::ready(Err(UNKNOWN)))
            }
        }
    }

    /// Notes a call that nobody answers.
    pub fn miss(&self, call: &Call) {
        let who = lock(&call.process().program).clone();
        let new = lock(&self.unanswered).insert(call.number, who.clone()).is_none();
        if new {
            self.host.emit(ProgramEvent::Unanswered { call: call.number as u64, program: who });
        }
    }

    /// A thread has used one more second of a processor: whether it gives way to others. The error is the
    /// run's end.
    pub fn computes(&self, thread: &Thread) -> io::Result<bool> {
        let calls = self.calls.load(Ordering::Relaxed);
        let mut computing = lock(&self.computing);
        *computing = if computing.0 == calls { (calls, computing.1 + 1) } else { (calls, 1) };
        if computing.1 < SPINS_AFTER {
            return Ok(computing.1 >= GIVES_WAY_AFTER && self.turns.has_others(thread.id));
        }
        let program = lock(&thread.process.program).clone();
        Err(io::Error::other(format!(
            "{program} computes for {SPINS_AFTER} s without a system call: it may wait for another of \
             its threads by reading memory, which nobody else can write meanwhile"
        )))
    }

    /// The random numbers of a process.
    pub fn chance(&self, process: u32) -> Rng {
        self.host.rng("chance", self.program.run ^ u64::from(process) << 48)
    }
}
