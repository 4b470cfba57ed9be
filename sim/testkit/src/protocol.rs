//! What the closures of a `Sim` and the simulator say to each other.
//!
//! In one process, a [`Request`] is a function call. With a process for each host, it is a [`Message`]
//! in JSON, which the process writes to [`CONTROL_DEVICE`] before it reads the [`Reply`] there. Both
//! sides come from one version of Wavetank, so none of this is a stored format.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::fault::FaultFields;
use crate::spec::{Invocation, Spec};

/// Changes with every incompatible change to this module or to [`Spec`].
pub const VERSION: u32 = 1;
/// The hidden command of `wavetank` that reads a [`ProcessTest`] from the first line of its stdin, and
/// prints its [`TestResult`]. Its argument is [`VERSION`].
pub const SUBCOMMAND: &str = "sim-test";
/// A device of a simulated host.
pub const CONTROL_DEVICE: &str = "/wavetank/control";

/// The text to print if the test has passed, or else its panic message.
pub type TestResult = Result<String, String>;

/// A test whose hosts are processes.
#[derive(Serialize, Deserialize)]
pub struct ProcessTest {
    /// What it has asked for.
    pub spec: Spec,
    /// How it was started.
    pub invocation: Invocation,
    /// The executable and the arguments that repeat the test.
    pub command: Vec<String>,
    /// The environment with which that process reaches the `Sim`, as `NAME=value`.
    pub variables: Vec<String>,
    /// The path of the module that has the test's own code, as opposed to that of the service.
    pub module: String,
}

/// One of a test's closures, by its index among those of its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "they are named after the methods of `Sim`")]
pub enum Role {
    Host(usize),
    Client(usize),
    Setup(usize),
    Script(usize),
}

/// What a process is to run.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "`Client` documents the fields")]
pub struct Assignment {
    pub role: Role,
    pub hosts: Vec<String>,
    pub number: u64,
    pub run: u64,
    pub after: bool,
}

/// An operation of a client, with its input.
#[derive(Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "`Client` documents the operations")]
pub enum Call {
    Read,
    Write(String),
    Cas { expected: Option<String>, new: String },
}

/// How an operation has ended.
#[derive(Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "they are named after the methods of `Operation`")]
pub enum Completion {
    Ok,
    Found(Option<String>),
    Fail,
    Dropped,
}

/// A call of a method of `Host`, `Client`, `Operation` or `Cluster`.
#[derive(Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "those types document the methods")]
pub enum Request {
    Variable(String),
    ReportLeader {
        term: u64,
    },
    Invoke {
        key: String,
        call: Call,
    },
    Complete {
        id: u64,
        completion: Completion,
    },
    Inject(FaultFields),
    Partition(String, String),
    Heal,
    Restart(String),
    /// Whether the restart with this id is over.
    HasRestarted(u64),
}

/// The result of a [`Request`] or a [`Message`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// There is nothing to return.
    Done,
    /// The id of an operation or a restart.
    Id(u64),
    /// The answer to a question.
    Flag(bool),
    /// The value of a variable.
    Value(Option<String>),
    /// The virtual time.
    Time(Duration),
    /// What a new process is to run, and the statics of the test that it is to watch meanwhile.
    Started(Assignment, Vec<TestStatic>),
    /// The request is a mistake in the test, which must panic with this message.
    Invalid(String),
}

/// The simulator, as one process sees it.
pub trait Link: Send + Sync {
    /// Takes no virtual time.
    fn call(&self, request: Request) -> Reply;
}

/// What a process writes to [`CONTROL_DEVICE`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Message {
    /// The re-executed test has reached its `Sim`.
    Start,
    /// A call of its closure.
    Request(Request),
    /// It asks for the virtual time.
    TrueTime,
    /// A thread or a task has panicked.
    Panic(Panic),
    /// It has changed state that all hosts would share in one process.
    Changed(Change),
    /// Its closure has returned this.
    Finish(Result<(), String>),
}

/// A panic in a process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Panic {
    /// The message.
    pub text: String,
    /// The source file.
    pub file: String,
    /// The source file, line and column.
    pub location: String,
    /// Whether it has unwound out of the closure.
    pub ends_main: bool,
}

/// Where a `static` or a `thread_local!` of the test's own code is.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct TestStatic {
    /// Its offset from the executable's load address, or in the executable's thread-local storage.
    pub offset: usize,
    /// Its size in bytes.
    pub len: usize,
    /// Whether it is a `thread_local!`.
    pub is_thread_local: bool,
}

/// A change to the memory of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// The [`TestStatic`] with this index has changed.
    Static(usize),
    /// A value that the closure has captured has changed.
    Captured,
}
