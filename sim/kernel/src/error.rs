//! The error type of this crate: a message and an exit code.

use std::fmt;
use std::path::Path;

use host::text::ReadError;
use seed::doc::Problem;
use seed::outcome::exit;

use crate::library::LoadError;

/// Why an operation ended without a verdict.
#[derive(Debug)]
#[non_exhaustive]
pub struct Error {
    /// The exit code.
    pub code: i32,
    /// The message for the user.
    pub text: String,
}

impl Error {
    /// An error with this exit code.
    pub fn new(code: i32, text: impl Into<String>) -> Error {
        Error { code, text: text.into() }
    }

    /// An error for an invalid argument.
    pub fn usage(text: impl Into<String>) -> Error {
        Error { code: exit::USAGE, text: text.into() }
    }

    /// An error for an invalid input file.
    pub fn data(text: impl Into<String>) -> Error {
        Error { code: exit::DATA, text: text.into() }
    }

    /// An error for a run that produced no outcome, because its input is invalid or the simulator
    /// itself failed.
    pub fn run_failed(context: &str, why: String) -> Error {
        let is_internal =
            why.starts_with(seed::run::PANICKED) || why.starts_with(seed::run::NO_THREAD);
        let code = if is_internal { exit::IO } else { exit::DATA };
        Error { code, text: format!("{context}: {why}") }
    }

    /// An error for a file that could not be read or written.
    pub fn io(path: &Path, error: &std::io::Error) -> Error {
        Error { code: exit::IO, text: format!("{}: {error}", path.display()) }
    }

    /// An error for an input file that could not be read, or is not valid text.
    pub fn input(path: &Path, error: &std::io::Error) -> Error {
        match error.kind() {
            std::io::ErrorKind::InvalidData => Error::data(format!("{}: {error}", path.display())),
            _ => Error::io(path, error),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Error {}

impl From<ReadError> for Error {
    fn from(why: ReadError) -> Error {
        match why {
            ReadError::Io(text) => Error { code: exit::IO, text },
            ReadError::Data(problem) => Error::data(problem.to_string()),
        }
    }
}

impl From<LoadError> for Error {
    fn from(error: LoadError) -> Error {
        match error {
            LoadError::Usage(text) => Error::usage(text),
            LoadError::Data(problems) => Error::data(join(&problems)),
            LoadError::Io(text) => Error { code: exit::IO, text },
        }
    }
}

/// Joins problems into one error message, with one problem per line.
pub fn join(problems: &[Problem]) -> String {
    problems.iter().map(Problem::to_string).collect::<Vec<_>>().join("\nerror: ")
}

/// Returns the most severe exit code, which is the lowest nonzero one.
pub fn worst(codes: impl IntoIterator<Item = i32>) -> i32 {
    codes.into_iter().filter(|c| *c != exit::OK).min().unwrap_or(exit::OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_nonzero_exit_code_is_worst() {
        assert_eq!(worst([0, 5, 2, 8]), 2);
        assert_eq!(worst([0, 0]), 0);
    }
}
