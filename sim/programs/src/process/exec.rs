//! `execve`. A program starts without address randomisation, and with seeded bytes and fixed ids
//! on its stack, so even one that hashes pointers is deterministic.
//!
//! The simulated kernel resolves the path and handles `#!`, so that no real path of the project
//! reaches the program. Its length would shift the stack.
//!
//! The real kernel executes a program that is on a mount or in an image from a copy; see `loader`.

use std::fs::File;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::futex_release::FutexRelease;
use super::loader::{self, Interpreter};
use super::{AddressSpace, Image, Thread, auxiliary_vector, exit};
use crate::abi::{AccessMode, Errno, PrctlOption, Resource, Signal, SysResult, WaitStatus};
use crate::context::Context;
use crate::fd::OpenFile;
use crate::launch::Shebang;
use crate::sched::Watchdog;
use crate::tracer::vdso::{SCRATCH_BYTES, SimulatorPages};
use crate::tracer::{Placement, Resume, confined, maps, real_memory, scan_file};
use crate::vfs::path::{self, Entry, Place};
use crate::vfs::{copy_to_memory_file, path_for_tracees};

/// How many scripts may name another script as their interpreter. Source: execve(2).
const INTERPRETER_DEPTH_MAX: usize = 5;
/// How much of a file the kernel reads to find its format. `BINPRM_BUF_SIZE`.
const HEADER_BYTES: usize = 256;
/// The path of a copy in memory is padded to this length, whatever the simulator's pid is.
const COPY_PATH_BYTES: usize = 40;

/// Replaces the calling process's program. On success the calling thread is gone, and a new one is
/// runnable.
pub fn execute(ctx: &Context, path: &Path, args: Vec<Vec<u8>>, env: Vec<Vec<u8>>) -> SysResult {
    let mut image = Image { path: path.display().to_string(), args, env, ..Image::default() };
    let (place, file) = resolve_executable(ctx, path, &mut image)?;
    crate::stop_faults::on_exec(ctx, &place, &image.args)?;
    let executable = loader::prepare(ctx, &place, file)?;
    image.real_executable = match &place.entry {
        Entry::Real(file) => file.real_path.clone(),
        _ => ctx.machine.vfs.real.project.to_real(&image.executable),
    };
    let process = ctx.process();
    // `AT_EXECFN` points to a copy of the real path, which is later overwritten with `path`.
    let len = image.path.len();
    let real_path = match &executable.copy {
        Some(copy) => format!(
            "{:/>1$}",
            path_for_tracees(copy).display().to_string(),
            len.max(COPY_PATH_BYTES)
        )
        .into_bytes(),
        None => ctx.machine.vfs.real.exec_path(&image.executable, len),
    };
    let arguments = write_arguments(ctx, &real_path, &image)?;
    let futexes = FutexRelease::of_process(&ctx.machine, process, Some(ctx.thread.tid));
    let result = ctx.thread.tracee.inject_execve(&arguments, process.host_pid, process.host_group);
    match result {
        Ok(_) => futexes.wake(),
        Err(_) => futexes.undo(),
    }
    let tracee = result?;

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
    real_memory::add(process.host_pid);
    ctx.machine.debugger.on_exec(process);
    process.image.replace(Rc::new(image));
    let may_gain_privileges =
        !process.stored_options.borrow().contains_key(&PrctlOption::PR_SET_NO_NEW_PRIVS);
    process.credentials.borrow_mut().on_exec(place.attributes().filter(|_| may_gain_privileges));
    let (kept, closed) = process.files().split_for_exec();
    process.files.replace(Rc::new(kept));
    closed.into_iter().for_each(|file| ctx.machine.vfs.locks.on_close(process, &file));
    process.open_real_files.on_exec();
    process.signals.on_exec(process.pid);
    process.timers.delete_posix_timers();
    process.address_space().aio.on_exit_or_exec(process.host_pid);
    process.exec_or_exit.notify();
    let thread = Thread::add(&ctx.machine, process, process.pid, tracee);
    thread.cpu_time.set(ctx.thread.cpu_time.get());
    ctx.machine.scheduler.make_runnable(&thread, Resume::Return(0));
    // As on Linux, a failure after the old program is gone kills the process.
    prepare_new_program(ctx, &thread, executable.interpreter.as_ref()).inspect_err(|_| {
        exit::exit_process(&ctx.machine, process, WaitStatus::Killed(Signal::SIGSEGV))
    })
}

/// Follows `#!` lines until `image.executable` is an ELF file, and adds them to the arguments.
/// Returns that file.
fn resolve_executable(ctx: &Context, path: &Path, image: &mut Image) -> SysResult<(Place, File)> {
    let mut path = PathBuf::from(path);
    for _ in 0..INTERPRETER_DEPTH_MAX {
        let place = path::resolve_from_cwd(ctx, &path)?;
        image.executable = place.path.display().to_string();
        let file = open_executable(ctx, &place, maps::EXECUTABLE_COPY)?;
        let mut header = vec![0; HEADER_BYTES];
        let len = file.read_at(&mut header, 0)?;
        if header.starts_with(b"\x7fELF") {
            return Ok((place, file));
        }
        let shebang = Shebang::parse(&header[..len]).ok_or(Errno::ENOEXEC)?;
        let real_files = &ctx.machine.vfs.real;
        let script = match path.to_str() {
            Some(path) => real_files.script_path(path).into_bytes(),
            None => path.as_os_str().as_bytes().to_vec(),
        };
        if matches!(&place.entry, Entry::Real(file) if file.lower.is_none())
            && shebang.interpreter.starts_with('/')
        {
            real_files.show_link_target(shebang.interpreter.as_ref());
        }
        let interpreter = real_files.project.to_simulated(&shebang.interpreter);
        path = PathBuf::from(&interpreter);
        let prefix =
            [Some(interpreter), shebang.argument].into_iter().flatten().map(String::into_bytes);
        let replaced = image.args.len().min(1);
        image.args.splice(..replaced, prefix.chain([script]));
    }
    Err(Errno::ELOOP)
}

/// Opens a real file, or copies one of a mount to a file in memory that has `copy_name`.
pub(super) fn open_executable(ctx: &Context, place: &Place, copy_name: &str) -> SysResult<File> {
    place.check_access(&ctx.credentials(), AccessMode::X_OK)?;
    match &place.entry {
        _ if ctx.machine.vfs.forbids_exec(&place.path) => Err(Errno::EACCES),
        Entry::Real(file) if file.is_executable_file() => Ok(file.open()?),
        Entry::Mounted(handle) => {
            let writes = |file: &OpenFile| {
                file.flags.get().is_writable() && file.node_id() == Some(handle.node.id())
            };
            // The descriptor that `memfd_create` returns does not count as a writer.
            if handle.node.mount.id != ctx.machine.vfs.memfd_mount.id
                && ctx.machine.processes().iter().any(|process| process.files().has_file(writes))
            {
                return Err(Errno::ETXTBSY);
            }
            ctx.machine.vfs.mappings.collect(&ctx.machine, &handle.node);
            let copy = |contents| Ok(copy_to_memory_file(copy_name, contents)?);
            let files = handle.node.mount.files();
            files.tree()[handle.node.number].contents().ok_or(Errno::EACCES).and_then(copy)
        }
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
fn prepare_new_program(
    ctx: &Context,
    thread: &Thread,
    interpreter: Option<&Interpreter>,
) -> SysResult {
    let process = &thread.process;
    let stack_limit = process.limits.borrow().soft(Resource::RLIMIT_STACK);
    if confined::is_confined() {
        confined::relocate(&thread.tracee, stack_limit)?;
    }
    thread.tracee.set_placement(Placement::new(stack_limit));
    let vdso = auxiliary_vector::rewrite(thread, &ctx.credentials())?;
    // The kernel has mapped the executable and the dynamic loader.
    let mappings = maps::read(process.host_pid);
    let pages = SimulatorPages::install(&thread.tracee, vdso, &mappings)?;
    let space = AddressSpace::new(process.pid.into(), pages);
    for code in mappings.into_iter().filter(maps::Mapping::is_executable) {
        let scan = match interpreter {
            _ if code.is_file() => scan_file(Path::new(&code.name)),
            Some(it) if code.name.contains(maps::INTERPRETER_COPY) => scan_file(&it.real_path),
            _ => continue,
        };
        space.on_code_mapped(ctx, &scan, code.range, code.offset)?;
    }
    interpreter.inspect(|it| space.name_file(&it.real_path, &it.path.to_string_lossy()));
    process.address_space.replace(Rc::new(space));
    ctx.machine.vfs.locks.changes.notify();
    Watchdog::start_timer(thread)
}
