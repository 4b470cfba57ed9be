//! The consistency level that a history is checked for.

use judge::recorded::Consistency;

/// The property that a history must satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    /// The final reads reflect every acknowledged write.
    Durable,
    /// Linearizability, or strict serializability for transactions.
    Linearizable,
    /// The level in `check.consistency`, or the model's default if that is not set.
    Configured(Option<Consistency>),
}

impl Level {
    pub(super) fn name(self) -> &'static str {
        match self {
            Level::Durable => "durable",
            Level::Linearizable => "linearizable",
            Level::Configured(consistency) => consistency.map_or("valid", Consistency::word),
        }
    }

    pub(super) fn consistency(self) -> Option<Consistency> {
        match self {
            Level::Durable => Some(Consistency::Durable),
            Level::Linearizable => Some(Consistency::Linearizable),
            Level::Configured(consistency) => consistency,
        }
    }
}
