//! The events that the simulator itself records: host and link state changes, phases, and client
//! requests and responses. Checks see these alongside the nodes' own events. A trigger can wait for
//! any of them by name.

use host::{DigestInputBuffer, Event, EventWeight, Role};
use util::Time;

/// The times of a run's phase changes. Each is `None` until it has happened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PhaseTimes {
    /// When the load phase began.
    pub load_began: Option<Time>,
    /// When all faults were healed.
    pub healed: Option<Time>,
    /// When the workloads stopped. Equal to `healed` unless the scenario has a `recovery`.
    pub load_ended: Option<Time>,
}

/// A phase of a run. A run has only those that its scenario and its checks need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Phase {
    /// Setup steps and the workloads marked `before` run.
    Prepare,
    /// The clients run, and faults fire.
    Load,
    /// All faults end.
    Heal,
    /// Some seeds continue their load for minutes.
    Soak,
    /// A control run starts the load a second time.
    RenewedLoad,
    /// The clients stop, after a `recovery` or a soak.
    Settle,
    /// New clients run while a minority of the nodes is cut off.
    MinorityCutOff,
    /// The clients read after the heal, before any new write.
    Inspection,
    /// New clients must be served.
    NewClients,
    /// The final fault hits all nodes.
    FinalFault,
    /// The clients read back what was acknowledged.
    ReadBack,
    /// `check.final_command` runs.
    FinalCommand,
}

impl Phase {
    /// Its name in traces and digests.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Prepare => "prepare",
            Phase::Load => "load",
            Phase::Heal => "heal",
            Phase::Soak => "soak",
            Phase::RenewedLoad => "renewed_load",
            Phase::Settle => "settle",
            Phase::MinorityCutOff => "minority_cut_off",
            Phase::Inspection => "inspection",
            Phase::NewClients => "new_clients",
            Phase::FinalFault => "blackout",
            Phase::ReadBack => "read_back_begins",
            Phase::FinalCommand => "final_command",
        }
    }
}

/// An event that the simulator emits about a host, a link, a fault or a phase.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum KernelEvent {
    /// A phase of the run began.
    Phase(Phase),
    /// The host's node was started.
    Booted { boot: u32 },
    /// The process died. The page cache survives.
    Crashed { tasks: u64 },
    /// The host lost power. `lost` of `unsynced` bytes are gone, and `names` directory changes
    /// (creates, renames and unlinks) were undone.
    PowerLost { unsynced: u64, lost: u64, names: u64 },
    /// A graceful stop was requested.
    StopAsked,
    /// The node's main function returned.
    Exited { error: Option<String> },
    /// A task of the node panicked.
    Panicked { text: String },
    /// The process was paused and will resume later.
    Paused,
    /// The process resumed after a pause of `ns`.
    Resumed { ns: Time },
    /// A stop-the-world garbage collection finished. It freed `garbage` bytes and left `live`
    /// bytes. Unless `full`, it collected only the young generation.
    Collected { full: bool, live: u64, garbage: u64, ns: Time },
    /// The process was killed because its memory use would have reached `held` bytes.
    OutOfMemory { held: u64 },
    /// Messages from this host to `to` no longer arrive.
    LinkCut { to: usize, to_name: String },
    /// Messages from this host to `to` arrive again.
    LinkHealed { to: usize, to_name: String },
    /// Existing connections no longer deliver anything from this host to `to`.
    LinkForgot { to: usize, to_name: String },
    /// Existing connections to `to` deliver messages again.
    LinkRemembers { to: usize, to_name: String },
    /// The host's disk stopped making progress.
    DiskStalled,
    /// The host's disk resumed after a stall of `ns`.
    DiskGoesOn { ns: Time },
    /// Latent disk damage became visible in `ranges` file ranges. If `damaged`, checksums can
    /// detect it.
    DiskHarmed { ranges: u64, damaged: bool },
    /// A planned fault fired.
    Fault { kind: String, text: String },
    /// A fault of this kind ended on this host. Emitted only if no other event shows its end.
    FaultOver { kind: &'static str },
}

impl KernelEvent {
    /// The event names that a trigger can wait for.
    pub const WORDS: &'static [&'static str] = &[
        "booted",
        "crashed",
        "power_lost",
        "stop_asked",
        "exited",
        "panicked",
        "paused",
        "resumed",
        "collected",
        "out_of_memory",
        "link_cut",
        "link_healed",
        "link_forgot",
        "link_remembers",
        "disk_stalled",
        "disk_goes_on",
        "disk_harmed",
        "fault",
        "fault_over",
    ];
}

impl Event for KernelEvent {
    fn source(&self) -> &'static str {
        match self {
            KernelEvent::Phase(_) => "phase",
            KernelEvent::Fault { .. } | KernelEvent::FaultOver { .. } => "fault",
            _ => "host",
        }
    }

    fn word(&self) -> &'static str {
        match self {
            KernelEvent::Phase(phase) => phase.name(),
            KernelEvent::Booted { .. } => "booted",
            KernelEvent::Crashed { .. } => "crashed",
            KernelEvent::PowerLost { .. } => "power_lost",
            KernelEvent::StopAsked => "stop_asked",
            KernelEvent::Exited { .. } => "exited",
            KernelEvent::Panicked { .. } => "panicked",
            KernelEvent::Paused => "paused",
            KernelEvent::Resumed { .. } => "resumed",
            KernelEvent::Collected { .. } => "collected",
            KernelEvent::OutOfMemory { .. } => "out_of_memory",
            KernelEvent::LinkCut { .. } => "link_cut",
            KernelEvent::LinkHealed { .. } => "link_healed",
            KernelEvent::LinkForgot { .. } => "link_forgot",
            KernelEvent::LinkRemembers { .. } => "link_remembers",
            KernelEvent::DiskStalled => "disk_stalled",
            KernelEvent::DiskGoesOn { .. } => "disk_goes_on",
            KernelEvent::DiskHarmed { .. } => "disk_harmed",
            KernelEvent::Fault { .. } => "fault",
            KernelEvent::FaultOver { .. } => "fault_over",
        }
    }

    fn text(&self) -> String {
        match self {
            KernelEvent::Phase(phase) => phase.name().to_string(),
            KernelEvent::Booted { boot } => format!("boot {boot}"),
            KernelEvent::Crashed { tasks } => {
                format!("process died, {} killed", host::human::count_with_noun(*tasks, "tasks"))
            }
            KernelEvent::PowerLost { unsynced: 0, names: 0, .. } => {
                "power lost, no unsynced data".into()
            }
            KernelEvent::PowerLost { unsynced, lost, names } => {
                let total = host::human::count_with_noun(*unsynced, "unsynced bytes");
                let bytes = format!("{} of {total}", host::human::format_thousands(*lost));
                let changes = host::human::count_with_noun(*names, "directory changes");
                let changes = format!("{changes} (directory not fsynced)");
                let dropped = match (unsynced, names) {
                    (0, _) => changes,
                    (_, 0) => bytes,
                    _ => format!("{bytes} and {changes}"),
                };
                format!("power lost, dropped {dropped}")
            }
            KernelEvent::StopAsked => "asked to stop".into(),
            KernelEvent::Exited { error: None } => "node exited".into(),
            KernelEvent::Exited { error: Some(error) } => {
                format!("node exited with an error: {error}")
            }
            KernelEvent::Panicked { text } => format!("panic: {text}"),
            KernelEvent::Paused => "process paused".into(),
            KernelEvent::Resumed { ns } => {
                format!("process resumed after {} ms", host::unit::show_millis(*ns))
            }
            KernelEvent::Collected { full, live, garbage, ns } => {
                let which = if *full { "" } else { "young " };
                let ms = host::unit::show_millis(*ns);
                let garbage = host::human::format_bytes(*garbage);
                let live = host::human::format_bytes(*live);
                format!("{which}garbage collection took {ms} ms, {garbage} freed, {live} live")
            }
            KernelEvent::OutOfMemory { held } => {
                format!("process killed, out of memory at {}", host::human::format_bytes(*held))
            }
            KernelEvent::LinkCut { to_name, .. } => format!("no longer reaches {to_name}"),
            KernelEvent::LinkHealed { to_name, .. } => format!("reaches {to_name} again"),
            KernelEvent::LinkForgot { to_name, .. } => {
                format!("no longer reaches {to_name} on existing connections")
            }
            KernelEvent::LinkRemembers { to_name, .. } => {
                format!("reaches {to_name} on existing connections again")
            }
            KernelEvent::DiskStalled => "disk stalls".into(),
            KernelEvent::DiskGoesOn { ns } => {
                format!("disk resumes after {} ms", host::unit::show_millis(*ns))
            }
            KernelEvent::DiskHarmed { ranges, damaged } => {
                let how = if *damaged { "corruption" } else { "loss" };
                let ranges = host::human::count_with_noun(*ranges, "file ranges");
                format!("{how} of durable data becomes visible, in {ranges}")
            }
            KernelEvent::Fault { kind, text } => format!("{kind} {text}"),
            KernelEvent::FaultOver { kind } => format!("{kind} ended"),
        }
    }

    fn facts(&self, fields: &mut DigestInputBuffer<'_>) {
        match self {
            KernelEvent::Booted { boot } => fields.num(u64::from(*boot)),
            KernelEvent::Crashed { tasks } => fields.num(*tasks),
            KernelEvent::PowerLost { unsynced, lost, names: 0 } => fields.num(*unsynced).num(*lost),
            KernelEvent::PowerLost { unsynced, lost, names } => {
                fields.num(*unsynced).num(*lost).num(*names)
            }
            KernelEvent::Exited { error } => fields.num(u64::from(error.is_some())),
            KernelEvent::Resumed { ns } | KernelEvent::DiskGoesOn { ns } => fields.num(*ns),
            KernelEvent::Collected { full, live, garbage, ns } => {
                fields.num(u64::from(*full)).num(*live).num(*garbage).num(*ns)
            }
            KernelEvent::OutOfMemory { held } => fields.num(*held),
            KernelEvent::LinkCut { to, .. }
            | KernelEvent::LinkHealed { to, .. }
            | KernelEvent::LinkForgot { to, .. }
            | KernelEvent::LinkRemembers { to, .. } => fields.num(*to as u64),
            KernelEvent::DiskHarmed { ranges, damaged } => {
                fields.num(*ranges).num(u64::from(*damaged))
            }
            KernelEvent::Fault { kind, text } => fields.text(kind).text(text),
            KernelEvent::FaultOver { kind } => fields.text(kind),
            _ => fields,
        };
    }

    fn weight(&self) -> EventWeight {
        match self {
            KernelEvent::LinkCut { .. }
            | KernelEvent::LinkHealed { .. }
            | KernelEvent::LinkForgot { .. }
            | KernelEvent::LinkRemembers { .. } => EventWeight::Detail,
            KernelEvent::Booted { boot: 1 } | KernelEvent::Collected { full: false, .. } => {
                EventWeight::Fine
            }
            _ => EventWeight::Story,
        }
    }

    fn role(&self) -> Option<Role> {
        match self {
            KernelEvent::Booted { .. } => Some(Role { word: "follower", mark: '.' }),
            KernelEvent::Crashed { .. }
            | KernelEvent::OutOfMemory { .. }
            | KernelEvent::PowerLost { .. }
            | KernelEvent::Exited { .. }
            | KernelEvent::Panicked { .. } => Some(Role { word: "down", mark: '#' }),
            _ => None,
        }
    }
}

/// The outcome of a client operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpOutcome {
    /// The operation was acknowledged.
    Ok,
    /// The operation definitely did not take effect.
    Fail,
    /// The operation may have taken effect, or may still do so.
    Unknown,
}

/// A client's request or its result. Only clients emit these events, never nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum ClientEvent {
    /// A request was sent. `value` identifies the data written, e.g. by (client, op).
    Invoked { client: u64, op: u64, kind: &'static str, key: String, value: u64 },
    /// A pending operation is conditional: it takes effect only if its key has `version` (0 = the
    /// key is missing).
    Expects { client: u64, op: u64, version: u64 },
    /// An operation completed. `version` is the server's sequence number for writes to this key, or
    /// 0 if unknown.
    Returned { client: u64, op: u64, end: OpOutcome, version: u64, value: u64 },
    /// A pending operation read (version, value) at a key. A range read emits one event for each
    /// key that it covers.
    Read { client: u64, op: u64, key: String, found: Option<(u64, u64)> },
    /// A key was read back after the final fault. `found` is `None` if the key is missing.
    ReadBack { client: u64, key: String, found: Option<(u64, u64)> },
    /// A key could not be read at all after the final fault.
    ReadBackFailed { client: u64, key: String },
}

impl ClientEvent {
    /// The event names that a trigger can wait for.
    pub const WORDS: &'static [&'static str] =
        &["op_invoked", "op_expects", "op_ok", "op_fail", "op_unknown", "op_read"];
}

impl Event for ClientEvent {
    fn source(&self) -> &'static str {
        "client"
    }

    fn word(&self) -> &'static str {
        match self {
            ClientEvent::Invoked { .. } => "op_invoked",
            ClientEvent::Expects { .. } => "op_expects",
            ClientEvent::Returned { end: OpOutcome::Ok, .. } => "op_ok",
            ClientEvent::Returned { end: OpOutcome::Fail, .. } => "op_fail",
            ClientEvent::Returned { end: OpOutcome::Unknown, .. } => "op_unknown",
            ClientEvent::Read { .. } => "op_read",
            ClientEvent::ReadBack { .. } => "read_back",
            ClientEvent::ReadBackFailed { .. } => "read_back_failed",
        }
    }

    fn text(&self) -> String {
        match self {
            ClientEvent::Invoked { op, kind, key, .. } => format!("op {op}: {kind} {key}"),
            ClientEvent::Expects { op, version, .. } => {
                format!("op {op}: expects version {version}")
            }
            ClientEvent::Returned { op, end, version, .. } => match end {
                OpOutcome::Ok => format!("op {op}: ok, version {version}"),
                OpOutcome::Fail => format!("op {op}: failed"),
                OpOutcome::Unknown => format!("op {op}: outcome unknown"),
            },
            ClientEvent::Read { op, key, found: Some((version, _)), .. } => {
                format!("op {op}: {key} has version {version}")
            }
            ClientEvent::Read { op, key, found: None, .. } => format!("op {op}: {key} is missing"),
            ClientEvent::ReadBack { key, found: Some((version, _)), .. } => {
                format!("{key} reads back with version {version}")
            }
            ClientEvent::ReadBack { key, found: None, .. } => format!("{key} is missing"),
            ClientEvent::ReadBackFailed { key, .. } => format!("{key} cannot be read"),
        }
    }

    fn facts(&self, fields: &mut DigestInputBuffer<'_>) {
        match self {
            ClientEvent::Invoked { client, op, kind, key, value } => {
                fields.num(*client).num(*op).text(kind).text(key).num(*value)
            }
            ClientEvent::Expects { client, op, version } => {
                fields.num(*client).num(*op).num(*version)
            }
            ClientEvent::Returned { client, op, end, version, value } => {
                fields.num(*client).num(*op).num(*end as u64).num(*version).num(*value)
            }
            ClientEvent::Read { client, op, key, found } => {
                let (version, value) = found.unwrap_or((0, 0));
                fields.num(*client).num(*op).text(key).num(version).num(value)
            }
            ClientEvent::ReadBack { client, key, found } => {
                let (version, value) = found.unwrap_or((0, 0));
                fields.num(*client).text(key).num(version).num(value)
            }
            ClientEvent::ReadBackFailed { client, key } => fields.num(*client).text(key),
        };
    }

    fn weight(&self) -> EventWeight {
        match self {
            ClientEvent::ReadBackFailed { .. } => EventWeight::Story,
            ClientEvent::ReadBack { found: None, .. } => EventWeight::Story,
            _ => EventWeight::Fine,
        }
    }
}
