//! After all faults are healed, every partition has a leader whose ISR contains all its replicas. In
//! the steady state, if the scenario has one, no ISR or leader changes and no broker is fenced. This
//! detects lost redundancy, which clients notice only at the next failure.
//!
//! A partition's replicas are the brokers that have opened its log. Nothing is required while a
//! broker stays down because its disk is damaged.

use std::collections::BTreeSet;

use broker::PartitionId;
use broker::event::BrokerEvent;
use generic_checks::common::entry::{define_liveness_check, make_without_argument};
use generic_checks::common::fault_free::longest_fault_free_ns;
use generic_checks::common::metric;
use generic_checks::common::node::termination_cause;
use generic_checks::common::steady_state::{SteadyState, is_any_node_damaged_and_down};
use record::event::KernelEvent;
use record::evidence::CheckEvidence;
use seed::Time;
use seed::check::{Check, CheckSettings, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;
use util::Invalid;

use crate::checks::partition::{
    PerPartition, broker_id_of_host, format_broker_names, get_or_default, host_of_broker,
};

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "after all faults are healed, every partition has a leader and all its replicas are in sync; \
     in the steady state, no leader or ISR changes; measures isr_rejoin_max",
    make_without_argument::<FullyReplicated>,
);

struct Leader {
    broker: i32,
    epoch: i32,
    isr: Vec<i32>,
}

#[derive(Default)]
struct Replication {
    replicas: BTreeSet<i32>,
    leader: Option<Leader>,
    /// The newest epoch that had a leader, or `None` for a new or deleted partition.
    newest_epoch: Option<i32>,
    /// The epochs before this one belong to deleted topics of the same name.
    first_epoch: i32,
    /// Since when the newest ISR has lacked a replica, even if its leader is down.
    short_since_ns: Option<Time>,
}

impl Replication {
    fn shortfall(&self, partition_id: &PartitionId) -> Option<Finding> {
        let hosts_of = |brokers: &[i32]| brokers.iter().copied().map(host_of_broker).collect();
        let mut lagging: Vec<i32> = self.replicas.iter().copied().collect();
        let Some(Leader { broker, isr, .. }) = &self.leader else {
            let replicas = format_broker_names(&lagging);
            let text = format!("{partition_id} has no leader; its log is on {replicas}");
            return Some(Finding { hosts: hosts_of(&lagging), text });
        };
        lagging.retain(|broker| !isr.contains(broker));
        (!lagging.is_empty()).then(|| {
            let names = format_broker_names(&lagging);
            let text = format!("the ISR of {partition_id}, which n{broker} leads, lacks {names}");
            Finding { hosts: hosts_of(&[&[*broker], &lagging[..]].concat()), text }
        })
    }
}

#[derive(Default)]
struct FullyReplicated {
    steady_state: SteadyState,
    partitions: PerPartition<Replication>,
    rejoin_max_ns: Time,
}

impl FullyReplicated {
    fn record(&mut self, broker: i32, event: &BrokerEvent, view: &CheckView<'_>) {
        match event {
            BrokerEvent::LogOpened { place, .. } => {
                let partition = get_or_default(&mut self.partitions, place);
                partition.replicas.insert(broker);
                // A partition that was created while this broker was down.
                if partition.leader.as_ref().is_some_and(|leader| !leader.isr.contains(&broker)) {
                    partition.short_since_ns.get_or_insert(view.now());
                }
            }
            BrokerEvent::LeaderBegins { place, epoch, isr, .. }
            | BrokerEvent::IsrChanged { place, epoch, isr, .. } => {
                let partition = get_or_default(&mut self.partitions, place);
                if partition.newest_epoch <= Some(*epoch) {
                    partition.newest_epoch = Some(*epoch);
                    partition.leader = Some(Leader { broker, epoch: *epoch, isr: isr.clone() });
                    if partition.replicas.iter().any(|replica| !isr.contains(replica)) {
                        partition.short_since_ns.get_or_insert(view.now());
                    } else if let Some(since_ns) = partition.short_since_ns.take() {
                        self.rejoin_max_ns =
                            self.rejoin_max_ns.max(longest_fault_free_ns(since_ns, view));
                    }
                }
            }
            BrokerEvent::LeaderEnds { place, epoch } => {
                let partition = get_or_default(&mut self.partitions, place);
                partition.leader.take_if(|leader| leader.epoch == *epoch);
            }
            BrokerEvent::Deleted { place, epoch } => {
                let partition = get_or_default(&mut self.partitions, place);
                if *epoch > partition.first_epoch {
                    partition.first_epoch = *epoch;
                    partition.replicas.clear();
                    partition.short_since_ns = None;
                }
                partition.replicas.remove(&broker);
                partition.leader.take_if(|leader| leader.epoch < *epoch);
                partition.newest_epoch.take_if(|newest| *newest < *epoch);
            }
            _ => {}
        }
    }

    /// Whether `event` changes a leader or an ISR. The first leader of a partition is no change.
    fn is_change(&self, event: &BrokerEvent) -> bool {
        match event {
            BrokerEvent::Fenced { .. } | BrokerEvent::IsrAsked { .. } => true,
            BrokerEvent::LeaderBegins { place, .. } => {
                self.partitions.get(place).is_some_and(|known| known.newest_epoch.is_some())
            }
            _ => false,
        }
    }

    fn existing_partitions(&self) -> impl Iterator<Item = (&PartitionId, &Replication)> {
        self.partitions.iter().filter(|(_, partition)| !partition.replicas.is_empty())
    }
}

impl Check for FullyReplicated {
    hears!(KernelEvent, BrokerEvent);
    ignores_broker!(batches);
    violation_code!(steady_state or "not_replicated");

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
        self.steady_state.configure(settings)
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let broker = broker_id_of_host(observed.host);
        if termination_cause(observed).is_some() {
            for partition in self.partitions.values_mut() {
                partition.leader.take_if(|leader| leader.broker == broker);
            }
        }
        let Some(event) = observed.get() else { return Ok(()) };
        if self.is_change(event) && self.steady_state.started_at(view).is_some() {
            let change = host::Event::text(event);
            let text = format!("replication is not stable: n{broker} {change}");
            self.steady_state.report(view, Some(observed.host), "unstable", text);
        }
        self.record(broker, event, view);
        Ok(())
    }

    awaits!(|check, view| {
        let shortfall = check.existing_partitions().find_map(|(id, it)| it.shortfall(id));
        let shortfall = shortfall.filter(|_| !is_any_node_damaged_and_down(view));
        shortfall.or_else(|| check.steady_state.finding())
    });

    /// Clients can read back without full replication, so its absence excuses no failed read.
    fn is_back(&self, _: &CheckView<'_>) -> Option<bool> {
        Some(true)
    }

    fn compared(&self, view: &CheckView<'_>) -> Option<u64> {
        let is_checked = !is_any_node_damaged_and_down(view);
        Some(if is_checked { self.existing_partitions().count() as u64 } else { 0 })
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        vec![metric::time("isr_rejoin_max", self.rejoin_max_ns)]
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        let count = self.compared(view).unwrap_or_default();
        CheckEvidence::default().with_count(count, "partitions fully replicated")
    }
}
