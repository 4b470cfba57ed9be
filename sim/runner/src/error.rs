//! The error type of this crate: a message and an exit code.

use std::fmt;
use std::path::Path;

use config::doc::Problem;
use config::text::ReadError;
use seed::outcome::exit;
use seed::run::RunError;

use crate::library::LoadError;

/// Why an operation ended without a verdict.
#[derive(Debug)]
#[non_exhaustive]
pub struct Error {
    /// The exit code.
    pub exit_code: i32,
    /// The message for the user.
    pub message: String,
}

impl Error {
    /// An error with this exit code.
    pub fn new(exit_code: i32, text: impl Into<String>) -> Error {
        Error { exit_code, message: text.into() }
    }

    /// An error for an invalid argument.
    pub fn usage(text: impl Into<String>) -> Error {
        Error { exit_code: exit::USAGE, message: text.into() }
    }

    /// An error for an invalid input file.
    pub fn invalid_data(text: impl Into<String>) -> Error {
        Error { exit_code: exit::DATA, message: text.into() }
    }

    /// Like [`Error::invalid_data`], with the file or directory before the message.
    pub fn invalid_at(path: &Path, why: impl fmt::Display) -> Error {
        Error::invalid_data(format!("{}: {why}", path.display()))
    }

    /// An error for a run that produced no outcome, because its input is invalid or the simulator
    /// itself failed.
    pub fn of_run(context: &str, error: &RunError) -> Error {
        let separator = if context.is_empty() { "" } else { ": " };
        Error::new(run_error_exit_code(error), format!("{context}{separator}{error}"))
    }

    /// An error for a file that could not be read or written.
    pub fn io(path: &Path, error: &std::io::Error) -> Error {
        Error { exit_code: exit::IO, message: format!("{}: {error}", path.display()) }
    }

    /// An error for an input file that could not be read, or is not valid text.
    pub fn unreadable_input(path: &Path, error: &std::io::Error) -> Error {
        match error.kind() {
            std::io::ErrorKind::InvalidData => Error::invalid_at(path, error),
            _ => Error::io(path, error),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

impl From<RunError> for Error {
    fn from(error: RunError) -> Error {
        Error::of_run("", &error)
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Error {
        match error {
            ReadError::Io(message) => Error { exit_code: exit::IO, message },
            ReadError::Data(problem) => Error::invalid_data(problem.to_string()),
        }
    }
}

impl From<LoadError> for Error {
    fn from(error: LoadError) -> Error {
        match error {
            LoadError::Usage(text) => Error::usage(text),
            LoadError::Data(problems) => Error::invalid_data(join_problems(&problems)),
            LoadError::Io(message) => Error { exit_code: exit::IO, message },
        }
    }
}

/// The exit code for a run without an outcome, which blames the input only if it is at fault.
pub(crate) fn run_error_exit_code(error: &RunError) -> i32 {
    if matches!(error, RunError::InvalidInput(_)) { exit::DATA } else { exit::IO }
}

/// Joins problems into one error message, with one problem per line.
pub fn join_problems(problems: &[Problem]) -> String {
    problems.iter().map(Problem::to_string).collect::<Vec<_>>().join("\nerror: ")
}

/// Returns the most severe exit code, which is the lowest nonzero one.
pub fn worst_exit_code(codes: impl IntoIterator<Item = i32>) -> i32 {
    codes.into_iter().filter(|c| *c != exit::OK).min().unwrap_or(exit::OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_code_of_a_run_error_does_not_depend_on_its_text() {
        let panic = RunError::SimulatorPanic(Some("overflow".to_string()));
        let error = Error::of_run("seed 3", &panic);
        assert_eq!(error.exit_code, exit::IO);
        assert_eq!(error.message, "seed 3: the simulator itself panicked: overflow");
        let lookalike = RunError::InvalidInput(panic.to_string());
        assert_eq!(Error::of_run("seed 3", &lookalike).exit_code, exit::DATA);
    }

    #[test]
    fn lowest_nonzero_exit_code_is_worst() {
        assert_eq!(worst_exit_code([0, 5, 2, 8]), 2);
        assert_eq!(worst_exit_code([0, 0]), 0);
    }
}
