//! Collects errors, notes and unmodelled keys, so that the user sees all of them in one run.

use std::collections::BTreeSet;

use indexmap::IndexSet;

use crate::error::{Error, Result};
use crate::limits::Budget;
use crate::variables::VariableLog;

#[derive(Default)]
pub(crate) struct Diagnostics {
    errors: IndexSet<String>,
    pub notes: IndexSet<String>,
    pub unmodelled_keys: BTreeSet<String>,
    pub budget: Budget,
    pub variables: VariableLog,
}

impl Diagnostics {
    pub fn error(&mut self, error: Error) {
        self.errors.insert(error.0);
    }

    pub fn note(&mut self, note: impl ToString) {
        self.notes.insert(note.to_string());
    }

    /// Records a key that may matter in Docker, but has no effect in a simulation.
    pub fn not_modelled(&mut self, key: impl Into<String>) {
        self.unmodelled_keys.insert(key.into());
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
