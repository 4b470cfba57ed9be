//! Replaces functions of libc, as madsim does for the clocks. They differ from libc's only while
//! simulated code is running. All unsafe code of the crate is in this module.
//!
//! The definitions are all in this file, so that they end up in the object file that has
//! [`activate`], and the linker cannot leave them out.

#![allow(unsafe_code)]

pub(crate) mod metadata;
mod stdio;
pub(crate) mod thread;

use std::cell::Cell;
use std::ffi::{CStr, OsStr, c_char, c_int, c_long, c_uint, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};

use crate::machine::disk::{LastLink, WORKING_DIRECTORY};
use crate::machine::{Machine, watchdog};

const USE_FS: &str = "use `tokio::fs` instead of `std::fs`";
const USE_NET: &str = "use `tokio::net` instead of `std::net`, and give libraries their sockets \
                       through `tokio::glue`";
const USE_STORM: &str = "test a program that starts processes with `wavetank::Storm`";

thread_local! {
    static IS_THREAD_OF_RUN: Cell<bool> = const { Cell::new(false) };
}

/// Enables the hooks for the run that `machine` is in.
#[inline(never)]
pub(crate) fn activate(machine: &Machine) {
    IS_THREAD_OF_RUN.set(true);
    stdio::configure(machine);
}

fn is_simulated() -> bool {
    IS_THREAD_OF_RUN.get() && seed::internal::is_node_code_running()
}

/// Defines functions of libc. In simulated code, a function returns the value of its expression,
/// unless that is `None`. Otherwise it calls libc's function.
///
/// A variadic function is declared with the most arguments that it takes. On Linux, integers are
/// passed in the same way in both cases.
macro_rules! hooks {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty = $simulated:expr;)*) => {$(
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            type Function = unsafe extern "C" fn($($type),*) -> $result;
            // Not a `OnceLock`, which may itself call `syscall`.
            static ORIGINAL: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());
            // SAFETY: the caller keeps the contract of libc's function, which has this signature.
            unsafe {
                if is_simulated() && let Some(result) = $simulated {
                    return result;
                }
                if ORIGINAL.load(Relaxed).is_null() {
                    let name = concat!(stringify!($name), "\0").as_ptr().cast();
                    ORIGINAL.store(libc::dlsym(libc::RTLD_NEXT, name), Relaxed);
                }
                let original = ORIGINAL.load(Relaxed);
                assert!(!original.is_null(), concat!("libc has no ", stringify!($name)));
                std::mem::transmute::<*mut c_void, Function>(original)($($argument),*)
            }
        }
    )*};
}

type Text = *const c_char;
type Opaque = *mut c_void;

hooks! {
    fn open(path: Text, flags: c_int, mode: c_uint) -> c_int = on_open(to_path(path), flags);
    fn open64(path: Text, flags: c_int, mode: c_uint) -> c_int = on_open(to_path(path), flags);
    fn openat(at: c_int, path: Text, flags: c_int, mode: c_uint) -> c_int =
        on_open(to_path(path), flags);
    fn openat64(at: c_int, path: Text, flags: c_int, mode: c_uint) -> c_int =
        on_open(to_path(path), flags);
    fn opendir(path: Text) -> Opaque =
        on_open(to_path(path), libc::O_RDONLY).map(|_| std::ptr::null_mut());
    fn fopen(path: Text, mode: Text) -> Opaque = on_fopen(to_path(path), CStr::from_ptr(mode));
    fn fopen64(path: Text, mode: Text) -> Opaque = on_fopen(to_path(path), CStr::from_ptr(mode));
    fn readlink(path: Text, out: Opaque, len: usize) -> isize =
        on_open(to_path(path), libc::O_RDONLY).map(|_| -1);
    fn creat(path: Text, mode: c_uint) -> c_int = refuse_file("creating", to_path(path));
    fn creat64(path: Text, mode: c_uint) -> c_int = refuse_file("creating", to_path(path));
    fn mkstemp(path: Text) -> c_int = refuse_file("creating", to_path(path));
    fn mkstemp64(path: Text) -> c_int = refuse_file("creating", to_path(path));
    fn mkdirat(at: c_int, path: Text, mode: c_uint) -> c_int =
        refuse_file("creating", to_path(path));
    fn mkdir(path: Text, mode: c_uint) -> c_int = refuse_file("creating", to_path(path));
    fn rmdir(path: Text) -> c_int = refuse_file("removing", to_path(path));
    fn unlink(path: Text) -> c_int = refuse_file("removing", to_path(path));
    fn unlinkat(at: c_int, path: Text, flags: c_int) -> c_int =
        refuse_file("removing", to_path(path));
    fn rename(from: Text, to: Text) -> c_int = refuse_file("renaming", to_path(from));
    fn renameat(from_at: c_int, from: Text, at: c_int, to: Text) -> c_int =
        refuse_file("renaming", to_path(from));
    fn remove(path: Text) -> c_int = refuse_file("removing", to_path(path));
    fn link(from: Text, path: Text) -> c_int = refuse_file("creating", to_path(path));
    fn linkat(from_at: c_int, from: Text, at: c_int, path: Text, flags: c_int) -> c_int =
        refuse_file("creating", to_path(path));
    fn symlink(target: Text, path: Text) -> c_int = refuse_file("creating", to_path(path));
    fn chmod(path: Text, mode: c_uint) -> c_int = refuse_file("changing", to_path(path));
    fn truncate(path: Text, len: c_long) -> c_int = refuse_file("changing", to_path(path));
    fn truncate64(path: Text, len: i64) -> c_int = refuse_file("changing", to_path(path));
    fn chdir(path: Text) -> c_int = refuse("changing the working directory", "join paths instead");
    fn fsync(fd: c_int) -> c_int = refuse("an fsync of a real file", USE_FS);
    fn fdatasync(fd: c_int) -> c_int = refuse("an fsync of a real file", USE_FS);
    fn statx(at: c_int, path: Text, flags: c_int, mask: c_uint, out: *mut libc::statx) -> c_int =
        metadata::simulated_statx(at, to_path(path), flags).map(|result| match result {
            Ok(statx) => {
                out.write(statx);
                0
            }
            Err(error) => fail_with(error.raw_os_error().unwrap_or(libc::ENOENT)),
        });
    fn getcwd(out: *mut u8, len: usize) -> *mut u8 =
        (!out.is_null() && len > WORKING_DIRECTORY.len()).then(|| {
            out.copy_from(WORKING_DIRECTORY.as_ptr(), WORKING_DIRECTORY.len());
            out.add(WORKING_DIRECTORY.len()).write(0);
            out
        });

    fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int =
        refuse("opening a real socket", USE_NET);
    fn getaddrinfo(name: Text, service: Text, hints: Opaque, out: Opaque) -> c_int =
        refuse(&format!("looking up {:?} in the real DNS", to_path(name)), USE_NET)
            .map(|_| libc::EAI_SYSTEM);

    fn fork() -> c_int = refuse("starting a process", USE_STORM);
    fn posix_spawnp(
        pid: Opaque, file: Text, actions: Opaque, attributes: Opaque, args: Opaque, env: Opaque
    ) -> c_int = refuse(&format!("starting {:?}", to_path(file)), USE_STORM).map(|_| libc::EPERM);

    fn nanosleep(span: Opaque, left: Opaque) -> c_int = on_sleep();
    fn clock_nanosleep(clock: c_int, flags: c_int, span: Opaque, left: Opaque) -> c_int = on_sleep();

    fn write(fd: c_int, data: *const u8, len: usize) -> isize =
        (len > 0 && stdio::on_write(fd, std::slice::from_raw_parts(data, len)))
            .then_some(len as isize);
    fn abort() -> () = stdio::on_abort();

    fn syscall(
        number: c_long, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize
    ) -> c_long = match number {
        // rand 0.8 seeds itself with the bare syscall, which bypasses madsim's `getrandom`.
        libc::SYS_getrandom => Some(libc::getrandom(a as Opaque, b, 0) as c_long),
        libc::SYS_futex => on_futex(b as c_int, d != 0),
        _ => None,
    };
}

/// Not in [`hooks`], because before glibc 2.36 `dlsym` finds a version that rejects a null `out`.
#[unsafe(no_mangle)]
unsafe extern "C" fn realpath(path: Text, out: *mut c_char) -> *mut c_char {
    unsafe extern "C" {
        fn canonicalize_file_name(path: Text) -> *mut c_char;
    }

    // SAFETY: `path` is a C string, and `out` is null or has room for `PATH_MAX` bytes.
    unsafe {
        let resolved =
            match is_simulated().then(|| metadata::simulated_realpath(to_path(path))).flatten() {
                None => canonicalize_file_name(path),
                Some(Ok(path)) => libc::strndup(path.as_bytes().as_ptr().cast(), path.len()),
                Some(Err(error)) => {
                    fail_with(error.raw_os_error().unwrap_or(libc::ENOENT));
                    std::ptr::null_mut()
                }
            };
        if resolved.is_null() || out.is_null() {
            return resolved;
        }
        let result = if libc::strlen(resolved) < libc::PATH_MAX as usize {
            libc::strcpy(out, resolved)
        } else {
            fail_with(libc::ENAMETOOLONG);
            std::ptr::null_mut()
        };
        libc::free(resolved.cast());
        result
    }
}

/// # Safety
/// `text` is null, or a C string that outlives the result.
unsafe fn to_path<'a>(text: Text) -> &'a Path {
    // SAFETY: the caller guarantees it.
    let text = if text.is_null() { c"" } else { unsafe { CStr::from_ptr(text) } };
    Path::new(OsStr::from_bytes(text.to_bytes()))
}

/// Fails the call with `EPERM`, and the run with an error.
fn refuse(action: &str, advice: &str) -> Option<c_int> {
    // A process that is killed would not have run its destructors.
    if caller().is_some_and(|machine| machine.resources.is_exiting()) {
        return Some(fail_with(libc::EPERM));
    }
    let host = caller().map_or("a madsim task".into(), |it| it.host.name().to_string());
    let message = format!("{host}: {action} escapes the simulation; {advice}");
    watchdog::record_escape(&message);
    seed::internal::report_escape(message);
    Some(fail_with(libc::EPERM))
}

fn fail_with(errno: c_int) -> c_int {
    // SAFETY: each thread has its own `errno`.
    unsafe { libc::__errno_location().write(errno) };
    -1
}

fn refuse_file(action: &str, path: &Path) -> Option<c_int> {
    refuse(&format!("{action} {path:?} on the real disk"), USE_FS)
}

/// Real files may be read, as for certificates, unless the program must mean a simulated one.
fn on_open(path: &Path, flags: c_int) -> Option<c_int> {
    if flags & (libc::O_ACCMODE | libc::O_CREAT | libc::O_TRUNC) != libc::O_RDONLY {
        return if path == "/dev/null" { None } else { refuse_file("writing to", path) };
    }
    caller()?.mounted_disk()?.find(path, LastLink::Follow).ok()?;
    refuse_file("reading", path)
}

fn on_fopen(path: &Path, mode: &CStr) -> Option<Opaque> {
    let writes = mode.to_bytes().iter().any(|letter| b"wa+".contains(letter));
    on_open(path, if writes { libc::O_RDWR } else { libc::O_RDONLY }).map(|_| std::ptr::null_mut())
}

/// Virtual time cannot pass inside a call. The standard library panics if a sleep fails.
fn on_sleep() -> Option<c_int> {
    refuse("`std::thread::sleep`", "use `tokio::time::sleep`").map(|_| 0)
}

/// No task can run during a timed wait, so it would always expire.
fn on_futex(operation: c_int, has_timeout: bool) -> Option<c_long> {
    let waits =
        matches!(operation & libc::FUTEX_CMD_MASK, libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET);
    (waits && has_timeout).then(|| {
        refuse("blocking a thread with a timeout", "use `tokio::sync` and `tokio::time::timeout`");
        fail_with(libc::ETIMEDOUT).into()
    })
}

/// The process whose code is running. Unlike [`Machine::current`], this never panics.
fn caller() -> Option<Arc<Machine>> {
    Machine::entered().or_else(|| {
        // madsim drops killed tasks outside any node, and only its `gethostname` can tell.
        let mut name = [0u8; 64];
        // SAFETY: the buffer has that length.
        unsafe { libc::gethostname(name.as_mut_ptr().cast(), name.len()) };
        name.starts_with(b"wavetank\0").then(Machine::of_madsim_task)?
    })
}
