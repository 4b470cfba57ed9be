//! Processes of the real program, with a folder and addresses of this test's own, that end with the test
//! whatever happens to it. Everything waits by looking again until a deadline, never for a fixed time.
//!
//! Left out: what they are asked, which each test knows for itself.

use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::MutexGuard;
use std::time::{Duration, Instant};

use host::Mutex;
use rustix::process::{Pid, Signal, kill_process};

/// How long anything may take before the test gives up; far more than it takes.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Excludes other tests until the guard is dropped. Tests that start processes would compete for CPUs and the
/// disk, and some share addresses. A `Cluster` holds the guard itself.
pub fn alone() -> MutexGuard<'static, ()> {
    static ONE: Mutex<()> = Mutex::new(());
    ONE.lock()
}

/// Looks again until there is something, and gives up loudly.
pub fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(start.elapsed() < PATIENCE, "in vain: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The program with these arguments.
pub fn program(words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_wavetank-node"));
    command.args(words).env_remove("WAVETANK_LOG").stdin(Stdio::null());
    command
}

/// An address of this process; `net` is the test's part of the loopback network.
pub fn address(net: u8, port: u64) -> String {
    let pid = std::process::id();
    format!("127.{net}.{}.{}:{port}", pid >> 8 & 0xff, pid & 0xff)
}

/// A folder that is empty at first and goes with the test. If that fails, the ends of the logs in it are
/// printed.
pub struct Folder(PathBuf);

impl Folder {
    pub fn new(name: &str) -> Folder {
        let name = format!("{name}-{}", std::process::id());
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        let _ = std::fs::remove_dir_all(&dir);
        std::fs::create_dir_all(&dir).unwrap();
        Folder(dir)
    }

    /// What a node of that name has said since the test began.
    pub fn log(&self, name: &str) -> String {
        std::fs::read_to_string(self.log_file(name)).unwrap_or_default()
    }

    pub fn log_file(&self, name: &str) -> PathBuf {
        self.join(format!("{name}.log"))
    }
}

impl Deref for Folder {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.0
    }
}

impl Drop for Folder {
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
            let log = self.log(&name);
            let from = log.char_indices().rev().nth(3000).map_or(0, |(at, _)| at);
            eprintln!("-- {name}\n{}", &log[from..]);
        }
    }
}

/// A running process. `kill -9` is what it meets when it is dropped: nothing is flushed, nothing is said.
pub struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Process {
    pub fn start(command: &mut Command) -> Process {
        Process(command.spawn().unwrap())
    }

    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Waits until it has ended by itself.
    pub fn ended(mut self) -> ExitStatus {
        until("the end of a process", || self.0.try_wait().unwrap())
    }

    /// Sends a signal, and says what it came to.
    pub fn stop(self, signal: Signal) -> ExitStatus {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
        self.ended()
    }
}

/// A line of a process's status file, in kB.
pub fn memory(pid: u32, line: &str) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = text.lines().find_map(|l| l.strip_prefix(line)?.strip_prefix(':')).unwrap();
    line.split_whitespace().next().unwrap().parse().unwrap()
}
