//! The settings of a consumer group's member.

use std::sync::Arc;
use std::time::Duration;

use super::{Begin, Patience};

/// How a member goes about it.
#[derive(Clone, Debug)]
pub struct Membership {
    /// The group.
    pub group: Arc<str>,
    /// What it reads.
    pub topics: Vec<Arc<str>>,
    /// The name under which it comes back after a restart, if it has one.
    pub instance: Option<String>,
    /// Whether it reads on what it keeps while others come and go.
    pub cooperative: bool,
    /// How long it may be silent.
    pub session: Duration,
    /// How long it may take to join again.
    pub rebalance: Duration,
    /// How often it says that it is there.
    pub heartbeat: Duration,
    /// Whether it says so when it goes; otherwise it commits nothing more either, as after a crash.
    pub leaves: bool,
    /// How often it commits; zero: whenever it has done with records.
    pub commit_every: Duration,
    /// Where it begins if the group has committed nothing.
    pub begin: Begin,
    /// How it reads.
    pub patience: Patience,
}

impl Membership {
    /// Kafka's word for how the leader assigns.
    pub(super) fn protocol(&self) -> &'static str {
        if self.cooperative { "cooperative-sticky" } else { "sticky" }
    }
}
