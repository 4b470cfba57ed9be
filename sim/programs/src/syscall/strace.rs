//! Prints syscalls in the format of strace. A syscall that blocks is printed in two lines, as
//! `strace -f` does when other threads run in between. Tracing only reads, so it cannot change a run.

use std::fmt::Write;
use std::net::SocketAddr;
use std::pin::pin;

use super::argument::{Address as RawAddress, Argument, Formatter, Surroundings};
use super::table::{self, Support};
use crate::abi::structs::*;
use crate::abi::{
    Errno, Events, IocbCommand, PollEvents, Ptr, ReadWriteFlags, SigInfo, SigSet, Symbolic,
    SysResult,
};
use crate::context::Context;
use crate::debug::LogSource;
use crate::net::Address;
use crate::net::address::ADDRESS_BYTES_MAX;
use crate::tracer::{Memory, SyscallArgs};

/// The most bytes of a buffer, and the most elements of an array, that are printed.
const BUFFER_BYTES_SHOWN: usize = 128;
const ELEMENTS_SHOWN: usize = 32;

/// A syscall that is being traced.
pub struct Tracer<'a> {
    ctx: &'a Context,
    number: u64,
    args: SyscallArgs,
    /// The arguments that have been printed on entry.
    inputs: Vec<String>,
}

impl<'a> Tracer<'a> {
    pub fn if_enabled(ctx: &'a Context, number: u64, args: SyscallArgs) -> Option<Tracer<'a>> {
        if !ctx.machine.debugger.log.is_enabled(LogSource::Syscall) {
            return None;
        }
        let mut tracer = Tracer { ctx, number, args, inputs: Vec::new() };
        let input_count =
            tracer.parameters().iter().take_while(|parameter| !parameter.is_output).count();
        tracer.inputs = tracer.describe_arguments(0..input_count, None);
        Some(tracer)
    }

    fn parameters(&self) -> &'static [Formatter] {
        const UNTYPED: Formatter = Formatter {
            is_output: false,
            describe: |value, call| RawAddress(value).describe(call),
        };
        match table::support(self.number) {
            Some(Support::Handled(handler)) => &handler.parameters,
            _ => &[UNTYPED; 6],
        }
    }

    fn describe_arguments(
        &self,
        indices: std::ops::Range<usize>,
        result: Option<i64>,
    ) -> Vec<String> {
        let describe = |index: usize| {
            let value = self.args[index];
            let next = self.args.get(index + 1).copied().unwrap_or(0);
            let previous = self.args[index.saturating_sub(1)];
            let call = Surroundings { memory: self.ctx.memory(), previous, next, result };
            (self.parameters()[index].describe)(value, &call).unwrap_or_else(|| address(value))
        };
        indices.map(describe).collect()
    }

    fn print(&self, text: &str) {
        self.ctx.machine.debugger.log.write(
            LogSource::Syscall,
            self.ctx.process().pid,
            self.ctx.thread.tid,
            text,
        );
    }

    /// Runs the syscall, and prints it.
    pub async fn trace(self, execution: impl Future<Output = SysResult<i64>>) -> SysResult<i64> {
        let name = super::name(self.number);
        let has_outputs = self.inputs.len() < self.parameters().len();
        let separator = if has_outputs && !self.inputs.is_empty() { ", " } else { "" };
        let start = format!("{name}({}{separator}", self.inputs.join(", "));
        if ["exit", "exit_group"].contains(&name) {
            self.print(&format!("{start}) = ?"));
            return execution.await;
        }
        let mut has_blocked = false;
        let mut execution = pin!(execution);
        let result = std::future::poll_fn(|cx| {
            let poll = execution.as_mut().poll(cx);
            if poll.is_pending() && !std::mem::replace(&mut has_blocked, true) {
                self.print(&format!("{start} <unfinished ...>"));
            }
            poll
        });
        let result = result.await;
        let start = if has_blocked { format!("<... {name} resumed>") } else { start };
        let outputs =
            self.describe_arguments(self.inputs.len()..self.parameters().len(), result.ok());
        self.print(&format!("{start}{}) = {}", outputs.join(", "), self.describe_result(result)));
        result
    }

    fn describe_result(&self, result: SysResult<i64>) -> String {
        let returns_address = matches!(table::support(self.number), Some(Support::Handled(handler)) if handler.returns_address);
        match result {
            Ok(value) if returns_address => format!("{value:#x}"),
            Ok(value) => value.to_string(),
            Err(Errno::ERESTARTSYS) => {
                "? ERESTARTSYS (To be restarted if SA_RESTART is set)".into()
            }
            Err(errno) => format!("-1 {errno} ({})", errno.description()),
        }
    }
}

fn address(value: u64) -> String {
    if value == 0 { "NULL".into() } else { format!("{value:#x}") }
}

/// A C string literal.
fn quote(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for (index, byte) in bytes.iter().enumerate() {
        let precedes_digit = bytes.get(index + 1).is_some_and(u8::is_ascii_digit);
        let _ = match byte {
            b'"' | b'\\' | b'\n' | b'\r' | b'\t' => write!(text, "{}", byte.escape_ascii()),
            b' '..=b'~' => write!(text, "{}", *byte as char),
            _ if precedes_digit => write!(text, "\\{byte:03o}"),
            _ => write!(text, "\\{byte:o}"),
        };
    }
    text + "\""
}

fn list(elements: impl Iterator<Item = String>, count: usize) -> String {
    let elements =
        elements.take(ELEMENTS_SHOWN).chain((count > ELEMENTS_SHOWN).then(|| "...".to_string()));
    format!("[{}]", elements.collect::<Vec<_>>().join(", "))
}

pub fn path(memory: Memory, address: u64) -> Option<String> {
    Some(quote(&memory.read_c_string(address, libc::PATH_MAX as usize).ok()?))
}

pub fn strings(strings: &[Vec<u8>]) -> String {
    list(strings.iter().map(|string| quote(string)), strings.len())
}

pub fn buffer(memory: Memory, address: u64, len: usize) -> Option<String> {
    let shown =
        memory.read_bytes(address, len.min(BUFFER_BYTES_SHOWN)).ok().filter(|_| address != 0)?;
    Some(quote(&shown) + if shown.len() < len { "..." } else { "" })
}

/// Prints buffers of which the first `total` bytes are meaningful.
pub fn iovecs(memory: Memory, iov: Ptr<iovec>, count: usize, mut total: usize) -> Option<String> {
    let describe = |part: iovec| {
        let len = (part.iov_len as usize).min(total);
        total -= len;
        let base = buffer(memory, part.iov_base as u64, len)
            .unwrap_or_else(|| address(part.iov_base as u64));
        format!("{{iov_base={base}, iov_len={}}}", part.iov_len)
    };
    Some(list(
        memory.read_array(iov, count.min(ELEMENTS_SHOWN)).ok()?.into_iter().map(describe),
        count,
    ))
}

pub fn array<T: FromUser + Describe>(
    memory: Memory,
    pointer: Ptr<T>,
    count: usize,
) -> Option<String> {
    let elements = memory.read_array(pointer, count.min(ELEMENTS_SHOWN)).ok()?;
    let elements: Option<Vec<String>> =
        elements.into_iter().map(|element| element.describe(memory)).collect();
    Some(list(elements?.into_iter(), count))
}

pub fn iocbs(memory: Memory, pointers: Ptr<u64>, count: usize) -> Option<String> {
    let addresses = memory.read_array(pointers, count.min(ELEMENTS_SHOWN)).ok()?;
    let describe = |at: u64| {
        let iocb = memory.read(Ptr::<Iocb>::new(at)).ok();
        iocb.and_then(|iocb| iocb.describe(memory)).unwrap_or_else(|| address(at))
    };
    Some(list(addresses.into_iter().map(describe), count))
}

pub fn sockaddr(memory: Memory, address: u64, len: u32) -> Option<String> {
    let bytes = memory.read_bytes(address, (len as usize).min(ADDRESS_BYTES_MAX)).ok()?;
    let is_ipv4 = u16::from_prefix(&bytes)? == libc::AF_INET as u16;
    Some(match Address::parse(&bytes).ok()? {
        Address::Inet(SocketAddr::V4(to)) if is_ipv4 => {
            format!(
                "{{sa_family=AF_INET, sin_port=htons({}), sin_addr=inet_addr(\"{}\")}}",
                to.port(),
                to.ip()
            )
        }
        Address::Inet(to) => {
            let prefix = if to.is_ipv4() { "::ffff:" } else { "" };
            format!(
                "{{sa_family=AF_INET6, sin6_port=htons({}), inet_pton(AF_INET6, \"{prefix}{}\", &sin6_addr)}}",
                to.port(),
                to.ip()
            )
        }
        Address::Unix(name) => format!("{{sa_family=AF_UNIX, sun_path={}}}", quote(&name)),
        Address::Netlink(port) => format!("{{sa_family=AF_NETLINK, nl_pid={port}}}"),
        Address::Unspecified => "{sa_family=AF_UNSPEC}".into(),
    })
}

/// How a value behind a pointer is printed.
pub trait Describe: Sized {
    /// Returns `None` to print only the pointer.
    fn describe(self, memory: Memory) -> Option<String>;
}

macro_rules! describe {
    ($($($type:ty),+: |$value:ident, $memory:pat_param| $text:expr;)*) => {$($(
        impl Describe for $type {
            fn describe(self, $memory: Memory) -> Option<String> {
                let $value = self;
                $text
            }
        }
    )+)*};
}

describe! {
    u8, u64, [u64; 2], [i64; 2], [i64; 4], mmsghdr, robust_list_head, rusage, statfs, new_utsname, SigEvent, SysInfo, ShmInfo:
        |_value, _| None;
    i32, u32, i64, usize: |value, _| Some(format!("[{value}]"));
    [i32; 2]: |fds, _| Some(format!("{fds:?}"));
    timespec: |time, _| Some(format!("{{tv_sec={}, tv_nsec={}}}", time.tv_sec, time.tv_nsec));
    timeval: |time, _| Some(format!("{{tv_sec={}, tv_usec={}}}", time.tv_sec, time.tv_usec));
    [timespec; 2], [timeval; 2]: |times, memory| Some(format!("[{}, {}]", times[0].describe(memory)?, times[1].describe(memory)?));
    itimerspec, itimerval: |timer, memory| {
        let interval = timer.it_interval.describe(memory)?;
        Some(format!("{{it_interval={interval}, it_value={}}}", timer.it_value.describe(memory)?))
    };
    stat: |file, _| Some(format!("{{st_mode={}, st_size={}, ...}}", mode(file.st_mode), file.st_size));
    statx: |file, _| Some(format!("{{stx_mode={}, stx_size={}, ...}}", mode(file.stx_mode.into()), file.stx_size));
    rlimit64: |limit, _| Some(format!("{{rlim_cur={}, rlim_max={}}}", limit.rlim_cur, limit.rlim_max));
    epoll_event: |event, _| {
        let epoll_event { events, data } = event;
        Some(format!("{{events={}, data={data:#x}}}", Events::from_bits32(events)))
    };
    pollfd: |entry, _| {
        let [events, revents] = [entry.events, entry.revents].map(|bits| PollEvents::from_bits32(bits as u16 as u32));
        Some(format!("{{fd={}, events={events}, revents={revents}}}", entry.fd))
    };
    msghdr: |message, memory| {
        let name = sockaddr(memory, message.msg_name as u64, message.msg_namelen as u32);
        let iov = iovecs(memory, Ptr::new(message.msg_iov as u64), message.msg_iovlen, usize::MAX)?;
        let name = name.unwrap_or_else(|| address(message.msg_name as u64));
        Some(format!("{{msg_name={name}, msg_iov={iov}, msg_controllen={}}}", message.msg_controllen))
    };
    Iocb: |iocb, _| {
        let Iocb { aio_data, aio_fildes, aio_nbytes, aio_offset, .. } = iocb;
        let opcode = IocbCommand(iocb.aio_lio_opcode);
        let flags = ReadWriteFlags::from_bits32(iocb.aio_rw_flags);
        Some(format!("{{aio_data={aio_data:#x}, aio_rw_flags={flags}, aio_lio_opcode={opcode}, \
            aio_fildes={aio_fildes}, aio_nbytes={aio_nbytes}, aio_offset={aio_offset}}}"))
    };
    IoEvent: |event, _| Some(format!("{{data={:#x}, obj={:#x}, res={}}}", event.data, event.obj, event.res));
    SigSet: |set, _| Some(signals(set));
    SigInfo: |info, _| Some(format!("{{si_signo={}, si_code={}, si_pid={}}}", info.signal(), info.si_code, info.si_pid));
    SigAction: |action, _| {
        let handler = match action.sa_handler as usize {
            libc::SIG_DFL => "SIG_DFL".into(),
            libc::SIG_IGN => "SIG_IGN".into(),
            _ => address(action.sa_handler),
        };
        Some(format!("{{sa_handler={handler}, sa_mask={}, sa_flags={:#x}}}", signals(action.sa_mask), action.sa_flags))
    };
}

fn signals(set: SigSet) -> String {
    let (prefix, set) = if set.0.count_ones() > 32 { ("~", SigSet(!set.0)) } else { ("", set) };
    let names: Vec<String> =
        set.iter().map(|signal| signal.to_string().replace("SIG", "")).collect();
    format!("{prefix}[{}]", names.join(" "))
}

fn mode(mode: u32) -> String {
    let file_type = match mode & libc::S_IFMT {
        libc::S_IFREG => "S_IFREG",
        libc::S_IFDIR => "S_IFDIR",
        libc::S_IFLNK => "S_IFLNK",
        libc::S_IFSOCK => "S_IFSOCK",
        libc::S_IFIFO => "S_IFIFO",
        _ => "S_IFCHR",
    };
    format!("{file_type}|0{:o}", mode & 0o7777)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_quoted_as_strace_quotes_them() {
        assert_eq!(quote(b"a\"\\\r\n\0\x017\xff"), r#""a\"\\\r\n\0\0017\377""#);
    }
}
