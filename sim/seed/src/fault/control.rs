//! The handle through which a fault acts. The sibling modules add its methods for each resource.

use host::Rng;

use crate::Time;
use crate::event::KernelEvent;
use crate::model::files::Survivor;
use crate::world::World;

/// A fault's handle to the simulated world. Every action is attributed to the plan entry that
/// performs it.
pub struct Control<'a> {
    pub(crate) world: &'a mut World,
    /// The index of the plan entry that is acting. Effects are attributed to it.
    pub(crate) plan_entry: usize,
    /// Samples the target hosts and the outcomes of power losses. A replay reads both from the
    /// artifact instead.
    pub(crate) recorded_rng: Rng,
    /// Samples all of the fault's other random choices, both in the original run and in a replay.
    pub(crate) action_rng: Rng,
    /// The key of the random streams that are used while this fault is active.
    pub(crate) key: u64,
    /// The recorded power-loss outcomes by host, when an artifact is replayed. A host that is not
    /// listed had nothing to lose.
    pub(crate) replay: Option<Vec<(String, Vec<Survivor>)>>,
    /// The outcomes of the power losses that this action caused.
    pub(crate) survivors: Vec<(usize, Vec<Survivor>)>,
    /// The follow-up actions that the fault has scheduled, as (delay from this action in ns,
    /// number).
    pub(crate) repeats: Vec<(Time, u64)>,
    /// The latest time at which this fault ends.
    pub(crate) until: Time,
}

impl Control<'_> {
    /// Creates the handle for one action of a plan entry. Its random streams are keyed by `key`
    /// (the fault's position in the scenario) and `step`.
    pub(crate) fn new(world: &mut World, plan_entry: usize, key: u64, step: u64) -> Control<'_> {
        let replay = None;
        let outcomes = Vec::new();
        let repeats = Vec::new();
        let recorded_rng = world.env.draws.stream("fire", key, step);
        let action_rng = world.env.draws.stream("act", key, step);
        Control {
            world,
            plan_entry,
            recorded_rng,
            action_rng,
            key,
            replay,
            survivors: outcomes,
            repeats,
            until: Time::MAX,
        }
    }

    /// Schedules a call to `Fault::again`, `writeback_after_ns` after this action, unless the fault has ended
    /// by then. `number` keys that call's random streams, so use each number only once.
    pub fn again(&mut self, after_ns: Time, number: u64) {
        self.repeats.push((after_ns, number));
    }

    /// The number of hosts that run the node under test. They come before the clients.
    pub fn nodes(&self) -> usize {
        self.world.env.hosts.nodes().len()
    }

    /// The number of hosts, including clients.
    pub fn hosts(&self) -> usize {
        self.world.env.hosts.len()
    }

    /// A host's name.
    pub fn name(&self, host: usize) -> String {
        self.world.env.hosts[host].name().to_string()
    }

    /// The random generator for this action.
    pub fn rng(&mut self) -> &mut Rng {
        &mut self.action_rng
    }

    /// Returns a generator that yields the same values at every step of this fault. The fault's end
    /// can thus repeat the choices of its start, even if the run has branched in between.
    pub fn choice(&self, name: &str) -> Rng {
        let start_streams = self.world.env.faults.pre_branch_streams(self.plan_entry);
        start_streams.unwrap_or(self.world.env.draws).stream(name, self.key, 0)
    }

    /// Emits a timeline event that a fault of this kind has ended on `hosts`. Use it if no other
    /// event shows the end.
    pub fn over(&mut self, kind: &'static str, hosts: &[usize]) {
        for host in hosts {
            self.world.env.outbox.push(*host, KernelEvent::FaultOver { kind });
        }
    }

    /// Adds `count` to the number of effects that this fault has had.
    pub fn effect(&mut self, count: u64) {
        self.world.env.faults.add_effects(self.plan_entry, count);
    }

    /// The current virtual time.
    pub fn now(&self) -> Time {
        self.world.now()
    }
}
