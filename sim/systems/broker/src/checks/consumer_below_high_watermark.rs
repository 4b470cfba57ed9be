//! Consumers read only records that are durable on every in-sync replica:
//! - A leader's high watermark is at most the durable log end of each replica in its ISR, including
//!   itself, as reported by that replica.
//! - A fetch response to a consumer ends before the high watermark that it carries.
//! - The broker has reached that high watermark since its last restart.
//!
//! Replicas whose disk a fault has corrupted are ignored. After an unclean leader election only
//! later epochs are checked, because records exposed in earlier ones may be gone. Not checked:
//! responses to followers, which get the whole log, and replicas that the controller has added to
//! the ISR before the leader knows it (see `isr_rules`). Source: the high watermark in Kafka's
//! replication design. A high watermark beyond the shortest in-sync log can lose records that
//! consumers have read.

use std::collections::BTreeMap;

use broker::event::BrokerEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::in_sync::IsrTracker;
use crate::checks::partition::{
    PerPartition, detect_history_reset, get_or_default, has_corrupted_disk,
};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "consumers read only records that are durable on every in-sync replica",
    make_without_argument::<ConsumerBelowHighWatermark>,
);

#[derive(Default)]
struct ConsumerBelowHighWatermark {
    isr_tracker: IsrTracker,
    /// The highest high watermark that each broker has reached since its last restart.
    max_watermarks: PerPartition<BTreeMap<usize, i64>>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl ConsumerBelowHighWatermark {
    fn check_event(
        &mut self,
        host: usize,
        event: &BrokerEvent,
        is_corrupted: impl Fn(usize) -> bool,
    ) -> Result<(), Finding> {
        self.isr_tracker.observe(host, event);
        match event {
            BrokerEvent::LogOpened { place, .. } => {
                get_or_default(&mut self.max_watermarks, place).remove(&host);
                Ok(())
            }
            BrokerEvent::Watermark { place, epoch, end, leads } => {
                let reached =
                    get_or_default(&mut self.max_watermarks, place).entry(host).or_default();
                *reached = (*reached).max(*end);
                self.compared_count += u64::from(*leads);
                let lagging = if *leads {
                    self.isr_tracker.isr_member_not_durable_to(
                        (place, host, *epoch),
                        *end,
                        is_corrupted,
                    )
                } else {
                    None
                };
                lagging.map_or(Ok(()), |(broker, durable)| {
                    self.broken_rule = "watermark_not_durable";
                    Err(format!(
                        "{} set the high watermark of {place} to {end}, but in-sync replica \
                         n{broker} is durable only before offset {durable}",
                        node_name(host)
                    ))
                })
            }
            BrokerEvent::Served { place, last, watermark, to: -1, .. } => {
                let reached = get_or_default(&mut self.max_watermarks, place)
                    .get(&host)
                    .copied()
                    .unwrap_or(0);
                self.compared_count += 1;
                if last >= watermark {
                    self.broken_rule = "served_above_watermark";
                    Err(format!(
                        "{} served {place} to a consumer through offset {last}, but its high \
                         watermark is {watermark}",
                        node_name(host)
                    ))
                } else if *watermark > reached {
                    self.broken_rule = "reported_unreached_watermark";
                    Err(format!(
                        "{} reported high watermark {watermark} for {place} to a consumer, but \
                         has only reached {reached}",
                        node_name(host)
                    ))
                } else {
                    Ok(())
                }
            }
            _ => Ok(()),
        }
        .map_err(|text| Finding::on_host(host, text))
    }
}

impl Check for ConsumerBelowHighWatermark {
    hears!(BrokerEvent);
    compares!(|check| check.compared_count);
    violation_code!(|check| check.broken_rule);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let Some(event) = observed.get() else { return Ok(()) };
        if let Some((partition_id, epoch)) = detect_history_reset(observed, view) {
            self.isr_tracker.forget_epochs_before(partition_id, epoch);
        }
        self.check_event(observed.host, event, |host| has_corrupted_disk(view, host))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::{
        fetch_served_event, isr_changed_event, leader_begins_event, log_opened_event,
        log_synced_event, watermark_event,
    };

    fn run_check_on_events(events: &[(usize, BrokerEvent)]) -> Result<(), String> {
        let mut check = ConsumerBelowHighWatermark::default();
        let mut remaining = events.iter();
        remaining
            .try_for_each(|(host, event)| check.check_event(*host, event, |_| false))
            .map_err(|finding| finding.text)
    }

    /// n1 is the leader, n2 is in the ISR and n3 is not. Their logs are durable before offsets 20,
    /// 10 and 5.
    fn setup_events() -> Vec<(usize, BrokerEvent)> {
        let lead = leader_begins_event(3, 0, &[1, 2]);
        vec![
            (0, lead),
            (0, log_synced_event(20)),
            (1, log_synced_event(10)),
            (2, log_synced_event(5)),
        ]
    }

    fn run_check_after_setup(events: &[(usize, BrokerEvent)]) -> Result<(), String> {
        run_check_on_events(&[setup_events(), events.to_vec()].concat())
    }

    #[test]
    fn records_durable_on_whole_isr_may_be_read() {
        run_check_after_setup(&[
            (0, watermark_event(3, 10)),
            (0, fetch_served_event(3, 9, 10)),
            (0, fetch_served_event(3, 7, 8)),
        ])
        .unwrap();
        run_check_after_setup(&[
            (0, isr_changed_event(3, &[(1, 20)], 10)),
            (0, watermark_event(3, 20)),
            (0, fetch_served_event(3, 19, 20)),
        ])
        .expect("the leader is the only ISR member");
    }

    #[test]
    fn watermark_beyond_in_sync_log_is_a_violation() {
        let text = run_check_after_setup(&[(0, watermark_event(3, 11))]).unwrap_err();
        assert_eq!(
            text,
            "n1 set the high watermark of t-0 to 11, but in-sync replica n2 is durable only \
             before offset 10"
        );
        assert!(
            run_check_after_setup(&[
                (0, isr_changed_event(3, &[(1, 20), (3, 5)], 4)),
                (0, watermark_event(3, 6))
            ])
            .is_err()
        );
    }

    #[test]
    fn serving_consumer_beyond_watermark_is_a_violation() {
        let beyond = run_check_after_setup(&[
            (0, watermark_event(3, 10)),
            (0, fetch_served_event(3, 10, 10)),
        ])
        .unwrap_err();
        assert!(beyond.ends_with("through offset 10, but its high watermark is 10"), "{beyond}");
        let reported = run_check_after_setup(&[
            (0, watermark_event(3, 10)),
            (0, fetch_served_event(3, 10, 11)),
        ])
        .unwrap_err();
        assert_eq!(
            reported,
            "n1 reported high watermark 11 for t-0 to a consumer, but has only reached 10"
        );
        let restarted = run_check_after_setup(&[
            (0, watermark_event(3, 10)),
            (0, log_opened_event(20)),
            (0, fetch_served_event(4, 3, 10)),
        ]);
        assert!(restarted.is_err(), "a restart resets the high watermark");
    }

    #[test]
    fn replica_with_corrupted_disk_is_ignored() {
        let mut check = ConsumerBelowHighWatermark::default();
        for (host, event) in setup_events() {
            check.check_event(host, &event, |_| false).unwrap();
        }
        check.check_event(0, &watermark_event(3, 11), |host| host == 1).unwrap();
    }
}
