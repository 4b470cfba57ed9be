//! The error of a run that has no outcome.

use std::{fmt, io};

/// Why a run has no outcome.
#[derive(Debug)]
pub enum RunError {
    /// The scenario, the plan or the options are invalid, or the node uses an unsupported API.
    InvalidInput(String),
    /// The OS cannot create the run's thread.
    ThreadSpawn(io::Error),
    /// The simulator itself panicked, with this message if the payload is text.
    SimulatorPanic(Option<String>),
    /// The caller has cancelled the run.
    Cancelled {
        /// False if the run's thread is still busy after the grace period. Nothing can interrupt a
        /// task that never awaits, or a check that is reaching its conclusion.
        is_joined: bool,
    },
}

impl std::error::Error for RunError {}

impl From<util::Invalid> for RunError {
    fn from(why: util::Invalid) -> RunError {
        RunError::InvalidInput(why.into())
    }
}

impl From<String> for RunError {
    fn from(why: String) -> RunError {
        RunError::InvalidInput(why)
    }
}

impl fmt::Display for RunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RunError::InvalidInput(why) => f.write_str(why),
            RunError::ThreadSpawn(error) => write!(f, "cannot start a thread for the run: {error}"),
            RunError::Cancelled { .. } => f.write_str("the run was cancelled"),
            RunError::SimulatorPanic(None) => f.write_str("the simulator itself panicked"),
            RunError::SimulatorPanic(Some(text)) => {
                write!(f, "the simulator itself panicked: {text}")
            }
        }
    }
}
