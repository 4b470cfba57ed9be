//! The phase of `check.majority_serves`. When the other faults end, a minority of the nodes is cut
//! off, and stays so until the rest has served new clients or they have given up. A cluster that is
//! healed completely can hide a stuck member behind the others. Source: the liveness mode of
//! TigerBeetle's simulator.

use record::event::Phase;

use super::{Engine, RunPhase};
use crate::Time;
use crate::fault::FaultControl;
use crate::service::{ProbeStage, ServiceEvent};

impl Engine {
    /// Calls `act` for both directions of each link between the minority and the other nodes.
    fn for_each_cut_link(&self, entry: usize, act: fn(&mut FaultControl<'_>, usize, usize)) {
        let mut world = self.run_handle.world();
        let minority = &self.config.cut_off_nodes;
        let majority = world.env.hosts.node_indices().filter(|host| !minority.contains(host));
        let mut control = FaultControl::new(&mut world, entry, entry as u64, 0);
        for inside in majority {
            for outside in minority {
                act(&mut control, inside, *outside);
                act(&mut control, *outside, inside);
            }
        }
    }

    pub(super) fn start_cut_off_phase(&mut self, now: Time) {
        let entry = self.run_handle.world().env.faults.add_scripted();
        self.enter_phase(RunPhase::CutOff { entry }, Phase::MinorityCutOff);
        self.for_each_cut_link(entry, |control, from, to| control.cut(from, to));
        let mut world = self.run_handle.world();
        world.env.faults.periods.on_begin(now);
        let minority = &self.config.cut_off_nodes;
        let names: Vec<_> = minority.iter().map(|host| world.env.hosts[*host].name()).collect();
        let event = ServiceEvent::CutOff { hosts: names.join(", ") };
        self.run_handle.emit_event(&mut world, minority[0], &event);
        drop(world);
        self.start_clients(self.config.load_clients.clone(), |workload, client| {
            workload.probe_service(client, ProbeStage::WithMinorityCutOff)
        });
        self.advance_phase_at(now);
    }

    pub(super) fn finish_cut_off_phase(&mut self, now: Time, entry: usize) {
        self.for_each_cut_link(entry, |control, from, to| control.heal(from, to));
        let mut world = self.run_handle.world();
        world.env.faults.periods.on_end(now);
        let host = self.config.cut_off_nodes[0];
        self.run_handle.emit_event(&mut world, host, &ServiceEvent::Reconnected);
        drop(world);
        self.phase = RunPhase::AwaitHosts { started_at: now };
        self.recheck_health();
        self.advance_phase_at(now);
    }
}
