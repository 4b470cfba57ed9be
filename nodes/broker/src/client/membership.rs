//! The settings of a consumer group's member.

use std::sync::Arc;
use std::time::Duration;

use super::{FetchOptions, StartPosition};

/// The settings of a consumer group member.
#[derive(Clone, Debug)]
pub struct GroupMemberConfig {
    /// The group id.
    pub group: Arc<str>,
    /// The subscribed topics.
    pub topics: Vec<Arc<str>>,
    /// The instance id for static membership, which lets the member keep its identity across
    /// restarts.
    pub instance: Option<String>,
    /// Whether to rebalance cooperatively: the member keeps reading its retained partitions during
    /// a rebalance.
    pub cooperative: bool,
    /// The session timeout.
    pub session: Duration,
    /// The rebalance timeout: how long the member may take to rejoin.
    pub rebalance: Duration,
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// Whether the member leaves cleanly. If not, it stops without a final commit or LeaveGroup, as
    /// in a crash.
    pub leaves: bool,
    /// The commit interval. Zero commits after each processed fetch.
    pub commit_every: Duration,
    /// Where to start if the group has no committed offset.
    pub begin: StartPosition,
    /// The fetch sizes and timeouts.
    pub patience: FetchOptions,
}

impl GroupMemberConfig {
    /// Kafka's name for the assignment strategy.
    pub(super) fn assignor_name(&self) -> &'static str {
        if self.cooperative { "cooperative-sticky" } else { "sticky" }
    }
}
