//! What a partition's log reports as durable would survive a power loss at that moment: its last
//! segment after an fsync, a roll, a truncation or a boot, and its `start` file after a deletion. A
//! file's name must be durable too. A write skips its fsync only within `log_flush_messages` and
//! `log_flush_interval`. A truncation changes only the last segment, after deleting its index, so
//! that a power loss leaves neither a gap nor a stale index. A durability marker claims only bytes
//! that are durable. After a failed fsync they are not, whatever a retry returns.
//!
//! The other checks of replication trust the durable offsets that brokers report. This one takes
//! durability from the simulator, so no power loss has to follow. Damage to durable data does not
//! affect it.

use std::collections::BTreeMap;

use broker::PartitionId;
use broker::audit::ReplicaAudit;
use broker::event::BrokerEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::rule::BrokenRule;
use host::unit::show_millis;
use seed::check::{Check, CheckView, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "records and deletions that a broker reports as durable would survive a power loss",
    make_without_argument::<LogDurableAsReported>,
);

/// The writes to a log since its last fsync.
struct UnsyncedWrites {
    records: u64,
    /// The time of the first, on the host's clock.
    since_ns: u64,
}

#[derive(Default)]
struct LogDurableAsReported {
    unsynced: BTreeMap<(usize, PartitionId), UnsyncedWrites>,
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
        let host = observed.host;
        match (observed.get(), observed.get()) {
            (Some(ReplicaAudit::SegmentSynced { place, base }), _) => {
                self.forget_unsynced(host, place);
                self.compared_count += 1;
                check_durable(view, host, self.segment_path(place, *base))
            }
            (Some(ReplicaAudit::MarkerWritten { place, base, durable_bytes }), _) => {
                let path = self.segment_path(place, *base);
                let durable_len = view.durable_len(host, path);
                require!(
                    *durable_bytes <= durable_len,
                    "marker_not_durable",
                    "marks {durable_bytes} bytes of {path} as durable, but only {durable_len} would \
                     survive a power loss"
                );
                Ok(())
            }
            (
                Some(&ReplicaAudit::FsyncDeferred {
                    ref place,
                    records,
                    max_records,
                    max_delay_ns,
                }),
                _,
            ) => {
                self.compared_count += 1;
                let now_ns = view.mono_ns(host);
                let unsynced = self.unsynced.entry((host, place.clone()));
                let unsynced = unsynced.or_insert(UnsyncedWrites { records: 0, since_ns: now_ns });
                unsynced.records += records;
                require!(
                    max_records == 0 || unsynced.records < max_records,
                    "too_many_unsynced",
                    "has not fsynced {} records of {place}; log_flush_messages is {max_records}",
                    unsynced.records
                );
                let delay_ns = now_ns - unsynced.since_ns;
                require!(
                    max_delay_ns == 0 || delay_ns <= max_delay_ns,
                    "unsynced_too_long",
                    "still defers an fsync of {place} after {} ms; log_flush_interval is {} ms",
                    show_millis(delay_ns),
                    show_millis(max_delay_ns)
                );
                Ok(())
            }
            (Some(ReplicaAudit::SegmentTruncating { place, base, unlinks }), _) => {
                self.check_truncation(view, host, place, *base, *unlinks)
            }
            // A reset has discarded the writes.
            (Some(ReplicaAudit::LogState { place, log }), _)
                if log.end == log.first_segment_base =>
            {
                self.forget_unsynced(host, place);
                Ok(())
            }
            (_, Some(BrokerEvent::LogStarts { place, .. })) => {
                check_durable(view, host, &format!("log/{place}/start"))
            }
            (_, Some(BrokerEvent::LogOpened { place, .. })) => {
                self.forget_unsynced(host, place);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn segment_path(&mut self, place: &PartitionId, base: i64) -> &str {
        let path = self.segment_paths.entry((base, place.clone()));
        path.or_insert_with(|| format!("log/{place}/{base:020}.log"))
    }

    fn forget_unsynced(&mut self, host: usize, place: &PartitionId) {
        if !self.unsynced.is_empty() {
            self.unsynced.remove(&(host, place.clone()));
        }
    }

    fn check_truncation(
        &self,
        view: &CheckView<'_>,
        host: usize,
        place: &PartitionId,
        base: i64,
        unlinks: bool,
    ) -> Result<(), BrokenRule> {
        let index = format!("log/{place}/{base:020}.index");
        let later = self.segment_paths.iter().filter(|((at, of), _)| of == place && *at > base);
        for path in later.map(|(_, path)| path).chain([&index]) {
            // Deletions reach the disk in order, but a new size can overtake them.
            let remains = if unlinks {
                view.file_count_with_prefix(host, path) > 0
            } else {
                view.may_survive(host, path)
            };
            require!(
                !remains,
                "truncated_out_of_order",
                "truncates segment {base} of {place} while {path} could survive a power loss"
            );
        }
        Ok(())
    }
}

fn check_durable(view: &CheckView<'_>, host: usize, path: &str) -> Result<(), BrokenRule> {
    require!(
        view.is_durable(host, path),
        "not_durable",
        "counts on {path}, but only {} bytes of it would survive a power loss",
        view.durable_len(host, path)
    );
    Ok(())
}

impl Check for LogDurableAsReported {
    hears!(BrokerEvent, ReplicaAudit);
    ignores_broker!(batches);
    compares!(|check| check.compared_count);
    checks_rules!(|check, observed, view| check.check_event(observed, view));
}
