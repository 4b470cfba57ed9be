//! A topic name and partition index. It is cheap to clone, and sorts by topic and then by index.
//! The topic name is shared because it appears in every event that a broker emits. Not supported:
//! the topic ids of later protocol versions.

use std::fmt;
use std::sync::Arc;

use host::{DigestField, DigestInputBuffer};

/// Identifies a partition by its topic name and index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId {
    /// The topic name.
    pub topic: Arc<str>,
    /// The partition index, starting at 0.
    pub partition: u32,
}

impl PartitionId {
    /// Creates the identifier of `partition` in `topic`.
    pub fn new(topic: &str, partition: u32) -> PartitionId {
        PartitionId { topic: topic.into(), partition }
    }
}

impl DigestField for PartitionId {
    fn note(&self, fields: &mut DigestInputBuffer<'_>) {
        fields.text(&self.topic).num(u64::from(self.partition));
    }
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}
