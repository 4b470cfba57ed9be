//! Keeps simulated code from changing real files.

use std::ffi::{CStr, OsStr, c_char, c_int, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::caller::caller;
use super::errno::refuse;
use crate::machine::disk::LastLink;

pub(super) const USE_FS: &str = "use `tokio::fs` instead of `std::fs`";

/// # Safety
/// `text` is null, or a C string that outlives the result.
pub(super) unsafe fn to_path<'a>(text: *const c_char) -> &'a Path {
    // SAFETY: the caller guarantees it.
    let text = if text.is_null() { c"" } else { unsafe { CStr::from_ptr(text) } };
    Path::new(OsStr::from_bytes(text.to_bytes()))
}

pub(super) fn refuse_file(action: &str, path: &Path) -> Option<c_int> {
    refuse(&format!("{action} {path:?} on the real disk"), Some(USE_FS))
}

/// Real files may be read, as for certificates, unless the program must mean a simulated one.
pub(super) fn on_open(path: &Path, flags: c_int) -> Option<c_int> {
    if flags & (libc::O_ACCMODE | libc::O_CREAT | libc::O_TRUNC) != libc::O_RDONLY {
        return if path == "/dev/null" { None } else { refuse_file("writing to", path) };
    }
    caller()?.mounted_disk()?.find(path, LastLink::Follow).ok()?;
    refuse_file("reading", path)
}

pub(super) fn on_fopen(path: &Path, mode: &CStr) -> Option<*mut c_void> {
    let writes = mode.to_bytes().iter().any(|letter| b"wa+".contains(letter));
    on_open(path, if writes { libc::O_RDWR } else { libc::O_RDONLY }).map(|_| std::ptr::null_mut())
}
