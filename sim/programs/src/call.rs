//! A syscall in progress: the calling thread, its arguments, and access to the process's memory.
//! Each module lists its syscall handlers in its own `CALLS` table.
//!
//! A handler returns a future, so a syscall blocks like any other host task. The future is polled
//! immediately, and most complete on that first poll.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use syscalls::Sysno;

use crate::bell::lock;
use crate::errno::{Errno, FAULT, INVALID, Outcome};
use crate::machine::Machine;
use crate::os;
use crate::process::{Process, Thread};
use crate::tracee::Made;

/// The longest path.
const PATH_MAX: usize = 4096;
/// What one call moves at most; Linux has such a limit too, a higher one.
pub const MOST: u64 = 1 << 30;

/// So many microseconds it takes at most to look in vain.
const VAIN: u64 = 1_000;

/// Calls that look and change nothing.
pub const LOOKS: &[i64] = &[
    libc::SYS_clock_gettime,
    libc::SYS_gettimeofday,
    libc::SYS_time,
    libc::SYS_epoll_wait,
    libc::SYS_epoll_pwait,
    libc::SYS_poll,
    libc::SYS_ppoll,
    libc::SYS_sched_yield,
];

/// The outcome of a call, some day.
pub type Answering = Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// What answers a call.
pub struct Entry {
    pub number: i64,
    pub answer: fn(Call) -> Answering,
}

/// What an older call hands over, seen from the newer one that answers it.
pub enum Argument {
    Same,
    /// A path: the newer call takes a folder before each, and gets the one that the process is in.
    Path,
}

/// The lines of a module: `SYS_read => read`, with `|` between calls that have one answer. Behind a `;` stand
/// older calls with their arguments: `SYS_open(Path, Same, Same) => openat`.
macro_rules! calls {
    (
        $($($number:ident)|+ => $answer:path),* $(,)?
        $(; $($older:ident($($argument:ident),*) => $newer:path),* $(,)?)?
    ) => {
        /// The calls that are answered here.
        pub const CALLS: &[crate::call::Entry] = &[
            $($(crate::call::Entry {
                number: libc::$number,
                answer: |call| Box::pin($answer(call)),
            },)+)*
            $($(crate::call::Entry {
                number: libc::$older,
                answer: |call| {
                    let arguments = &[$(crate::call::Argument::$argument),*];
                    Box::pin($newer(call.into_newer(arguments)))
                },
            },)*)?
        ];
    };
}
pub(crate) use calls;

/// Every call that is answered.
pub fn entries() -> impl Iterator<Item = &'static Entry> {
    [
        crate::clock::CALLS,
        crate::connect::CALLS,
        crate::descriptor::CALLS,
        crate::epoll::CALLS,
        crate::files::CALLS,
        crate::folders::CALLS,
        crate::futex::CALLS,
        crate::io::CALLS,
        crate::life::CALLS,
        crate::locks::CALLS,
        crate::maps::CALLS,
        crate::messages::CALLS,
        crate::poll::CALLS,
        crate::segments::CALLS,
        crate::signals::CALLS,
        crate::stat::CALLS,
        crate::system::CALLS,
        crate::timers::CALLS,
    ]
    .into_iter()
    .flatten()
}

/// The name of a system call.
pub fn name(number: i64) -> &'static str {
    Sysno::new(number as usize).map_or("unknown", |call| call.name())
}

/// A call.
#[derive(Clone)]
pub struct Call {
    pub machine: Arc<Machine>,
    pub thread: Arc<Thread>,
    pub number: i64,
    pub args: [u64; 6],
}

impl Call {
    pub fn process(&self) -> &Arc<Process> {
        &self.thread.process
    }

    /// The arguments as a newer call has them; those that are missing are zero.
    pub fn into_newer(self, arguments: &[Argument]) -> Call {
        let here = libc::AT_FDCWD as u64;
        let newer = arguments.iter().zip(self.args).flat_map(|(argument, value)| match argument {
            Argument::Same => vec![value],
            Argument::Path => vec![here, value],
        });
        let mut args = [0; 6];
        args.iter_mut().zip(newer).for_each(|(arg, value)| *arg = value);
        Call { args, ..self }
    }

    /// An argument that is an `int`.
    pub fn int(&self, index: usize) -> i32 {
        self.args[index] as i32
    }

    /// Copies from the program's memory.
    pub fn read(&self, at: u64, len: u64) -> Outcome<Vec<u8>> {
        let mut out = vec![0; len.min(MOST) as usize];
        if os::read(self.thread.real(), at, &mut out) < out.len() { Err(FAULT) } else { Ok(out) }
    }

    /// Copies into it.
    pub fn write(&self, at: u64, from: &[u8]) -> Outcome<()> {
        if os::write(self.thread.real(), at, from) < from.len() { Err(FAULT) } else { Ok(()) }
    }

    /// Copies into it what the call was asked for, if it was: not at 0. The call then returns 0.
    pub fn fill(&self, at: u64, from: &[u8]) -> Outcome {
        if at == 0 { Ok(0) } else { self.write(at, from).map(|()| 0) }
    }

    /// A number of eight bytes in its memory.
    pub fn long(&self, at: u64) -> Outcome<u64> {
        self.numbers::<1>(at).map(|[n]| n)
    }

    /// Numbers of eight bytes that stand side by side.
    pub fn numbers<const N: usize>(&self, at: u64) -> Outcome<[u64; N]> {
        let bytes = self.read(at, 8 * N as u64)?;
        Ok(std::array::from_fn(|i| long(&bytes[8 * i..8 * i + 8])))
    }

    /// A number of four bytes in its memory.
    pub fn word(&self, at: u64) -> Outcome<u32> {
        self.read(at, 4).map(|bytes| int(&bytes))
    }

    /// A text that ends with a zero. It may lie at the end of what is mapped.
    pub fn text(&self, at: u64) -> Outcome<String> {
        let mut out = Vec::new();
        while out.len() < PATH_MAX {
            let from = at + out.len() as u64;
            // Never beyond a page: the next one may not exist.
            let mut part = [0; 256];
            let len = (256 - from % 256) as usize;
            let len = os::read(self.thread.real(), from, &mut part[..len]);
            if len == 0 {
                return Err(FAULT);
            }
            if let Some(end) = part[..len].iter().position(|b| *b == 0) {
                out.extend_from_slice(&part[..end]);
                return String::from_utf8(out).map_err(|_| Errno(libc::EILSEQ));
            }
            out.extend_from_slice(&part[..len]);
        }
        Err(Errno(libc::ENAMETOOLONG))
    }

    /// The parts of a vector of buffers: (address, length).
    pub fn parts(&self, at: u64, count: u64) -> Outcome<Vec<(u64, u64)>> {
        let bytes = self.read(at, count.min(1024) * 16)?;
        let parts = bytes.chunks_exact(16).map(|part| (long(&part[..8]), long(&part[8..])));
        let parts: Vec<(u64, u64)> = parts.collect();
        // More than there can be is a length below zero.
        let all = parts.iter().try_fold(0_i64, |all, (_, len)| all.checked_add_unsigned(*len));
        all.map(|_| parts).ok_or(INVALID)
    }

    /// The thread has looked for something without waiting. Who does nothing else takes longer each time,
    /// or who waits for time to pass would have to see it look a thousand times for each millisecond.
    pub async fn looked(&self, found: bool) {
        if found {
            self.thread.vain.store(0, Relaxed);
        } else {
            let times = self.thread.vain.fetch_add(1, Relaxed);
            self.machine.host.clock().sleep(Duration::from_micros((times + 1).min(VAIN))).await;
        }
    }

    /// Has the thread make a call for us, and returns what that returned.
    pub fn make(&self, number: i64, args: [u64; 6]) -> Outcome {
        match lock(&self.thread.tracee).make(number, args)? {
            // The kernel's own word for a call that a signal has cut short.
            Made::Value(-516..=-512) => Err(Errno(libc::EINTR)),
            Made::Value(value) if (-4095..0).contains(&value) => Err(Errno(-value as i32)),
            Made::Value(value) => Ok(value),
            Made::Event(event) => panic!("call {number} came to event {event}"),
        }
    }

    /// Makes the call as it is.
    pub fn make_as_is(&self) -> Outcome {
        self.make(self.number, self.args)
    }

    /// Puts a text with its zero where the thread has room for it.
    pub fn lend(&self, text: &str) -> Outcome<u64> {
        let at = lock(&self.thread.tracee).scratch(text.len() as u64 + 1);
        self.write(at, &[text.as_bytes(), &[0]].concat())?;
        Ok(at)
    }
}

/// Eight bytes as a number.
pub fn long(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().expect("eight"))
}

/// Four bytes as a number.
pub fn int(bytes: &[u8]) -> u32 {
    u32::from_le_bytes(bytes.try_into().expect("four"))
}

/// Bytes of a structure of the kernel, field by field.
#[derive(Default)]
pub struct Fields(pub Vec<u8>);

impl Fields {
    pub fn long(mut self, value: impl TryInto<i64>) -> Fields {
        let value = value.try_into().unwrap_or(i64::MAX);
        self.0.extend_from_slice(&value.to_le_bytes());
        self
    }

    pub fn int(mut self, value: u32) -> Fields {
        self.0.extend_from_slice(&value.to_le_bytes());
        self
    }

    pub fn short(mut self, value: u16) -> Fields {
        self.0.extend_from_slice(&value.to_le_bytes());
        self
    }

    pub fn longs(self, values: &[u64]) -> Fields {
        values.iter().fold(self, |fields, value| fields.long(*value))
    }

    pub fn ints(self, values: &[u32]) -> Fields {
        values.iter().fold(self, |fields, value| fields.int(*value))
    }

    /// Zeroes up to that length.
    pub fn to(mut self, len: usize) -> Fields {
        self.0.resize(len, 0);
        self
    }
}
