//! The broker in the simulator: its node, checks and workloads.

#[macro_use]
extern crate generic_checks;

/// Implements `Check::ignores` for these variants of `BrokerEvent`. `batches` stands for those that are
/// emitted for every record batch.
macro_rules! ignores_broker {
    (batches) => {
        fn ignores(&self, event: &dyn host::Event) -> bool {
            crate::checks::partition::is_per_batch_event(event)
        }
    };
    ($($name:ident),+) => {
        fn ignores(&self, event: &dyn host::Event) -> bool {
            let event = (event as &dyn std::any::Any).downcast_ref();
            matches!(event, Some($(broker::event::BrokerEvent::$name { .. })|+))
        }
    };
}

pub mod checks;
pub mod workloads;

use seed::registry::{BootFn, Definition, define_node};

pub use broker::CALIBRATIONS;

/// The checks that apply to every broker scenario, including the consumer group checks.
const BROKER_CHECKS: &[&str] = &[
    "acked_never_lost",
    "offsets_unique_and_gapless",
    "high_watermark_monotonic",
    "consumer_below_high_watermark",
    "replicas_equal_below_high_watermark",
    "epoch_monotonic",
    "one_owner_per_generation",
    "old_generation_fenced",
    "commits_never_lost",
    "none_skipped",
    "election_safety",
    "leader_within(10s)",
];

/// The definition of the node `broker`. Its futures are compiled here, and so only after an edit of this system.
pub fn node() -> Definition<BootFn> {
    define_node(
        "broker",
        "A Kafka-compatible broker with partitioned, replicated logs.",
        broker::PLANTS,
        broker::EVENT_NAMES,
        broker::Config::validate,
        broker::run,
    )
    .with_default_checks(BROKER_CHECKS)
}
