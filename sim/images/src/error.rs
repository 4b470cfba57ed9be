//! Errors, as messages for the user.

use std::fmt::{self, Display};

/// Why an image cannot be opened, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(pub(crate) String);

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// The input is malformed. `cause` may quote it, so control characters are replaced.
    pub(crate) fn damaged(cause: impl Display) -> Self {
        let cause: String = cause.to_string().chars().take(300).collect();
        Self(format!("{}; save the image again", cause.replace(char::is_control, "?")))
    }

    /// Prefixes the message with the input that it is about.
    pub(crate) fn within(self, input: impl Display) -> Self {
        Self(format!("{input}: {self}"))
    }
}

impl Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for Error {}
