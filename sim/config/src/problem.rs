//! An error in an input file, with its location.

use std::fmt;

/// An error in an input, with its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// `file:line:column`, or `--set`.
    pub place: String,
    /// The dotted key; empty for a syntax error.
    pub key: String,
    /// The error message, including how to fix the input.
    pub text: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.key.is_empty() {
            return write!(f, "{}: {}", self.place, self.text);
        }
        write!(f, "{}: {}: {}", self.place, self.key, self.text)
    }
}
