//! File descriptors and open file descriptions. Duplicated fds share one description, even across
//! processes, and it is closed with the last of them.
//!
//! Not modelled: fd limits below the fixed maximum.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use host::Host;

use crate::bell::{Bell, lock};
use crate::call::{Call, calls};
use crate::disk::Node;
use crate::epoll::Epoll;
use crate::errno::{Errno, INVALID, Outcome};
use crate::files::{Open, Text};
use crate::folders::Listing;
use crate::objects::{Counter, Timer};
use crate::output::{Listener, Output};
use crate::queue::{Reader, Writer};
use crate::signals::Fetched;
use crate::socket::Socket;

calls! {
    SYS_close => close,
    SYS_close_range => close_range,
    SYS_dup => dup,
    SYS_dup2 => dup2,
    SYS_dup3 => dup3,
    SYS_fcntl => fcntl,
}

/// The descriptors that a process may have.
pub const LIMIT: i32 = 1 << 20;

/// What can be open.
pub enum Object {
    File(Open),
    Folder(Listing),
    /// Content that was made when it was opened.
    Text(Text),
    Reader(Reader),
    Writer(Writer),
    Socket(Arc<Socket>),
    Epoll(Arc<Epoll>),
    Counter(Counter),
    Timer(Timer),
    Signals(Fetched),
    /// Where a program prints.
    Output(Output),
    Null,
    Zero,
    Random,
}

/// Something that is open.
pub struct Descriptor {
    pub object: Object,
    /// `O_NONBLOCK`, `O_APPEND`, `O_SYNC` and how it may be used.
    flags: AtomicI32,
    pub position: AtomicU64,
    bell: Arc<Bell>,
}

impl Descriptor {
    pub fn new(object: Object, flags: i32) -> Descriptor {
        let bell = match &object {
            Object::Reader(reader) => reader.bell.clone(),
            Object::Writer(writer) => writer.bell.clone(),
            Object::Socket(socket) => socket.bell.clone(),
            Object::Epoll(epoll) => epoll.bell.clone(),
            Object::Counter(counter) => counter.bell.clone(),
            Object::Timer(timer) => timer.bell.clone(),
            Object::Signals(signals) => signals.bell.clone(),
            _ => Arc::default(),
        };
        let flags = flags & (libc::O_NONBLOCK | libc::O_APPEND | libc::O_SYNC | libc::O_ACCMODE);
        Descriptor { object, flags: AtomicI32::new(flags), position: AtomicU64::new(0), bell }
    }

    /// Rings when `ready` may have changed.
    pub fn bell(&self) -> Arc<Bell> {
        self.bell.clone()
    }

    pub fn flags(&self) -> i32 {
        self.flags.load(Ordering::Relaxed)
    }

    pub fn set_flags(&self, flags: i32) {
        self.flags.store(flags, Ordering::Relaxed);
    }

    /// What it is on the host's disk.
    pub fn node(&self) -> Option<&Arc<Node>> {
        match &self.object {
            Object::File(file) => Some(&file.node),
            Object::Folder(listing) => listing.node.as_ref(),
            _ => None,
        }
    }

    /// Whether calls wait.
    pub fn waits(&self) -> bool {
        self.flags() & libc::O_NONBLOCK == 0
    }

    /// What it is ready for, as `poll` says it.
    pub fn ready(&self) -> u32 {
        const BOTH: u32 = (libc::EPOLLIN | libc::EPOLLOUT) as u32;
        let ready = match &self.object {
            Object::Reader(reader) => reader.ready(),
            Object::Writer(writer) => writer.ready(),
            Object::Socket(socket) => socket.ready(),
            Object::Epoll(epoll) => epoll.ready(),
            Object::Counter(counter) => counter.ready(),
            Object::Timer(timer) => timer.ready(),
            Object::Signals(signals) => signals.ready(),
            _ => BOTH,
        };
        // Either has a second name.
        let has = |flag: i32, other: i32| if ready & flag as u32 == 0 { 0 } else { other as u32 };
        ready | has(libc::EPOLLIN, libc::EPOLLRDNORM) | has(libc::EPOLLOUT, libc::EPOLLWRNORM)
    }
}

#[derive(Clone)]
struct Slot {
    open: Arc<Descriptor>,
    /// It does not outlive `execve`.
    passing: bool,
}

/// The descriptors of a process.
#[derive(Default)]
pub struct Table(Mutex<BTreeMap<i32, Slot>>);

impl Table {
    /// Standard input says nothing; what goes to the other two is printed.
    pub fn with_output(host: &Host, listener: Option<&Listener>) -> Table {
        let table = Table::default();
        table.put(Object::Null, libc::O_RDWR);
        for is_stdout in [true, false] {
            let output = Output::new(host.clone(), is_stdout, listener.cloned());
            table.put(Object::Output(output), libc::O_RDWR);
        }
        table
    }

    /// The same open things under the same numbers.
    pub fn copy(&self) -> Table {
        Table(Mutex::new(lock(&self.0).clone()))
    }

    /// What a new program does not get is closed.
    pub fn become_program(&self) {
        let passing = {
            let mut slots = lock(&self.0);
            let passing: Vec<i32> =
                slots.iter().filter(|(_, s)| s.passing).map(|(n, _)| *n).collect();
            passing.iter().filter_map(|number| slots.remove(number)).collect::<Vec<_>>()
        };
        drop(passing);
    }

    pub fn get(&self, number: i32) -> Outcome<Arc<Descriptor>> {
        lock(&self.0).get(&number).map(|slot| slot.open.clone()).ok_or(Errno(libc::EBADF))
    }

    /// Gives something new the lowest free number; of `flags` it heeds `O_CLOEXEC` and those of the
    /// descriptor.
    pub fn put(&self, object: Object, flags: i32) -> i32 {
        self.put_from(0, Arc::new(Descriptor::new(object, flags)), flags & libc::O_CLOEXEC != 0)
    }

    /// Gives something that is open already another number.
    pub fn put_open(&self, open: Arc<Descriptor>, passing: bool) -> i32 {
        self.put_from(0, open, passing)
    }

    fn put_from(&self, least: i32, open: Arc<Descriptor>, passing: bool) -> i32 {
        let mut slots = lock(&self.0);
        let mut number = least;
        for taken in slots.range(least..).map(|(number, _)| *number) {
            if taken != number {
                break;
            }
            number += 1;
        }
        slots.insert(number, Slot { open, passing });
        number
    }

    fn put_at(&self, number: i32, open: Arc<Descriptor>, passing: bool) {
        let before = lock(&self.0).insert(number, Slot { open, passing });
        drop(before);
    }

    fn take(&self, number: i32) -> Outcome<Arc<Descriptor>> {
        let slot = lock(&self.0).remove(&number);
        slot.map(|slot| slot.open).ok_or(Errno(libc::EBADF))
    }

    /// The numbers that are in use.
    pub fn numbers(&self) -> Vec<i32> {
        lock(&self.0).keys().copied().collect()
    }
}

impl Call {
    /// What a descriptor among the arguments stands for.
    pub fn open(&self, index: usize) -> Outcome<Arc<Descriptor>> {
        self.process().table().get(self.int(index))
    }

    /// Gives something new a descriptor, which the call returns.
    pub fn give(&self, object: Object, flags: i32) -> Outcome {
        Ok(i64::from(self.process().table().put(object, flags)))
    }
}

async fn close(call: Call) -> Outcome {
    let open = call.process().table().take(call.int(0))?;
    call.machine.locks.closed(call.process(), &open);
    Ok(0)
}

async fn close_range(call: Call) -> Outcome {
    let table = call.process().table();
    let passing = call.args[2] & u64::from(libc::CLOSE_RANGE_CLOEXEC) != 0;
    let first = call.args[0] as u32;
    let last = call.args[1] as u32;
    for number in table.numbers().into_iter().filter(|n| (first..=last).contains(&(*n as u32))) {
        if passing {
            lock(&table.0).entry(number).and_modify(|slot| slot.passing = true);
        } else {
            drop(table.take(number));
        }
    }
    Ok(0)
}

async fn dup(call: Call) -> Outcome {
    Ok(i64::from(call.process().table().put_from(0, call.open(0)?, false)))
}

async fn dup2(call: Call) -> Outcome {
    let open = call.open(0)?;
    if call.int(0) != call.int(1) {
        call.process().table().put_at(bounded(call.int(1))?, open, false);
    }
    Ok(i64::from(call.int(1)))
}

async fn dup3(call: Call) -> Outcome {
    if call.int(0) == call.int(1) {
        return Err(INVALID);
    }
    let passing = call.int(2) & libc::O_CLOEXEC != 0;
    call.process().table().put_at(bounded(call.int(1))?, call.open(0)?, passing);
    Ok(i64::from(call.int(1)))
}

fn bounded(number: i32) -> Outcome<i32> {
    if (0..LIMIT).contains(&number) { Ok(number) } else { Err(Errno(libc::EBADF)) }
}

pub async fn fcntl(call: Call) -> Outcome {
    let table = call.process().table();
    let number = call.int(0);
    let argument = call.int(2);
    let open = table.get(number)?;
    Ok(match call.int(1) {
        libc::F_DUPFD => i64::from(table.put_from(bounded(argument)?, open, false)),
        libc::F_DUPFD_CLOEXEC => i64::from(table.put_from(bounded(argument)?, open, true)),
        libc::F_GETFD => {
            let passing = lock(&table.0).get(&number).is_some_and(|slot| slot.passing);
            if passing { i64::from(libc::FD_CLOEXEC) } else { 0 }
        }
        libc::F_SETFD => {
            let passing = argument & libc::FD_CLOEXEC != 0;
            lock(&table.0).entry(number).and_modify(|slot| slot.passing = passing);
            0
        }
        libc::F_GETFL => i64::from(open.flags() | libc::O_LARGEFILE),
        libc::F_SETFL => {
            let settable = libc::O_NONBLOCK | libc::O_APPEND;
            open.set_flags(open.flags() & !settable | argument & settable);
            0
        }
        libc::F_SETLK | libc::F_SETLKW | libc::F_OFD_SETLK | libc::F_OFD_SETLKW | libc::F_GETLK => {
            return crate::locks::fcntl(&call, &open).await;
        }
        libc::F_SETPIPE_SZ | libc::F_GETPIPE_SZ => crate::queue::PIPE as i64,
        libc::F_SETOWN | libc::F_GETOWN | libc::F_ADD_SEALS | libc::F_GET_SEALS => 0,
        _ => return Err(INVALID),
    })
}
