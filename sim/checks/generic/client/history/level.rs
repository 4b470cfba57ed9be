//! The consistency level that a history is checked for.

use judge::recorded::Consistency;

/// The property that a history must satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequiredGuarantee {
    /// The final reads reflect every acknowledged write.
    Durable,
    /// Linearizability, or strict serializability for transactions.
    Linearizable,
    /// Reads may be stale, but return only what was written.
    Written,
    /// The level in `check.consistency`, or the model's default if that is not set.
    FromScenario(Option<Consistency>),
}

impl RequiredGuarantee {
    pub(super) fn name(self) -> &'static str {
        match self {
            RequiredGuarantee::Durable => "durable",
            RequiredGuarantee::Linearizable => "linearizable",
            RequiredGuarantee::Written => "valid",
            RequiredGuarantee::FromScenario(consistency) => {
                consistency.map_or("valid", Consistency::as_str)
            }
        }
    }

    pub(super) fn consistency(self) -> Option<Consistency> {
        match self {
            RequiredGuarantee::Durable => Some(Consistency::Durable),
            RequiredGuarantee::Linearizable => Some(Consistency::Linearizable),
            RequiredGuarantee::Written => Some(Consistency::StaleReads),
            RequiredGuarantee::FromScenario(consistency) => consistency,
        }
    }
}
