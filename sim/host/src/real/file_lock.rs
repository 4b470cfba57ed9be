//! An exclusive `flock(2)` that is released as soon as it is dropped.

use std::fs::{File, TryLockError};

/// An exclusive lock on a file or directory. It belongs to one open file description, so it also
/// excludes other opens of the file in the same process.
#[derive(Debug)]
pub struct FileLock(File);

impl FileLock {
    /// Locks `file` without blocking.
    pub fn try_new(file: File) -> Result<FileLock, TryLockError> {
        file.try_lock()?;
        Ok(FileLock(file))
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Closing is not enough. A child that another thread is spawning has a copy of the
        // descriptor until it execs, and the lock lasts until the last copy is closed.
        drop(self.0.unlock());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drop_releases_the_lock_although_a_duplicate_descriptor_is_open() {
        let path = std::env::temp_dir().join(format!("wavetank-flock-{}", std::process::id()));
        let file = File::create(&path).unwrap();
        let _inherited = file.try_clone().unwrap();
        let lock = FileLock::try_new(file).unwrap();
        let second = || FileLock::try_new(File::open(&path).unwrap());
        assert!(matches!(second(), Err(TryLockError::WouldBlock)));
        drop(lock);
        second().expect("the lock was released");
        std::fs::remove_file(path).unwrap();
    }
}
