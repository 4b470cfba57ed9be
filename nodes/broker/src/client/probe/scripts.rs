//! The list of scripts. To add one, write a function that states each rule with
//! `Conversation::rule` before it tests it, and add the function here.

mod commits;
pub(super) mod durability;
mod fetches;
mod group_fencing;
mod group_timeouts;
mod partitions;
mod producers;
mod rebalances;

use std::pin::Pin;

use super::conversation::{Conversation, Outcome, ProbeSettings};

type ScriptFuture<'a> = Pin<Box<dyn Future<Output = Outcome> + Send + 'a>>;

pub(super) struct Script {
    pub(super) name: &'static str,
    pub(super) run: fn(&Conversation) -> ScriptFuture<'_>,
    /// Whether the brokers' settings let the script finish soon enough.
    pub(super) applies: fn(&ProbeSettings) -> bool,
}

macro_rules! script {
    ($module:ident::$name:ident) => {
        script!($module::$name, |_| true)
    };
    ($module:ident::$name:ident, $applies:expr) => {
        Script {
            name: stringify!($name),
            run: |talk| Box::pin($module::$name(talk)),
            applies: $applies,
        }
    };
}

pub(super) const SCRIPTS: &[Script] = &[
    script!(commits::committed_offsets),
    script!(commits::offset_expiry, |it| it.offsets_retention <= it.tolerance * 20),
    script!(fetches::fetch_limits),
    script!(fetches::fetch_waits),
    script!(fetches::log_bounds),
    script!(fetches::zstd_versions),
    script!(group_fencing::invalid_group_requests),
    script!(group_fencing::static_members),
    script!(group_fencing::superseded_members),
    script!(group_timeouts::absent_static_member),
    script!(group_timeouts::disconnect),
    script!(group_timeouts::initial_delay),
    script!(group_timeouts::missing_join),
    script!(group_timeouts::missing_sync),
    script!(group_timeouts::pending_member_id),
    script!(group_timeouts::session_expiry),
    script!(partitions::deleted_topic),
    script!(partitions::segments_by_time),
    script!(partitions::stale_metadata),
    script!(partitions::topic_changes),
    script!(producers::invalid_batches),
    script!(producers::producer_eviction, |it| it.max_producers <= 16),
    script!(producers::sequences),
    script!(rebalances::interrupted_rebalance),
    script!(rebalances::membership_changes),
    script!(rebalances::racing_members),
];
