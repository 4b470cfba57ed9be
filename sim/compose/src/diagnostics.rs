//! Collects errors, notes and ignored keys, so that the user sees all of them in one run.

use std::collections::BTreeSet;

use indexmap::IndexSet;

use crate::error::{Error, Result};
use crate::limits::Budget;

#[derive(Default)]
pub(crate) struct Diagnostics {
    errors: IndexSet<String>,
    pub notes: IndexSet<String>,
    pub ignored_keys: BTreeSet<String>,
    pub budget: Budget,
}

impl Diagnostics {
    pub fn error(&mut self, error: Error) {
        self.errors.insert(error.0);
    }

    pub fn note(&mut self, note: impl ToString) {
        self.notes.insert(note.to_string());
    }

    /// Records the error, if any, and continues with a default value.
    pub fn recover<T: Default>(&mut self, result: Result<T>) -> T {
        result.map_err(|error| self.error(error)).unwrap_or_default()
    }

    /// Fails with all recorded errors.
    pub fn check(&self) -> Result<()> {
        if self.errors.is_empty() {
            return Ok(());
        }
        Err(Error(Vec::from_iter(self.errors.iter().cloned()).join("\n")))
    }
}
