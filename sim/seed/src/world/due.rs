//! The events that the scheduler holds until they are due.

use host::arm::Ticket;

use super::packet::{Packet, Syn};

/// A scheduled event.
#[derive(Debug)]
pub(crate) enum Due {
    /// A request completes with the outcome that was stored for it.
    Complete(Ticket),
    /// A sleep may be over.
    Timer(Ticket),
    Network(NetworkEvent),
    /// The cores of a host finish a job or a quantum.
    Cores(usize),
    /// A thread has woken up, or the quantum that was stolen from it is over.
    ThreadRunnable {
        host: usize,
        boot: u32,
        thread: u32,
    },
    /// A block device finishes a job or a quantum.
    Device(usize),
    /// A host's page cache may have dirty pages to write back.
    Writeback(usize),
    /// A garbage collection may be over.
    Collected {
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

/// An event of the network. `end` is the index of a connection's endpoint.
#[derive(Debug)]
pub(crate) enum NetworkEvent {
    DialTimeout(Ticket),
    /// A connection request arrives, or is retransmitted.
    Syn(Syn),
    /// The answer to a connection request arrives, or is retransmitted if `attempt` is not 0.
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
    /// A sender whose window is full checks whether its peer still reads.
    WindowProbe {
        end: usize,
    },
    /// A reset arrives.
    Reset {
        end: usize,
    },
    /// The replay of a connection arrives.
    Replay {
        end: usize,
        line: usize,
    },
    /// A slow reader reaches its next message, unless its rate has changed since `epoch`.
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
    /// A line of the plan begins. `there` is the host of the event that triggered it.
    Fire { line: usize, there: Option<usize> },
    /// A line of the plan acts again.
    FaultAgain { line: usize, number: u64 },
    /// A line of the plan ends.
    FaultEnd { line: usize },
    /// The next phase of the run may begin.
    Phase,
    /// The run branches off its seed's random streams.
    Fork,
    /// The state of all hosts is recorded, and the run ends.
    Look,
}

impl From<NetworkEvent> for Due {
    fn from(event: NetworkEvent) -> Due {
        Due::Network(event)
    }
}

impl From<EngineEvent> for Due {
    fn from(event: EngineEvent) -> Due {
        Due::Engine(event)
    }
}

impl Due {
    /// Whether this is the run's own bookkeeping, which no task waits for.
    pub fn is_bookkeeping(&self) -> bool {
        use EngineEvent::{Fork, Look, Phase};
        self.is_of_plan() || matches!(self, Due::Engine(Phase | Fork | Look) | Due::Writeback(_))
    }

    /// Whether a line of the plan begins, acts again or ends.
    pub fn is_of_plan(&self) -> bool {
        use EngineEvent::{FaultAgain, FaultEnd, Fire};
        matches!(self, Due::Engine(Fire { .. } | FaultAgain { .. } | FaultEnd { .. }))
    }

    /// Whether a line of the plan begins.
    pub fn is_fire(&self) -> bool {
        matches!(self, Due::Engine(EngineEvent::Fire { .. }))
    }
}
