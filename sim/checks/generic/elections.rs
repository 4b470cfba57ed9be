//! Metrics of how often the cluster holds elections, and of how long it has no leader between the
//! first leader's election and the end of the settle phase.
//!
//! A term starts when the first node becomes a candidate in it. A pre-vote does not start one. An
//! election after the first leader is *needless* if, for the preceding second, no node was down or
//! paused and no link between nodes was partitioned: the protocol suspected a failure that did not
//! happen. Losing the leader to a failure excuses all elections until there is a new leader,
//! however long the timeouts are. Slow disks, slow links and blocked threads do not count as
//! failures. An election caused by a leadership transfer is not needless.
//!
//! `no_leader_total` is the total time without a leader and `no_leader_max` the longest period,
//! both in ms. A leader counts while it is running, is not paused, and has a quorum of voters (of
//! both halves in a joint configuration). A voter counts if it is running, is not paused, is
//! connected to the leader in both directions and has not seen a later term. A partitioned
//! candidate therefore does not end a leader's time by starting a term, but one that gets votes
//! can. With several groups, each needs a leader.
//!
//! `no_leader_cut_off` is 1 if there is still no leader at the end, or if the end of the load
//! healed a fault that was keeping the cluster without one. In a scenario with a `recovery`, the
//! heal is part of what is measured.
//!
//! Programs report their roles through log patterns. If those capture no term, each campaign counts
//! as a term, and so does each leader that did not campaign.

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};

use events::RoleEvent;
use record::event::{KernelEvent, Phase};
use seed::Time;
use seed::check::{Check, CheckView, EventFilter, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::common::cut_off::{LAST_INSTANT_NS, cut_off_metric};
use crate::common::entry::{define_metric_group, make_if_heard};
use crate::common::metric;
use crate::common::node::termination_cause;

/// The metrics, for nodes that follow `P`.
pub const fn definition<P: Protocol>() -> CheckDefinition {
    define_metric_group(
        "measures elections: elections (terms started), reelections (those after the first leader), \
     needless_elections (reelections with no node down or paused and no link partitioned for the \
     preceding second), leader_changes, no_leader_total and no_leader_max (total and longest \
     time without a leader, from the first leader to the end of the settle phase), \
     no_leader_cut_off (whether the end of the load or of the run interrupted such a time)",
        make_if_heard::<ElectionMetrics<P>>,
    )
}

/// What a consensus protocol adds to the roles that any node can report. It is the state of one group.
pub trait Protocol: Default + Send + 'static {
    /// The events that [`LeadershipTracker`] needs.
    const EVENTS: EventFilter;

    /// See [`Check::ignores`].
    fn ignores(_event: &dyn host::Event) -> bool {
        false
    }

    /// Processes an event that is neither the simulator's nor a program's.
    fn record(
        _groups: &mut BTreeMap<u32, GroupLeadership<Self>>,
        _: &ObservedEvent<'_>,
    ) -> Option<LeadershipTransition> {
        None
    }

    /// Whether the hosts that follow `leader` are a quorum, if its members are known.
    fn has_quorum(&self, _leader: usize, _follows: impl Fn(usize) -> bool) -> Option<bool> {
        None
    }

    /// Whether the event asks another node to become the leader.
    fn starts_transfer(_: &ObservedEvent<'_>) -> bool {
        false
    }
}

/// For nodes that only report their roles.
#[derive(Default)]
pub struct RolesOnly;

impl Protocol for RolesOnly {
    const EVENTS: EventFilter =
        EventFilter::Only(&[TypeId::of::<KernelEvent>(), TypeId::of::<RoleEvent>()]);
}

/// A node's last reported role and term in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleAndTerm {
    /// `leader`, `candidate` or `follower`.
    pub role: &'static str,
    /// The node's term, or 0 if none was reported.
    pub term: u64,
}

/// The terms and roles of one group.
#[derive(Default)]
pub struct GroupLeadership<P> {
    /// The highest term that has started.
    highest_term: u64,
    /// The state of each running node.
    pub roles_by_host: BTreeMap<usize, RoleAndTerm>,
    last_leader: Option<usize>,
    pub protocol: P,
    /// The target of a leadership transfer, and the term that it should win.
    pub transfer_target: Option<(usize, u64)>,
    /// The hosts whose programs report roles, and whether a leader needs a majority of them.
    program_voters: Option<(BTreeSet<usize>, bool)>,
}

/// The effect of one event on a group's leadership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeadershipTransition {
    /// Whether a new term started.
    pub term_began: bool,
    /// Whether the group has had a leader before.
    pub had_leader: bool,
    /// Whether the term was started by the target of a leadership transfer.
    is_transfer: bool,
    /// Whether a node other than the previous leader became leader.
    pub leader_changed: bool,
}

impl LeadershipTransition {
    /// Whether a term started after the first leader, other than by a leadership transfer.
    pub fn is_unrequested_new_term(&self) -> bool {
        self.term_began && self.had_leader && !self.is_transfer
    }
}

impl<P: Protocol> GroupLeadership<P> {
    pub fn set_role(&mut self, host: usize, role: &'static str, term: u64) -> LeadershipTransition {
        let term_began = role != "follower" && term > self.highest_term;
        if term_began {
            self.highest_term = term;
        }
        self.roles_by_host.insert(host, RoleAndTerm { role, term });
        let had_leader = self.last_leader.is_some();
        let is_transfer = term_began && self.transfer_target == Some((host, term));
        let mut transition =
            LeadershipTransition { term_began, had_leader, is_transfer, leader_changed: false };
        if role == "leader" {
            let before = self.last_leader.replace(host);
            transition.leader_changed = before.is_some_and(|b| b != host);
        }
        transition
    }

    fn on_program_role(&mut self, host: usize, event: &RoleEvent) -> LeadershipTransition {
        let previous = self.roles_by_host.get(&host).copied();
        let next_term = self.highest_term + 1;
        match *event {
            RoleEvent::Started { leader_needs_majority } => {
                let (voters, needs_majority) = self.program_voters.get_or_insert_default();
                voters.insert(host);
                *needs_majority = leader_needs_majority;
                LeadershipTransition::default()
            }
            RoleEvent::Leader { term, is_exclusive } => {
                if is_exclusive {
                    self.roles_by_host.retain(|_, state| state.role != "leader");
                }
                // Without terms, a candidate wins the latest one.
                let has_campaigned = previous.is_some_and(|it| it.role != "follower");
                let assumed = if has_campaigned { self.highest_term } else { next_term };
                self.set_role(host, "leader", term.unwrap_or(assumed))
            }
            RoleEvent::Candidate { term } => {
                self.set_role(host, "candidate", term.unwrap_or(next_term))
            }
            RoleEvent::Follower { term, .. } => self.set_role(host, "follower", term.unwrap_or(0)),
        }
    }

    /// Whether some leader has a quorum among the `nodes` nodes. `connected` returns whether two
    /// nodes are running and can reach each other. A node that has seen a later term does not count
    /// towards the quorum.
    pub fn has_leader(&self, nodes: usize, connected: impl Fn(usize, usize) -> bool) -> bool {
        let is_leader = |(host, state): (&usize, &RoleAndTerm)| {
            let later = |h: usize| self.roles_by_host.get(&h).is_some_and(|s| s.term > state.term);
            let follows = |h: usize| h < nodes && connected(*host, h) && !later(h);
            if state.role != "leader" || !connected(*host, *host) {
                return false;
            }
            if let Some(has_quorum) = self.protocol.has_quorum(*host, follows) {
                return has_quorum;
            }
            match &self.program_voters {
                Some((voters, needs_majority)) => {
                    let followers = voters.iter().filter(|h| follows(**h)).count();
                    !needs_majority || followers > voters.len() / 2
                }
                None => has_majority(nodes, follows),
            }
        };
        self.roles_by_host.iter().any(is_leader)
    }
}

/// The terms and roles of all groups, as the nodes report them.
#[derive(Default)]
pub struct LeadershipTracker<P> {
    pub groups: BTreeMap<u32, GroupLeadership<P>>,
}

impl<P: Protocol> LeadershipTracker<P> {
    /// Processes an event. Returns `None` if the event cannot affect leadership.
    pub fn record(&mut self, observed: &ObservedEvent<'_>) -> Option<LeadershipTransition> {
        let host = observed.host;
        if let Some(event) = observed.get::<KernelEvent>() {
            if termination_cause(observed).is_some() {
                for group in self.groups.values_mut() {
                    group.roles_by_host.remove(&host);
                }
            }
            let is_relevant = !matches!(event, KernelEvent::Fault { .. });
            return is_relevant.then(LeadershipTransition::default);
        }
        if let Some(event) = observed.get() {
            return Some(self.groups.entry(0).or_default().on_program_role(host, event));
        }
        P::record(&mut self.groups, observed)
    }

    /// Whether a node needs the votes of a majority to lead.
    fn leaders_need_majority(&self) -> bool {
        let mut voters = self.groups.values().filter_map(|group| group.program_voters.as_ref());
        voters.all(|(_, needs_majority)| *needs_majority)
    }

    /// Whether some group has no majority without the hosts that are `down`.
    fn lacks_majority(&self, node_count: usize, down: &[usize]) -> bool {
        self.groups.values().any(|group| match &group.program_voters {
            Some((voters, _)) => {
                2 * voters.iter().filter(|it| down.contains(it)).count() >= voters.len()
            }
            None => 2 * down.len() >= node_count,
        })
    }

    /// Whether every group that ever had a leader has one now.
    fn all_led_groups_have_leader(&self, view: &CheckView<'_>) -> bool {
        let mut groups = self.groups.values().filter(|g| g.last_leader.is_some());
        groups.all(|g| g.has_leader(view.node_count(), |a, b| are_connected(view, a, b)))
    }

    /// Whether every group has a leader.
    pub fn all_groups_have_leader(&self, view: &CheckView<'_>) -> bool {
        let led = |g: &GroupLeadership<P>| {
            g.has_leader(view.node_count(), |a, b| are_connected(view, a, b))
        };
        !self.groups.is_empty() && self.groups.values().all(led)
    }
}

/// Whether both hosts are running and can reach each other.
fn are_connected(view: &CheckView<'_>, a: usize, b: usize) -> bool {
    let runs = |h: usize| view.is_live(h) && !view.is_paused(h);
    let is_reachable = a == b || (view.reaches(a, b) && view.reaches(b, a));
    runs(a) && runs(b) && is_reachable
}

fn has_majority(nodes: usize, is_included: impl Fn(usize) -> bool) -> bool {
    (0..nodes).filter(|h| is_included(*h)).count() > nodes / 2
}

/// Accumulates the periods in which something, such as a leader or a lease, is absent.
#[derive(Clone, Debug, Default)]
pub struct AbsenceTracker {
    open_since: Option<Time>,
    total: Time,
    longest: Time,
}

impl AbsenceTracker {
    /// Records whether the tracked thing is present from time `at` on.
    pub fn update(&mut self, at: Time, is_present: bool) {
        match (is_present, self.open_since) {
            (false, None) => self.open_since = Some(at),
            (true, Some(_)) => {
                (self.total, self.longest) = self.total_and_longest(at);
                self.open_since = None;
            }
            _ => {}
        }
    }

    /// Whether a gap is in progress.
    pub fn is_open(&self) -> bool {
        self.open_since.is_some()
    }

    /// Returns the length at time `at` of the gap in progress, or 0 if there is none.
    pub fn open_for(&self, at: Time) -> Time {
        self.open_since.map_or(0, |since| at - since)
    }

    /// Returns the total and the longest gap up to time `at`, including one in progress.
    pub fn total_and_longest(&self, at: Time) -> (Time, Time) {
        let open = self.open_for(at);
        (self.total + open, self.longest.max(open))
    }
}

/// The grace period after a disturbance, during which elections are not needless.
pub struct ElectionGracePeriod {
    duration: Time,
    /// The time of the last disturbance. It starts at 0, because booting is one.
    last_disturbance_at: Time,
}

impl Default for ElectionGracePeriod {
    fn default() -> ElectionGracePeriod {
        ElectionGracePeriod::new(ElectionGracePeriod::DEFAULT_DURATION)
    }
}

impl ElectionGracePeriod {
    /// The default duration: 1 s, which is a few election timeouts.
    pub const DEFAULT_DURATION: Time = 1_000_000_000;

    pub fn new(duration: Time) -> ElectionGracePeriod {
        ElectionGracePeriod { duration, last_disturbance_at: 0 }
    }

    /// Restarts the grace period if the event can cause an election.
    pub fn restart_if_disturbed<P: Protocol>(&mut self, observed: &ObservedEvent<'_>) {
        if P::starts_transfer(observed) || can_cause_election(observed) {
            self.last_disturbance_at = observed.at;
        }
    }

    /// Returns the time since the last disturbance, or `None` during the grace period.
    pub fn time_since_disturbance(&self, now: Time) -> Option<Time> {
        let quiet = now - self.last_disturbance_at;
        (quiet > self.duration).then_some(quiet)
    }
}

/// Whether the event is a failure or the end of one, which can cause an election.
fn can_cause_election(observed: &ObservedEvent<'_>) -> bool {
    matches!(
        observed.get(),
        Some(
            KernelEvent::Booted { .. }
                | KernelEvent::Crashed { .. }
                | KernelEvent::OutOfMemory { .. }
                | KernelEvent::PowerLost { .. }
                | KernelEvent::StopAsked
                | KernelEvent::Exited { .. }
                | KernelEvent::Panicked { .. }
                | KernelEvent::Paused
                | KernelEvent::Resumed { .. }
                | KernelEvent::LinkCut { .. }
                | KernelEvent::LinkHealed { .. }
                | KernelEvent::LinkForgot { .. }
                | KernelEvent::LinkRemembers { .. }
        )
    )
}

#[derive(Default)]
struct ElectionMetrics<P> {
    leadership: LeadershipTracker<P>,
    terms_started: u64,
    terms_after_first_leader: u64,
    needless_elections: u64,
    leader_changes: u64,
    leaderless_gaps: AbsenceTracker,
    grace_period: ElectionGracePeriod,
    /// Whether there is no leader and the last one was lost during a failure.
    lost_leader_to_failure: bool,
    /// The nodes that the end of the load booted while there was no leader.
    booted_by_heal: Vec<usize>,
    /// Whether the end of the load shortened or prevented a time without a leader.
    is_cut_off_by_heal: bool,
}

impl<P: Protocol> ElectionMetrics<P> {
    /// Records whether there is a leader from time `at` on. `disturbed` is whether a failure is
    /// active or recent.
    fn record_leader_presence(&mut self, at: Time, has_leader: bool, disturbed: bool) {
        let just_lost = !has_leader && !self.leaderless_gaps.is_open();
        self.leaderless_gaps.update(at, has_leader);
        self.lost_leader_to_failure =
            !has_leader && if just_lost { disturbed } else { self.lost_leader_to_failure };
    }

    /// Processes an event that the end of the load caused by healing a fault.
    fn on_heal(&mut self, observed: &ObservedEvent<'_>, view: &CheckView<'_>) {
        let is_leaderless = self.leaderless_gaps.is_open();
        self.is_cut_off_by_heal |= match observed.get() {
            // The election after a crash takes its course, unless it needs the rebooted nodes.
            // A boot takes time, so their own events come too late to be recognised here.
            Some(KernelEvent::Phase(Phase::Heal)) if is_leaderless => {
                let is_down = |node: &usize| !view.is_live(*node) && !view.has_completed_job(*node);
                self.booted_by_heal = (0..view.node_count()).filter(is_down).collect();
                self.leadership.lacks_majority(view.node_count(), &self.booted_by_heal)
            }
            // A stalled leader still counts, but a longer stall might have deposed it.
            Some(KernelEvent::DiskGoesOn { .. }) => {
                is_leaderless || view.role(observed.host) == Some("leader")
            }
            Some(
                KernelEvent::Resumed { .. }
                | KernelEvent::LinkHealed { .. }
                | KernelEvent::FaultOver { .. },
            ) => is_leaderless,
            _ => false,
        };
    }

    fn count_transition(&mut self, transition: &LeadershipTransition, disturbed: bool) {
        self.terms_started += u64::from(transition.term_began);
        self.terms_after_first_leader += u64::from(transition.term_began && transition.had_leader);
        self.needless_elections += u64::from(transition.is_unrequested_new_term() && !disturbed);
        self.leader_changes += u64::from(transition.leader_changed);
    }
}

impl<P: Protocol> Check for ElectionMetrics<P> {
    fn hears(&self) -> EventFilter {
        P::EVENTS
    }

    fn ignores(&self, event: &dyn host::Event) -> bool {
        P::ignores(event)
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        self.grace_period.restart_if_disturbed::<P>(observed);
        let phases = view.phase_times();
        let is_heal = phases.load_ended == phases.healed
            && phases.healed.is_some_and(|at| observed.at - at <= LAST_INSTANT_NS);
        if is_heal {
            self.on_heal(observed, view);
        }
        let Some(transition) = self.leadership.record(observed) else { return Ok(()) };
        let disturbed = view.is_any_node_unavailable()
            || self.grace_period.time_since_disturbance(observed.at).is_none();
        self.count_transition(&transition, disturbed || self.lost_leader_to_failure);
        let has_leader = self.leadership.all_led_groups_have_leader(view);
        // The heal can restore a leader before any event reports that its fault has ended.
        let ends_gap = has_leader && self.leaderless_gaps.is_open();
        // Without a vote, a crashed leader that is restarted resumes, and preempts the failover.
        let has_resumed = self.booted_by_heal.contains(&observed.host)
            && !self.leadership.leaders_need_majority();
        self.is_cut_off_by_heal |= ends_gap && (is_heal || has_resumed);
        self.record_leader_presence(observed.at, has_leader, disturbed);
        Ok(())
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        let (total, longest) = self.leaderless_gaps.total_and_longest(view.now());
        vec![
            metric::count("needless_elections", self.needless_elections),
            metric::count("elections", self.terms_started),
            metric::count("reelections", self.terms_after_first_leader),
            metric::count("leader_changes", self.leader_changes),
            metric::time("no_leader_total", total),
            metric::time("no_leader_max", longest),
            cut_off_metric(
                "no_leader_cut_off",
                self.is_cut_off_by_heal || self.leaderless_gaps.is_open(),
            ),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a group of three nodes has a leader while the `isolated` nodes are partitioned off.
    fn has_leader_with_isolated(group: &GroupLeadership<RolesOnly>, isolated: &[usize]) -> bool {
        group.has_leader(3, |a, b| a == b || !isolated.contains(&a) && !isolated.contains(&b))
    }

    #[test]
    fn leader_needs_majority_without_later_term() {
        let mut group = GroupLeadership::<RolesOnly>::default();
        group.set_role(0, "leader", 1);
        group.set_role(1, "candidate", 2);
        assert!(has_leader_with_isolated(&group, &[]), "no other node has seen the new term");
        assert!(
            has_leader_with_isolated(&group, &[1]),
            "a partitioned candidate does not affect the leader"
        );
        assert!(!has_leader_with_isolated(&group, &[2]));
        group.set_role(2, "follower", 2);
        assert!(!has_leader_with_isolated(&group, &[]), "a majority has seen the later term");
        group.roles_by_host.remove(&1);
        assert!(has_leader_with_isolated(&group, &[]), "a node that has just booted has no term");
    }

    #[test]
    fn grace_period_follows_a_failure() {
        let mut grace_period = ElectionGracePeriod::new(1_000);
        let crashed = KernelEvent::Crashed { tasks: 1 };
        grace_period.restart_if_disturbed::<RolesOnly>(&ObservedEvent {
            at: 5_000,
            host: 0,
            boot: 1,
            event: &crashed,
        });
        assert_eq!(grace_period.time_since_disturbance(6_000), None);
        assert_eq!(grace_period.time_since_disturbance(6_001), Some(1_001));
    }

    #[test]
    fn term_starts_once_and_only_another_node_is_a_leader_change() {
        let mut group = GroupLeadership::<RolesOnly>::default();
        assert!(group.set_role(0, "candidate", 1).term_began);
        assert!(!group.set_role(1, "candidate", 1).term_began);
        assert_eq!(group.set_role(0, "leader", 1), LeadershipTransition::default());
        assert!(group.set_role(1, "follower", 1).had_leader);
        assert!(group.set_role(1, "candidate", 2).term_began);
        assert!(group.set_role(1, "leader", 2).leader_changed);
        assert!(!group.set_role(1, "leader", 3).leader_changed);
    }

    #[test]
    fn leader_without_majority_does_not_count() {
        let mut group = GroupLeadership::<RolesOnly>::default();
        assert!(!has_leader_with_isolated(&group, &[]));
        group.set_role(0, "leader", 1);
        assert!(has_leader_with_isolated(&group, &[]));
        assert!(!has_leader_with_isolated(&group, &[0]));
        group.set_role(1, "leader", 2);
        group.set_role(2, "follower", 2);
        assert!(has_leader_with_isolated(&group, &[0]), "the old leader has not noticed yet");
        assert!(!has_leader_with_isolated(&group, &[1]));
    }

    #[test]
    fn terminated_node_is_not_leader() {
        for event in [KernelEvent::Crashed { tasks: 3 }, KernelEvent::OutOfMemory { held: 9 }] {
            let mut leadership = LeadershipTracker::<RolesOnly>::default();
            leadership.groups.entry(1).or_default().set_role(4, "leader", 2);
            leadership.record(&ObservedEvent { at: 5, host: 4, boot: 1, event: &event });
            assert!(!leadership.groups[&1].has_leader(5, |_, _| true));
        }
    }

    #[test]
    fn election_is_needless_only_after_first_leader_and_without_fault() {
        let mut check = ElectionMetrics::<RolesOnly>::default();
        let first = LeadershipTransition { term_began: true, ..LeadershipTransition::default() };
        let later = LeadershipTransition { had_leader: true, ..first };
        check.count_transition(&first, false);
        check.count_transition(&later, true);
        assert_eq!(
            (check.terms_started, check.terms_after_first_leader, check.needless_elections),
            (2, 1, 0)
        );
        check.count_transition(&later, false);
        check.count_transition(&LeadershipTransition::default(), false);
        assert_eq!((check.terms_started, check.needless_elections), (3, 1));
    }

    #[test]
    fn leader_lost_to_failure_excuses_elections_until_next_leader() {
        let mut check = ElectionMetrics::<RolesOnly>::default();
        check.record_leader_presence(5, false, true);
        check.record_leader_presence(6, false, false);
        assert!(check.lost_leader_to_failure);
        check.record_leader_presence(7, true, false);
        check.record_leader_presence(8, false, false);
        check.record_leader_presence(9, false, true);
        assert!(!check.lost_leader_to_failure, "nothing had failed when the leader was lost");
    }

    #[test]
    fn gaps_include_the_one_in_progress() {
        let mut gaps = AbsenceTracker::default();
        for (at, is_present) in [(5, true), (10, false), (12, false), (17, true), (30, false)] {
            gaps.update(at, is_present);
        }
        assert_eq!(gaps.total_and_longest(33), (10, 7));
        assert_eq!(gaps.total_and_longest(50), (27, 20));
    }

    #[test]
    fn a_majority_is_more_than_half() {
        assert!(has_majority(5, |h| h < 3));
        assert!(!has_majority(5, |h| h < 2));
        assert!(!has_majority(4, |h| h < 2));
    }
}
