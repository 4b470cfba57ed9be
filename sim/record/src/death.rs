//! How a process died, as data. Reports read this instead of the violation's sentence.

use host::program::StackFrame;
use serde::{Deserialize, Serialize};

/// The end of a process that no fault explains, and that has failed the run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Death {
    /// The host of the process.
    pub host: String,
    /// What ended it.
    #[serde(flatten)]
    pub cause: DeathCause,
    /// The command that died, as the subject of a sentence, unless it is the server itself.
    pub helper: Option<String>,
    /// The last line that a program printed.
    pub last_line: String,
    /// A program's backtrace, innermost frame first. It depends on the real machine, so it is not
    /// stored.
    #[serde(skip)]
    pub frames: Vec<StackFrame>,
}

impl Death {
    /// A death of which nothing else is known.
    pub fn of(cause: DeathCause) -> Death {
        Death { cause, ..Death::default() }
    }
}

/// What has ended a process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "cause", rename_all = "snake_case")]
pub enum DeathCause {
    /// A task of a Rust node panicked.
    #[default]
    Panic,
    /// The main function of a Rust node returned an error.
    Error,
    /// A program exited.
    Exit {
        /// Its exit code.
        code: i32,
    },
    /// A signal killed a program.
    Signal {
        /// The name, such as `SIGSEGV`.
        signal: String,
        /// Whether it reports a bug, unlike SIGKILL or SIGPIPE.
        is_crash: bool,
    },
}
