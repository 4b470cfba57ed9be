//! Finds the signs in a history that the new clients which test recovery may have masked a loss.

use std::collections::BTreeMap;

use judge::recorded::JepsenEventType;
use seed::Time;

use super::initial::written_items;
use super::record::{ClientHistory, RecordedOperation};

/// The final fault is late if it comes this long after the last write, instead of 50 ms.
const FINAL_FAULT_DELAY_MAX_NS: Time = 100_000_000;

impl ClientHistory {
    fn acknowledged_writes(&self) -> impl Iterator<Item = (&RecordedOperation, Time)> {
        let is_write =
            |op: &&RecordedOperation| op.outcome == JepsenEventType::Ok && !op.request.is_read();
        let writes = self.operations.iter().filter(is_write);
        writes.filter_map(|op| Some((op, op.completion_position?.at_ns)))
    }

    /// Whether a new client wrote over something that was acknowledged before `risk_at`, and has not
    /// been read or written since.
    pub(super) fn has_overwritten_unread_write(&self, risk_at: Time) -> bool {
        let has_elements = self.has_elements();
        // Adding to a collection replaces only the same element.
        let slots = |op: &RecordedOperation| {
            let items = written_items(&op.request).into_iter();
            items.map(move |(key, value)| (key, has_elements.then_some(value)))
        };
        let is_new = |op: &RecordedOperation| self.command_runs[op.client_run_index].is_probe;
        let mut last_seen_at = BTreeMap::new();
        for (write, at) in self.acknowledged_writes().filter(|(op, _)| !is_new(op)) {
            last_seen_at.extend(slots(write).map(|slot| (slot, at)));
        }
        for op in &self.operations {
            let at = op.invocation_position.at_ns;
            let is_unread = |slot| last_seen_at.get(&slot).is_some_and(|at| *at < risk_at);
            if is_new(op) && slots(op).any(is_unread) {
                return true;
            }
            if op.request.is_read() && op.outcome == JepsenEventType::Ok && at >= risk_at {
                last_seen_at.remove(&(op.request.key.clone(), None));
            }
        }
        false
    }

    pub(super) fn is_final_fault_late(&self, final_fault_at: Time) -> bool {
        let times = self.acknowledged_writes().map(|(_, at)| at);
        let last = times.filter(|at| *at <= final_fault_at).max();
        last.is_some_and(|at| final_fault_at - at > FINAL_FAULT_DELAY_MAX_NS)
    }
}
