//! A topic name and partition index. It is cheap to clone, and sorts by topic and then by index.
//! The topic name is shared because it appears in every event that a broker emits. Not supported:
//! the topic ids of later protocol versions.

use std::fmt;
use std::sync::Arc;

use host::{Fact, Facts};

/// Identifies a partition by its topic name and index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place {
    /// The topic name.
    pub topic: Arc<str>,
    /// The partition index, starting at 0.
    pub partition: u32,
}

impl Place {
    /// Creates the identifier of `partition` in `topic`.
    pub fn new(topic: &str, partition: u32) -> Place {
        Place { topic: topic.into(), partition }
    }
}

impl Fact for Place {
    fn note(&self, facts: &mut Facts<'_>) {
        facts.word(&self.topic).num(u64::from(self.partition));
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}
