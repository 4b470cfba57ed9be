//! What a partition's log reports as durable would survive a power loss at that moment: its last
//! segment after an fsync, a roll, a truncation or a boot, and its `start` file after a deletion. A
//! file's name must be durable too.
//!
//! The other checks of replication trust the durable offsets that brokers report. This one takes
//! durability from the simulator, so no power loss has to follow. Not checked: a host whose durable
//! data a fault has damaged.

use std::collections::BTreeMap;

use broker::PartitionId;
use broker::event::BrokerEvent;
use broker::internal::ReplicaAudit;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::broker::partition::has_corrupted_disk;
use crate::common::entry::{define_invariant, make_without_argument};
use crate::common::rule::BrokenRule;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "records and deletions that a broker reports as durable would survive a power loss",
    make_without_argument::<LogDurableAsReported>,
);

#[derive(Default)]
struct LogDurableAsReported {
    /// By base offset and partition. A run has thousands of fsyncs, but only tens of segments.
    segment_paths: BTreeMap<(i64, PartitionId), String>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl LogDurableAsReported {
    fn check_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), BrokenRule> {
        let path = match (observed.get(), observed.get()) {
            (Some(ReplicaAudit::SegmentSynced { place, base }), _) => &*self
                .segment_paths
                .entry((*base, place.clone()))
                .or_insert_with(|| format!("log/{place}/{base:020}.log")),
            (_, Some(BrokerEvent::LogStarts { place, .. })) => &format!("log/{place}/start"),
            _ => return Ok(()),
        };
        if has_corrupted_disk(view, observed.host) {
            return Ok(());
        }
        self.compared_count += 1;
        require!(
            view.is_durable(observed.host, path),
            "not_durable",
            "counts on {path}, but only {} bytes of it would survive a power loss",
            view.durable_len(observed.host, path)
        );
        Ok(())
    }
}

impl Check for LogDurableAsReported {
    hears!(BrokerEvent, ReplicaAudit; no broker batches);
    compares!(|check| check.compared_count);
    violation_code!(|check| check.broken_rule);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let result = self.check_event(observed, view);
        result.map_err(|rule| rule.blame(view, observed.host, &mut self.broken_rule))
    }
}
