//! Checks the keys that the clients only read, such as those that a setup step has stored. The
//! history's checks leave them out, because their first value is unknown. But it must not change.

use std::collections::BTreeMap;

use events::{HistoryEvent, Request};
use host::human::format_seconds;
use judge::Datum;
use judge::recorded::JepsenEventType;
use seed::check::{Finding, ObservedEvent};

enum KeyState {
    Written,
    Read(Datum),
    /// A write that is recorded later hands the key to the other checks.
    Changed(Finding),
}

#[derive(Default)]
pub(crate) struct UnwrittenKeys(BTreeMap<Option<Datum>, KeyState>);

impl UnwrittenKeys {
    pub fn observe(&mut self, observed: &ObservedEvent<'_>, is_setup: bool) {
        match observed.get() {
            Some(HistoryEvent::Invoked { request, .. }) if !request.is_read() => {
                self.0.insert(request.key.clone(), KeyState::Written);
            }
            Some(HistoryEvent::Completed {
                request, kind: JepsenEventType::Ok, output, ..
            }) if request.is_read() && !is_setup => {
                self.add_read(observed, request, output);
            }
            _ => {}
        }
    }

    fn add_read(&mut self, observed: &ObservedEvent<'_>, request: &Request, value: &Datum) {
        let state = self.0.entry(request.key.clone());
        let state = state.or_insert_with(|| KeyState::Read(value.clone()));
        if let KeyState::Read(first) = state
            && first != value
        {
            let text = format!(
                "a key has changed without a recorded write: {} at {}, after {}. If that is \
                 intended, record the write, or do not record the reads",
                request.describe_result(JepsenEventType::Ok, value),
                format_seconds(observed.at),
                request.describe_result(JepsenEventType::Ok, first),
            );
            *state = KeyState::Changed(Finding::on_host(observed.host, text));
        }
    }

    pub fn violation(&self) -> Option<Finding> {
        self.0.values().find_map(|state| match state {
            KeyState::Changed(finding) => Some(finding.clone()),
            _ => None,
        })
    }
}
