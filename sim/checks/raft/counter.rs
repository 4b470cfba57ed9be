//! The `sometimes` check that counts Raft events.

use std::any::Any;

use host::Event;
use raft_driver::event::RaftEvent::{self, AppendAcked, Appended, Applied, Committed};
use seed::check::{Check, Fact};

use crate::common::counter::seen_except;

/// Creates a check that counts the events for which `is_match` is true. It skips the events that
/// are emitted for every log entry.
pub(super) fn seen(
    argument: Option<&str>,
    sees: impl FnMut(&Fact<'_>) -> bool + Send + 'static,
) -> Result<Box<dyn Check>, String> {
    seen_except::<RaftEvent>(argument, is_per_entry, sees)
}

fn is_per_entry(event: &dyn Event) -> bool {
    let event = (event as &dyn Any).downcast_ref();
    matches!(event, Some(Appended { .. } | AppendAcked { .. } | Committed { .. } | Applied { .. }))
}
