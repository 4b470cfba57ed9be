//! Errors, as messages for the user.

use std::fmt::{self, Display};

/// Why a project cannot be loaded. The message has one line per problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(pub(crate) String);

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for Error {}

/// Suggests the candidate that `name` is probably a misspelling of, or else returns `fallback`.
pub(crate) fn suggest<'a>(
    name: &str,
    candidates: impl Iterator<Item = &'a str>,
    fallback: &str,
) -> String {
    let similar = candidates.filter(|it| it.len().abs_diff(name.len()) <= 3);
    match similar.map(|it| (strsim::osa_distance(name, it), it)).min() {
        Some((distance, closest)) if distance <= name.len().div_ceil(4) => {
            format!("did you mean `{closest}`?")
        }
        _ => fallback.to_owned(),
    }
}
