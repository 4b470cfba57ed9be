//! In the steady state, a consumer group that has been undisturbed (see `consumers`) for the time in
//! parentheses is stable: every member has an assignment of the newest generation, every partition
//! has an owner, offset commits succeed, and DescribeGroups and ListGroups agree. Even during a
//! rebalance, a member loses its membership only after a stall, and gets no other errors. An admin
//! client's probe of a new group gets only the expected responses.
//!
//! This detects rebalances that are needless, late or missing, also where no records flow. The time
//! must cover a rebalance, which takes a few heartbeats and fetches.

use std::collections::{BTreeMap, BTreeSet};

use broker::PartitionId;
use broker::event::{ConsumerEvent, GroupEvent};
use generic_checks::common::entry::define_liveness_check;
use generic_checks::common::steady_state::{DelayLimit, EvidenceTexts, SteadyState};
use record::event::KernelEvent;
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckSettings, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;
use util::Invalid;

use crate::checks::consumers::{ConsumerTracker, Subscriber};

const NAME: &str = "groups_stable";
const EVIDENCE_TEXTS: EvidenceTexts = EvidenceTexts {
    check: NAME,
    items: "stable periods of groups",
    why_none: "no consumer group was undisturbed for that long in the steady state; add a \
               `kafka_group` workload, raise its `stays`, or lower its `session`",
};

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "in the steady state, once no member of a consumer group has started, stopped \
     or stalled for the time in parentheses, every partition has an owner, commits succeed and \
     there is no rebalance; only a member that stalled may be removed",
    |argument| {
        let limit = DelayLimit::parse(NAME, argument)?;
        Ok(Box::new(GroupsStable { limit, ..Default::default() }))
    },
);

struct Assignment {
    generation: i32,
    partitions: Vec<PartitionId>,
}

#[derive(Default)]
struct GroupsStable {
    limit: DelayLimit,
    steady_state: SteadyState,
    consumers: ConsumerTracker,
    /// By host. A member that is joining has none.
    assignments: BTreeMap<usize, Assignment>,
    /// The last failed request of each member since it received its assignment.
    last_failures: BTreeMap<usize, String>,
    /// The members that have stalled since they received their assignment.
    stalled_hosts: BTreeSet<usize>,
    /// Each group with the starts of its undisturbed periods that exceeded the limit.
    checked_periods: BTreeSet<(Subscriber, seed::Time)>,
    /// The probes of new groups that ended in the steady state.
    passed_probes: u64,
}

impl GroupsStable {
    /// Whether `group` has been undisturbed for long enough that it must be stable.
    fn must_be_stable(&mut self, view: &CheckView<'_>, group: &Subscriber) -> bool {
        let Some(since) = self.consumers.undisturbed_since(group, view.now()) else { return false };
        let is_due = self.limit.is_exceeded(since, view.now());
        if is_due {
            self.checked_periods.insert((group.clone(), since));
        }
        is_due
    }

    /// Returns the partitions that the active members own, sorted, or why the group is not stable.
    fn owned_partitions(
        &self,
        view: &CheckView<'_>,
        group: &Subscriber,
    ) -> Result<Vec<PartitionId>, String> {
        let mut generations = BTreeSet::new();
        let mut owned = Vec::new();
        for (host, _) in self.consumers.active(group, view.now()) {
            let assignment = self.assignments.get(&host).ok_or_else(|| {
                let failure = self.last_failures.get(&host);
                let failure = failure.map_or(String::new(), |failure| format!(", and {failure}"));
                format!("{} is joining{failure}", view.host_name(host))
            })?;
            generations.insert(assignment.generation);
            owned.extend_from_slice(&assignment.partitions);
        }
        if generations.len() > 1 {
            return Err(format!("its members are in the generations {generations:?}"));
        }
        owned.sort();
        let active = self.consumers.active(group, view.now());
        let mut subscribed = active.flat_map(|(_, consumer)| &consumer.partitions);
        match subscribed.find(|partition_id| owned.binary_search(partition_id).is_err()) {
            Some(partition_id) => Err(format!("{partition_id} has no owner")),
            None => Ok(owned),
        }
    }

    fn report_unstable(&mut self, view: &CheckView<'_>, group: &Subscriber, why: &str) {
        let name = group.name(view);
        let limit = self.limit;
        let text = format!(
            "{name} is not stable, although no member has started, stopped or stalled for {limit}: \
             {why}"
        );
        self.steady_state.report(view, None, "unstable", text);
    }

    fn check_all_groups(&mut self, view: &CheckView<'_>) {
        for group in self.consumers.subscribers() {
            if matches!(group, Subscriber::Group(_))
                && self.must_be_stable(view, &group)
                && let Err(why) = self.owned_partitions(view, &group)
            {
                self.report_unstable(view, &group, &why);
            }
        }
    }

    /// Checks the responses that a member or an admin client received.
    fn check_response(&mut self, observed: &ObservedEvent<'_>, view: &CheckView<'_>) {
        let client = view.host_name(observed.host);
        match observed.get() {
            Some(GroupEvent::Left { group })
                if self.consumers.subscriber_of(observed.host).is_some()
                    && !self.stalled_hosts.contains(&observed.host) =>
            {
                let text = format!("{client} was removed from group {group}, but had not stalled");
                self.steady_state.report(view, Some(observed.host), "member_removed", text);
            }
            Some(GroupEvent::CommitRefused { group, code, .. }) if *code != 0 => {
                let group = Subscriber::Group(group.clone());
                if self.must_be_stable(view, &group) {
                    let why = format!("an offset commit of {client} failed with error {code}");
                    self.report_unstable(view, &group, &why);
                }
            }
            _ => {}
        }
        if let Some(
            event
            @ (ConsumerEvent::RequestFailed { .. } | ConsumerEvent::UnexpectedResponse { .. }),
        ) = observed.get()
        {
            let text = format!("{client}: {}", host::Event::text(event));
            self.steady_state.report(view, Some(observed.host), "request_failed", text);
        }
        if let Some(ConsumerEvent::ProbePassed { .. }) = observed.get() {
            self.passed_probes += 1;
        }
        if let Some(event @ ConsumerEvent::GroupDescribed { group, is_stable, members, assigned }) =
            observed.get()
        {
            let group = Subscriber::Group(group.clone());
            let member_count = self.consumers.active(&group, view.now()).count() as u64;
            let is_right = *is_stable
                && *members == member_count
                && self.owned_partitions(view, &group).is_ok_and(|owned| owned == *assigned);
            if !is_right && self.must_be_stable(view, &group) {
                let why = format!("its coordinator reports that {}", host::Event::text(event));
                self.report_unstable(view, &group, &why);
            }
        }
    }

    fn record(&mut self, observed: &ObservedEvent<'_>) {
        let host = observed.host;
        self.consumers.observe(observed);
        if let Some(ConsumerEvent::Stalls { .. }) = observed.get() {
            self.stalled_hosts.insert(host);
        }
        if let Some(event @ ConsumerEvent::RequestFailed { .. }) = observed.get() {
            self.last_failures.insert(host, host::Event::text(event));
        }
        match observed.get() {
            Some(GroupEvent::Assigned { generation, places, .. }) => {
                let assignment = Assignment { generation: *generation, partitions: places.clone() };
                self.assignments.insert(host, assignment);
                self.stalled_hosts.remove(&host);
                self.last_failures.remove(&host);
            }
            Some(GroupEvent::Joins { .. } | GroupEvent::Left { .. }) => {
                self.assignments.remove(&host);
            }
            _ => {}
        }
    }
}

impl Check for GroupsStable {
    hears!(KernelEvent, ConsumerEvent, GroupEvent);
    compares!(|check| check.checked_periods.len() as u64);
    violation_code!(steady_state or "");
    holds_in_steady_state!();

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
        self.steady_state.configure(settings)?;
        self.limit.check_fits(NAME, settings)
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if self.steady_state.started_at(view).is_some() {
            self.check_all_groups(view);
            self.check_response(observed, view);
        }
        self.record(observed);
        Ok(())
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        let period_count = self.checked_periods.len() as u64;
        let evidence = self.steady_state.evidence(view, EVIDENCE_TEXTS, period_count);
        if self.passed_probes == 0 {
            return evidence;
        }
        evidence.with_count(self.passed_probes, "new groups probed")
    }
}
