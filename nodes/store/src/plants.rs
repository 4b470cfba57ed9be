//! Bugs that can be injected into the store, in addition to those of the Raft driver. A node looks
//! up which are enabled when it boots.
//!
//! The simulator's tests list the scenario that exposes each bug.

host::plants! {
    /// The store's injected bugs. The first two apply a command twice, which `exactly_once` detects
    /// from the state machines' events. The third makes replicas diverge. The others give clients
    /// results that no ordering of their operations explains.
    pub(crate) struct InjectedBugs {
        session_forgotten = "a retried command is applied again",
        session_not_in_snapshot = "snapshots omit sessions, and unknown sessions are accepted",
        session_expires_by_own_clock = "each node expires idle sessions by its local clock",
        stale_sequence_applied = "a command is applied although its session has seen a later one",
        retry_keeps_session_old = "a retry does not count as a use of its session, which is then evicted too early",
        cas_blind = "compare-and-set ignores the expected version",
        delete_forgotten = "a delete is acknowledged but does not remove the value",
        place_not_freed = "an aborted connection still counts towards max_clients",
        delta_skips_removed = "incremental snapshots omit deleted keys",
        batch_acked_before_applied = "batched commands are acknowledged as soon as they are proposed",
        stale_get = "a node serves reads from its local table without checking that it is up to date",
    }
}
