//! The consistency level that a history is checked for.

use judge::recorded::Consistency;

/// What the history has to satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    /// The final reads reflect every acknowledged write.
    Durable,
    /// Linearizability; of transactions, strict serializability.
    Linearizable,
    /// `check.consistency`, or else what the model is usually checked for.
    Configured(Option<Consistency>),
}

impl Level {
    pub(super) fn word(self) -> &'static str {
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
