//! Runs work in a copy of this process, so that the test's statics and captured values do not see it.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(1);

static IS_COPY: AtomicBool = AtomicBool::new(false);

pub(super) fn is_copy() -> bool {
    IS_COPY.load(Relaxed)
}

/// Returns the exit code that `work` has chosen, or `None` if the copy has ended in another way. What
/// it prints is discarded.
///
/// The copy has only this thread, so a lock that another test has held at that moment stays locked.
/// It is therefore killed after `timeout`, with [`io::ErrorKind::TimedOut`].
pub(crate) fn run_in_copy(work: &dyn Fn() -> u8, timeout: Duration) -> io::Result<Option<u8>> {
    // SAFETY: glibc keeps its allocator usable in the child, which never returns from this block.
    let child = unsafe {
        let child = libc::fork();
        if child == 0 {
            IS_COPY.store(true, Relaxed);
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            libc::prctl(libc::PR_SET_DUMPABLE, 0);
            let null = libc::open(c"/dev/null".as_ptr(), libc::O_WRONLY);
            libc::dup2(null, libc::STDOUT_FILENO);
            libc::dup2(null, libc::STDERR_FILENO);
            match catch_unwind(AssertUnwindSafe(work)) {
                Ok(code) => libc::_exit(code.into()),
                Err(_) => libc::abort(),
            }
        }
        child
    };
    if child < 0 {
        return Err(io::Error::last_os_error());
    }
    let deadline = Instant::now() + timeout;
    let mut status = 0;
    // SAFETY: the child is ours until it has been waited for.
    unsafe {
        while libc::waitpid(child, &mut status, libc::WNOHANG) == 0 {
            if Instant::now() > deadline {
                libc::kill(child, libc::SIGKILL);
                libc::waitpid(child, &mut status, 0);
                return Err(io::ErrorKind::TimedOut.into());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    Ok(libc::WIFEXITED(status).then(|| libc::WEXITSTATUS(status) as u8))
}
