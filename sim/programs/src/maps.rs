//! Memory-mapped files (`mmap`). The real kernel maps files of the real machine: the tracee opens,
//! maps and closes the file. Such mappings are read-only or private.
//!
//! A file on the simulated disk is mapped through an in-memory shadow copy. Write syscalls update
//! both. Writes through a shared mapping reach the disk every 100 ms, and when the program calls
//! `fsync` or `msync`, reads the file with a syscall, or exits. After a crash, newer writes carry
//! over to the next boot, as in a page cache.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::File;
use rustix::fs::{MemfdFlags, memfd_create};

use crate::bell::lock;
use crate::call::{Call, calls};
use crate::descriptor::Object;
use crate::disk::{CLASS, Node, Remains, chunks};
use crate::errno::{Errno, Outcome};
use crate::files::{Open, Text};
use crate::machine::Machine;
use crate::process::Process;

calls! {
    SYS_mmap => mmap,
    SYS_msync => msync,
}

/// How often writes through mappings are looked for.
const EVERY: Duration = Duration::from_millis(100);
/// With so many twins, and each time that they have doubled, it is asked at once which are still mapped: each
/// is an open file of the simulator.
const MANY: usize = 64;
/// What a twin is called in the list of a process's memory.
const NAME: &str = "wavetank-twin";
/// The unit in which they are found.
const PAGE: usize = 4096;

/// A part of a file that a process has in common with others.
#[derive(Clone, Copy, Debug)]
pub struct Mapped {
    at: u64,
    len: u64,
    file: u64,
    from: u64,
}

/// By what processes that map the same file know a word of it: the file and the place in it.
pub fn common(process: &Process, at: u64) -> Option<(u32, u64)> {
    let shares = lock(&process.shares);
    // The last mapping at an address is the one that is there, if any still is.
    let share = shares.iter().rev().find(|share| (share.at..share.at + share.len).contains(&at))?;
    let there = twins_of(process).into_iter().any(|(part, _)| part.contains(&at));
    there.then_some((1 << 31 | share.file as u32, share.from + at - share.at))
}

/// Where a process has twins in its memory, and their numbers on the machine.
fn twins_of(process: &Process) -> Vec<(Range<u64>, u64)> {
    let maps = std::fs::read_to_string(format!("/proc/{}/maps", process.real)).unwrap_or_default();
    let twin = |line: &str| {
        // Addresses, rights, offset, device, number of the file, name.
        let mut fields = line.split_whitespace();
        let (from, to) = fields.next()?.split_once('-')?;
        let [from, to] = [from, to].map(|address| u64::from_str_radix(address, 16).ok());
        Some((from?..to?, fields.nth(3)?.parse().ok()?))
    };
    maps.lines().filter(|line| line.contains(NAME)).filter_map(twin).collect()
}

/// A file's twin in memory.
struct Twin {
    memory: std::fs::File,
    file: File,
    node: Arc<Node>,
    /// What the disk has; `None` if nobody writes through a mapping.
    known: Mutex<Option<Vec<u8>>>,
}

/// The twins of a host's files, by the files' numbers.
#[derive(Default)]
pub struct Twins {
    twins: Mutex<BTreeMap<u64, Arc<Twin>>>,
    watched: AtomicBool,
}

impl Twins {
    fn find(&self, file: u64) -> Option<Arc<Twin>> {
        lock(&self.twins).get(&file).cloned()
    }

    /// A file was written by a call, or cut.
    pub fn wrote(&self, file: u64, at: u64, data: &[u8]) {
        if let Some(twin) = self.find(file) {
            let _ = twin.memory.write_all_at(data, at);
            let end = at as usize + data.len();
            if let Some(known) = &mut *lock(&twin.known) {
                if known.len() < end {
                    known.resize(end, 0);
                }
                known[at as usize..end].copy_from_slice(data);
            }
        }
    }

    /// A file has another length.
    pub fn cut(&self, file: u64, len: u64) {
        if let Some(twin) = self.find(file) {
            let _ = twin.memory.set_len(len);
            if let Some(known) = &mut *lock(&twin.known) {
                known.resize(len as usize, 0);
            }
        }
    }

    /// Brings to the disk what was written through mappings of one file.
    pub async fn collect(&self, file: u64) -> Outcome<()> {
        let Some(twin) = self.find(file) else { return Ok(()) };
        let changed = twin.changed();
        if !changed.is_empty() {
            let extents = changed.into_iter().map(|(at, data)| (at, chunks(&data))).collect();
            twin.file.write_at(CLASS, extents).await?;
        }
        Ok(())
    }

    /// What is not on the disk yet.
    pub fn remains(&self) -> Remains {
        let mut remains = Remains::default();
        lock(&self.twins).values().for_each(|twin| remains.add(&twin.node, twin.changed()));
        remains
    }

    /// Brings all of it there.
    pub async fn collect_all(&self) -> Outcome<()> {
        let files: Vec<u64> = lock(&self.twins).keys().copied().collect();
        for file in files {
            self.collect(file).await?;
        }
        Ok(())
    }
}

impl Twin {
    /// Pages that differ from what the disk has, which it is taken to have from now on.
    fn changed(&self) -> Vec<(u64, Vec<u8>)> {
        let mut known = lock(&self.known);
        let Some(known) = &mut *known else { return Vec::new() };
        let mut page = vec![0; PAGE];
        let mut changed: Vec<(u64, Vec<u8>)> = Vec::new();
        for at in (0..known.len()).step_by(PAGE) {
            let len = PAGE.min(known.len() - at);
            if self.memory.read_exact_at(&mut page[..len], at as u64).is_err()
                || known[at..at + len] == page[..len]
            {
                continue;
            }
            known[at..at + len].copy_from_slice(&page[..len]);
            match changed.last_mut() {
                Some((from, data)) if *from as usize + data.len() == at => {
                    data.extend_from_slice(&page[..len])
                }
                _ => changed.push((at as u64, page[..len].to_vec())),
            }
        }
        changed
    }
}

async fn mmap(call: Call) -> Outcome {
    let open = call.open(4)?;
    if call.int(3) & libc::MAP_SYNC != 0 {
        // Memory that keeps its content without power; no disk here is that.
        return Err(Errno(libc::EOPNOTSUPP));
    }
    let shared = call.int(3) & libc::MAP_TYPE != libc::MAP_PRIVATE;
    // Whoever may write the file may allow itself to write the memory later.
    let writes = shared && open.flags() & libc::O_ACCMODE == libc::O_RDWR;
    let asked = [call.args[0], call.args[1], call.args[2], call.args[3], call.args[5]];
    match &open.object {
        Object::Text(Text::Real(..)) if writes => Err(Errno(libc::EACCES)),
        Object::Text(Text::Real(_, path)) => map(&call, path, libc::O_RDONLY, asked),
        Object::File(file) => {
            let twin = twin(&call, file, writes).await?;
            let path = format!("/proc/{}/fd/{}", std::process::id(), twin.memory.as_raw_fd());
            let at = map(&call, &path, libc::O_RDWR, asked)?;
            if shared {
                let file = file.node.number;
                let [_, len, .., from] = call.args;
                lock(&call.process().shares).push(Mapped { at: at as u64, len, file, from });
            }
            Ok(at)
        }
        Object::Zero => {
            let [at, len, protection, flags, ..] = call.args;
            let flags = flags | libc::MAP_ANONYMOUS as u64;
            call.make(libc::SYS_mmap, [at, len, protection, flags, u64::MAX, 0])
        }
        _ => Err(Errno(libc::ENODEV)),
    }
}

/// Has the thread map a file of the real machine: place, length, protection, flags and offset as in `mmap`.
pub fn map(call: &Call, path: &str, flags: i32, how: [u64; 5]) -> Outcome {
    let at = call.lend(path)?;
    let flags = (flags | libc::O_CLOEXEC) as u64;
    let real = call.make(libc::SYS_openat, [libc::AT_FDCWD as u64, at, flags, 0, 0, 0])?;
    let [place, len, protection, flags, offset] = how;
    let mapped = call.make(libc::SYS_mmap, [place, len, protection, flags, real as u64, offset]);
    call.make(libc::SYS_close, [real as u64, 0, 0, 0, 0, 0])?;
    mapped
}

/// The twin of a file, made if there is none yet.
async fn twin(call: &Call, file: &Open, writes: bool) -> Outcome<Arc<Twin>> {
    let twins = &call.machine.twins;
    let number = file.node.number;
    let twin = match twins.find(number) {
        Some(twin) => twin,
        None => {
            let content = file.file.read_at(0, file.file.len().await?).await?;
            let mut memory: std::fs::File =
                memfd_create(NAME, MemfdFlags::CLOEXEC).map_err(std::io::Error::from)?.into();
            for part in content.parts() {
                memory.write_all(part)?;
            }
            let twin = Arc::new(Twin {
                memory,
                file: file.file.clone(),
                node: file.node.clone(),
                known: Mutex::default(),
            });
            let many = {
                let mut twins = lock(&twins.twins);
                twins.insert(number, twin.clone());
                twins.len() >= MANY && twins.len().is_power_of_two()
            };
            watch(call);
            if many {
                call.machine.twins.collect_all().await?;
                forget(&call.machine);
            }
            twin
        }
    };
    if writes && lock(&twin.known).is_none() {
        let len = twin.memory.metadata()?.len() as usize;
        let mut known = vec![0; len];
        twin.memory.read_exact_at(&mut known, 0)?;
        *lock(&twin.known) = Some(known);
    }
    Ok(twin)
}

/// Looks for writes through mappings for as long as there are any.
fn watch(call: &Call) {
    if call.machine.twins.watched.swap(true, Relaxed) {
        return;
    }
    let machine = Arc::downgrade(&call.machine);
    let clock = call.machine.host.clock();
    call.machine.host.thread("main").spawn("mappings", async move {
        let mut seen = 0;
        loop {
            clock.sleep(EVERY).await;
            let Some(machine) = machine.upgrade() else { return };
            // While nobody makes a call nobody runs.
            if std::mem::replace(&mut seen, machine.calls()) == machine.calls() {
                continue;
            }
            let collected = machine.twins.collect_all().await;
            forget(&machine);
            let rest = !lock(&machine.twins.twins).is_empty();
            if !rest || machine.turns.threads().is_empty() || collected.is_err() {
                machine.twins.watched.store(false, Relaxed);
                return;
            }
        }
    });
}

/// Lets twins go that nobody maps any more. Programs undo mappings without telling us, but the kernel knows.
fn forget(machine: &Machine) {
    let processes = machine.processes();
    let alive = processes.iter().filter(|process| !process.has_ended());
    let mapped: BTreeSet<u64> =
        alive.flat_map(|process| twins_of(process)).map(|(_, number)| number).collect();
    let mut twins = lock(&machine.twins.twins);
    let has = |twin: &Twin| twin.memory.metadata().is_ok_and(|data| mapped.contains(&data.ino()));
    // Whoever holds one is about to map it.
    twins.retain(|_, twin| Arc::strong_count(twin) > 1 || has(twin));
    for process in processes {
        lock(&process.shares).retain(|share| twins.contains_key(&share.file));
    }
}

/// Makes durable what lies in a part of memory.
async fn msync(call: Call) -> Outcome {
    let [from, len, ..] = call.args;
    let files: BTreeSet<u64> = {
        let shares = lock(&call.process().shares);
        let meets = |share: &&Mapped| share.at < from + len && from < share.at + share.len;
        shares.iter().filter(meets).map(|share| share.file).collect()
    };
    for file in files {
        call.machine.twins.collect(file).await?;
        let twin = call.machine.twins.find(file);
        let written = twin.filter(|twin| lock(&twin.known).is_some());
        if let Some(twin) = written.filter(|_| call.int(2) & libc::MS_SYNC != 0) {
            call.machine.disk.sync(&twin.file, &twin.node, false).await?;
        }
    }
    Ok(0)
}
