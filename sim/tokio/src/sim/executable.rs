//! Where the test's executable is in memory.

#![allow(unsafe_code)]

use std::ffi::{c_int, c_void};

#[derive(Default)]
pub(super) struct Addresses {
    /// What to add to the address of a symbol.
    pub load: usize,
    /// The start of its thread-local storage for this thread.
    #[cfg_attr(madsim, expect(dead_code, reason = "only processes watch thread-locals"))]
    pub thread_locals: usize,
}

pub(super) fn addresses() -> Addresses {
    unsafe extern "C" fn first(info: *mut libc::dl_phdr_info, _: usize, out: *mut c_void) -> c_int {
        // SAFETY: glibc passes a valid `info`, and `out` is the value below.
        unsafe {
            let load = (*info).dlpi_addr as usize;
            let thread_locals = (*info).dlpi_tls_data.expose_provenance();
            out.cast::<Addresses>().write(Addresses { load, thread_locals });
        }
        1
    }

    let mut addresses = Addresses::default();
    // SAFETY: the callback writes only to `addresses`. The first object is the executable.
    unsafe { libc::dl_iterate_phdr(Some(first), (&raw mut addresses).cast()) };
    addresses
}
