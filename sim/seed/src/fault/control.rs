//! The handle through which a fault acts. The files beside this one add its methods for each resource.

use host::Rng;

use crate::Time;
use crate::event::KernelEvent;
use crate::model::files::Survivor;
use crate::world::World;

/// What a fault may do to the world. Every act is booked to the plan's line that asked for it.
pub struct Control<'a> {
    pub(crate) world: &'a mut World,
    /// The line of the plan that acts; effects are booked to it.
    pub(crate) line: usize,
    /// For whom it hits and for what power losses leave; an artifact says both, and draws neither.
    pub(crate) rng: Rng,
    /// For all else that the fault draws, now and when it is replayed.
    pub(crate) own: Rng,
    /// What draws are keyed by that happen while this line lasts.
    pub(crate) key: u64,
    /// Outcomes of power losses by host, when an artifact is replayed. Who is not named had nothing to lose.
    pub(crate) replay: Option<Vec<(String, Vec<Survivor>)>>,
    /// Outcomes of the power losses of this act.
    pub(crate) survivors: Vec<(usize, Vec<Survivor>)>,
    /// When this line acts again, counted from this act (ns), and under which number.
    pub(crate) agains: Vec<(Time, u64)>,
    /// When this line ends, at the latest.
    pub(crate) until: Time,
}

impl Control<'_> {
    /// What that line may do now: its draws are keyed by the scenario's line and by the step.
    pub(crate) fn new(world: &mut World, line: usize, key: u64, step: u64) -> Control<'_> {
        let replay = None;
        let survivors = Vec::new();
        let agains = Vec::new();
        let rng = world.env.draws.stream("fire", key, step);
        let own = world.env.draws.stream("act", key, step);
        Control { world, line, rng, own, key, replay, survivors, agains, until: Time::MAX }
    }

    /// Lets the fault act again, `after_ns` from this act on, unless it has ended by then. The draws of
    /// that act are keyed by `number`, so each number serves once.
    pub fn again(&mut self, after_ns: Time, number: u64) {
        self.agains.push((after_ns, number));
    }

    /// How many hosts run the node under test; they come first.
    pub fn nodes(&self) -> usize {
        self.world.env.hosts.nodes().len()
    }

    /// How many hosts there are, those of clients included.
    pub fn hosts(&self) -> usize {
        self.world.env.hosts.len()
    }

    /// A host's name.
    pub fn name(&self, host: usize) -> String {
        self.world.env.hosts[host].name().to_string()
    }

    /// This act's own draws.
    pub fn rng(&mut self) -> &mut Rng {
        &mut self.own
    }

    /// Draws that are the same at each step of this line: what its beginning chose, its end chooses too, also
    /// where the run has branched between them.
    pub fn choice(&self, name: &str) -> Rng {
        let began = self.world.env.faults.began_under(self.line);
        began.unwrap_or(self.world.env.draws).stream(name, self.key, 0)
    }

    /// Tells the story that a fault of this kind is over for these hosts, where nothing else does.
    pub fn over(&mut self, kind: &'static str, hosts: &[usize]) {
        for host in hosts {
            self.world.env.outbox.push(*host, KernelEvent::FaultOver { kind });
        }
    }

    /// Books effects of this act.
    pub fn effect(&mut self, count: u64) {
        self.world.env.faults.add_effects(self.line, count);
    }

    /// Virtual time.
    pub fn now(&self) -> Time {
        self.world.now()
    }
}
