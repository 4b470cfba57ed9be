//! Reads with `O_DIRECT`, which bypasses the page cache. The flag is set on the open file for the
//! duration of one read, so no other read or write of that file may run concurrently. See open(2)
//! for the alignment rules.

use std::fs::File;
use std::io;

/// Reads up to `len` bytes at `offset`. Returns `None` if the file system does not support
/// `O_DIRECT`.
#[cfg(target_os = "linux")]
pub(super) fn read_direct(file: &File, offset: u64, len: u64) -> io::Result<Option<Vec<u8>>> {
    use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
    use rustix::io::Errno;

    let flags = fcntl_getfl(file)?;
    match fcntl_setfl(file, flags | OFlags::DIRECT) {
        Err(Errno::INVAL) => return Ok(None),
        result => result?,
    }
    let bytes = read_aligned(file, offset, len as usize);
    fcntl_setfl(file, flags)?;
    match bytes {
        // Some file systems accept the flag and reject the read.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(None),
        bytes => bytes.map(Some),
    }
}

#[cfg(not(target_os = "linux"))]
pub(super) fn read_direct(_: &File, _: u64, _: u64) -> io::Result<Option<Vec<u8>>> {
    Ok(None)
}

#[cfg(target_os = "linux")]
fn read_aligned(file: &File, offset: u64, len: usize) -> io::Result<Vec<u8>> {
    /// The buffer's address, the offset and the length are multiples of this, Linux's largest block
    /// size.
    const DIRECT_IO_ALIGNMENT: usize = 64 << 10;

    let mut storage = vec![0; 2 * DIRECT_IO_ALIGNMENT];
    let padding = storage.as_ptr().align_offset(DIRECT_IO_ALIGNMENT);
    let block = &mut storage[padding..padding + DIRECT_IO_ALIGNMENT];
    let mut bytes = Vec::with_capacity(len);
    while bytes.len() < len {
        let at = offset + bytes.len() as u64;
        let skip = (at % DIRECT_IO_ALIGNMENT as u64) as usize;
        let filled =
            rustix::io::retry_on_intr(|| rustix::io::pread(file, &mut *block, at - skip as u64))?;
        if filled <= skip {
            break;
        }
        bytes.extend_from_slice(&block[skip..filled]);
    }
    bytes.truncate(len);
    Ok(bytes)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn unaligned_direct_reads_match_file_contents() {
        // Beside the test binary, because /tmp may be a tmpfs without O_DIRECT.
        let path = std::env::current_exe().unwrap().with_extension("direct-read");
        let contents: Vec<u8> = (0..200_003u32).map(|n| (n % 251) as u8).collect();
        std::fs::write(&path, &contents).unwrap();
        let file = File::options().read(true).write(true).open(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        for (offset, len) in [(0, 1), (1, 65_536), (65_535, 2), (70_000, 500_000), (200_003, 9)] {
            let found = read_direct(&file, offset as u64, len as u64).unwrap();
            let expected = &contents[offset..contents.len().min(offset + len)];
            assert!(found.as_deref() == Some(expected), "{len} bytes at {offset}");
        }
        file.write_all_at(b"x", 3).expect("O_DIRECT is off again");
    }
}
