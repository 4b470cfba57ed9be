//! What the clients report about being served, during the load and after the faults.

/// When a new client must be served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProbeStage {
    /// When the other faults have ended. Only some seeds of `check.majority_serves` have it.
    WithMinorityCutOff,
    /// After all faults are healed, and before the final fault.
    AfterHeal,
    AfterReadBack,
}

/// How the last run of a new client failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeFailure {
    pub servers: ServerReaction,
    /// Whether the client got as far as an operation of its history.
    pub has_operations: bool,
}

impl ProbeFailure {
    /// Whether the client itself may be the cause. It is not if a server failed or ignored one of
    /// the operations that it is there to serve.
    pub fn may_be_own(self) -> bool {
        !self.has_operations
            || matches!(self.servers, ServerReaction::NotContacted | ServerReaction::Replied)
    }
}

/// What a client's connections show of the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerReaction {
    NotContacted,
    /// All replied, and none in a way that is known to report its own failure.
    Replied,
    /// One reported its own failure.
    Failed,
    /// One refused the connection, was silent, or replied that it is unavailable.
    Unanswered,
}

/// The code of the violation that [`ServiceEvent::EndlessLoop`] causes.
pub const ENDLESS_LOOP: &str = "endless_loop";

/// Counts of a node's work.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeActivity {
    pub rename_count: u64,
    /// The messages that have arrived on its streams.
    pub message_count: u64,
}

impl NodeActivity {
    pub fn since(self, earlier: NodeActivity) -> NodeActivity {
        NodeActivity {
            rename_count: self.rename_count - earlier.rename_count,
            message_count: self.message_count - earlier.message_count,
        }
    }
}

/// A request of a client that has had no response.
#[derive(Clone, Debug)]
pub struct OpenRequest {
    /// The request as a noun phrase.
    pub text: String,
    pub waited_ns: u64,
}

/// The requests that a client has sent since its previous operation, without printing an invocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObservedAttempt {
    /// The virtual time of the first one.
    pub began_ns: u64,
    pub ended_ns: u64,
    /// How much of that time, counted from its end, the client certainly waited. In the rest it may
    /// have retried, or done something else.
    pub waited_ns: u64,
    /// Whether the client printed nothing about it, although its command failed or no server answered.
    pub has_failed_silently: bool,
}

host::events! {
    /// Whether the cluster serves a client.
    pub enum ServiceEvent: "service" {
        /// A new client was served.
        Served = "served" => Detail, "is served";
        /// A new client gave up.
        Unserved = "not_served" {
            /// What it needed and got, as the rest of a sentence that starts with its name.
            why: String,
            /// Whether the client reported no error, so that it may have had nothing left to write.
            may_be_idle: bool,
            /// Set for the user's own command, which may be unable to start a second time.
            failure: Option<ProbeFailure> = untold,
        } => Story, "{why}";
        /// A minority of the nodes is cut off, and the rest must serve.
        CutOff = "minority_cut_off" {
            /// Their names.
            hosts: String,
        } => Story, "{hosts} cut off from the other nodes until those serve new clients";
        /// That cut has ended.
        Reconnected = "minority_reconnected" => Story, "is no longer cut off";
        /// A replica differs from another, and new writes do not reach it.
        ReplicaStuck = "replica_stuck" {
            /// What the client saw.
            why: String,
        } => Story, "{why}";
        /// A node repeats the same work without end, although no client sends a request.
        EndlessLoop = "endless_loop" {
            /// Its index.
            node: u64,
            /// What it does.
            why: String,
        } => Story, "{why}";
        /// The first start of a client's command came after the heal, and none of its writes was
        /// acknowledged.
        FirstStartUnserved = "first_start_not_served" {
            /// As in `Unserved`.
            why: String,
        } => Story, "at its first start {why}";
        /// A client's last attempt to read back failed before it contacted any server.
        FailedLocally = "failed_locally" => Story, "fails before it contacts any server";
        /// A client's last attempt to read back, or to run the final command, got no answer.
        Unanswered = "not_answered" {
            /// What the server did instead.
            why: String,
        } => Story, "gives up: {why}";
        /// A request has been open for a long time.
        Waited = "waited" {
            /// The request.
            request: String,
            /// For how long.
            waited_ns: u64,
        } => Fine, "has waited {waited_ns} ns for {request}";
        /// A client has sent requests for which it prints no invocation.
        Attempted = "attempted" {
            /// When.
            attempt: ObservedAttempt = untold,
            /// Whether the client's next event is that operation. If not, they belong to none
            /// that it prints.
            is_printed: bool = untold,
        } => Fine, "has tried an operation";
        /// A request from the load phase is still open `settle` after all faults were healed.
        StayedBlocked = "stayed_blocked" {
            /// The request.
            request: String,
            /// For how long.
            waited_ns: u64,
            /// The client's blocked threads, one per line.
            threads: String = untold,
        } => Story, "is still waiting for {request}";
        /// The final command has succeeded, or its time is up.
        FinalCommandEnded = "final_command_ended" {
            /// How it failed. Empty if it succeeded.
            failure: String,
            /// The last lines that it printed.
            output: String = untold,
        } => Detail, "has run the final command";
    }
}

impl ServiceEvent {
    /// Whether a new client gave up in a way that no run without faults can excuse.
    pub fn is_certain_outage(&self) -> bool {
        matches!(self, Self::Unserved { may_be_idle: false, failure, .. }
            if !failure.is_some_and(ProbeFailure::may_be_own))
    }
}
