//! What a fault declares about itself, so that no other code has to know it by name.

/// The properties of a kind of fault, whatever its parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultProperties {
    /// What happens when it begins.
    pub onset: Onset,
    /// What it acts on that only some kinds of node have.
    pub acts_on: Option<Facility>,
    /// Whether it keeps each of its hosts down until it ends, independently of the others.
    pub is_outage: bool,
}

impl FaultProperties {
    /// The properties of a fault that declares none.
    pub const NONE: FaultProperties = FaultProperties::of(Onset::Other);

    /// A fault that applies to every kind of node.
    pub const fn of(onset: Onset) -> FaultProperties {
        FaultProperties { onset, acts_on: None, is_outage: false }
    }

    /// Sets [`Self::acts_on`].
    pub const fn acting_on(self, facility: Facility) -> FaultProperties {
        FaultProperties { acts_on: Some(facility), ..self }
    }

    /// Sets [`Self::is_outage`].
    pub const fn outage(self) -> FaultProperties {
        FaultProperties { is_outage: true, ..self }
    }
}

/// What happens at the moment at which a fault begins. A search chooses that moment accordingly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Onset {
    /// The process is killed.
    Crash,
    /// The host loses its unsynced data too.
    PowerLoss,
    /// The process is asked to exit.
    Stop,
    /// The process does not run.
    Pause,
    /// Links are cut.
    Partition,
    /// Connections are reset.
    ConnectionReset,
    /// Pending writes are torn.
    TornWrite,
    /// Writes fail.
    FailedWrite,
    /// A `share` of the fsyncs fail.
    FailedFsync,
    /// The disk completes nothing.
    DiskStall,
    /// Conditions change for a while, and the exact moment hardly matters.
    Ambient,
    /// None of the above.
    Other,
}

/// Something that only some kinds of node or client have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Facility {
    /// A wall clock for each host.
    WallClock,
    /// Threads that the simulator schedules on cores.
    Threads,
    /// The tasks of Rust code.
    Tasks,
    /// DNS lookups or addresses. Programs then resolve other hosts only through DNS.
    Names,
    /// Messages that have a class.
    MessageClasses,
    /// The clients of the store and the broker.
    BuiltInClients,
}
