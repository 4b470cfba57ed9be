//! Synthetic files that describe the system and its processes: `/proc`, `/sys`, and the name
//! databases in `/etc`. They are generated on open and are identical on every machine that runs the
//! simulator.
//!
//! Not modelled: load, temperature and other values that change at run time.

use std::sync::Arc;

use crate::address;
use crate::bell::lock;
use crate::call::Call;
use crate::descriptor::{Descriptor, Object};
use crate::files::Text;
use crate::process::Process;
use crate::system::{MEMORY, USER};

/// What the folder of a process has to read.
const ABOUT: &[&str] = &[
    "cgroup",
    "cmdline",
    "comm",
    "environ",
    "maps",
    "mountinfo",
    "mounts",
    "oom_score_adj",
    "stat",
    "statm",
    "status",
];

/// Which process a path below `/proc` is about, and the rest of the path.
fn process<'a>(call: &Call, path: &'a str) -> Option<(Arc<Process>, &'a str)> {
    let path = path.strip_prefix("/proc/")?;
    let (who, rest) = path.split_once('/').unwrap_or((path, ""));
    if who == "self" || who == "thread-self" {
        return Some((call.process().clone(), rest));
    }
    let id: u32 = who.parse().ok()?;
    let processes = call.machine.processes();
    Some((processes.into_iter().find(|process| process.id == id)?, rest))
}

/// The descriptor that a path stands for: `/dev/fd/3`.
pub fn descriptor(call: &Call, path: &str) -> Option<i32> {
    match path {
        "/dev/stdin" => return Some(0),
        "/dev/stdout" => return Some(1),
        "/dev/stderr" => return Some(2),
        _ => {}
    }
    if let Some(number) = path.strip_prefix("/dev/fd/") {
        return number.parse().ok();
    }
    let (process, rest) = process(call, path)?;
    let own = process.id == call.process().id;
    rest.strip_prefix("fd/").filter(|_| own)?.parse().ok()
}

/// What a link of `/proc` leads to.
pub fn link(call: &Call, path: &str) -> Option<String> {
    if let Some(number) = descriptor(call, path) {
        return Some(name(&*call.process().table().get(number).ok()?, number));
    }
    let (process, rest) = process(call, path)?;
    match rest {
        "exe" => {
            let program = lock(&process.program).clone();
            Some(std::fs::canonicalize(&program).map_or(program, |real| real.display().to_string()))
        }
        "cwd" => Some(lock(&process.folder).path()),
        "root" => Some("/".into()),
        "" if path == "/proc/self" => Some(format!("/proc/{}", process.id)),
        _ => None,
    }
}

/// What a descriptor is called.
fn name(open: &Descriptor, number: i32) -> String {
    match &open.object {
        Object::File(file) if file.node.links() == 0 => format!("{} (deleted)", file.node.place()),
        Object::File(file) => file.node.place(),
        Object::Folder(listing) => listing.path(),
        Object::Text(Text::Real(_, path)) => path.clone(),
        Object::Null => "/dev/null".into(),
        Object::Socket(_) => format!("socket:[{number}]"),
        Object::Reader(_) | Object::Writer(_) | Object::Output(_) => format!("pipe:[{number}]"),
        _ => format!("anon_inode:[{number}]"),
    }
}

/// The entries of a folder of the system's; `true`: a folder too.
pub fn folder(call: &Call, path: &str) -> Option<Vec<(String, bool)>> {
    let numbers = |process: &Process| {
        process.table().numbers().iter().map(|n| (n.to_string(), false)).collect::<Vec<_>>()
    };
    match path {
        "/dev/fd" => return Some(numbers(call.process())),
        "/proc" => {
            let alive = call.machine.processes().into_iter().filter(|process| !process.has_ended());
            let processes = alive.map(|process| (process.id.to_string(), true));
            return Some(processes.chain([("self".into(), true)]).collect());
        }
        _ => {}
    }
    let (process, rest) = process(call, path)?;
    match rest {
        "fd" => Some(numbers(&process)),
        "task" => {
            let threads = call.machine.turns.threads().into_iter();
            let own = threads.filter(|thread| thread.process.id == process.id);
            Some(own.map(|thread| (thread.id.to_string(), true)).collect())
        }
        "" => {
            let files = ABOUT.iter().map(|name| (name.to_string(), false));
            Some(files.chain([("fd".into(), true), ("task".into(), true)]).collect())
        }
        _ => None,
    }
}

/// The content of a file that the host makes itself.
pub fn text(call: &Call, path: &str) -> Option<Vec<u8>> {
    let machine = &call.machine;
    let cores = machine.program.cores;
    if let Some((process, rest)) = process(call, path) {
        return about(&process, rest);
    }
    Some(match path {
        "/etc/mtab" => b"disk / ext4 rw 0 0\n".to_vec(),
        "/etc/hosts" => address::hosts(machine.host.name(), &machine.program.members).into_bytes(),
        "/etc/hostname" => format!("{}\n", machine.host.name()).into_bytes(),
        "/etc/resolv.conf" => Vec::new(),
        "/etc/nsswitch.conf" => {
            b"passwd: files\ngroup: files\nhosts: files\nservices: files\n".to_vec()
        }
        "/etc/passwd" => {
            format!("root:x:0:0:root:/root:/bin/sh\nuser:x:{USER}:{USER}:user:/data:/bin/sh\n")
                .into_bytes()
        }
        "/etc/group" => format!("root:x:0:\nuser:x:{USER}:\n").into_bytes(),
        "/etc/machine-id" => b"00000000000000000000000000000001\n".to_vec(),
        "/proc/cpuinfo" => {
            (0..cores).map(|n| format!("processor\t: {n}\n\n")).collect::<String>().into_bytes()
        }
        "/proc/stat" => {
            // Times of ten kinds, of which nobody knows. Source: proc(5).
            let none = " 0".repeat(10);
            let each = (0..cores).map(|n| format!("cpu{n}{none}\n")).collect::<String>();
            let clock = machine.host.clock();
            let began = clock.wall().0.saturating_sub(clock.now().0) / 1_000_000_000;
            let counts =
                format!("processes {}\nprocs_running 1\nprocs_blocked 0\n", call.process().id);
            let head = format!("cpu {none}\n{each}intr 0\nctxt 0\nbtime {began}\n");
            (head + &counts + "softirq 0\n").into_bytes()
        }
        "/proc/sys/kernel/random/uuid" => uuid(&call.process().random(16)).into_bytes(),
        "/proc/loadavg" => b"0.00 0.00 0.00 1/10 100\n".to_vec(),
        "/proc/uptime" => b"1000.00 1000.00\n".to_vec(),
        "/proc/version" => b"Linux version 6.1.0\n".to_vec(),
        "/proc/meminfo" => {
            let all = MEMORY >> 10;
            let free = MEMORY >> 11;
            format!("MemTotal: {all} kB\nMemFree: {free} kB\nMemAvailable: {free} kB\n")
                .into_bytes()
        }
        "/proc/sys/net/core/somaxconn" => b"4096\n".to_vec(),
        "/proc/sys/vm/overcommit_memory" => b"1\n".to_vec(),
        "/proc/sys/vm/max_map_count" => b"262144\n".to_vec(),
        "/proc/sys/kernel/osrelease" => b"6.1.0\n".to_vec(),
        "/proc/sys/kernel/pid_max" => b"4194304\n".to_vec(),
        "/proc/sys/fs/file-max" => b"1048576\n".to_vec(),
        "/sys/kernel/mm/transparent_hugepage/enabled" => b"always madvise [never]\n".to_vec(),
        "/sys/devices/system/cpu/online" | "/sys/devices/system/cpu/possible" => {
            format!("0-{}\n", cores.saturating_sub(1)).into_bytes()
        }
        _ => return None,
    })
}

/// A random number of 16 bytes as people write it. Source: RFC 9562, version 4.
fn uuid(bytes: &[u8]) -> String {
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{}-{}-4{}-a{}-{}\n", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..])
}

/// What `/proc` says of a process.
fn about(process: &Process, name: &str) -> Option<Vec<u8>> {
    let program = lock(&process.program).clone();
    let short = program.rsplit('/').next().unwrap_or_default().chars().take(15).collect::<String>();
    Some(match name {
        // Where a thread's stack ends stands nowhere else. Nothing moves these addresses from run to run.
        "maps" => {
            let maps = std::fs::read_to_string(format!("/proc/{}/maps", process.real)).ok()?;
            // Files of the simulator's memory have other numbers each time.
            let own = |line: &&str| !line.contains("/memfd:");
            maps.lines().filter(own).flat_map(|line| [line, "\n"]).collect::<String>().into_bytes()
        }
        "cmdline" => lock(&process.args).iter().flat_map(|arg| arg.bytes().chain([0])).collect(),
        "comm" => format!("{short}\n").into_bytes(),
        "cgroup" => b"0::/\n".to_vec(),
        "mounts" => b"disk / ext4 rw 0 0\n".to_vec(),
        "mountinfo" => b"1 1 8:1 / / rw - ext4 disk rw\n".to_vec(),
        "environ" => Vec::new(),
        "oom_score_adj" => b"0\n".to_vec(),
        "statm" => b"10000 5000 1000 100 0 4000 0\n".to_vec(),
        "stat" => {
            // Its parent, group and session; no terminal; faults and times of which nobody knows; priority,
            // niceness, threads, when it began; memory and its limit; and what follows. Source: proc(5).
            let id = process.id;
            let parent = process.parent_id();
            let none = "0 ".repeat(9);
            let began = format!("20 0 1 0 100 40960000 5000 {}{}", u64::MAX, " 0".repeat(27));
            format!("{id} ({short}) S {parent} {id} {id} 0 -1 {none}{began}\n").into_bytes()
        }
        "status" => {
            let id = process.id;
            let parent = process.parent_id();
            let numbers = format!("Tgid:\t{id}\nPid:\t{id}\nPPid:\t{parent}\n");
            let user = format!("Uid:{0}\nGid:{0}\n", format!("\t{USER}").repeat(4));
            let head = format!("Name:\t{short}\nState:\tS (sleeping)\n{numbers}{user}");
            (head + "Threads:\t1\nVmRSS:\t20000 kB\n").into_bytes()
        }
        _ => return None,
    })
}
