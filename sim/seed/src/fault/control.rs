//! The handle through which a fault acts. The sibling modules add its methods for each resource.

use hardware::files::Survivor;
use host::Rng;
use record::event::KernelEvent;

use crate::Time;
use crate::world::World;

/// A fault's handle to the simulated world. Every action is attributed to the plan entry that
/// performs it.
pub struct FaultControl<'a> {
    pub(crate) world: &'a mut World,
    /// The index of the plan entry that is acting. Effects are attributed to it.
    pub(crate) plan_entry_index: usize,
    /// Samples the target hosts and the outcomes of power losses. A replay reads both from the
    /// artifact instead.
    pub(crate) recorded_choices_rng: Rng,
    /// Samples all of the fault's other random choices, both in the original run and in a replay.
    pub(crate) action_rng: Rng,
    /// The key of the random streams that are used while this fault is active.
    pub(crate) stream_key: u64,
    /// The recorded power-loss outcomes by host, when an artifact is replayed. A host that is not
    /// listed had nothing to lose.
    pub(crate) replayed_power_losses: Option<Vec<(String, Vec<Survivor>)>>,
    /// The outcomes of the power losses that this action caused.
    pub(crate) power_loss_outcomes: Vec<(usize, Vec<Survivor>)>,
    /// The follow-up actions that the fault has scheduled, as (delay from this action in ns,
    /// number).
    pub(crate) follow_ups: Vec<(Time, u64)>,
    /// Whether the fault has asked to end before its `lasts`.
    pub(crate) has_finished: bool,
    /// The latest time at which this fault ends.
    pub(crate) latest_end_time: Time,
    /// The hosts whose clocks this action has sped up, slowed or stopped.
    pub(crate) hosts_with_new_clock_rate: Vec<usize>,
}

impl FaultControl<'_> {
    /// Creates the handle for one action of a plan entry. Its random streams are keyed by `key`
    /// (the fault's position in the scenario) and `step`.
    pub(crate) fn new(
        world: &mut World,
        plan_entry_index: usize,
        key: u64,
        step: u64,
    ) -> FaultControl<'_> {
        let recorded_choices_rng = world.env.rng_streams.stream("fire", key, step);
        let action_rng = world.env.rng_streams.stream("act", key, step);
        FaultControl {
            world,
            plan_entry_index,
            recorded_choices_rng,
            action_rng,
            stream_key: key,
            replayed_power_losses: None,
            power_loss_outcomes: Vec::new(),
            follow_ups: Vec::new(),
            has_finished: false,
            latest_end_time: Time::MAX,
            hosts_with_new_clock_rate: Vec::new(),
        }
    }

    /// Schedules a call to `Fault::again`, `after_ns` after this action, unless the fault has ended
    /// by then. `number` keys that call's random streams, so use each number only once.
    pub fn schedule_follow_up(&mut self, after_ns: Time, number: u64) {
        self.follow_ups.push((after_ns, number));
    }

    /// The number of hosts that run the node under test. They come before the clients.
    pub fn node_count(&self) -> usize {
        self.world.env.hosts.node_indices().len()
    }

    /// The number of hosts, including clients.
    pub fn host_count(&self) -> usize {
        self.world.env.hosts.len()
    }

    /// A host's name.
    pub fn host_name(&self, host: usize) -> String {
        self.world.env.hosts[host].name().to_string()
    }

    /// The random generator for this action.
    pub fn rng(&mut self) -> &mut Rng {
        &mut self.action_rng
    }

    /// Returns a generator that yields the same values at every step of this fault. The fault's end
    /// can thus repeat the choices of its start, even if the run has branched in between.
    pub fn repeatable_rng(&self, name: &str) -> Rng {
        let start_streams = self.world.env.faults.pre_branch_streams(self.plan_entry_index);
        start_streams.unwrap_or(self.world.env.rng_streams).stream(name, self.stream_key, 0)
    }

    /// Emits a timeline event that a fault of this kind has ended on `hosts`. Use it if no other
    /// event shows the end.
    pub fn emit_fault_ended(&mut self, kind: &'static str, hosts: &[usize]) {
        for host in hosts {
            self.world.env.event_outbox.push(*host, KernelEvent::FaultOver { kind });
        }
    }

    /// Emits an event if this action has changed a clock's rate without one. Checks convert the
    /// expiry of a lease to virtual time only at events.
    pub(crate) fn announce_clock_changes(&mut self, kind: &str) {
        if !self.world.env.event_outbox.is_empty() {
            return;
        }
        for host in std::mem::take(&mut self.hosts_with_new_clock_rate) {
            let text = format!("changes the clock rate of {}", self.host_name(host));
            self.world.env.event_outbox.push(host, KernelEvent::Fault { kind: kind.into(), text });
        }
    }

    /// Adds `count` to the number of effects that this fault has had.
    pub fn add_effects(&mut self, count: u64) {
        self.world.env.faults.add_effects(self.plan_entry_index, count);
    }

    /// The current virtual time.
    pub fn now(&self) -> Time {
        self.world.now()
    }
}
