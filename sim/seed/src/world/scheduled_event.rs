//! The events that the scheduler holds until they are due.

use host::backend::Ticket;

use super::packet::{Packet, Syn};

/// An event in the scheduler's queue.
#[derive(Debug)]
pub(crate) enum ScheduledEvent {
    /// A request completes with the outcome that was stored for it.
    CompleteRequest(Ticket),
    /// A sleep may have reached its deadline.
    Timer(Ticket),
    Network(NetworkEvent),
    /// The cores of a host finish a job or a quantum.
    CoresDue(usize),
    /// A thread has finished waking up, or its stolen quantum has ended.
    ThreadRunnable {
        host: usize,
        boot: u32,
        thread: u32,
    },
    /// A block device finishes a job or a quantum.
    BlockDeviceDue(usize),
    /// A host's page cache may have dirty pages to write back.
    Writeback(usize),
    /// A host's file system may have metadata to commit.
    JournalCommit(usize),
    /// A garbage collection may have finished.
    GcFinished {
        host: usize,
        boot: u32,
    },
    /// A node's main function returned.
    NodeExited {
        host: usize,
        boot: u32,
        error: Option<Box<super::status::NodeFailure>>,
    },
    Engine(EngineEvent),
}

/// A network event. `endpoint` is the index of a connection's endpoint.
#[derive(Debug)]
pub(crate) enum NetworkEvent {
    ConnectTimeout(Ticket),
    /// A connection request arrives, or is retransmitted.
    Syn(Syn),
    /// The SYN-ACK for a connection request arrives, or is retransmitted if `retransmissions` is
    /// not 0.
    SynAck {
        connect_ticket: Ticket,
        endpoint: usize,
        retransmissions: u32,
    },
    /// The refusal of a connection request arrives.
    ConnectRefused(Ticket),
    PacketArrival {
        endpoint: usize,
        packet: Packet,
    },
    /// A delayed ACK or the end of a cork releases a partial segment.
    HeldSegmentDue {
        endpoint: usize,
    },
    /// The retransmission timer expires.
    Retransmit {
        endpoint: usize,
    },
    /// A sender whose window is full checks whether its peer is still reading.
    ZeroWindowTimeout {
        endpoint: usize,
    },
    /// The keepalive timer expires.
    Keepalive {
        endpoint: usize,
    },
    /// A reset arrives.
    Reset {
        endpoint: usize,
    },
    /// A connection is replayed to its listener.
    ReplayConnection {
        endpoint: usize,
        plan_entry: usize,
    },
    /// A slow reader can read its next message, unless its rate has changed since
    /// `rate_generation`.
    ThrottledReadDue {
        endpoint: usize,
        rate_generation: u64,
    },
}

/// An event that the engine handles.
#[derive(Debug)]
pub(crate) enum EngineEvent {
    /// A host's process starts.
    Boot { host: usize },
    /// A task panicked.
    Panicked { host: usize, boot: u32, panic: Box<super::status::NodeFailure> },
    /// A planned fault begins. `trigger_host` is the host of the event that triggered it.
    FaultBegin { plan_entry: usize, trigger_host: Option<usize> },
    /// A planned fault acts again.
    FaultFollowUp { plan_entry: usize, action_number: u64 },
    /// A planned fault ends.
    FaultEnd { plan_entry: usize },
    /// A program on `host` asks for a time without faults.
    PauseFaults { host: usize, until: crate::Time },
    /// A host that others wait for has become unhealthy with its new version.
    UnhealthyUpgrade { host: usize },
    /// The guess of the leader has moved to this host.
    LeaderGuessed { host: usize },
    /// The next phase of the run may begin.
    AdvancePhase,
    /// The run branches from its seed's random streams.
    BranchRng,
    /// The state of all hosts is recorded, and the run ends.
    SnapshotAndFinish,
}

impl From<NetworkEvent> for ScheduledEvent {
    fn from(event: NetworkEvent) -> ScheduledEvent {
        ScheduledEvent::Network(event)
    }
}

impl From<EngineEvent> for ScheduledEvent {
    fn from(event: EngineEvent) -> ScheduledEvent {
        ScheduledEvent::Engine(event)
    }
}

impl ScheduledEvent {
    /// Whether this event is the simulator's own bookkeeping, which no task waits for.
    pub(crate) fn is_bookkeeping(&self) -> bool {
        use EngineEvent::{AdvancePhase, BranchRng, SnapshotAndFinish};
        self.is_fault_event()
            || matches!(
                self,
                ScheduledEvent::Engine(AdvancePhase | BranchRng | SnapshotAndFinish)
                    | ScheduledEvent::Writeback(_)
                    | ScheduledEvent::JournalCommit(_)
            )
    }

    /// Whether this event begins, repeats or ends a planned fault.
    pub(crate) fn is_fault_event(&self) -> bool {
        use EngineEvent::{FaultBegin, FaultEnd, FaultFollowUp};
        matches!(
            self,
            ScheduledEvent::Engine(FaultBegin { .. } | FaultFollowUp { .. } | FaultEnd { .. })
        )
    }

    /// Whether this event begins a planned fault.
    pub(crate) fn is_fault_begin(&self) -> bool {
        matches!(self, ScheduledEvent::Engine(EngineEvent::FaultBegin { .. }))
    }
}
