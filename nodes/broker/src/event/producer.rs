//! What an application records about its producer's queue. A batch becomes a client operation only
//! when it is first sent or expires, so these events are the only sign of records that wait during
//! an outage. The metrics `no_ack_max` and `records_unfinished` depend on them.

use host::human::count_with_noun;

host::events! {
    /// A change in the number of records that are waiting to be sent.
    #[derive(Copy)]
    pub enum ProducerBacklogEvent: "producer" {
        /// The application submits records. They may still have to wait for buffer space.
        Submitted = "records_submitted" {
            /// The number of records.
            count: u64,
        } => Fine, "submits {}", count_with_noun(count, "records");
        /// Submitted records are dropped unsent, because a shrunk plan omits their batch.
        OmittedByShrunkPlan = "records_omitted" {
            /// The number of records.
            count: u64,
        } => Fine, "the plan omits {}", count_with_noun(count, "records");
    }
    impl {
        fn meaning(&self) -> Option<host::Meaning<'_>> {
            Some(match *self {
                Self::Submitted { count } => host::Meaning::WritesQueued(count),
                Self::OmittedByShrunkPlan { count } => host::Meaning::WritesOmitted(count),
            })
        }
    }
}
