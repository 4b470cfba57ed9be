//! The error for input that cannot be used.

use std::fmt;

/// Why a flag, a setting or a file is invalid, and what to write instead. Its caller adds where the input
/// is, and chooses the exit code. An error that a caller tells apart from others needs an enum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid(String);

/// Creates an [`Invalid`] from the arguments of `format!`.
#[macro_export]
macro_rules! invalid {
    ($($argument:tt)+) => {
        $crate::Invalid::from(format!($($argument)+))
    };
}

impl From<String> for Invalid {
    fn from(why: String) -> Invalid {
        Invalid(why)
    }
}

impl From<&str> for Invalid {
    fn from(why: &str) -> Invalid {
        Invalid(why.to_string())
    }
}

/// A node's `validate` returns only the text.
impl From<Invalid> for String {
    fn from(invalid: Invalid) -> String {
        invalid.0
    }
}

impl std::ops::Deref for Invalid {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Invalid {}
