//! The checks of any node on `raft-driver`, and the elector, which is only that driver.

#[macro_use]
extern crate generic_checks;

/// Implements `Check::ignores` for these variants of `RaftEvent`. `entries` stands for those that are
/// emitted for every log entry.
#[macro_export]
macro_rules! ignores_raft {
    (entries) => {
        fn ignores(&self, event: &dyn host::Event) -> bool {
            $crate::checks::is_per_entry_event(event)
        }
    };
    ($($name:ident),+) => {
        fn ignores(&self, event: &dyn host::Event) -> bool {
            let event = (event as &dyn std::any::Any).downcast_ref();
            matches!(event, Some($(raft_driver::event::RaftEvent::$name { .. })|+))
        }
    };
}

pub mod checks;

use seed::registry::{BootFn, Definition, define_node};

/// The definition of the node `elector`. Its futures are compiled here, and so only after an edit of this system.
pub fn node() -> Definition<BootFn> {
    define_node(
        "elector",
        "A Raft node that only elects a leader; it has no state machine and no client port.",
        elector::INJECTED_BUGS,
        elector::EVENT_NAMES,
        elector::Config::validate,
        elector::run,
    )
    .with_default_checks(&["election_safety", "one_vote_per_term", "leader_within(10s)"])
}
