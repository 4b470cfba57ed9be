//! The results of hosts, clients and scripts.

use std::fmt::{self, Debug, Display};
use std::panic::Location;

/// The result of a client or a script.
pub type Result<T = ()> = std::result::Result<T, Error>;

/// The message of any error, with the place of the `?` that has returned it.
pub struct Error(pub(super) String);

impl<E: Display> From<E> for Error {
    #[track_caller]
    fn from(error: E) -> Error {
        Error(format!("{error:#} ({})", Location::caller()))
    }
}

impl Debug for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// What the `main` of a host may return: `()`, or any `Result`.
pub trait HostResult {
    #[doc(hidden)]
    fn into_result(self) -> Result;
}

impl HostResult for () {
    fn into_result(self) -> Result {
        Ok(())
    }
}

/// Names `!`, the type of an endless loop, which stable Rust accepts only as a return type.
pub trait Function {
    type Output;
}

impl<T> Function for fn() -> T {
    type Output = T;
}

impl HostResult for <fn() -> ! as Function>::Output {
    fn into_result(self) -> Result {
        self
    }
}

impl<T, E: Debug> HostResult for std::result::Result<T, E> {
    fn into_result(self) -> Result {
        self.map(drop).map_err(|error| Error(format!("{error:?}")))
    }
}
