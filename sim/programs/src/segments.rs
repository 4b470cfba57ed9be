//! System V shared memory (`shmget`), which PostgreSQL uses to detect another server on its data
//! files. A segment is simulator memory that processes map. It lasts for one boot, as on a real
//! machine.
//!
//! Not supported: owners, permissions, semaphores and message queues.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::fd::AsRawFd;
use std::sync::{Mutex, Weak};

use rustix::fs::{MemfdFlags, memfd_create};

use crate::bell::lock;
use crate::call::{Call, Fields, calls};
use crate::errno::{Errno, INVALID, MISSING, Outcome};
use crate::maps::map;
use crate::process::Process;

calls! {
    SYS_shmget => shmget,
    SYS_shmat => shmat,
    SYS_shmdt => shmdt,
    SYS_shmctl => shmctl,
}

struct Segment {
    key: i32,
    len: u64,
    memory: File,
    /// Who has mapped it, and where.
    mapped: Vec<(Weak<Process>, u64)>,
    /// It has no key any more, and goes with the last who maps it.
    removed: bool,
}

/// The segments of a host.
#[derive(Default)]
pub struct Segments(Mutex<BTreeMap<i32, Segment>>);

async fn shmget(call: Call) -> Outcome {
    let key = call.int(0);
    let len = call.args[1];
    let flags = call.int(2);
    let mut segments = lock(&call.machine.segments.0);
    let there =
        segments.iter().find(|(_, s)| key != libc::IPC_PRIVATE && s.key == key && !s.removed);
    match there {
        Some(_) if flags & libc::IPC_CREAT != 0 && flags & libc::IPC_EXCL != 0 => {
            return Err(Errno(libc::EEXIST));
        }
        Some((_, segment)) if len > segment.len => return Err(INVALID),
        Some((id, _)) => return Ok(i64::from(*id)),
        None if key != libc::IPC_PRIVATE && flags & libc::IPC_CREAT == 0 => return Err(MISSING),
        None => {}
    }
    let memory: File =
        memfd_create("segment", MemfdFlags::CLOEXEC).map_err(std::io::Error::from)?.into();
    memory.set_len(len)?;
    let id = segments.last_key_value().map_or(0, |(id, _)| id + 1);
    segments.insert(id, Segment { key, len, memory, mapped: Vec::new(), removed: false });
    Ok(i64::from(id))
}

async fn shmat(call: Call) -> Outcome {
    let (path, len) = {
        let segments = lock(&call.machine.segments.0);
        let segment = segments.get(&call.int(0)).ok_or(INVALID)?;
        (format!("/proc/{}/fd/{}", std::process::id(), segment.memory.as_raw_fd()), segment.len)
    };
    let writes = if call.int(2) & libc::SHM_RDONLY == 0 { libc::PROT_WRITE } else { 0 };
    let fixed = if call.args[1] == 0 { 0 } else { libc::MAP_FIXED };
    let protection = (libc::PROT_READ | writes) as u64;
    let how = [call.args[1], len, protection, (libc::MAP_SHARED | fixed) as u64, 0];
    let at = map(&call, &path, libc::O_RDWR, how)?;
    if let Some(segment) = lock(&call.machine.segments.0).get_mut(&call.int(0)) {
        segment.mapped.push((std::sync::Arc::downgrade(call.process()), at as u64));
    }
    Ok(at)
}

async fn shmdt(call: Call) -> Outcome {
    let len = {
        let mut segments = lock(&call.machine.segments.0);
        let is_it = |(_, at): &(Weak<Process>, u64)| *at == call.args[0];
        let segment = segments
            .values_mut()
            .find(|segment| segment.mapped.iter().any(is_it))
            .ok_or(INVALID)?;
        segment.mapped.retain(|one| !is_it(one));
        segment.len
    };
    call.make(libc::SYS_munmap, [call.args[0], len, 0, 0, 0, 0])
}

async fn shmctl(call: Call) -> Outcome {
    let mut segments = lock(&call.machine.segments.0);
    let segment = segments.get_mut(&call.int(0)).ok_or(INVALID)?;
    segment
        .mapped
        .retain(|(process, _)| process.upgrade().is_some_and(|process| !process.has_ended()));
    match call.int(1) {
        libc::IPC_RMID if segment.mapped.is_empty() => drop(segments.remove(&call.int(0))),
        libc::IPC_RMID => segment.removed = true,
        libc::IPC_STAT => {
            // `struct shmid_ds`: permissions (48 bytes), length, three times, two processes, who has it
            // mapped.
            let head = Fields::default().int(segment.key as u32).to(48).long(segment.len).to(88);
            call.write(call.args[2], &head.long(segment.mapped.len() as u64).to(112).0)?;
        }
        _ => return Err(INVALID),
    }
    Ok(0)
}
