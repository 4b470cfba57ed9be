//! The cache directory.
//!
//! ```text
//! layers/DIGEST/NUMBER   a regular file of the layer with this uncompressed digest
//! layers/DIGEST/index    the entries of the layer
//! trees/ID               the configuration and the merged tree of an image
//! sources/HASH           the id of the image in an archive or a container engine
//! staging/               unfinished work of the process that holds `lock`
//! ```
//!
//! Readers take no lock, because everything is published by a rename.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde::{Serialize, de::DeserializeOwned};

use crate::digest::Digest;
use crate::error::{Error, Result};
use crate::limits::UNPACKED_BYTES;
use crate::stream::tar_error;

/// Starts every index. Increment it when a stored type or the merging of layers changes.
const FORMAT: &[u8] = b"wavetank image index 2\n";

/// The name of the index in the directory of a layer.
pub(crate) const LAYER_INDEX: &str = "index";

pub(crate) struct Cache {
    root: PathBuf,
}

impl Cache {
    pub fn from_environment() -> Result<Self> {
        let variable = |name| std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
        let user_cache = variable("XDG_CACHE_HOME")
            .filter(|path| path.is_absolute())
            .or_else(|| Some(std::env::home_dir()?.join(".cache")));
        let state = variable("WAVETANK_STATE")
            .or(user_cache.map(|path| path.join("wavetank")))
            .ok_or_else(|| Error("there is no cache directory; set WAVETANK_STATE".into()))?;
        Self::at(&state.join("images"))
    }

    pub fn at(root: &Path) -> Result<Self> {
        for name in ["layers", "trees", "sources"] {
            fs::create_dir_all(root.join(name)).map_err(write_error(root))?;
        }
        // Canonical paths compare equal to those in /proc/PID/maps.
        Ok(Self { root: root.canonicalize().map_err(write_error(root))? })
    }

    pub fn layer(&self, digest: &Digest) -> PathBuf {
        self.root.join("layers").join(digest.hex())
    }

    pub fn tree(&self, id: &Digest) -> PathBuf {
        self.root.join("trees").join(id.hex())
    }

    pub fn source(&self, fingerprint: &str) -> PathBuf {
        self.root.join("sources").join(Digest::of(fingerprint.as_bytes()).hex())
    }

    /// Waits for other writers, and removes what an interrupted one has left.
    pub fn lock(&self) -> Result<CacheWriter> {
        let error = write_error(&self.root);
        let lock = File::create(self.root.join("lock")).map_err(&error)?;
        lock.lock().map_err(&error)?;
        let staging = self.root.join("staging");
        if staging.exists() {
            fs::remove_dir_all(&staging).map_err(&error)?;
        }
        fs::create_dir(&staging).map_err(&error)?;
        Ok(CacheWriter { lock, staging })
    }
}

/// Exclusive write access to the cache.
pub(crate) struct CacheWriter {
    lock: File,
    pub staging: PathBuf,
}

impl CacheWriter {
    /// Replaces an index atomically. The checksum makes an fsync unnecessary.
    pub fn write_index(&self, path: &Path, value: &impl Serialize) -> Result<()> {
        let body = postcard::to_vec(value).expect("an index is plain data");
        let staged = self.staging.join("index");
        fs::write(&staged, [FORMAT, &crc32fast::hash(&body).to_le_bytes(), &body].concat())
            .and_then(|()| fs::rename(&staged, path))
            .map_err(write_error(path))
    }

    /// Moves the files of a layer into place and makes them durable. The index must follow.
    pub fn publish_files(&self, staged: &Path, directory: &Path) -> io::Result<()> {
        if directory.exists() {
            // Another process may be running these files, so none may be missing at any time.
            for file in fs::read_dir(staged)? {
                let file = file?;
                fs::rename(file.path(), directory.join(file.file_name()))?;
            }
            fs::remove_dir(staged)?;
        } else {
            fs::rename(staged, directory)?;
        }
        // One syncfs is cheaper than an fsync per file, but too slow for thousands of test layers.
        if !cfg!(test) {
            rustix::fs::syncfs(&self.lock)?;
        }
        Ok(())
    }
}

impl Drop for CacheWriter {
    fn drop(&mut self) {
        // If this fails, the next writer tries again.
        let _ = fs::remove_dir_all(&self.staging);
        // Closing would not release the lock if another thread has forked meanwhile.
        let _ = self.lock.unlock();
    }
}

/// Reads an index, unless it is missing, damaged or of another version.
pub(crate) fn read_index<T: DeserializeOwned>(path: &Path) -> Option<T> {
    let bytes = fs::read(path).ok()?;
    let (checksum, body) = bytes.strip_prefix(FORMAT)?.split_first_chunk()?;
    if u32::from_le_bytes(*checksum) != crc32fast::hash(body) {
        return None;
    }
    postcard::from_bytes(body).ok()
}

/// Copies `input` to a new file with mode 0555. Unlike `io::copy`, it tells a damaged input from a
/// full disk.
pub(crate) fn write_file(path: &Path, input: &mut dyn Read) -> Result<()> {
    let error = write_error(path);
    let mut file = File::create_new(path).map_err(&error)?;
    let mut buffer = [0; 32 << 10];
    let mut total = 0;
    loop {
        let len = input.read(&mut buffer).map_err(tar_error)?;
        if len == 0 {
            return file.set_permissions(Permissions::from_mode(0o555)).map_err(error);
        }
        UNPACKED_BYTES.charge(&mut total, len as u64)?;
        file.write_all(&buffer[..len]).map_err(&error)?;
    }
}

pub(crate) fn write_error(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| {
        let advice = "set WAVETANK_STATE to a writable directory with free space";
        Error(format!("cannot write to {}: {error}; {advice}", path.display()))
    }
}
