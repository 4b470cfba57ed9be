//! Measures a disk the way a log uses it: appends with an fsync after each, and long sequential
//! writes and reads. All files are in a scratch directory, which is removed at the end, after an
//! error and after a signal. A directory left behind by `kill -9` is removed by the next probe in
//! the same place.
//!
//! Bandwidths are those of a burst, because a probe of bounded size cannot exhaust the cache of a
//! device or hypervisor.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use host::unit::{Rate, Size, nanos};
use host::{Chunks, Host, IoClass, OpenMode, Rng};
use interrupt::InterruptHandler;
use report::terminal::print_stderr;
use runner::error::Error;
use rustix::fs::{Advice, fadvise, statfs, statvfs};
use seed::outcome::exit;

use super::samples::round_to_three_digits;

/// The prefix of a scratch directory's name. The pid follows.
const SCRATCH_DIR_PREFIX: &str = ".wavetank-measures-";
/// The bandwidth test writes `WRITE_BLOCK_BYTES` bytes at a time, and fsyncs after every
/// `BLOCKS_PER_FSYNC` blocks.
const WRITE_BLOCK_BYTES: u64 = 1 << 20;
const BLOCKS_PER_FSYNC: u64 = 16;
/// The `f_type` of tmpfs and ramfs; see statfs(2).
const IN_MEMORY_FS_TYPES: [i64; 2] = [0x0102_1994, 0x8584_58f6];

/// A scratch directory that is removed on drop.
pub struct ScratchDir {
    /// The path of the scratch directory.
    pub path: PathBuf,
    /// The directory that the user named, which contains the scratch directory.
    pub parent: PathBuf,
    /// A lock that keeps other probes from removing the directory.
    _lock: File,
}

impl ScratchDir {
    /// Creates a scratch directory in `dir`, and removes stale ones. Fails if fewer than `bytes`
    /// are free; the error suggests lowering `flags`.
    pub(crate) fn create_in(dir: &Path, bytes: Size, flags: &str) -> Result<ScratchDir, Error> {
        let failed = |why: io::Error| Error::io(dir, &why);
        for entry in fs::read_dir(dir).map_err(failed)?.flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_stale =
                |id: u32| id == std::process::id() || !Path::new(&format!("/proc/{id}")).exists();
            // The lock protects the directories of processes that are not visible in this `/proc`.
            if name
                .strip_prefix(SCRATCH_DIR_PREFIX)
                .and_then(|id| id.parse().ok())
                .is_some_and(is_stale)
                && File::open(entry.path()).is_ok_and(|stale| stale.try_lock().is_ok())
            {
                let _ = fs::remove_dir_all(entry.path());
            }
        }
        let path = scratch_path(dir);
        fs::create_dir(&path).map_err(failed)?;
        let lock = File::open(&path).inspect(|own| drop(own.try_lock())).map_err(failed)?;
        let scratch = ScratchDir { path, parent: dir.to_path_buf(), _lock: lock };
        let space = statvfs(dir).map_err(|errno| failed(errno.into()))?;
        let free = space.f_bavail.saturating_mul(space.f_frsize);
        if free < bytes.0 {
            let [free, wanted] = [free, bytes.0].map(host::human::format_bytes);
            let why = format!(
                "not enough space: {free} free, but up to {wanted} would be written; lower {flags}"
            );
            return Err(failed(io::Error::other(why)));
        }
        Ok(scratch)
    }

    /// Whether the directory is on tmpfs or ramfs.
    pub(crate) fn is_in_memory(&self) -> bool {
        statfs(&self.path).is_ok_and(|system| IN_MEMORY_FS_TYPES.contains(&system.f_type))
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// This process's scratch directory in `dir`.
fn scratch_path(dir: &Path) -> PathBuf {
    dir.join(format!("{SCRATCH_DIR_PREFIX}{}", std::process::id()))
}

/// Removes this process's scratch directory from `dir` if a measurement does not stop in time after
/// a signal.
pub fn remove_scratch_on_signal(interrupt: &InterruptHandler, dir: &Path) {
    let path = scratch_path(dir);
    interrupt.set_fallback(move || {
        print_stderr(
            "interrupted; the operation in progress did not stop in time, so its results are \
             lost\n",
        );
        let _ = fs::remove_dir_all(path);
        std::process::exit(exit::INTERRUPTED);
    });
}

/// Returns `bytes` bytes of incompressible data.
pub fn random_bytes(bytes: u64) -> Vec<u8> {
    let mut all = vec![0; bytes as usize];
    Rng::from_key([1; 32]).fill(&mut all);
    all
}

/// Returns the rate of transferring `bytes` since `since`, rounded and clamped to the range that a
/// profile allows.
pub(crate) fn transfer_rate(bytes: u64, since: Instant) -> Rate {
    Rate(
        round_to_three_digits((bytes as f64 / since.elapsed().as_secs_f64()) as u64)
            .clamp(1_000, 1_000_000_000_000),
    )
}

/// A log file, and the record that each write appends to it.
pub struct FsyncProbeLog(host::File, Chunks);

impl FsyncProbeLog {
    /// Creates an empty log for records of the given size.
    pub async fn open(host: &Host, record: Size) -> io::Result<FsyncProbeLog> {
        Ok(FsyncProbeLog(
            host.disk().open("log", OpenMode::Fresh).await?,
            random_bytes(record.0).into(),
        ))
    }

    /// Appends one record and fsyncs it. Returns the nanoseconds that each of the two steps took.
    pub(crate) async fn time_append_and_fsync(&self) -> io::Result<[u64; 2]> {
        let start = Instant::now();
        self.0.append(IoClass("probe"), self.1.clone()).await?;
        let appended = Instant::now();
        self.0.sync(IoClass("probe")).await?;
        Ok([appended - start, appended.elapsed()].map(nanos))
    }
}

/// Measures the `[write, read]` bandwidth. Writes at most `bytes`, for about `time` at most, then
/// reads them back. Returns `None` as soon as `keep_going` returns false.
pub(crate) fn measure_disk_bandwidths(
    dir: &Path,
    bytes: u64,
    time: Duration,
    keep_going: impl Fn() -> bool,
) -> io::Result<Option<[Rate; 2]>> {
    let path = dir.join("bulk");
    let mut file = File::create(&path)?;
    let mut block = random_bytes(WRITE_BLOCK_BYTES.min(bytes));
    let start = Instant::now();
    let size = block.len() as u64;
    let mut blocks = 0;
    while blocks == 0 || ((blocks + 1) * size <= bytes && start.elapsed() < time) {
        if !keep_going() {
            return Ok(None);
        }
        file.write_all(&block)?;
        blocks += 1;
        if blocks % BLOCKS_PER_FSYNC == 0 {
            file.sync_data()?;
        }
    }
    file.sync_data()?;
    let write = transfer_rate(blocks * size, start);
    fadvise(&file, 0, None, Advice::DontNeed)?;
    let mut file = File::open(&path)?;
    let start = Instant::now();
    (0..blocks).take_while(|_| keep_going()).try_for_each(|_| file.read_exact(&mut block))?;
    let read = transfer_rate(blocks * size, start);
    fs::remove_file(path)?;
    Ok(keep_going().then_some([write, read]))
}
