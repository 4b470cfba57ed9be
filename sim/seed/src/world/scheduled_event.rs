//! The events that the scheduler holds until they are due.

use host::arm::Ticket;

use super::packet::{Packet, Syn};

/// An event in the scheduler's queue.
#[derive(Debug)]
pub(crate) enum ScheduledEvent {
    /// A request completes with the outcome that was stored for it.
    Complete(Ticket),
    /// A sleep may have reached its deadline.
    Timer(Ticket),
    Network(NetworkEvent),
    /// The cores of a host finish a job or a quantum.
    Cores(usize),
    /// A thread has finished waking up, or its stolen quantum has ended.
    ThreadRunnable {
        host: usize,
        boot: u32,
        thread: u32,
    },
    /// A block device finishes a job or a quantum.
    Device(usize),
    /// A host's page cache may have dirty pages to write back.
    Writeback(usize),
    /// A garbage collection may have finished.
    GcFinished {
        host: usize,
        boot: u32,
    },
    /// A node's main function returned.
    Exited {
        host: usize,
        boot: u32,
        error: Option<String>,
    },
    Engine(EngineEvent),
}

/// A network event. `end` is the index of a connection's endpoint.
#[derive(Debug)]
pub(crate) enum NetworkEvent {
    ConnectTimeout(Ticket),
    /// A connection request arrives, or is retransmitted.
    Syn(Syn),
    /// The SYN-ACK for a connection request arrives, or is retransmitted if `attempt` is not 0.
    SynAck {
        ticket: Ticket,
        end: usize,
        attempt: u32,
    },
    /// The refusal of a connection request arrives.
    Refused(Ticket),
    Arrive {
        end: usize,
        packet: Packet,
    },
    /// The retransmission timer expires.
    Retransmit {
        end: usize,
    },
    /// A sender whose window is full checks whether its peer is still reading.
    WindowProbe {
        end: usize,
    },
    /// A reset arrives.
    Reset {
        end: usize,
    },
    /// A connection is replayed to its listener.
    Replay {
        end: usize,
        plan_entry: usize,
    },
    /// A slow reader can read its next message, unless its rate has changed since `epoch`.
    Readable {
        end: usize,
        epoch: u64,
    },
}

/// An event that the engine handles.
#[derive(Debug)]
pub(crate) enum EngineEvent {
    /// A host's process starts.
    Boot { host: usize },
    /// A task panicked.
    Panicked { host: usize, boot: u32, text: String },
    /// A planned fault begins. `trigger_host` is the host of the event that triggered it.
    Fire { plan_entry: usize, trigger_host: Option<usize> },
    /// A planned fault acts again.
    FaultAgain { plan_entry: usize, number: u64 },
    /// A planned fault ends.
    FaultEnd { plan_entry: usize },
    /// The next phase of the run may begin.
    Phase,
    /// The run branches from its seed's random streams.
    Fork,
    /// The state of all hosts is recorded, and the run ends.
    Snapshot,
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
    pub fn is_bookkeeping(&self) -> bool {
        use EngineEvent::{Fork, Phase, Snapshot};
        self.is_fault_event()
            || matches!(
                self,
                ScheduledEvent::Engine(Phase | Fork | Snapshot) | ScheduledEvent::Writeback(_)
            )
    }

    /// Whether this event begins, repeats or ends a planned fault.
    pub fn is_fault_event(&self) -> bool {
        use EngineEvent::{FaultAgain, FaultEnd, Fire};
        matches!(self, ScheduledEvent::Engine(Fire { .. } | FaultAgain { .. } | FaultEnd { .. }))
    }

    /// Whether this event begins a planned fault.
    pub fn is_fire(&self) -> bool {
        matches!(self, ScheduledEvent::Engine(EngineEvent::Fire { .. }))
    }
}
