//! Generated files: `/proc`, `/sys`, `/dev` and what `/etc` says about the machine itself. They are
//! the same on every machine that runs the simulator. Source: proc(5).
//!
//! Not modelled: load, memory use and other statistics.

use std::rc::Rc;
use std::sync::atomic::Ordering;

use super::path::Entry;
use super::real::is_at_or_below;
use super::{Device, ReadOnlyFile, indexes};
use crate::abi::{Domain, Fd, SocketType, USER_ID};
use crate::context::Context;
use crate::fd::{FileKind, OpenFile};
use crate::launch::VolumeSource;
use crate::launch::search_path::USER_COMMANDS;
use crate::machine::{KERNEL_RELEASE, MEMORY_BYTES};
use crate::net::hosts::hosts_file;
use crate::net::{dns, tables};
use crate::process::credentials::{Credentials, Ids, LAST_CAPABILITY};
use crate::process::{NAME_BYTES_MAX, Process};
use crate::tracer::maps;
use crate::variation::PID_MAX;

const MOUNTS: &str =
    "disk / ext4 rw,noatime 0 0\ntmpfs /dev/shm tmpfs rw 0 0\ntmpfs /run tmpfs rw 0 0\n";

/// The files in `/etc` that a container runtime provides. The others come from the image.
const RUNTIME_FILES: [&str; 4] = ["hostname", "hosts", "mtab", "resolv.conf"];

/// The real machine's own settings, which a simulated host lacks.
const ABSENT_FILES: [&str; 8] = [
    "/etc/default/locale",
    "/etc/gai.conf",
    "/etc/hostid",
    "/etc/ld.so.preload",
    "/etc/locale.alias",
    "/etc/locale.conf",
    "/etc/mailname",
    "/usr/share/locale/locale.alias",
];

type SystemFile = (&'static str, fn(&Context) -> String);
type ProcessFile = (&'static str, fn(&Context, &Process) -> Vec<u8>);

const SYSTEM_FILES: &[SystemFile] = &[
    ("/etc/group", |_| format!("root:x:0:\nuser:x:{USER_ID}:\n")),
    ("/etc/host.conf", |_| "multi on\n".into()),
    ("/etc/hostname", |ctx| format!("{}\n", ctx.machine.hostname)),
    ("/etc/hosts", |ctx| hosts_file(&ctx.machine)),
    ("/etc/machine-id", |ctx| hex(&identity(ctx, ctx.machine.installation.machine_id)) + "\n"),
    ("/etc/mtab", mounts),
    ("/etc/nsswitch.conf", |_| {
        "passwd: files\ngroup: files\nhosts: files dns\nservices: files\n".into()
    }),
    ("/etc/passwd", |_| {
        format!("root:x:0:0:root:/root:/bin/sh\nuser:x:{USER_ID}:{USER_ID}:user:/data:/bin/sh\n")
    }),
    ("/etc/resolv.conf", |_| format!("nameserver {}\n", dns::SERVER.ip())),
    ("/etc/timezone", |_| "Etc/UTC\n".into()),
    ("/proc/cpuinfo", |ctx| for_each_cpu(ctx, |cpu| format!("processor\t: {cpu}\n\n"))),
    ("/proc/loadavg", |_| "0.00 0.00 0.00 1/10 100\n".into()),
    ("/proc/meminfo", |_| {
        let total = MEMORY_BYTES >> 10;
        let free = total / 2;
        format!("MemTotal: {total} kB\nMemFree: {free} kB\nMemAvailable: {free} kB\n")
    }),
    ("/proc/mounts", mounts),
    ("/proc/net/tcp", |ctx| {
        tables::inet(&ctx.machine.network, Domain::AF_INET, SocketType::SOCK_STREAM)
    }),
    ("/proc/net/tcp6", |ctx| {
        tables::inet(&ctx.machine.network, Domain::AF_INET6, SocketType::SOCK_STREAM)
    }),
    ("/proc/net/udp", |ctx| {
        tables::inet(&ctx.machine.network, Domain::AF_INET, SocketType::SOCK_DGRAM)
    }),
    ("/proc/net/udp6", |ctx| {
        tables::inet(&ctx.machine.network, Domain::AF_INET6, SocketType::SOCK_DGRAM)
    }),
    ("/proc/net/unix", |ctx| tables::unix(&ctx.machine.network)),
    ("/proc/stat", system_stat),
    ("/proc/sys/fs/aio-max-nr", |_| format!("{}\n", crate::aio::EVENTS_MAX)),
    ("/proc/sys/fs/aio-nr", |ctx| format!("{}\n", crate::aio::reserved_events(&ctx.machine))),
    ("/proc/sys/fs/file-max", |_| "1048576\n".into()),
    ("/proc/sys/kernel/cap_last_cap", |_| format!("{LAST_CAPABILITY}\n")),
    ("/proc/sys/kernel/hostname", |ctx| format!("{}\n", ctx.machine.hostname)),
    ("/proc/sys/kernel/osrelease", |_| format!("{KERNEL_RELEASE}\n")),
    ("/proc/sys/kernel/pid_max", |_| format!("{PID_MAX}\n")),
    ("/proc/sys/kernel/random/boot_id", |ctx| {
        uuid(&identity(ctx, ctx.machine.power_cycle().boot_id))
    }),
    ("/proc/sys/kernel/random/uuid", |ctx| uuid(&ctx.process().random_bytes(16))),
    ("/proc/sys/net/core/somaxconn", |_| format!("{}\n", crate::net::BACKLOG_MAX)),
    ("/proc/sys/vm/max_map_count", |_| "262144\n".into()),
    ("/proc/sys/vm/overcommit_memory", |_| "1\n".into()),
    ("/proc/uptime", |ctx| format!("{0:.2} {0:.2}\n", ctx.machine.clocks.uptime().as_secs_f64())),
    ("/proc/version", |_| format!("Linux version {KERNEL_RELEASE}\n")),
    ("/sys/devices/system/cpu/online", cpu_range),
    ("/sys/devices/system/cpu/possible", cpu_range),
    ("/sys/kernel/mm/transparent_hugepage/enabled", |_| "always madvise [never]\n".into()),
];

const PROCESS_FILES: &[ProcessFile] = &[
    ("cgroup", |_, _| b"0::/\n".into()),
    ("cmdline", |_, process| nul_terminated(&process.image().args)),
    ("comm", |_, process| format!("{}\n", command_name(process)).into()),
    ("environ", |_, process| nul_terminated(&process.image().env)),
    ("maps", process_maps),
    ("mountinfo", |_, _| b"1 1 8:1 / / rw - ext4 disk rw\n".into()),
    ("mounts", |ctx, _| mounts(ctx).into()),
    ("oom_score_adj", |_, _| b"0\n".into()),
    ("stat", process_stat),
    ("statm", |_, _| b"10000 5000 1000 100 0 4000 0\n".into()),
    ("status", process_status),
];

/// Looks up a resolved path. Returns `None` if it is not a generated file.
pub fn lookup(ctx: &Context, path: &str) -> Option<Entry> {
    let link = |target: String| Some(Entry::GeneratedLink(target.into()));
    let pid = ctx.process().pid;
    let has_image = ctx.machine.vfs.container.is_some();
    match path {
        "/dev/null" => Some(Entry::Device(Device::Null)),
        "/dev/zero" => Some(Entry::Device(Device::Zero)),
        "/dev/full" => Some(Entry::Device(Device::Full)),
        "/dev/random" | "/dev/urandom" => Some(Entry::Device(Device::Random)),
        "/wavetank/control" => ctx.machine.control.as_ref().map(|_| Entry::Device(Device::Control)),
        "/dev/fd" => link("/proc/self/fd".into()),
        "/dev/stdin" => link("/proc/self/fd/0".into()),
        "/dev/stdout" => link("/proc/self/fd/1".into()),
        "/dev/stderr" => link("/proc/self/fd/2".into()),
        // Under `--init`, programs log to the descriptors of pid 1, which the first process shares.
        "/proc/1"
            if let Some(first @ 2..) =
                ctx.machine.vfs.container.as_ref().map(|it| it.first_pid) =>
        {
            link(first.to_string())
        }
        "/proc/self" => link(pid.to_string()),
        "/proc/thread-self" => link(format!("{pid}/task/{}", ctx.thread.tid)),
        _ if has_image
            && path.strip_prefix("/etc/").is_some_and(|name| !RUNTIME_FILES.contains(&name)) =>
        {
            None
        }
        "/etc/localtime" => link("/usr/share/zoneinfo/Etc/UTC".into()),
        _ if !has_image && ABSENT_FILES.contains(&path) => Some(Entry::Missing),
        "/wavetank" | USER_COMMANDS if !has_image => Some(Entry::GeneratedDirectory(Vec::new())),
        _ => system_file(path)
            .or_else(|| system_directory(ctx, path))
            .or_else(|| process_entry(ctx, path)),
    }
}

/// The generated entries of a directory of an image.
pub fn names_in_image(directory: &str) -> &'static [&'static str] {
    match directory {
        "/" => &["proc", "sys"],
        "/dev" => &["fd", "full", "null", "random", "stderr", "stdin", "stdout", "urandom", "zero"],
        "/etc" => &RUNTIME_FILES,
        _ => &[],
    }
}

fn mounts(ctx: &Context) -> String {
    let Some(container) = &ctx.machine.vfs.container else { return MOUNTS.into() };
    container.volumes.iter().fold("disk / ext4 rw,noatime 0 0\n".into(), |text, volume| {
        let (device, kind) = if volume.source == VolumeSource::Tmpfs {
            ("tmpfs", "tmpfs")
        } else {
            ("disk", "ext4")
        };
        let target = volume.target.to_string_lossy().replace(' ', "\\040");
        format!(
            "{text}{device} {target} {kind} {} 0 0\n",
            if volume.is_read_only { "ro" } else { "rw" }
        )
    })
}

fn system_file(path: &str) -> Option<Entry> {
    let (_, generate) = SYSTEM_FILES.iter().find(|(name, _)| *name == path)?;
    Some(Entry::Generated(Rc::new(move |ctx| generate(ctx).into_bytes())))
}

fn system_directory(ctx: &Context, path: &str) -> Option<Entry> {
    if !is_at_or_below(path, "/proc") && !is_at_or_below(path, "/sys") {
        return None;
    }
    let below =
        SYSTEM_FILES.iter().filter_map(|(name, _)| name.strip_prefix(path)?.strip_prefix('/'));
    let mut names: Vec<String> =
        below.filter_map(|rest| rest.split('/').next()).map(String::from).collect();
    if path == "/proc" {
        names.extend(ctx.machine.processes().iter().map(|process| process.pid.to_string()));
        names.push("self".into());
    }
    (!names.is_empty()).then_some(Entry::GeneratedDirectory(names))
}

/// Looks up `/proc/PID/...`. A thread's directory has the same content as its process's.
fn process_entry(ctx: &Context, path: &str) -> Option<Entry> {
    let components: Vec<&str> = path.strip_prefix("/proc/")?.split('/').collect();
    let process = ctx.machine.process(components[0].parse().ok()?)?;
    let rest = match &components[1..] {
        ["task", tid, "comm"] => {
            let name = process.threads.borrow().get(&tid.parse().ok()?)?.name.borrow().clone();
            return Some(Entry::Generated(Rc::new(move |_| format!("{name}\n").into())));
        }
        ["task", tid, rest @ ..] if process.threads.borrow().contains_key(&tid.parse().ok()?) => {
            rest
        }
        rest => rest,
    };
    let directory = |names: Vec<String>| Some(Entry::GeneratedDirectory(names));
    match rest {
        [] => {
            let files = PROCESS_FILES.iter().map(|(name, _)| *name);
            directory(
                files
                    .chain(["cwd", "exe", "fd", "net", "root", "task"])
                    .map(String::from)
                    .collect(),
            )
        }
        ["task"] => directory(process.threads.borrow().keys().map(u32::to_string).collect()),
        ["fd"] => directory(process.files().fds().iter().map(|fd| fd.0.to_string()).collect()),
        ["fd", fd] => {
            let fd = Fd(fd.parse().ok()?);
            Some(descriptor_link(process.files().get(fd).ok()?, fd))
        }
        ["cwd"] => Some(Entry::GeneratedLink(process.working_directory.borrow().link_text())),
        ["exe"] => Some(Entry::GeneratedLink(process.image().executable.clone().into())),
        ["net"] => Some(Entry::GeneratedLink("/proc/net".into())),
        ["root"] => Some(Entry::GeneratedLink("/".into())),
        [name] => {
            let (_, generate) = PROCESS_FILES.iter().find(|(other, _)| other == name)?;
            Some(Entry::Generated(Rc::new(move |ctx| generate(ctx, &process))))
        }
        _ => None,
    }
}

fn descriptor_link(file: Rc<OpenFile>, Fd(fd): Fd) -> Entry {
    let text = match &file.kind {
        _ if let Some(location) = file.location() => location.link_text(),
        FileKind::ReadOnly(ReadOnlyFile::Real(_, real)) => real.path.clone().into(),
        FileKind::Device(device) => device.path().into(),
        FileKind::Socket(socket) => format!("socket:[{}]", socket.inode_number()).into(),
        FileKind::Pipe(_) | FileKind::Output(_) => format!("pipe:[{fd}]").into(),
        _ => format!("anon_inode:[{fd}]").into(),
    };
    Entry::DescriptorLink(file, text)
}

fn for_each_cpu(ctx: &Context, line: impl Fn(u64) -> String) -> String {
    (0..ctx.machine.program.cores).map(line).collect()
}

fn cpu_range(ctx: &Context) -> String {
    format!("0-{}\n", ctx.machine.program.cores.saturating_sub(1))
}

fn system_stat(ctx: &Context) -> String {
    let times = " 0".repeat(10);
    let cpus = for_each_cpu(ctx, |cpu| format!("cpu{cpu}{times}\n"));
    let clocks = &ctx.machine.clocks;
    let boot_time = clocks.realtime().saturating_sub(clocks.uptime()).as_secs();
    format!(
        "cpu {times}\n{cpus}intr 0\nctxt 0\nbtime {boot_time}\nprocesses {}\nprocs_running 1\n\
         procs_blocked 0\nsoftirq 0\n",
        ctx.process().pid
    )
}

/// Records that the program learns `id`, and returns it.
fn identity(ctx: &Context, id: [u8; 16]) -> [u8; 16] {
    ctx.machine.has_read_identity.store(true, Ordering::Relaxed);
    id
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Source: RFC 9562, version 4.
fn uuid(random_bytes: &[u8]) -> String {
    let hex = hex(random_bytes);
    format!("{}-{}-4{}-a{}-{}\n", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..])
}

fn nul_terminated(strings: &[Vec<u8>]) -> Vec<u8> {
    strings.iter().flat_map(|string| string.iter().copied().chain([0])).collect()
}

fn command_name(process: &Process) -> String {
    process.image().name().chars().take(NAME_BYTES_MAX).collect()
}

/// The real mappings, with the paths and inode numbers that programs see.
fn process_maps(ctx: &Context, process: &Process) -> Vec<u8> {
    let line = |mapping: maps::Mapping| {
        let maps::Mapping { range, permissions, offset, .. } = &mapping;
        let name = ctx.machine.vfs.real.project.to_simulated(&process.name_of_mapping(&mapping));
        let name = indexes::path_of_mapping(&name);
        let is_file = mapping.is_file() || indexes::is_index(name);
        let (device, inode) = if is_file { (3, super::real::inode_number(name)) } else { (0, 0) };
        let start = format!(
            "{:08x}-{:08x} {permissions} {offset:08x} 00:{device:02x} {inode} ",
            range.start, range.end
        );
        if name.is_empty() { start + "\n" } else { format!("{start:<73}{name}\n") }
    };
    let mut mappings = maps::read(process.host_pid);
    // glibc reads the list to find the main thread's stack, so even its length must not depend on the
    // real kernel. That may or may not join the parts of a file, depending on the file system.
    mappings.retain(|it| it.name != "[vsyscall]");
    mappings.dedup_by(|next, last| {
        // The data of the vDSO counts as a part of the simulator's pages, which make up for its size.
        let is_joined = next.continues(last)
            || next.name.starts_with("[vvar") && next.range.start == last.range.end;
        if is_joined {
            last.range.end = next.range.end;
        }
        is_joined
    });
    mappings.into_iter().map(line).collect::<String>().into_bytes()
}

fn process_state(ctx: &Context, process: &Process) -> &'static str {
    if process.has_exited() {
        "Z (zombie)"
    } else if process.is_stopped.get() {
        "T (stopped)"
    } else if process
        .threads()
        .first()
        .is_some_and(|main| main.tid == ctx.thread.tid || main.syscall_in_progress.get().is_none())
    {
        "R (running)"
    } else {
        "S (sleeping)"
    }
}

fn process_stat(ctx: &Context, process: &Process) -> Vec<u8> {
    let identity = format!(
        "{} ({}) {}",
        process.pid,
        command_name(process),
        &process_state(ctx, process)[..1]
    );
    let relatives =
        format!("{} {} {}", process.parent_pid(), process.group.get(), process.session.get());
    let user_ticks = process.cpu_time.get().as_millis() / 10;
    let start_ticks = process.start_time.as_millis() / 10;
    let threads = process.threads.borrow().len();
    // The terminal, flags and page faults; times; priorities, threads and start time; memory.
    let statistics = format!(
        "0 -1 0 0 0 0 0 {user_ticks} 0 0 0 20 0 {threads} 0 {start_ticks} 40960000 5000 {}",
        u64::MAX
    );
    format!("{identity} {relatives} {statistics}{}\n", " 0".repeat(27)).into_bytes()
}

fn process_status(ctx: &Context, process: &Process) -> Vec<u8> {
    let credentials = process.credentials.borrow();
    let Credentials { inheritable, permitted, effective, bounding, ambient, .. } = *credentials;
    let [uids, gids] =
        [credentials.user, credentials.group].map(|Ids { real, effective, saved, file_system }| {
            format!("\t{real}\t{effective}\t{saved}\t{file_system}")
        });
    let groups: String =
        credentials.supplementary_groups.iter().map(|gid| format!("{gid} ")).collect();
    format!(
        "Name:\t{}\nState:\t{}\nTgid:\t{pid}\nPid:\t{pid}\nPPid:\t{}\nUid:{uids}\nGid:{gids}\n\
         Groups:\t{groups}\nThreads:\t{}\nVmRSS:\t20000 kB\nCapInh:\t{inheritable:016x}\n\
         CapPrm:\t{permitted:016x}\nCapEff:\t{effective:016x}\nCapBnd:\t{bounding:016x}\n\
         CapAmb:\t{ambient:016x}\n",
        command_name(process),
        process_state(ctx, process),
        process.parent_pid(),
        process.threads.borrow().len(),
        pid = process.pid,
    )
    .into_bytes()
}
