//! A disk as a log uses it: appends that are synced one by one, and long writes and reads. All of it happens
//! in a folder of its own, which goes at the end, after an error and after a signal; one that `kill -9` has
//! left is removed by the next who measures there.
//!
//! Left out: the cache of a device or a hypervisor, which no bounded probe gets past: bandwidths are those of
//! a burst.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use host::unit::{Rate, Size, nanos};
use host::{Chunks, Class, Host, OpenMode, Rng};
use kernel::outcome::exit;
use rustix::fs::{Advice, fadvise, statfs, statvfs};

use super::samples::rounded;
use kernel::error::Error;
use report::interrupt::Interrupt;
use report::terminal::err;

/// How such folders begin.
const PREFIX: &str = ".wavetank-measures-";
/// What is written at a time, and after how many of those it is synced.
const BLOCK: u64 = 1 << 20;
const BLOCKS_A_SYNC: u64 = 16;
/// Types of tmpfs and ramfs, by statfs(2).
const IN_MEMORY: [i64; 2] = [0x0102_1994, 0x8584_58f6];

/// A folder that goes with this value.
pub struct Scratch {
    /// Where it is.
    pub path: PathBuf,
    /// The folder that was named.
    pub within: PathBuf,
    /// Tells others that it is in use.
    _lock: File,
}

impl Scratch {
    /// A new one in a folder that has room for so much, which these flags would make less.
    pub fn within(dir: &Path, bytes: Size, flags: &str) -> Result<Scratch, Error> {
        let failed = |why: io::Error| Error::io(dir, &why);
        for entry in fs::read_dir(dir).map_err(failed)?.flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let ended =
                |id: u32| id == std::process::id() || !Path::new(&format!("/proc/{id}")).exists();
            // The lock speaks for processes that cannot be seen from here.
            if name.strip_prefix(PREFIX).and_then(|id| id.parse().ok()).is_some_and(ended)
                && File::open(entry.path()).is_ok_and(|left| left.try_lock().is_ok())
            {
                let _ = fs::remove_dir_all(entry.path());
            }
        }
        let path = scratch_path(dir);
        fs::create_dir(&path).map_err(failed)?;
        let lock = File::open(&path).inspect(|own| drop(own.try_lock())).map_err(failed)?;
        let scratch = Scratch { path, within: dir.to_path_buf(), _lock: lock };
        let space = statvfs(dir).map_err(|why| failed(why.into()))?;
        let free = space.f_bavail.saturating_mul(space.f_frsize);
        if free < bytes.0 {
            let [free, wanted] = [free, bytes.0].map(|bytes| bytes as f64 / 1e6);
            let why = format!(
                "no room: {free:.1} MB are free, and up to {wanted:.1} MB would be written; lower {flags}"
            );
            return Err(failed(io::Error::other(why)));
        }
        Ok(scratch)
    }

    /// Whether it is on no disk at all.
    pub fn is_in_memory(&self) -> bool {
        statfs(&self.path).is_ok_and(|system| IN_MEMORY.contains(&system.f_type))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// This process's scratch directory in `dir`.
fn scratch_path(dir: &Path) -> PathBuf {
    dir.join(format!("{PREFIX}{}", std::process::id()))
}

/// Removes this process's scratch directory from `dir` if a measurement does not stop in time after a signal.
pub fn remove_scratch_on(interrupt: &Interrupt, dir: &Path) {
    let path = scratch_path(dir);
    interrupt.last_words(move || {
        err("interrupted; what was under way did not end in time, and nothing of it is kept\n");
        let _ = fs::remove_dir_all(path);
        std::process::exit(exit::INTERRUPTED);
    });
}

/// Bytes that nothing on their way can compress.
pub fn noise(bytes: u64) -> Vec<u8> {
    let mut all = vec![0; bytes as usize];
    Rng::from_key([1; 32]).fill(&mut all);
    all
}

/// So many bytes since then, as a speed that a profile may have.
pub fn speed(bytes: u64, since: Instant) -> Rate {
    Rate(
        rounded((bytes as f64 / since.elapsed().as_secs_f64()) as u64)
            .clamp(1_000, 1_000_000_000_000),
    )
}

/// A file that is appended to.
pub struct Log(host::File, Chunks);

impl Log {
    /// An empty one, for records of this size.
    pub async fn open(host: &Host, record: Size) -> io::Result<Log> {
        Ok(Log(host.disk().open("log", OpenMode::Fresh).await?, noise(record.0).into()))
    }

    /// Nanoseconds that one more record takes to be appended, and then to be synced.
    pub async fn write(&self) -> io::Result<[u64; 2]> {
        let begun = Instant::now();
        self.0.append(Class("probe"), self.1.clone()).await?;
        let appended = Instant::now();
        self.0.sync(Class("probe")).await?;
        Ok([appended - begun, appended.elapsed()].map(nanos))
    }
}

/// Speeds of writing at most so many bytes to the device within about this time, and of reading them; none
/// as soon as they are no longer `wanted`.
pub fn bandwidths(
    dir: &Path,
    bytes: u64,
    time: Duration,
    wanted: impl Fn() -> bool,
) -> io::Result<Option<[Rate; 2]>> {
    let path = dir.join("bulk");
    let mut file = File::create(&path)?;
    let mut block = noise(BLOCK.min(bytes));
    let begun = Instant::now();
    let size = block.len() as u64;
    let mut blocks = 0;
    while blocks == 0 || ((blocks + 1) * size <= bytes && begun.elapsed() < time) {
        if !wanted() {
            return Ok(None);
        }
        file.write_all(&block)?;
        blocks += 1;
        if blocks % BLOCKS_A_SYNC == 0 {
            file.sync_data()?;
        }
    }
    file.sync_data()?;
    let write = speed(blocks * size, begun);
    fadvise(&file, 0, None, Advice::DontNeed)?;
    let mut file = File::open(&path)?;
    let begun = Instant::now();
    (0..blocks).take_while(|_| wanted()).try_for_each(|_| file.read_exact(&mut block))?;
    let read = speed(blocks * size, begun);
    fs::remove_file(path)?;
    Ok(wanted().then_some([write, read]))
}
