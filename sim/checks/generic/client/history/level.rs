//! The consistency level that a history is checked for.

use judge::recorded::Consistency;

/// The property that a history must satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HistoryLevel {
    /// The final reads reflect every acknowledged write.
    Durable,
    /// Linearizability, or strict serializability for transactions.
    Linearizable,
    /// The level in `check.consistency`, or the model's default if that is not set.
    FromScenario(Option<Consistency>),
}

impl HistoryLevel {
    pub(super) fn name(self) -> &'static str {
        match self {
            HistoryLevel::Durable => "durable",
            HistoryLevel::Linearizable => "linearizable",
            HistoryLevel::FromScenario(consistency) => {
                consistency.map_or("valid", Consistency::as_str)
            }
        }
    }

    pub(super) fn consistency(self) -> Option<Consistency> {
        match self {
            HistoryLevel::Durable => Some(Consistency::Durable),
            HistoryLevel::Linearizable => Some(Consistency::Linearizable),
            HistoryLevel::FromScenario(consistency) => consistency,
        }
    }
}
