//! What Wavetank's own crates need from each other. It is not part of the supported API, and may
//! change in any version.

pub mod addresses;
pub mod causes;
pub mod certificates;
pub mod computation;
pub mod directories;
mod failure_counts;
pub mod invariants;
pub mod minimise;
pub mod nagle;
pub mod services;

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crate::Host;
use crate::doc::{SettingsReader, TomlDoc};
pub use crate::note::Refusal;
use crate::settings::{SettingField, Settings};
use crate::text::is_plain_word;
pub use failure_counts::FailureCounts;

/// What precedes a line of a program's output in the text of its `printed` event.
pub const PRINTED_PREFIX: &str = "prints: ";

/// The kind of [`Work`](crate::Work) that counts the syscalls of programs, one byte for each.
pub const SYSCALL_WORK: &str = "system_calls";

/// Adds a refusal to the report of a simulated run.
pub fn note_refusal(host: &Host, refusal: Refusal) {
    host.backend.note_refusal(refusal);
}

/// Whether the host has just met a full disk, after which it will be restarted.
pub fn may_give_up_on_full_disk(host: &Host) -> bool {
    host.backend.may_give_up_on_full_disk()
}

/// What a runtime knows about its use of the host, and the simulator's models do not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// The runtime has opened or closed files of the disk.
    Files,
    /// The host's processes now have this many file descriptors.
    Descriptors(u64),
    /// They now have this many bytes of resident anonymous memory on the real machine.
    RealMemory(u64),
}

/// A change to a lease of the host that emits an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseChange {
    /// Tells apart the leases that a host may hold concurrently.
    pub group: u32,
    /// When it expires on the host's monotonic clock, or `None` if the host has released it.
    pub expiry_ns: Option<u64>,
}

/// What a host does in a run of its own.
pub type IsolatedTask = Box<dyn FnOnce(Host) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send>;

/// Takes a task, and a value for the copy's [`Host::attachment`].
type RunIsolatedFn = dyn Fn(IsolatedTask, Option<Arc<dyn Any + Send + Sync>>) -> bool + Send + Sync;

/// Runs work whose result must not depend on the seed, so that all seeds can share it. The work gets a
/// copy of the host, in a run with a fixed seed and without any other node.
#[derive(Clone)]
pub struct Isolation {
    /// Equal for two hosts whose copies behave the same.
    pub fingerprint: String,
    /// The time until a fault could hit the host itself.
    pub time_without_faults: Duration,
    /// Blocks until that run is over. Returns whether the task did nothing that the checks or the
    /// report would have to know of, apart from printing.
    pub run: Arc<RunIsolatedFn>,
}

/// `None` on a real machine, and once faults are active.
pub fn isolation(host: &Host) -> Option<Isolation> {
    host.backend.isolation()
}

/// A thread of a program that is waiting in a syscall.
#[derive(Clone, Debug)]
pub struct BlockedThread {
    /// The virtual time at which the syscall began.
    pub since_ns: u64,
    /// The thread id.
    pub tid: u32,
    /// The thread's name, as `PR_SET_NAME` sets it.
    pub name: String,
    /// The syscall and what it waits for, such as `read(TCP to n2:7000)`.
    pub syscall: String,
}

/// Lists the blocked threads of a host without changing them.
pub type ThreadInspector = Arc<dyn Fn() -> Vec<BlockedThread> + Send + Sync>;

/// A frame of a program's backtrace, with as much as its executable tells.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum StackFrame {
    /// From the debug information.
    Source { function: String, file: String, line: u32 },
    /// From the symbol table.
    Symbol { function: String, binary: String },
    /// An address, relative to its binary if it is in one.
    Address(String),
}

impl std::fmt::Display for StackFrame {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            StackFrame::Source { function, file, line } => write!(f, "{function} at {file}:{line}"),
            StackFrame::Symbol { function, binary } => write!(f, "{function} in {binary}"),
            StackFrame::Address(address) => f.write_str(address),
        }
    }
}

/// The error of a node whose program exited without being asked to.
#[derive(Clone, Debug)]
pub struct ProgramExit {
    /// The command that exited, as the subject of a sentence, unless it is the server itself.
    pub helper: Option<String>,
    /// The exit code, as a shell reports it.
    pub code: i32,
    /// The name of the signal that killed it.
    pub signal: Option<String>,
    /// Its backtrace at that signal, if one was taken.
    pub frames: Vec<StackFrame>,
    /// The last line that it printed.
    pub last_line: String,
    /// Whether the program chose to exit, so that its last line probably says why.
    pub is_deliberate: bool,
    /// Whether a fatal signal or a panic caused the exit. No restart policy excuses that.
    pub is_crash: bool,
}

impl ProgramExit {
    /// The code and the signal as one word, such as `139/SIGSEGV`.
    pub fn status(&self) -> String {
        let code = self.code;
        self.signal.as_ref().map_or(code.to_string(), |signal| format!("{code}/{signal}"))
    }
}

impl std::fmt::Display for ProgramExit {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let subject = self.helper.as_deref().unwrap_or("the program");
        let colon = if self.last_line.is_empty() { "" } else { ": " };
        write!(formatter, "{subject} exited with {}{colon}{}", self.status(), self.last_line)
    }
}

impl std::error::Error for ProgramExit {}

/// Whether the `place` of a value or a problem is the command line rather than a file.
pub fn is_set_by_flag(place: &str) -> bool {
    place == crate::doc::SET_FLAG_PLACE
}

/// Quotes a word of a setting that is split like a command line. Variables and `{hosts|TEXT}` expand
/// before the split, so all of the word must be in single quotes; shlex changes quotes within a word.
pub fn quote_in_setting(word: &str) -> String {
    if is_plain_word(word) { word.into() } else { format!("'{}'", word.replace('\'', "'\\''")) }
}

/// Reads the `fields` of `S` that `section` sets. The others are not listed among the effective values.
pub fn read_if_present<S: Settings>(
    reader: &mut SettingsReader<'_>,
    section: &str,
    suffix: &str,
    mut fields: Vec<SettingField>,
) -> S {
    fields.iter_mut().for_each(|field| field.default = "");
    let mut settings = S::default();
    reader.read_fields(section, suffix, &fields, &mut |name, text| settings.set(name, text));
    settings
}

/// Adds the empty table `path` to `doc`.
pub fn add_table(doc: &mut TomlDoc, path: &str, place: &str) {
    doc.table_locations.insert(path.into(), place.into());
}

/// Copies the table `from` of `source`, with its locations, to the path `to` of `target`.
pub fn copy_table(source: &TomlDoc, from: &str, target: &mut TomlDoc, to: &str) {
    let moved = |key: &str| {
        let rest = key.strip_prefix(from).filter(|rest| rest.is_empty() || rest.starts_with('.'));
        rest.map(|rest| format!("{to}{rest}"))
    };
    let items = source.items.iter();
    target.items.extend(items.filter_map(|(key, item)| Some((moved(key)?, item.clone()))));
    let tables = source.table_locations.iter();
    target.table_locations.extend(tables.filter_map(|(key, at)| Some((moved(key)?, at.clone()))));
}
