//! The engine: it has turns as tasks do. It handles what is due, moves the run through its phases, lets the
//! plan act, and sleeps until the next event.
//!
//! Phases: boot, prepare (only with loads that come before), load (with the plan's faults), heal, recovery
//! (load without faults), settle, blackout (only where a claim reads back), judge. While faults are on
//! nothing bad may happen; once everything is healed, something good must happen within `settle`, and if it
//! does not, the verdict says what is awaited and by whom.

mod acts;
mod phases;
mod stall;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use host::{Host, Members};

use crate::Time;
use crate::backend::SimBackend;
use crate::branch::Branch;
use crate::check::FinalFault;
use crate::event::KernelEvent;
use crate::executor::unsupported;
use crate::fault::Fault;
use crate::observe::Audience;
use crate::outcome::{Class, Violation};
use crate::panics::contained;
use crate::plan::{Drawn, Fired, Mask};
use crate::profile::Profile;
use crate::registry::{Boot, Params};
use crate::shared::Shared;
use crate::task::spawn;
use crate::workload::Load;
use crate::world::{Due, Sight, World};
use stall::Stall;

/// How often the claims that must come about are asked whether they have.
const ASK_EVERY_NS: Time = 50_000_000;
/// How often measures are held against conditions, or after every hundredth of the load so far if that is
/// more: a look costs as much as has been measured.
const LOOK_EVERY_NS: Time = 50_000_000;
/// How long loads that come before may take.
const PREPARE_NS: Time = 3_600_000_000_000;
/// How long all hosts stay dark in the blackout.
const DARK_NS: Time = 500_000_000;
/// How long a supervisor waits before it starts again a node that ended by itself.
const RESTART_NS: Time = 100_000_000;
/// For how long an error that a fault gave to a node accounts for its end.
const EXCUSE_NS: Time = 1_000_000_000;
/// Who was woken goes on within this; the engine itself may be asked again before.
const STIRS_WITHIN_NS: Time = 1_000_000;
/// Engine events between two looks at the bytes that the run holds.
const MEMORY_STRIDE: u64 = 256;

/// A line of the plan as the engine works with it.
pub(crate) enum PlanLine {
    Drawn(Drawn),
    Exact(Fired),
}

/// Makes the node with other values for some of its settings.
pub(crate) type Remake = Box<dyn Fn(&Params) -> Result<Boot, String> + Send>;

/// What the engine is told before it starts.
pub(crate) struct Setup {
    pub boot: Boot,
    pub remake: Remake,
    pub loads: Vec<(Arc<dyn Load>, u64)>,
    /// The clients that come before the others, by number.
    pub before: BTreeSet<usize>,
    pub lines: Vec<(PlanLine, Arc<dyn Fault>)>,
    pub boot_ns: Time,
    pub duration_ns: Time,
    /// For so long clients go on after the heal.
    pub recovery_ns: Time,
    pub settle_ns: Time,
    /// The claim for which clients read back after a blackout; without one there is none.
    pub reads_back: Option<String>,
    pub final_fault: FinalFault,
    pub mask: Arc<Mask>,
    pub profile: Profile,
    pub until: Option<Time>,
    /// Where the run leaves its seed's draws; lines from `fork_from` on are armed then and not before.
    pub fork: Option<Branch>,
    pub fork_from: usize,
    /// When somebody wants to see how things stand.
    pub look_at: Option<Time>,
    pub audience: Audience,
}

/// What only the engine knows at the end.
#[derive(Default)]
pub(crate) struct Report {
    pub fired: Vec<(usize, Fired)>,
    /// Lines all of whose hosts were down when they acted.
    pub down: BTreeSet<usize>,
    pub class: Option<Class>,
    pub sight: Option<Sight>,
    /// What turned out to be wrong with the scenario; there is no verdict then.
    pub misfit: Option<String>,
    /// The first time that clients waited and nothing was scheduled.
    pub stall: Option<Stall>,
    /// Whether the run went through all of its phases.
    pub completed: bool,
    /// Why loads of a completed run tested nothing.
    pub untested: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Boot,
    Prepare {
        until: Time,
    },
    Load {
        until: Time,
    },
    /// Healed, and still under load.
    Recovery {
        until: Time,
    },
    Settle {
        from: Time,
        until: Time,
    },
    Dark {
        until: Time,
    },
    Return {
        until: Time,
    },
    ReadBack {
        until: Time,
    },
    Over,
}

pub(crate) struct Engine {
    shared: Shared,
    setup: Setup,
    stage: Stage,
    phase: &'static str,
    /// When the load began, and which lines of the plan were armed then.
    load_from: Time,
    /// So many lines the plan has; strikes of those that strike each time come after them.
    planned: usize,
    armed: std::ops::Range<usize>,
    active: Vec<(usize, Vec<usize>)>,
    client_tasks: Vec<u64>,
    report: Report,
    handled: u64,
    idle_since: Option<(Time, u64)>,
    /// From when on conditions are looked at again. Nobody wakes for it: a replay has none.
    next_look: Time,
}

impl Engine {
    pub fn new(shared: Shared, setup: Setup) -> Engine {
        {
            let mut world = shared.world();
            for host in 0..world.nodes {
                world.boot(host);
            }
            let at = setup.boot_ns;
            world.schedule(at, Due::Phase);
            if let Some(branch) = setup.fork {
                world.schedule(branch.at, Due::Fork);
            }
            if let Some(at) = setup.look_at.filter(|at| *at < Time::MAX) {
                world.schedule(at, Due::Look);
            }
            world.schedule(0, Due::Phase);
            if let Some(at) = setup.until {
                world.schedule(at, Due::Phase);
            }
            world.engine_listens();
        }
        let armed = 0..setup.fork_from;
        let planned = setup.lines.len();
        Engine {
            shared,
            setup,
            stage: Stage::Boot,
            phase: "boot",
            load_from: 0,
            planned,
            armed,
            active: Vec::new(),
            client_tasks: Vec::new(),
            report: Report::default(),
            handled: 0,
            idle_since: None,
            next_look: Time::MAX,
        }
    }

    fn handle(&mut self, at: Time, due: Due) {
        let shared = self.shared;
        // Taken by each for itself, for the steps of the engine take it too.
        let world = || shared.world();
        match due {
            Due::Complete(ticket) => world().complete_due(ticket),
            Due::DialTimeout(ticket) => world().dial_timeout(ticket),
            Due::Syn { ticket, from, to, port, style, attempt } => {
                world().on_syn((ticket, from, to, port), style, attempt)
            }
            Due::SynAck { ticket, end, attempt } => world().on_syn_ack(ticket, end, attempt),
            Due::Refused(ticket) => world().refused(ticket),
            Due::Arrive { end, item } => world().arrive(end, item),
            Due::Retry { end } => world().retry(end),
            Due::Unread { end } => world().unread(end),
            Due::Reset { end } => world().reset(end),
            Due::Echo { end, line } => world().echo(end, line),
            Due::Read { end, spell } => world().read(end, spell),
            Due::Cpu(host) => world().pump_cpu(host),
            Due::Device(device) => world().pump_device(device),
            Due::Writeback(host) => world().writeback(host),
            Due::Boot { host } => self.boot(host),
            Due::Exited { host, boot, error } => world().exited(host, boot, error),
            Due::Panicked { host, text, .. } if unsupported::is_reported_by(&text) => {
                let name = world().hosts[host].name.clone();
                self.give_up(format!("{name}: {text}"));
            }
            Due::Panicked { host, boot, text } => world().panicked(host, boot, text),
            Due::Fire { line, there } => self.fire(at, line, there),
            Due::FaultAgain { line, number } => self.again(at, line, number),
            Due::FaultEnd { line } => self.end_line(line),
            Due::Collected { host, boot } => world().collected(host, boot),
            Due::CoreBack { host, boot, thread } => world().core_back(host, boot, thread),
            Due::Phase => self.step(),
            Due::Fork => self.fork(),
            Due::Look => {
                self.look();
                self.stage = Stage::Over;
            }
        }
    }

    /// Notes how things stand.
    fn look(&mut self) {
        let world = self.shared.world();
        let history = self.shared.history();
        let said = history.said.as_ref();
        let sight = world.sight(self.phase, said.unwrap_or(&Default::default()));
        self.report.sight = Some(sight);
    }

    /// Records what the kernel did, and buries what died.
    fn flush(&mut self) {
        let (facts, dead) = {
            let mut world = self.shared.world();
            if world.outbox.is_empty() && world.graveyard.is_empty() {
                return;
            }
            world.lifecycle_changed |= !world.graveyard.is_empty();
            (std::mem::take(&mut world.outbox), std::mem::take(&mut world.graveyard))
        };
        for (host, fact) in facts {
            self.shared.emit(&mut self.shared.world(), host, &fact);
        }
        for future in dead {
            // A node's Drop may panic; its boot is over anyway.
            let _ = contained(|| drop(future));
        }
    }

    fn boot(&mut self, host: usize) {
        let (boot, name, members, changes) = {
            let mut world = self.shared.world();
            let machine = &mut world.hosts[host];
            if machine.live || !machine.powered || !machine.downs.is_empty() || machine.refused {
                return;
            }
            (machine.erred_at, machine.doomed_at, machine.met_harm) = (None, None, false);
            machine.boot += 1;
            machine.live = true;
            let boot = machine.boot;
            let name = machine.name.clone();
            let changes = machine.changes.clone();
            world.lifecycle_changed = true;
            let me = if host < world.nodes { host as u64 + 1 } else { 0 };
            (boot, name, Members { me, ..world.members.clone() }, changes)
        };
        let start = match changes.is_empty() {
            true => self.setup.boot.clone(),
            false => match (self.setup.remake)(&changes) {
                Ok(start) => start,
                Err(why) => return self.give_up(format!("{name}: {why}")),
            },
        };
        self.shared.emit(&mut self.shared.world(), host, &KernelEvent::Booted { boot });
        let backend = SimBackend::new(self.shared, host, boot, name);
        let shared = self.shared;
        let root = async move {
            // Called inside the task, so that what it spawns on madsim belongs to this host.
            let node = start(Host::new(Arc::new(backend)), members);
            let error = node.await.err().map(|e| e.to_string());
            let mut world = shared.world();
            let now = world.now();
            world.schedule(now, Due::Exited { host, boot, error });
        };
        self.spawn_root(host, Box::pin(root));
    }

    /// Ends the run over something that is wrong with its scenario.
    fn give_up(&mut self, why: String) {
        (self.report.misfit, self.stage) = (Some(why), Stage::Over);
    }

    /// Lets the lines act whose condition holds.
    fn look_at_measures(&mut self, now: Time) {
        let waits = self.shared.history().look_at_measures(&mut self.shared.world());
        let every = LOOK_EVERY_NS.max((now - self.load_from) / 100);
        self.next_look = if waits == Ok(true) { now + every } else { Time::MAX };
        if let Err(why) = waits {
            self.give_up(why);
        }
    }

    fn spawn_root(&mut self, host: usize, root: host::arm::BoxFuture) -> u64 {
        let mut world = self.shared.world();
        let thread = world.thread(host, "main");
        spawn(self.shared, &mut world, host, thread, "main", root)
    }

    /// Looks for runs that will never end by themselves.
    fn look_for_trouble(&mut self) {
        let shared = self.shared;
        let mut world = shared.world();
        let now = world.now();
        let polls = world.polls;
        let mut trouble = None;
        if let Some(text) = world.livelock.take() {
            trouble = Some((Class::Livelock, text));
        } else if let Some(text) = world.panic.take() {
            trouble = Some((Class::Panic, text));
        } else if polls > world.polls_max {
            trouble = Some((Class::Time, format!("more than {} polls", world.polls_max)));
        } else if self.handled.is_multiple_of(MEMORY_STRIDE) && world.bytes_held() > world.bytes_max
        {
            let text = format!(
                "the run holds {} bytes; it may hold {}",
                world.bytes_held(),
                world.bytes_max
            );
            trouble = Some((Class::Memory, text));
        } else if world.nothing_to_come() && self.active.is_empty() && world.clients_left > 0 {
            match self.idle_since {
                Some((since, before)) if before == polls && now >= since + STIRS_WITHIN_NS => {
                    let record = || Stall::record(&world, &shared.history(), self.report.class);
                    self.report.stall.get_or_insert_with(record);
                }
                Some((_, before)) if before == polls => {}
                _ => {
                    self.idle_since = Some((now, polls));
                    world.schedule(now + STIRS_WITHIN_NS, Due::Phase);
                }
            }
        } else {
            self.idle_since = None;
        }
        drop(world);
        if let Some((class, text)) = trouble {
            // Something that was late before stays what decides.
            self.report.class.get_or_insert(class);
            let violation =
                Violation { check: "kernel".into(), at_ns: now, hosts: Vec::new(), text };
            self.shared.history().violations.push(violation);
            self.stage = Stage::Over;
        }
    }

    /// Handles all that is due. The report, if that ends the run.
    pub fn turn(&mut self) -> Option<Box<Report>> {
        loop {
            let due = self.shared.world().pop_due();
            let idle = due.is_none();
            if let Some((at, due)) = due {
                self.handled += 1;
                if let Some(reached_ns) = &self.setup.audience.reached_ns {
                    reached_ns.store(at, Ordering::Relaxed);
                }
                self.handle(at, due);
                if at >= self.next_look {
                    self.look_at_measures(at);
                }
            }
            self.flush();
            self.look_for_trouble();
            if self.stage == Stage::Over {
                if self.setup.look_at == Some(Time::MAX) {
                    self.look();
                }
                return Some(Box::new(std::mem::take(&mut self.report)));
            }
            if idle && self.shared.world().outbox.is_empty() {
                return None;
            }
        }
    }
}

impl World {
    fn exited(&mut self, host: usize, boot: u32, error: Option<String>) {
        if self.hosts[host].boot != boot || !self.hosts[host].live {
            return;
        }
        let asked = self.hosts[host].stopping;
        let line = self.hosts[host].stopped_by;
        let since = |at: Time| self.now() - at;
        let excused = self.hosts[host].erred_at.map(since).is_some_and(|ns| ns <= EXCUSE_NS);
        let refuses = self.hosts[host].may_refuse();
        self.crash(host);
        self.outbox.pop();
        if let Some(why) = &error {
            self.ended(host, (excused, refuses), &format!(" gave up: {why}"));
        }
        self.outbox.push((host, KernelEvent::Exited { error }));
        if asked {
            self.effects[line] += 1;
            // The fault that asked may have ended while the node still stopped.
            if self.hosts[host].downs.is_empty() {
                self.boot(host);
            }
        }
    }

    fn panicked(&mut self, host: usize, boot: u32, text: String) {
        if self.hosts[host].boot != boot || !self.hosts[host].live {
            return;
        }
        // A task that a fault made panic ends its boot with that.
        let excused = self.hosts[host].doomed_at.is_some();
        self.crash(host);
        self.outbox.pop();
        self.ended(host, (excused, false), &format!(": {text}"));
        self.outbox.push((host, KernelEvent::Panicked { text }));
    }

    /// A node ended by itself and with a complaint. Where an error or a panic that a fault made accounts for
    /// that, its supervisor starts it again. Where it has read what a fault harmed, it refuses to serve, and
    /// stays down; a panic is no way to refuse. Everywhere else it is a failure of the run.
    fn ended(&mut self, host: usize, (excused, refuses): (bool, bool), why: &str) {
        if excused {
            self.nodes_excused += 1;
            let at = self.now() + RESTART_NS;
            self.schedule(at, Due::Boot { host });
        } else if refuses {
            self.nodes_refused += 1;
            self.hosts[host].refused = true;
        } else if !self.tolerates_panics {
            self.panic = Some(format!("{}{why}", self.hosts[host].name));
        }
    }
}
