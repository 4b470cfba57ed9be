//! Warns about recorded operations that pass whatever the service does.

use std::collections::BTreeMap;

use events::Request;
use judge::Datum;

#[derive(Default)]
pub(crate) struct HistoryShape {
    has_read: bool,
    /// The first value that was written to each key.
    first_values: BTreeMap<Option<Datum>, Datum>,
    has_repeated_value: bool,
    has_changed_value: bool,
}

impl HistoryShape {
    pub fn add(&mut self, request: &Request) {
        self.has_read |= request.f != "write";
        if request.is_read() || self.has_changed_value {
            return;
        }
        match self.first_values.get(&request.key) {
            Some(first) if *first == request.input => self.has_repeated_value = true,
            Some(_) => self.has_changed_value = true,
            None => _ = self.first_values.insert(request.key.clone(), request.input.clone()),
        }
    }

    pub fn warning(&self, has_clients: bool) -> Option<&'static str> {
        let has_write = !self.first_values.is_empty();
        if has_clients && !has_write && !self.has_read {
            Some(
                "the clients record no operations, so lost and stale data is found only if they \
                 panic; see `Client::invoke_write`",
            )
        } else if !has_clients && has_write && !self.has_read {
            Some("the script records writes but no read, so a lost write is not noticed")
        } else if self.has_repeated_value && !self.has_changed_value {
            Some(
                "each key is always written with the same value, which hides lost writes; derive \
                 values from `Client::number` and `Client::run`",
            )
        } else {
            None
        }
    }
}
