//! The world: all hosts, links, devices and the events that are still to come, in one place.
//!
//! Events wait in the `agenda`; the engine handles what is due and sleeps until the next.
//! A host's requests are slots that a ticket names. Everything a host had in flight ends
//! with its boot, in one sweep over those slots: that is the whole of "old handles do nothing".
//!
//! The laws of each resource are in `model`; the files beside this one apply them: `net`, `storage`,
//! `volumes` (further devices, locks), `process` (threads, boots, crashes), `cores` (whose they are), `power`
//! (its loss), `memory` (its collector), `strain` (what faults put on links, devices, disks, cores and
//! clocks).

mod agenda;
mod closing;
mod contents;
mod cores;
mod cuts;
mod dial;
mod ghosts;
mod memory;
mod moments;
mod net;
mod observed;
mod patience;
mod per_link;
mod power;
mod process;
mod receive;
mod sight;
mod slots;
mod storage;
mod strain;
mod strikes;
mod volumes;
mod waking;

use std::collections::{BTreeMap, BTreeSet};

use host::arm::{Remains, Ticket};
use host::{Facts, Members};

use crate::Time;
use crate::digest::Digest;
use crate::draw::{Draws, Weather};
use crate::event::{Instants, KernelEvent};
use crate::executor::MadsimClock;
use crate::model::clock::HostClock;
use crate::model::disk::{Cache, DiskLaw};
use crate::model::files::Files;
use crate::model::memory::Heap;
use crate::model::overlaps::Overlaps;
use crate::model::share::Share;
use crate::model::tolerance::{Budget, Tolerance};
use crate::profile::Profile;

use agenda::Agenda;
use contents::Contents;
pub(crate) use memory::Collecting;
pub use moments::{EACH, Trigger};
pub(crate) use moments::{Moment, Moments};
pub(crate) use net::{Item, Links, NetState, Port};
pub(crate) use observed::{Observed, Request, Tap};
pub(crate) use power::Tearing;
pub(crate) use process::{Body, Gate, HostThread, TaskState};
pub(crate) use sight::Said;
pub use sight::{HostSight, Sight};
use slots::Slot;
pub(crate) use slots::Waits;
pub(crate) use storage::DeviceJob;
pub(crate) use strain::{Slow, Steal, Strain, Trick, What};
pub use strain::{Trouble, Urge, Urges};
pub use strikes::Each;
pub(crate) use strikes::{Strike, Strikes};

/// Something that will happen.
#[derive(Debug)]
pub(crate) enum Due {
    /// A slot completes with `Done::Unit`.
    Complete(Ticket),
    /// A dial has waited long enough.
    DialTimeout(Ticket),
    /// A connection request arrives.
    Syn { ticket: Ticket, from: usize, to: usize, port: Port, style: host::Style, attempt: u32 },
    /// Its answer arrives.
    SynAck { ticket: Ticket, end: usize, attempt: u32 },
    /// Its refusal arrives.
    Refused(Ticket),
    /// Something arrives at a connection end.
    Arrive { end: usize, item: Item },
    /// A held connection end tries again.
    Retry { end: usize },
    /// A connection end whose window is full has waited for its reader.
    Unread { end: usize },
    /// A reset arrives.
    Reset { end: usize },
    /// A ghost of a connection arrives.
    Echo { end: usize, line: usize },
    /// A slow reader comes round to a frame.
    Read { end: usize, spell: u64 },
    /// A host's cores have something to report.
    Cpu(usize),
    /// A device has something to report.
    Device(usize),
    /// A host's page cache may have something to write back.
    Writeback(usize),
    /// A host's process starts.
    Boot { host: usize },
    /// A node's main function returned.
    Exited { host: usize, boot: u32, error: Option<String> },
    /// A task panicked.
    Panicked { host: usize, boot: u32, text: String },
    /// A line of the plan acts.
    Fire { line: usize, there: Option<usize> },
    /// It acts again.
    FaultAgain { line: usize, number: u64 },
    /// A line of the plan ends.
    FaultEnd { line: usize },
    /// A collection may be over.
    Collected { host: usize, boot: u32 },
    /// A thread's core is no longer somebody else's, or it has woken.
    CoreBack { host: usize, boot: u32, thread: u32 },
    /// The next step of the run's phases may be due.
    Phase,
    /// The run leaves its seed's draws.
    Fork,
    /// Somebody wants to see how things stand.
    Look,
}

impl Due {
    /// Whether this comes from the run's own bookkeeping rather than from what the hosts do.
    fn is_bookkeeping(&self) -> bool {
        let of_run = matches!(self, Due::Phase | Due::Fork | Due::Look);
        self.is_of_plan() || of_run || matches!(self, Due::Writeback(_))
    }

    fn is_of_plan(&self) -> bool {
        matches!(self, Due::Fire { .. } | Due::FaultAgain { .. } | Due::FaultEnd { .. })
    }
}

/// A host.
#[derive(Default)]
pub(crate) struct Host {
    pub name: String,
    pub boot: u32,
    /// The process exists.
    pub live: bool,
    /// The machine has power: its kernel answers for a dead process.
    pub powered: bool,
    /// Lines that keep it down, and how many keep it paused: it is back when the last of them ends.
    pub downs: Overlaps<()>,
    pub pauses: u32,
    pub paused_at: Option<Time>,
    pub paused_by: usize,
    pub stopping: bool,
    pub stopped_by: usize,
    pub stop_waiters: Vec<Ticket>,
    /// When this boot last got an error from a fault or was refused memory, and when a fault made a task of
    /// it panic.
    pub erred_at: Option<Time>,
    pub doomed_at: Option<Time>,
    /// This boot has read what a fault harmed and nobody had mended.
    pub met_harm: bool,
    /// What its last boot left in memory.
    pub remains: Option<Remains>,
    /// The last boot before the power failed: it leaves nothing any more.
    pub blackout: u32,
    /// Bytes that were durable are gone or changed, by a fault.
    pub damaged: bool,
    /// It ended over such bytes and is not started again.
    pub refused: bool,
    /// Settings of its node that a fault has changed.
    pub changes: BTreeMap<String, String>,
    pub threads: Vec<HostThread>,
    pub cpu: Share<u32>,
    pub cpu_armed: Option<Time>,
    pub clock: HostClock,
    pub strain: Strain,
    pub files: Files,
    pub cache: Cache,
    pub heap: Heap,
    /// The world of its process has stopped for a collection.
    pub collecting: Option<Collecting>,
    /// Tasks that were spawned, over all boots.
    pub spawned: u64,
    /// Bytes that were written, by class.
    pub written: BTreeMap<&'static str, u64>,
    pub writeback_armed: bool,
    pub open_files: BTreeMap<u64, u64>,
    pub warm: BTreeSet<u64>,
    pub device: usize,
    pub weather: Weather,
    /// Those that have not ended.
    pub tasks: BTreeSet<u64>,
}

impl Host {
    /// Whether its process may refuse to go on: it has read what a fault harmed, or its disk lost what no
    /// read can find.
    pub(crate) fn may_refuse(&self) -> bool {
        self.met_harm || self.strain.disk.gone
    }

    /// Whether nothing of its process runs: a fault has paused it, or its collector is at work.
    pub(crate) fn stands_still(&self) -> bool {
        self.paused_at.is_some() || self.collecting.is_some()
    }
}

/// A device and the jobs that it works on.
#[derive(Default)]
pub(crate) struct Device {
    /// Keyed by host, class and lane.
    pub share: Share<(usize, &'static str, u64)>,
    /// Files whose operations it serves side by side.
    pub lanes: u64,
    pub armed: Option<Time>,
    pub stalled_at: Option<Time>,
    pub stalls: u32,
    pub stalled_by: usize,
    /// How many times slower it is.
    pub slow: Overlaps<u64>,
    pub jobs: BTreeMap<u64, DeviceJob>,
}

/// Identities of clients begin here; nodes have those below.
const CLIENTS_FROM: u64 = 1 << 20;

/// Everything that happens in a run happens here.
#[derive(Default)]
pub struct World {
    now: Time,
    pub(crate) draws: Draws,
    /// Of lines that lasted when the run branched: the draws until then.
    pub(crate) began_under: BTreeMap<usize, Draws>,
    pub(crate) profile: Profile,
    pub(crate) disk_law: DiskLaw,
    pub(crate) nodes: usize,
    pub(crate) hosts: Vec<Host>,
    pub(crate) names: BTreeMap<String, usize>,
    pub(crate) members: Members,
    pub(crate) links: Links,
    pub(crate) net: NetState,
    pub(crate) devices: Vec<Device>,
    /// Further devices, and locks on files.
    pub(crate) volumes: volumes::Volumes,
    pub(crate) tasks: Vec<TaskState>,
    /// The task that is being polled, for operations that belong to it.
    pub(crate) current: Option<u64>,
    /// Where the data of its waker lie, to know that waker by; 0 between turns.
    pub(crate) current_waker: usize,
    /// Set between turns while madsim tasks may run, because madsim then advances the time.
    pub(crate) madsim_clock: Option<MadsimClock>,
    /// A host booted, crashed, stopped or continued, or tasks were dropped, since madsim was last told.
    pub(crate) lifecycle_changed: bool,
    pub(crate) digest: Digest,
    /// Kernel facts that wait for the engine to record them.
    pub(crate) outbox: Vec<(usize, KernelEvent)>,
    /// Futures of ended boots; dropped when the world is not lent.
    pub(crate) graveyard: Vec<Body>,
    /// By line of the plan, and one more.
    pub(crate) effects: Vec<u64>,
    /// The topics that producers have declared.
    pub(crate) topics: BTreeSet<String>,
    /// Lines that strike at each occurrence of their event.
    pub(crate) strikes: Strikes,
    /// Whom `[tolerates]` spared, by line of the plan: the host, and over which of its budgets.
    pub(crate) spared: Vec<(usize, usize, Budget)>,
    /// Triggers on moments that are counted here and not recorded.
    pub(crate) moments: Moments,
    /// When the run passed from phase to phase.
    pub(crate) instants: Instants,
    /// Whose disks may still be harmed for good.
    pub(crate) tolerance: Tolerance,
    pub(crate) plants: Vec<String>,
    pub(crate) polls: u64,
    pub(crate) polls_max: u64,
    pub(crate) bytes_max: u64,
    pub(crate) queue_bytes: u64,
    pub(crate) contents: Contents,
    pub(crate) history_bytes: u64,
    pub(crate) livelock: Option<String>,
    pub(crate) panic: Option<String>,
    /// A panic of a node ends its boot, not the run.
    pub(crate) tolerates_panics: bool,
    /// A verdict was reached.
    pub(crate) stop: bool,
    /// The cluster had not come back from the blackout when reading back began.
    pub(crate) overdue: bool,
    pub(crate) wall_base: u64,
    /// Frames that arrived, their bytes, and syncs that completed.
    pub(crate) frames: u64,
    pub(crate) frame_bytes: u64,
    pub(crate) device_syncs: u64,
    /// Nodes that ended by themselves and were started again, and that stayed down, over a fault.
    pub(crate) nodes_excused: u64,
    pub(crate) nodes_refused: u64,
    /// Kinds of work that had a price.
    pub(crate) charged: BTreeSet<&'static str>,
    /// Clients that are not done.
    pub(crate) clients_left: usize,
    /// How often the clients were stopped. That ends their madsim tasks, as a crash ends those of a node.
    pub(crate) client_rounds: u32,
    /// Who looks on.
    pub(crate) observed: Option<Box<Observed>>,
    next_job: u64,
    slots: Vec<Slot>,
    free_slots: Vec<usize>,
    agenda: Agenda,
}

impl World {
    pub(crate) fn new(draws: Draws, profile: Profile, nodes: usize) -> World {
        let hw = &profile.hardware;
        let disk_law = DiskLaw {
            write_bandwidth: hw.disk_write_bandwidth,
            read_bandwidth: hw.disk_read_bandwidth,
            op_ns: host::unit::nanos(hw.disk_operation),
            cache_bandwidth: hw.cache_bandwidth,
            cache_op_ns: host::unit::nanos(hw.cache_operation),
            sync: hw.disk_sync.clone(),
            dirty_limit: hw.dirty_limit,
            writeback_after_ns: host::unit::nanos(hw.writeback_after),
        };
        World {
            draws,
            profile,
            disk_law,
            nodes,
            polls_max: u64::MAX,
            bytes_max: u64::MAX,
            ..World::default()
        }
    }

    /// Who a host is, whatever else there is in the run: its draws are keyed by this, so that one more client
    /// or node shifts nothing for the others.
    pub(crate) fn identity(&self, host: usize) -> u64 {
        match host.checked_sub(self.nodes) {
            None => host as u64,
            Some(client) => CLIENTS_FROM + client as u64,
        }
    }

    /// Virtual time in nanoseconds since the start of the run.
    #[inline]
    pub fn now(&self) -> Time {
        self.now
    }

    /// Bytes that the run holds: file contents, frames under way or waiting, the trace.
    pub(crate) fn bytes_held(&self) -> u64 {
        let files: u64 = self.hosts.iter().map(|h| h.files.bytes()).sum();
        self.queue_bytes + self.history_bytes + files
    }

    /// Puts a small fact of the machinery into the digest.
    pub(crate) fn note(&mut self, what: &str, a: u64, b: u64) {
        let now = self.now;
        let kept = self.digest.add(|buffer| {
            buffer.extend_from_slice(what.as_bytes());
            Facts::new(buffer).num(now).num(a).num(b);
        });
        if kept {
            let task = self.current.and_then(|task| self.tasks.get(task as usize));
            let host = task.map_or("kernel", |task| self.hosts[task.host].name.as_str());
            self.digest.tell(now, host, format!("{what} {a} {b}"));
        }
    }
}
