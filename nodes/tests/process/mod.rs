//! Helpers to run the real program with a per-test directory and addresses. Processes are killed
//! when the test ends, even if it fails. All waits poll until a deadline, and never sleep for a
//! fixed time.
//!
//! The requests to send are in the individual tests.

use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::MutexGuard;
use std::time::{Duration, Instant};

use host::Mutex;
use rustix::process::{Pid, Signal, kill_process};

/// The timeout for any wait in a test; far longer than normally needed.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Excludes other tests until the guard is dropped. Tests that start processes would compete for
/// CPUs and the disk, and some share addresses. A `ProcessCluster` holds the guard itself.
pub fn lock_out_other_tests() -> MutexGuard<'static, ()> {
    static EXCLUSIVE_TEST_LOCK: Mutex<()> = Mutex::new(());
    EXCLUSIVE_TEST_LOCK.lock()
}

/// Calls `poll` until it returns a value. Panics after `WAIT_TIMEOUT`.
pub fn wait_for<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(start.elapsed() < WAIT_TIMEOUT, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Builds a command that runs the program with these arguments.
pub fn program_command(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_wavetank-node"));
    command.args(args).env_remove("WAVETANK_LOG").stdin(Stdio::null());
    command
}

/// Returns a loopback address that is unique to this process. `net` selects the test's part of the
/// loopback network.
pub fn unique_loopback_addr(net: u8, port: u64) -> String {
    let pid = std::process::id();
    format!("127.{net}.{}.{}:{port}", pid >> 8 & 0xff, pid & 0xff)
}

/// A directory that starts empty and is removed when the test passes. If the test fails, the tails
/// of its log files are printed.
pub struct TestDir(PathBuf);

impl TestDir {
    pub fn new(name: &str) -> TestDir {
        let name = format!("{name}-{}", std::process::id());
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        let _ = std::fs::remove_dir_all(&dir);
        std::fs::create_dir_all(&dir).unwrap();
        TestDir(dir)
    }

    /// Returns the log of the node `name` since the test began.
    pub fn read_log(&self, name: &str) -> String {
        std::fs::read_to_string(self.log_path(name)).unwrap_or_default()
    }

    pub fn log_path(&self, name: &str) -> PathBuf {
        self.join(format!("{name}.log"))
    }
}

impl Deref for TestDir {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.0
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let _ = std::fs::remove_dir_all(&self.0);
            return;
        }
        let files = std::fs::read_dir(&self.0).into_iter().flatten().flatten();
        for path in
            files.map(|entry| entry.path()).filter(|p| p.extension().is_some_and(|e| e == "log"))
        {
            let name = path.file_stem().unwrap_or_default().to_string_lossy();
            let log = self.read_log(&name);
            let from = log.char_indices().rev().nth(3000).map_or(0, |(at, _)| at);
            eprintln!("-- {name}\n{}", &log[from..]);
        }
    }
}

/// A running process. Dropping it sends SIGKILL, so that it flushes and logs nothing.
pub struct ChildProcess(Child);

impl Drop for ChildProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl ChildProcess {
    pub fn start(command: &mut Command) -> ChildProcess {
        ChildProcess(command.spawn().unwrap())
    }

    pub fn pid(&self) -> u32 {
        self.0.id()
    }

    /// Waits for the process to exit by itself.
    pub fn wait_for_exit(mut self) -> ExitStatus {
        wait_for("the process to exit", || self.0.try_wait().unwrap())
    }

    /// Sends a signal and returns the exit status.
    pub fn signal_and_wait(self, signal: Signal) -> ExitStatus {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
        self.wait_for_exit()
    }
}

/// Returns the value of a field in `/proc/PID/status`, such as `VmRSS`, in kB.
pub fn proc_status_kb(pid: u32, line: &str) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = text.lines().find_map(|l| l.strip_prefix(line)?.strip_prefix(':')).unwrap();
    line.split_whitespace().next().unwrap().parse().unwrap()
}
