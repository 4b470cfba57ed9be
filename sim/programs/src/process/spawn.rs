//! Creates processes and threads.

use std::cell::{Cell, RefCell};
use std::ffi::CString;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::rc::Rc;

use super::{AddressSpace, Process, Thread, exec, exit};
use crate::Program;
use crate::abi::{
    AccessMode, CloneFlags, Errno, Pid, Ptr, Resource, Signal, SysResult, WaitStatus,
};
use crate::context::Context;
use crate::debug::caller;
use crate::fd::{FdTable, Listener};
use crate::machine::Machine;
use crate::quota::{PROCESSES_MAX, THREADS_MAX};
use crate::sched::Watchdog;
use crate::tracer::vdso::SimulatorPages;
use crate::tracer::{HostPid, Resume, Tracee, child, real_memory, seccomp};
use crate::vfs::{Handle, Location, path};

/// Starts a process without a parent.
pub fn start_process(
    machine: &Rc<Machine>,
    program: &Program,
    listener: Option<Listener>,
) -> io::Result<Rc<Process>> {
    let real_directory = CString::new(machine.vfs.real.exec_directory().as_os_str().as_bytes())?;
    let host_pid = child::spawn(&real_directory, machine.shared_pages.file(), &seccomp::FILTER)?;
    let tracee = Tracee::of_spawned(host_pid)?;
    let mut scratch = Vec::new();
    let pid = machine.allocate_id();
    let process = Rc::new(Process::new(
        pid,
        tracee.host_tid,
        Rc::new(AddressSpace::new(pid.into(), SimulatorPages::before_first_exec(&mut scratch))),
        Rc::new(FdTable::with_standard_streams(machine, listener)),
        Rc::new(Location::of_handle(Handle::new(machine.vfs.disk.root(), None), "/".into())),
        machine,
    ));
    machine.add_process(&process);
    let thread = Thread::add(machine, &process, pid, tracee);
    let bytes = |strings: &[String]| strings.iter().map(|s| s.clone().into_bytes()).collect();
    let ctx = Context { machine: machine.clone(), thread };
    let describe = |path: &str, errno: Errno| {
        io::Error::new(io::Error::from(errno).kind(), format!("{path}: {}", errno.description()))
    };
    let start = || {
        let directory = path::resolve_from_cwd(&ctx, program.folder.as_ref());
        let directory = directory.map_err(|errno| describe(&program.folder, errno))?;
        process.working_directory.replace(Rc::new(Location::of(directory)));
        let executable = find_executable(&ctx, program)?;
        exec::execute(&ctx, &executable, bytes(&program.args), bytes(&program.env)).map_err(
            |errno| match errno {
                Errno::ENOENT if path::resolve_from_cwd(&ctx, &executable).is_ok() => {
                    describe(&format!("the interpreter of {}", program.path), errno)
                }
                _ => describe(&program.path, errno),
            },
        )
    };
    start().inspect_err(|_| {
        exit::exit_process(machine, &process, WaitStatus::Killed(Signal::SIGKILL))
    })?;
    Ok(process)
}

/// Looks up the command of an image on its `PATH`. Any other command has been looked up already.
fn find_executable(ctx: &Context, program: &Program) -> io::Result<PathBuf> {
    let name = &program.path;
    if name.contains('/') || ctx.machine.vfs.container.is_none() {
        return Ok(name.into());
    }
    let is_executable = |path: &PathBuf| {
        path::resolve_from_cwd(ctx, path).is_ok_and(|place| {
            !place.entry.is_directory()
                && place.check_access(&ctx.credentials(), AccessMode::X_OK).is_ok()
        })
    };
    let search_path =
        program.env.iter().find_map(|it| it.strip_prefix("PATH=")).unwrap_or_default();
    std::env::split_paths(search_path)
        .map(|directory| directory.join(name))
        .find(is_executable)
        .ok_or_else(|| io::Error::other(format!("the image has no program `{name}` on its PATH")))
}

/// Creates a thread or a process, and returns its id.
pub async fn clone(
    ctx: &Context,
    flags: CloneFlags,
    stack: u64,
    parent_tid: Ptr<Pid>,
    child_tid: Ptr<Pid>,
    tls: u64,
) -> SysResult<Pid> {
    let namespaces = CloneFlags::CLONE_NEWNS
        | CloneFlags::CLONE_NEWUSER
        | CloneFlags::CLONE_NEWPID
        | CloneFlags::CLONE_NEWNET
        | CloneFlags::CLONE_NEWIPC
        | CloneFlags::CLONE_NEWUTS
        | CloneFlags::CLONE_NEWCGROUP;
    if flags.intersects(namespaces) {
        return Err(ctx.refuse(format_args!("clone({})", flags & namespaces), Errno::EPERM));
    }
    let is_thread = flags.contains(CloneFlags::CLONE_THREAD);
    let mut unsupported = flags & CloneFlags::CLONE_PIDFD;
    if !is_thread {
        unsupported |=
            flags & (CloneFlags::CLONE_PARENT | CloneFlags::CLONE_FS | CloneFlags::CLONE_SIGHAND);
    }
    if !unsupported.is_empty() {
        return Err(ctx.refuse(format_args!("clone({unsupported})"), Errno::EINVAL));
    }
    check_task_limits(ctx, is_thread)?;
    // The simulated kernel blocks the parent of a vfork, and writes the simulated tids.
    let emulated = CloneFlags::CLONE_VFORK
        | CloneFlags::CLONE_UNTRACED
        | CloneFlags::CLONE_PARENT_SETTID
        | CloneFlags::CLONE_CHILD_SETTID
        | CloneFlags::CLONE_CHILD_CLEARTID;
    let mut real_flags = flags.difference(emulated);
    // Every real process is a child of the simulator, which reaps it. No program gets a real
    // SIGCHLD.
    real_flags.set(CloneFlags::CLONE_PARENT, !is_thread);
    // Each process has one real descriptor table, which `Process::open_real_files` describes.
    real_flags.set(CloneFlags::CLONE_FILES, is_thread);
    let real_args = [real_flags.bits().into(), stack, 0, 0, tls, 0];
    let group = (!is_thread).then_some(ctx.process().host_group);
    let tracee = ctx.thread.tracee.inject_clone(real_args, group).inspect_err(|errno| {
        if matches!(*errno, Errno::EAGAIN | Errno::ENOMEM) {
            ctx.machine.quota.note_real_limit("limit on processes or memory");
        }
    })?;

    let machine = &ctx.machine;
    let id = machine.allocate_id();
    let process =
        if is_thread { ctx.process().clone() } else { add_child(ctx, id, tracee.host_tid, flags) };
    let thread = Thread::add(machine, &process, id, tracee);
    thread.name.replace(ctx.thread.name.borrow().clone());
    if is_thread {
        thread.woken_by.replace(caller::of_wakeup(ctx));
    }
    machine.scheduler.make_runnable(&thread, Resume::Return(0));
    // Linux ignores bad addresses here.
    if flags.contains(CloneFlags::CLONE_PARENT_SETTID) {
        let _ = ctx.memory().write(parent_tid, id);
    }
    if flags.contains(CloneFlags::CLONE_CHILD_SETTID) {
        let _ = process.memory().write(child_tid, id);
    }
    if flags.contains(CloneFlags::CLONE_CHILD_CLEARTID) {
        thread.clear_child_tid.set(child_tid);
    }
    if !is_thread {
        Watchdog::start_timer(&thread)?;
    }
    if !flags.contains(CloneFlags::CLONE_VM) {
        machine.vfs.mappings.on_fork(&thread);
        real_memory::add(process.host_pid);
        machine.quota.check_memory(process.image().name());
    }
    if flags.contains(CloneFlags::CLONE_VFORK) {
        process.exec_or_exit.notified().await;
    }
    Ok(id)
}

fn check_task_limits(ctx: &Context, is_thread: bool) -> SysResult {
    let threads_max = ctx.process().limits.borrow().soft(Resource::RLIMIT_NPROC).min(THREADS_MAX);
    let limit = if ctx.machine.scheduler.thread_count() as u64 >= threads_max {
        format!("{threads_max} threads")
    } else if !is_thread && ctx.machine.processes().len() >= PROCESSES_MAX {
        format!("{PROCESSES_MAX} processes")
    } else {
        return Ok(());
    };
    Err(ctx.refuse(format_args!("clone with {limit} on the host"), Errno::EAGAIN))
}

/// Creates a child of the calling process, without threads.
fn add_child(ctx: &Context, pid: Pid, host_pid: HostPid, flags: CloneFlags) -> Rc<Process> {
    let parent = ctx.process();
    let mut address_space = parent.address_space();
    if !flags.contains(CloneFlags::CLONE_VM) {
        Rc::make_mut(&mut address_space).id = pid.into();
    }
    let mut files = parent.files();
    if !flags.contains(CloneFlags::CLONE_FILES) {
        Rc::make_mut(&mut files);
    }
    let directory = parent.working_directory.borrow().clone();
    let child = Rc::new(Process {
        host_group: parent.host_group,
        parent: RefCell::new(Rc::downgrade(parent)),
        exit_signal: Some(Signal(flags.bits() as i32 & libc::CSIGNAL))
            .filter(|signal| signal.validate().is_ok())
            .unwrap_or(Signal::NONE),
        stored_options: parent.stored_options.clone(),
        group: Cell::new(parent.group.get()),
        session: Cell::new(parent.session.get()),
        image: RefCell::new(parent.image()),
        open_real_files: parent.open_real_files.clone(),
        umask: Cell::new(parent.umask.get()),
        limits: parent.limits.clone(),
        credentials: parent.credentials.clone(),
        signals: parent.signals.for_child(),
        ..Process::new(pid, host_pid, address_space, files, directory, &ctx.machine)
    });
    parent.children.borrow_mut().push(child.clone());
    ctx.machine.add_process(&child);
    child
}
