//! The rules for the set of in-sync replicas (ISR):
//! - A leader is in its own ISR, and was in an ISR that its predecessor had or proposed. A replica
//!   whose departure left the ISR below its minimum may also lead, if it has every record below the
//!   high watermark (KIP-966).
//!   `isr_rules(unclean)` also allows unclean elections.
//! - An acks=all request is acknowledged only while the ISR has at least min.insync.replicas
//!   members, and only after each member has reported the records as durable.
//! - A replica joins the ISR only once it has all records below every exposed high watermark,
//!   according to both the leader and the replica itself.
//!
//! A leader that drops a replica before the controller agrees is therefore caught when it
//! acknowledges records that the replica lacks, or when the controller elects that replica.
//!
//! Under these rules, every electable replica has all records that were acknowledged or read. The
//! logs of replicas whose disk a fault has corrupted are ignored. After an unclean election only
//! later epochs are checked. Not checked: how long a replica may lag, and whether the controller
//! responds at all. Source: Kafka's replication design, KIP-497 (the controller decides ISR
//! changes), KIP-841 (which replicas may be elected).

use std::collections::{BTreeMap, BTreeSet};

use broker::audit::{BrokerSet, MetadataAudit};
use broker::event::BrokerEvent;
use generic_checks::common::entry::define_invariant;
use generic_checks::common::node::node_name;
use generic_checks::common::rule::BrokenRule;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;
use util::{Invalid, invalid};

use crate::checks::in_sync::IsrTracker;
use crate::checks::partition::{
    FirstCheckedEpoch, PerPartition, broker_id_of_host, detect_history_reset, format_broker_names,
    get_or_default, has_corrupted_disk, host_of_broker, set_of_broker,
};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "acks=all waits for the whole ISR, which has at least min.insync.replicas members, and no \
     replica joins the ISR or becomes leader while it lacks records visible to consumers; \
     `unclean` in parentheses allows unclean leader elections",
    make_check,
);

fn make_check(argument: Option<&str>) -> Result<Box<dyn Check>, Invalid> {
    match argument {
        None => Ok(Box::new(IsrRules::default())),
        Some("unclean") => {
            Ok(Box::new(IsrRules { allows_unclean_election: true, ..IsrRules::default() }))
        }
        Some(text) => Err(invalid!("expected `isr_rules` or `isr_rules(unclean)`, not `({text})`")),
    }
}

/// The replicas that may be in a partition's ISR.
#[derive(Default)]
struct PossibleIsr {
    first_checked_epoch: FirstCheckedEpoch,
    /// The latest epoch that a leader has started.
    latest_epoch: i32,
    /// The ISR according to the latest leader. Empty until the first leader starts.
    isr: Vec<i32>,
    /// The brokers in ISRs that the leader has proposed since `isr` last changed.
    proposed_brokers: BTreeSet<i32>,
    /// The brokers that were in the ISR since it last had `min_isr` members.
    former_members: BTreeSet<i32>,
    /// The eligible replicas of each leader epoch, from the metadata. No leader may have seen one in
    /// its ISR, because a broker can apply several changes at once.
    eligible_by_epoch: BTreeMap<i32, BrokerSet>,
    /// min.insync.replicas, once an acknowledgement has reported it.
    min_isr: Option<usize>,
    /// The highest high watermark that any leader has exposed.
    max_watermark: i64,
}

impl PossibleIsr {
    fn on_leader_begins(
        &mut self,
        host: usize,
        epoch: i32,
        isr: &[i32],
        unclean: bool,
        durable_end: i64,
    ) -> Result<(), BrokenRule> {
        let leader = broker_id_of_host(host);
        require!(
            isr.contains(&leader),
            "leader_outside_isr",
            "became leader but is not in its own ISR; the ISR is {}",
            format_broker_names(isr)
        );
        if epoch < self.latest_epoch {
            return Ok(());
        }
        let had_leader = !self.isr.is_empty();
        let was_in_isr = self.isr.contains(&leader) || self.proposed_brokers.contains(&leader);
        // An eligible leader replica (KIP-966) has left the ISR, but has every visible record.
        let was_member = self.former_members.contains(&leader)
            || self
                .eligible_by_epoch
                .range(self.latest_epoch..epoch)
                .any(|(_, set)| set & set_of_broker(leader) != 0);
        let is_eligible = was_member && durable_end >= self.max_watermark;
        let before = self.replace_isr(isr);
        self.latest_epoch = epoch;
        if !had_leader || was_in_isr || is_eligible || unclean {
            return Ok(());
        }
        Err(broken_rule!(
            "leader_outside_previous_isr",
            "became leader but was not in the previous ISR; that ISR was {}",
            format_broker_names(&before)
        ))
    }

    /// Sets the ISR, and returns the previous one.
    fn replace_isr(&mut self, isr: &[i32]) -> Vec<i32> {
        if self.min_isr.is_none_or(|min_isr| isr.len() < min_isr) {
            self.former_members.extend(&self.isr);
        } else {
            self.former_members.clear();
        }
        self.proposed_brokers.clear();
        std::mem::replace(&mut self.isr, isr.to_vec())
    }

    /// Forgets an ISR from before `epoch`, because it belonged to a deleted topic.
    fn on_topic_deleted(&mut self, epoch: i32) {
        if self.latest_epoch < epoch {
            self.isr.clear();
            self.former_members.clear();
            self.proposed_brokers.clear();
        }
    }

    fn on_isr_changed(&mut self, epoch: i32, isr: &[i32]) {
        if epoch == self.latest_epoch {
            self.replace_isr(isr);
        }
    }
}

#[derive(Default)]
struct IsrRules {
    /// Whether unclean leader elections are allowed.
    allows_unclean_election: bool,
    isr_tracker: IsrTracker,
    partitions: PerPartition<PossibleIsr>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl IsrRules {
    fn forget_epochs_before(&mut self, partition_id: &broker::PartitionId, epoch: i32) {
        self.isr_tracker.forget_epochs_before(partition_id, epoch);
        let partition = get_or_default(&mut self.partitions, partition_id);
        partition.first_checked_epoch.raise(epoch);
        partition.max_watermark = 0;
    }

    fn on_eligible(&mut self, partition_id: &broker::PartitionId, epoch: i32, brokers: BrokerSet) {
        let partition = get_or_default(&mut self.partitions, partition_id);
        *partition.eligible_by_epoch.entry(epoch).or_default() |= brokers;
    }

    /// Returns a violation text if the ISR change adds a replica that lacks records below the high
    /// watermark.
    fn check_isr_additions(
        &self,
        (host, event): (usize, &BrokerEvent),
        is_corrupted: impl Fn(usize) -> bool,
    ) -> Option<BrokenRule> {
        let BrokerEvent::IsrChanged { place, epoch, isr, ends, watermark } = event else {
            return None;
        };
        let partition = self.partitions.get(place)?;
        if !partition.first_checked_epoch.is_checked(*epoch) {
            return None;
        }
        let old_isr = self.isr_tracker.leader_isr(place, host, *epoch).unwrap_or(&[]);
        let joining =
            isr.iter().filter(|b| !old_isr.contains(b) && !is_corrupted(host_of_broker(**b)));
        for broker in joining.filter(|b| **b != broker_id_of_host(host)) {
            let known_end = ends.iter().find(|(b, _)| b == broker).map_or(0, |(_, end)| *end);
            if known_end < *watermark {
                return Some(broken_rule!(
                    "joined_behind",
                    "added n{broker} to the ISR with a known log end of only {known_end}; the high \
                     watermark is {watermark}"
                ));
            }
            let durable = self.isr_tracker.durable_end(place, *broker);
            if durable < partition.max_watermark {
                return Some(broken_rule!(
                    "joined_not_durable",
                    "added n{broker} to the ISR although it is durable only before offset \
                     {durable}; the high watermark had reached {}",
                    partition.max_watermark
                ));
            }
        }
        None
    }

    fn check_ack(
        &self,
        host: usize,
        event: &BrokerEvent,
        is_corrupted: impl Fn(usize) -> bool,
    ) -> Option<BrokenRule> {
        let BrokerEvent::Acked { place, epoch, last, acks: -1, isr, min_isr, .. } = event else {
            return None;
        };
        if isr < min_isr {
            return Some(broken_rule!(
                "acked_below_min_isr",
                "acknowledged offset {last} with an ISR of size {isr}; min.insync.replicas is \
                 {min_isr}"
            ));
        }
        let (broker, durable) = self.isr_tracker.isr_member_not_durable_to(
            (place, host, *epoch),
            last + 1,
            is_corrupted,
        )?;
        Some(broken_rule!(
            "acked_not_durable",
            "acknowledged offset {last}, but in-sync replica n{broker} is durable only before \
             offset {durable}"
        ))
    }

    fn check_event(
        &mut self,
        host: usize,
        event: &BrokerEvent,
        is_corrupted: impl Fn(usize) -> bool,
    ) -> Result<(), Finding> {
        let (place, violation) = match event {
            BrokerEvent::LeaderBegins { place, epoch, isr, unclean, .. } => {
                let excused = *unclean && self.allows_unclean_election;
                let durable_end = self.isr_tracker.durable_end(place, broker_id_of_host(host));
                let partition = get_or_default(&mut self.partitions, place);
                let error =
                    partition.on_leader_begins(host, *epoch, isr, excused, durable_end).err();
                let unclean_text =
                    broken_rule!("unclean_election", "was elected though it was not in sync");
                (place, error.or((*unclean && !excused).then_some(unclean_text)))
            }
            BrokerEvent::Deleted { place, epoch } => {
                get_or_default(&mut self.partitions, place).on_topic_deleted(*epoch);
                (place, None)
            }
            BrokerEvent::IsrAsked { place, epoch, isr } => {
                let partition = get_or_default(&mut self.partitions, place);
                if *epoch == partition.latest_epoch {
                    partition.proposed_brokers.extend(isr);
                }
                (place, None)
            }
            BrokerEvent::IsrChanged { place, epoch, isr, .. } => {
                let early = self.check_isr_additions((host, event), is_corrupted);
                get_or_default(&mut self.partitions, place).on_isr_changed(*epoch, isr);
                (place, early)
            }
            BrokerEvent::Watermark { place, epoch, end, leads: true } => {
                let partition = get_or_default(&mut self.partitions, place);
                if partition.first_checked_epoch.is_checked(*epoch) {
                    partition.max_watermark = partition.max_watermark.max(*end);
                }
                (place, None)
            }
            BrokerEvent::Acked { place, acks: -1, min_isr, .. } => {
                get_or_default(&mut self.partitions, place).min_isr = Some(*min_isr as usize);
                (place, self.check_ack(host, event, is_corrupted))
            }
            _ => {
                self.isr_tracker.observe(host, event);
                return Ok(());
            }
        };
        self.isr_tracker.observe(host, event);
        self.compared_count += u64::from(matches!(
            event,
            BrokerEvent::LeaderBegins { .. }
                | BrokerEvent::IsrChanged { .. }
                | BrokerEvent::Acked { .. }
        ));
        violation.map_or(Ok(()), |why| {
            let why = why.record(&mut self.broken_rule);
            Err(Finding::on_host(host, format!("{place}: {} {why}", node_name(host))))
        })
    }
}

impl Check for IsrRules {
    hears!(BrokerEvent, MetadataAudit);
    compares!(|check| check.compared_count);
    violation_code!(|check| check.broken_rule);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if let Some(MetadataAudit::Applied { image, .. }) = observed.get() {
            for (place, partition) in image.partitions.iter().filter(|(_, it)| it.eligible != 0) {
                self.on_eligible(place, partition.leader_epoch, partition.eligible);
            }
        }
        let Some(event) = observed.get() else { return Ok(()) };
        if let Some((partition_id, epoch)) = detect_history_reset(observed, view) {
            self.forget_epochs_before(partition_id, epoch);
        }
        self.check_event(observed.host, event, |host| has_corrupted_disk(view, host))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::{
        isr_changed_event, leader_begins_event, log_synced_event, produce_acked_event,
        test_partition, watermark_event,
    };

    fn isr_proposed_event(epoch: i32, isr: &[i32]) -> BrokerEvent {
        BrokerEvent::IsrAsked { place: test_partition(), epoch, isr: isr.to_vec() }
    }

    fn run_check_on_events(events: &[(usize, BrokerEvent)]) -> Result<(), String> {
        let mut check = IsrRules::default();
        let mut remaining = events.iter();
        remaining
            .try_for_each(|(host, event)| check.check_event(*host, event, |_| false))
            .map_err(|finding| finding.text)
    }

    /// n1 is the leader, n2 is in the ISR and n3 is not. Their logs are durable before offsets 20,
    /// 10 and 5.
    fn run_check_after_setup(events: &[(usize, BrokerEvent)]) -> Result<(), String> {
        let lead = leader_begins_event(3, 0, &[1, 2]);
        let cluster = vec![
            (0, lead),
            (0, log_synced_event(20)),
            (1, log_synced_event(10)),
            (2, log_synced_event(5)),
        ];
        run_check_on_events(&[cluster, events.to_vec()].concat())
    }

    #[test]
    fn acks_all_waits_for_whole_isr() {
        run_check_after_setup(&[
            (0, produce_acked_event(3, 9, -1)),
            (0, produce_acked_event(3, 19, 1)),
        ])
        .unwrap();
        let text = run_check_after_setup(&[(0, produce_acked_event(3, 10, -1))]).unwrap_err();
        assert_eq!(
            text,
            "t-0: n1 acknowledged offset 10, but in-sync replica n2 is durable only before \
             offset 10"
        );
        assert!(
            run_check_after_setup(&[(0, produce_acked_event(3, 20, -1))])
                .unwrap_err()
                .contains("in-sync replica n1")
        );
    }

    #[test]
    fn former_isr_member_may_lead_only_with_every_visible_record() {
        let elect_n2_at_watermark = |end| {
            run_check_after_setup(&[
                (0, isr_changed_event(3, &[(1, 20)], 10)),
                (0, watermark_event(3, end)),
                (1, leader_begins_event(4, 10, &[2])),
            ])
        };
        elect_n2_at_watermark(10).unwrap();
        assert!(elect_n2_at_watermark(11).unwrap_err().contains("not in the previous ISR"));
    }

    #[test]
    fn acks_all_requires_min_insync_replicas() {
        let acked = |isr| {
            let partition_id = test_partition();
            let epoch = 3;
            let first = 0;
            let last = 0;
            let acks = -1;
            let min_isr = 2;
            let repeated = false;
            BrokerEvent::Acked {
                place: partition_id,
                epoch,
                first,
                last,
                acks,
                isr,
                min_isr,
                repeated,
            }
        };
        run_check_after_setup(&[(0, acked(2))]).unwrap();
        let text = run_check_after_setup(&[(0, acked(1))]).unwrap_err();
        assert!(text.ends_with("with an ISR of size 1; min.insync.replicas is 2"), "{text}");
    }

    #[test]
    fn leader_shrinking_isr_without_controller_is_caught() {
        let shrunk = isr_changed_event(3, &[(1, 20)], 10);
        run_check_after_setup(&[(0, shrunk.clone()), (0, produce_acked_event(3, 19, -1))])
            .expect("the controller agreed");
        run_check_after_setup(&[(0, produce_acked_event(3, 19, -1))])
            .expect_err("the ISR never shrank");
        let exposed = (0, watermark_event(3, 20));
        let elected = (1, leader_begins_event(4, 10, &[1, 2]));
        let elected = run_check_after_setup(&[(0, shrunk), exposed, elected]).unwrap_err();
        assert_eq!(
            elected,
            "t-0: n2 became leader but was not in the previous ISR; that ISR was n1"
        );
    }

    #[test]
    fn eligible_replica_may_lead_although_no_leader_saw_it_in_the_isr() {
        let n1_may_lead = |eligible_epoch, eligible_broker, watermark| {
            let mut check = IsrRules::default();
            check.on_eligible(&test_partition(), eligible_epoch, set_of_broker(eligible_broker));
            let events = [
                (1, leader_begins_event(2, 0, &[2])),
                (1, watermark_event(2, watermark)),
                (0, leader_begins_event(4, 0, &[1])),
            ];
            events.iter().all(|(host, event)| check.check_event(*host, event, |_| false).is_ok())
        };
        assert!(n1_may_lead(2, 1, 0));
        assert!(!n1_may_lead(1, 1, 0) && !n1_may_lead(2, 3, 0) && !n1_may_lead(2, 1, 5));
    }

    #[test]
    fn isr_of_deleted_topic_is_forgotten() {
        let new = leader_begins_event(5, 0, &[3]);
        run_check_after_setup(&[(2, new.clone())]).unwrap_err();
        run_check_after_setup(&[
            (0, BrokerEvent::Deleted { place: test_partition(), epoch: 5 }),
            (2, new),
        ])
        .unwrap();
    }

    #[test]
    fn joining_replica_must_have_all_visible_records() {
        let joins = |end, watermark, exposed| {
            let isr = isr_changed_event(3, &[(1, 20), (2, 10), (3, end)], watermark);
            run_check_after_setup(&[(0, watermark_event(3, exposed)), (0, isr)])
        };
        joins(5, 5, 5).unwrap();
        assert!(
            joins(4, 5, 5).unwrap_err().contains("n3 to the ISR with a known log end of only 4")
        );
        let text = joins(8, 6, 6).unwrap_err();
        assert!(
            text.ends_with(
                "n3 to the ISR although it is durable only before offset 5; the high watermark had \
                 reached 6"
            ),
            "{text}"
        );
        assert!(
            joins(5, 5, 7).is_err(),
            "an earlier leader exposed a higher watermark than this one knows"
        );
    }

    #[test]
    fn leader_must_be_in_current_and_previous_isr() {
        run_check_after_setup(&[(1, leader_begins_event(4, 10, &[1, 2]))]).unwrap();
        run_check_after_setup(&[
            (0, isr_proposed_event(3, &[1, 2, 3])),
            (2, leader_begins_event(4, 5, &[3])),
        ])
        .expect("the controller may have accepted the proposal");
        let text = run_check_after_setup(&[(2, leader_begins_event(4, 5, &[3]))]).unwrap_err();
        assert_eq!(
            text,
            "t-0: n3 became leader but was not in the previous ISR; that ISR was n1 n2"
        );
        assert!(
            run_check_after_setup(&[(1, leader_begins_event(4, 5, &[1]))])
                .unwrap_err()
                .ends_with("the ISR is n1")
        );
        run_check_after_setup(&[(1, leader_begins_event(2, 5, &[2, 3]))])
            .expect("a later epoch has already started");
    }

    #[test]
    fn unclean_leader_is_a_violation_unless_allowed() {
        let run = |unclean| {
            let mut check = IsrRules { allows_unclean_election: unclean, ..IsrRules::default() };
            check.check_event(0, &leader_begins_event(3, 0, &[1, 2]), |_| false).unwrap();
            let partition_id = test_partition();
            let isr = vec![3];
            let elected = BrokerEvent::LeaderBegins {
                place: partition_id,
                epoch: 4,
                end: 5,
                isr,
                unclean: true,
            };
            check.check_event(2, &elected, |_| false)
        };
        run(true).unwrap();
        assert!(run(false).is_err());
        assert!(make_check(Some("unclean")).is_ok() && make_check(Some("clean")).is_err());
    }

    #[test]
    fn replica_with_corrupted_disk_is_ignored() {
        let mut check = IsrRules::default();
        let events = [
            (0, leader_begins_event(3, 0, &[1, 2])),
            (0, log_synced_event(20)),
            (0, produce_acked_event(3, 9, -1)),
        ];
        for (host, event) in events {
            check.check_event(host, &event, |host| host == 1).unwrap();
        }
    }
}
