//! Lists the threads that are waiting in a syscall, for the report of a liveness failure.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use host::simulated::{BlockedThread, ThreadInspector};
use send_wrapper::SendWrapper;
use syscalls::Sysno;

use crate::abi::structs::pollfd;
use crate::abi::{Fd, Ptr};
use crate::fd::{FileKind, OpenFile};
use crate::machine::Machine;
use crate::process::{SyscallInProgress, Thread};

/// The most files that are named for one `poll`, `select` or `epoll_wait`.
const FILES_SHOWN_MAX: usize = 4;
/// The most descriptors that are read from the argument of `poll` or `select`.
const POLLED_FDS_MAX: usize = 1024;

/// Returns an inspector that finds nothing once the boot has ended.
pub fn inspector(machine: &Rc<Machine>) -> ThreadInspector {
    let machine = SendWrapper::new(Rc::downgrade(machine));
    Arc::new(move || machine.upgrade().map_or(Vec::new(), |machine| blocked_threads(&machine)))
}

fn blocked_threads(machine: &Machine) -> Vec<BlockedThread> {
    let mut blocked = Vec::new();
    for process in machine.live_processes() {
        for thread in process.threads.borrow().values() {
            let Some(syscall) = thread.syscall_in_progress.get() else { continue };
            blocked.push(BlockedThread {
                since_ns: syscall.since_ns,
                tid: thread.tid,
                name: thread.name.borrow().clone(),
                syscall: describe_syscall(thread, syscall),
            });
        }
    }
    blocked
}

fn describe_syscall(thread: &Thread, syscall: SyscallInProgress) -> String {
    let files = awaited_files(thread, syscall);
    let files: BTreeSet<String> = files.iter().filter_map(|file| describe_file(file)).collect();
    let mut shown: Vec<String> = files.iter().take(FILES_SHOWN_MAX).cloned().collect();
    if files.len() > FILES_SHOWN_MAX {
        shown.push(format!("{} more", files.len() - FILES_SHOWN_MAX));
    }
    format!("{}({})", crate::syscall::name(syscall.number), shown.join(", "))
}

fn awaited_files(thread: &Thread, syscall: SyscallInProgress) -> Vec<Rc<OpenFile>> {
    use Sysno::*;
    let memory = thread.process.memory();
    let file = |fd: i32| thread.process.files().get(Fd(fd)).ok();
    let [first, second, third, ..] = syscall.args;
    match Sysno::new(syscall.number as usize) {
        Some(
            read | readv | recvfrom | recvmsg | recvmmsg | write | writev | sendto | sendmsg
            | sendmmsg | sendfile | splice | accept | accept4 | connect | flock | fcntl | fsync
            | fdatasync,
        ) => file(first as i32).into_iter().collect(),
        Some(poll | ppoll) => {
            let count = (second as usize).min(POLLED_FDS_MAX);
            let entries = memory.read_array(Ptr::<pollfd>::new(first), count);
            entries.into_iter().flatten().filter_map(|entry| file(entry.fd)).collect()
        }
        Some(select | pselect6) => {
            let count = (first as usize).min(POLLED_FDS_MAX);
            let sets = [second, third].map(|set| memory.read_bytes(set, count.div_ceil(8)));
            let is_set =
                |fd: &usize| sets.iter().flatten().any(|set| set[fd / 8] >> (fd % 8) & 1 == 1);
            (0..count).filter(is_set).filter_map(|fd| file(fd as i32)).collect()
        }
        Some(epoll_wait | epoll_pwait | epoll_pwait2) => {
            match file(first as i32).as_ref().map(|file| &file.kind) {
                Some(FileKind::Epoll(epoll)) => epoll.watched_files(),
                _ => Vec::new(),
            }
        }
        _ => Vec::new(),
    }
}

/// Returns `None` for the files with which an event loop wakes itself.
fn describe_file(file: &OpenFile) -> Option<String> {
    match &file.kind {
        FileKind::Socket(socket) => Some(socket.describe()),
        FileKind::Regular(file) => Some(file.location.link_text().display().to_string()),
        FileKind::Pipe(_) => Some("pipe".to_string()),
        _ => None,
    }
}
