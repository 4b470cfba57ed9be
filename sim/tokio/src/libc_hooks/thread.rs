//! Starts a thread outside the test harness's capture of `println!`, which `std::thread` passes on.
//! The harness would mix the output of all hosts and seeds, and hide it from the hook on `write`.

use std::ffi::c_void;
use std::mem::MaybeUninit;
use std::panic::{AssertUnwindSafe, catch_unwind};

type Work = Box<dyn FnOnce() + Send>;

/// Runs `work` on a detached thread. A panic ends only that thread.
pub(crate) fn spawn_uncaptured(work: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    extern "C" fn start(work: *mut c_void) -> *mut c_void {
        // SAFETY: this is the only use of the box that was leaked below.
        let work = unsafe { Box::from_raw(work.cast::<Work>()) };
        _ = catch_unwind(AssertUnwindSafe(work));
        std::ptr::null_mut()
    }

    let work: *mut Work = Box::into_raw(Box::new(Box::new(work)));
    let mut thread = MaybeUninit::uninit();
    // SAFETY: the work is `Send` and `'static`, and a successful call initialises `thread`.
    let errno = unsafe {
        match libc::pthread_create(thread.as_mut_ptr(), std::ptr::null(), start, work.cast()) {
            0 => libc::pthread_detach(thread.assume_init()),
            errno => errno,
        }
    };
    if errno == 0 { Ok(()) } else { Err(std::io::Error::from_raw_os_error(errno)) }
}
