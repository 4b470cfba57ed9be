//! Faults that a client injects itself, as the script of a test does. They are not part of the plan,
//! because a replay runs the script again. Their random streams are keyed by their order.

use std::sync::Arc;

use record::event::KernelEvent;

use crate::Time;
use crate::fault::{Fault, FaultControl};
use crate::shared::RunHandle;
use crate::workload::Client;

/// A fault that is active until this is dropped.
pub struct ScriptedFault {
    run_handle: RunHandle,
    entry: usize,
    fault: Arc<dyn Fault>,
    hosts: Vec<usize>,
    /// The number of actions so far.
    step: u64,
    /// The pending follow-up actions, as (time, number).
    follow_ups: Vec<(Time, u64)>,
}

impl ScriptedFault {
    /// Injects `fault` immediately.
    ///
    /// # Panics
    /// If `hosts` is empty, or has a name that is not in the run.
    pub fn begin(
        client: &Client,
        kind: &str,
        fault: Arc<dyn Fault>,
        hosts: &[String],
    ) -> ScriptedFault {
        let run_handle = client.run_handle;
        let mut world = run_handle.world();
        let index_of = |name: &String| world.env.hosts.index_of(name).expect("the host exists");
        let hosts = hosts.iter().map(index_of).collect();
        let entry = world.env.faults.add_scripted();
        world.madsim_usage.scripted_faults.insert(entry);
        drop(world);
        let mut scripted =
            ScriptedFault { run_handle, entry, fault, hosts, step: 0, follow_ups: Vec::new() };
        scripted.act(|fault, control, hosts| {
            let now = control.world.now();
            control.world.env.faults.periods.on_begin(now);
            let text = fault.begin(control, hosts);
            let event = KernelEvent::Fault { kind: kind.to_string(), text };
            control.world.env.event_outbox.push_front(hosts[0], event);
        });
        scripted
    }

    /// Runs the follow-up actions that are due at `now`, and returns the time of the next one.
    pub fn follow_up(&mut self, now: Time) -> Option<Time> {
        while let Some(due) = self.follow_ups.iter().position(|(at, _)| *at <= now) {
            let (_, number) = self.follow_ups.remove(due);
            self.act(|fault, control, hosts| fault.again(control, hosts, number));
        }
        self.follow_ups.iter().map(|(at, _)| *at).min()
    }

    fn act(&mut self, action: impl FnOnce(&dyn Fault, &mut FaultControl<'_>, &[usize])) {
        let Some(mut world) = self.run_handle.try_world() else { return };
        let now = world.now();
        let mut control = FaultControl::new(&mut world, self.entry, self.entry as u64, self.step);
        self.step += 1;
        action(&*self.fault, &mut control, &self.hosts);
        let follow_ups = control.follow_ups.into_iter();
        self.follow_ups.extend(follow_ups.map(|(after, number)| (now + after, number)));
        // The script may inject another fault before the engine runs.
        for (host, event) in world.env.event_outbox.take_all() {
            self.run_handle.emit_event(&mut world, host, &event);
        }
        world.env.scheduler.wake_engine();
    }
}

impl Drop for ScriptedFault {
    fn drop(&mut self) {
        self.act(|fault, control, hosts| {
            fault.end(control, hosts);
            let now = control.world.now();
            control.world.env.faults.periods.on_end(now);
        });
    }
}
