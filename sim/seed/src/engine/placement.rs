//! Places the faults of a plan by what the run does, instead of by their recorded times and hosts.
//!
//! The faults form a chain: each is armed when the previous one fires. Arming needs no event of its
//! own, so the faults that fired replay the run exactly, like those of any other run.

use record::site::SiteId;

use super::Engine;
use crate::Time;
use crate::history::History;
use crate::plan::FaultPhase;
use crate::world::{AwaitedVisit, EngineEvent, Visitor, World};

/// When and where one fault of a plan fires. Nodes are named by their indices in the recorded run.
#[derive(Clone, Debug, Default)]
pub struct Placement {
    /// The least time since the previous fault fired, or since the start of the load phase.
    pub wait_ns: Time,
    /// The visit to wait for after that time.
    pub visit: Option<PlacedVisit>,
    /// The recorded leader, if the current one is to take its place from this fault on.
    pub leader: Option<usize>,
}

/// A visit of a site that fires a fault.
#[derive(Clone, Copy, Debug)]
pub struct PlacedVisit {
    /// The site.
    pub site: SiteId,
    /// The recorded visitor.
    pub node: usize,
    /// Whether any node with its role will do, and then takes its place.
    pub is_replaceable: bool,
    /// Which visit, from 1.
    pub nth: u64,
    /// The time from the visit to the fault.
    pub after_ns: Time,
}

/// Which node of this run stands for each node of the recorded one. It is always a permutation, so
/// faults on different hosts stay on different hosts.
#[derive(Default)]
pub(super) struct NodeMapping(Vec<usize>);

impl NodeMapping {
    pub fn identity(node_count: usize) -> NodeMapping {
        NodeMapping((0..node_count).collect())
    }

    /// Clients stand for themselves.
    pub fn get(&self, recorded: usize) -> usize {
        self.0.get(recorded).copied().unwrap_or(recorded)
    }

    fn assign(&mut self, recorded: usize, actual: usize) {
        let holder = self.0.iter().position(|node| *node == actual);
        if let Some(holder) = holder.filter(|_| recorded < self.0.len()) {
            self.0.swap(recorded, holder);
        }
    }

    /// Follows the roles at the moment at which a fault fires.
    pub fn update(&mut self, placement: &Placement, leader: Option<usize>, visitor: Option<usize>) {
        if let Some((recorded, actual)) = placement.leader.zip(leader) {
            self.assign(recorded, actual);
        }
        if let Some((visit, actual)) = placement.visit.zip(visitor) {
            self.assign(visit.node, actual);
        }
    }
}

/// The live node that last reported the role `leader`.
pub(super) fn reported_leader(world: &World, history: &History) -> Option<usize> {
    let leads = |node: &usize| {
        world.env.hosts[*node].has_process()
            && history.host_roles[*node].is_some_and(|role| role.word == "leader")
    };
    world.env.hosts.node_indices().filter(leads).max_by_key(|node| history.role_since[*node])
}

/// The reported leader or, if no node reports roles, the guessed one.
pub(super) fn current_leader(world: &World, history: &History) -> Option<usize> {
    let guess = world.env.leader_guess.as_ref().filter(|_| !history.had_leader);
    reported_leader(world, history).or_else(|| guess?.leader())
}

impl Engine {
    /// Arms the fault `plan_entry`, if the run places it. The previous one has fired at `from`.
    pub(super) fn arm_placed_fault(&self, world: &mut World, plan_entry: usize, from: Time) {
        let Some(placement) = self.config.placements.get(plan_entry) else { return };
        if self.phase_of(plan_entry) == FaultPhase::Boot {
            return self.arm_placed_fault(world, plan_entry + 1, from);
        }
        let not_before = from + placement.wait_ns;
        let Some(visit) = placement.visit else {
            let begin = EngineEvent::FaultBegin { plan_entry, trigger_host: None };
            return world.env.scheduler.schedule(not_before, begin);
        };
        let visitor = match placement.leader {
            _ if !visit.is_replaceable => Visitor::Node(self.node_mapping.get(visit.node)),
            Some(leader) if leader == visit.node => Visitor::Leader,
            Some(_) => Visitor::NotLeader,
            None => Visitor::Any,
        };
        world.env.sites.await_visit(AwaitedVisit {
            plan_entry,
            site: visit.site,
            visitor,
            not_before,
            left: visit.nth,
            after_ns: visit.after_ns,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_swap_nodes_and_never_merge_them() {
        let mut mapping = NodeMapping::identity(3);
        let visit = PlacedVisit {
            site: SiteId::of(""),
            node: 1,
            is_replaceable: true,
            nth: 1,
            after_ns: 0,
        };
        let placement = Placement { wait_ns: 0, visit: Some(visit), leader: Some(0) };
        mapping.update(&placement, Some(2), Some(0));
        assert_eq!([0, 1, 2, 7].map(|host| mapping.get(host)), [2, 0, 1, 7]);
    }
}
