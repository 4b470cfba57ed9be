//! `execve`. A program starts without address randomisation, and with seeded bytes and fixed ids
//! on its stack, so even one that hashes pointers is deterministic.
//!
//! The simulated kernel resolves the path and handles `#!`, so that no real path of the project
//! reaches the program. Its length would shift the stack.
//!
//! Not supported: executables on the simulated disk.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::{AddressSpace, Image, Thread, exit};
use crate::abi::{Errno, Fd, Ptr, Signal, SysResult, USER_ID, WaitStatus};
use crate::context::Context;
use crate::launch::Shebang;
use crate::sched::Watchdog;
use crate::tracer::vdso::{SCRATCH_BYTES, SimulatorPages};
use crate::tracer::{Memory, Resume, Tracee, maps, scan_file};
use crate::vfs::path::{self, Entry, LastComponent};

/// How many scripts may name another script as their interpreter. Source: execve(2).
const INTERPRETER_DEPTH_MAX: usize = 5;
/// How much of a file the kernel reads to find its format. `BINPRM_BUF_SIZE`.
const HEADER_BYTES: u64 = 256;

/// Replaces the calling process's program. On success the calling thread is gone, and a new one is
/// runnable.
pub fn execute(ctx: &Context, path: &str, args: Vec<Vec<u8>>, env: Vec<Vec<u8>>) -> SysResult {
    let mut image = Image { path: path.to_string(), executable: String::new(), args, env };
    resolve_executable(ctx, &mut image)?;
    let process = ctx.process();
    // `AT_EXECFN` points to a copy of the real path, which is later overwritten with `path`.
    let real_path = ctx.machine.vfs.real.exec_path(&image.executable, path.len());
    let arguments = write_arguments(ctx, &real_path, &image)?;
    let tracee =
        ctx.thread.tracee.inject_execve(&arguments, process.host_pid, process.host_group)?;

    tracing::debug!(
        pid = process.pid,
        executable = image.executable,
        "a process executes a program"
    );
    for thread in process.threads() {
        thread.remove(&ctx.machine);
        if thread.tid != ctx.thread.tid {
            process.signals.discard_pending_for(thread.tid);
        }
    }
    ctx.machine.debugger.on_exec(process);
    process.image.replace(Rc::new(image));
    let (kept, closed) = process.files().split_for_exec();
    process.files.replace(Rc::new(kept));
    closed.into_iter().for_each(|file| ctx.machine.vfs.locks.on_close(process, &file));
    process.signals.on_exec(process.pid);
    process.timers.delete_posix_timers();
    process.exec_or_exit.notify();
    let thread = Thread::add(&ctx.machine, process, process.pid, tracee);
    thread.cpu_time.set(ctx.thread.cpu_time.get());
    ctx.machine.scheduler.make_runnable(&thread, Resume::Return(0));
    // As on Linux, a failure after the old program is gone kills the process.
    prepare_new_program(ctx, &thread).inspect_err(|_| {
        exit::exit_process(&ctx.machine, process, WaitStatus::Killed(Signal::SIGSEGV))
    })
}

/// Follows `#!` lines until `image.executable` is an ELF file, and adds them to the arguments.
fn resolve_executable(ctx: &Context, image: &mut Image) -> SysResult {
    let mut path = image.path.clone();
    for _ in 0..INTERPRETER_DEPTH_MAX {
        image.executable = path::resolve(ctx, Fd::AT_FDCWD, &path, LastComponent::Follow)?;
        let mut header = Vec::new();
        File::open(real_executable(ctx, &image.executable)?)?
            .take(HEADER_BYTES)
            .read_to_end(&mut header)?;
        if header.starts_with(b"\x7fELF") {
            return Ok(());
        }
        let shebang = Shebang::parse(&header).ok_or(Errno::ENOEXEC)?;
        let real_files = &ctx.machine.vfs.real;
        let script = real_files.script_path(&path);
        path = real_files.project.to_simulated(&shebang.interpreter);
        let prefix = [Some(path.clone()), shebang.argument, Some(script)];
        let replaced = image.args.len().min(1);
        image.args.splice(..replaced, prefix.into_iter().flatten().map(String::into_bytes));
    }
    Err(Errno::ELOOP)
}

fn real_executable(ctx: &Context, path: &str) -> SysResult<PathBuf> {
    match path::lookup(ctx, path) {
        Entry::Real(file) if file.is_executable_file() => Ok(file.real_path.clone()),
        Entry::Disk(inode) if inode.is_executable_file() => {
            Err(ctx.refuse(format_args!("execve of {path}, on the simulated disk"), Errno::ENOEXEC))
        }
        Entry::Missing => Err(path::not_found(ctx, path)),
        _ => Err(Errno::EACCES),
    }
}

/// Writes the arguments of the real `execve` to the process's scratch space, and returns their
/// addresses.
fn write_arguments(ctx: &Context, real_path: &[u8], image: &Image) -> SysResult<[u64; 3]> {
    let base = ctx.process().address_space().pages.scratch();
    let mut block = Vec::new();
    let mut append = |bytes: &[u8], terminator_len: usize| {
        let address = base + block.len() as u64;
        block.extend_from_slice(bytes);
        block.resize(block.len() + terminator_len, 0);
        address
    };
    let pathname = append(real_path, 1);
    let [argv, envp] = [&image.args, &image.env].map(|strings| {
        let pointers: Vec<u64> = strings.iter().map(|string| append(string, 1)).collect();
        append(bytemuck::cast_slice(&pointers), size_of::<u64>())
    });
    if block.len() > SCRATCH_BYTES {
        return Err(Errno::E2BIG);
    }
    ctx.memory().write_bytes(base, &block)?;
    Ok([pathname, argv, envp])
}

/// Makes the state at the program's first instruction the same in every run.
fn prepare_new_program(ctx: &Context, thread: &Thread) -> SysResult {
    let process = &thread.process;
    let memory = process.memory();
    let mut vdso = None;
    for (kind, value_address, value) in auxiliary_vector(&thread.tracee, process.image().env.len())?
    {
        match kind {
            libc::AT_RANDOM => memory.write_bytes(value, &process.random_bytes(16))?,
            libc::AT_EXECFN => {
                let len = memory.read_c_string(value, libc::PATH_MAX as usize)?.len();
                let mut path = process.image().path.clone().into_bytes();
                path.resize(len, 0);
                memory.write_bytes(value, &path)?;
            }
            libc::AT_UID | libc::AT_EUID | libc::AT_GID | libc::AT_EGID => {
                memory.write(value_address, USER_ID.into())?;
            }
            libc::AT_SYSINFO_EHDR => vdso = Some(value),
            _ => {}
        }
    }
    let pages = SimulatorPages::install(&thread.tracee, vdso.ok_or(Errno::ENOEXEC)?)?;
    let space = AddressSpace::new(process.pid.into(), pages);
    // The kernel has mapped the executable and the dynamic loader.
    let mappings = maps::read(process.host_pid).into_iter();
    for code in mappings.filter(|mapping| mapping.is_executable() && mapping.is_file()) {
        let scan = scan_file(Path::new(&code.name));
        space.on_code_mapped(&ctx.machine.host, memory, &scan, code.range, code.offset)?;
    }
    process.address_space.replace(Rc::new(space));
    Watchdog::start_timer(thread)
}

/// The auxiliary vector of a new program, as types, addresses of values, and values. On the stack
/// it follows `argc` and the null-terminated arrays of arguments and environment variables.
fn auxiliary_vector(tracee: &Tracee, env_count: usize) -> SysResult<Vec<(u64, Ptr<u64>, u64)>> {
    let memory = Memory(tracee.host_tid);
    let stack = Ptr::<u64>::new(tracee.registers()?.rsp);
    let argc = memory.read(stack)? as usize;
    let mut next = stack.element(1 + (argc + 1) + (env_count + 1));
    let mut entries = Vec::new();
    loop {
        let [kind, value] = memory.read(Ptr::<[u64; 2]>::new(next.address))?;
        if kind == libc::AT_NULL {
            return Ok(entries);
        }
        entries.push((kind, next.element(1), value));
        next = next.element(2);
    }
}
