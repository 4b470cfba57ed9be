//! The `sometimes` check that counts Raft events, and the changes of role that programs report.

use std::any::{Any, TypeId};

use events::RoleEvent;
use generic_checks::common::counter::event_count_check_except;
use host::Event;
use raft_driver::event::RaftEvent::{self, AppendAcked, Appended, Applied, Committed};
use record::event::KernelEvent;
use seed::check::{Check, ObservedEvent};
use util::Invalid;

/// Creates a check that counts the events for which `is_match` is true. It skips the events that
/// are emitted for every log entry.
pub(super) fn raft_event_counter(
    argument: Option<&str>,
    is_match: impl FnMut(&ObservedEvent<'_>) -> bool + Send + 'static,
) -> Result<Box<dyn Check>, Invalid> {
    let event_types = const {
        &[TypeId::of::<KernelEvent>(), TypeId::of::<RaftEvent>(), TypeId::of::<RoleEvent>()]
    };
    event_count_check_except(argument, event_types, is_per_log_entry_event, is_match)
}

fn is_per_log_entry_event(event: &dyn Event) -> bool {
    let event = (event as &dyn Any).downcast_ref();
    matches!(event, Some(Appended { .. } | AppendAcked { .. } | Committed { .. } | Applied { .. }))
}
