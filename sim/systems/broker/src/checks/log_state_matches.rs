//! A log's producer state and leader epochs equal what its whole history of batches gives, including
//! the batches that have been deleted. They are compared whenever the broker rebuilds them (at a
//! boot, a truncation or a reset), and whenever it changes its role. Wrong state otherwise shows only
//! if that replica is elected and the right batch is retried.
//!
//! A leader appends only the batch that this state expects next from its producer, and none of a
//! superseded producer epoch.
//!
//! Not checked: a host whose durable data a fault has damaged, a log that was recovered from a disk
//! that has lost data, and a log after a change of `max_producers`. Source: KIP-98 and KIP-101.

use std::collections::BTreeMap;

use broker::PartitionId;
use broker::audit::{LogView, ProducedBatch, ReplicaAudit};
use broker::event::BrokerEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::rule::BrokenRule;
use seed::check::{Check, CheckView, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a log's producer state and leader epochs are those that all its batches give, and a leader \
     appends no batch out of sequence or from a superseded producer",
    make_without_argument::<LogStateMatches>,
);

/// How many batches of a producer a log remembers.
const DUPLICATE_WINDOW: usize = 5;

#[derive(Default)]
struct LogModel {
    /// The boot in which the log was last empty.
    boot: u32,
    /// All batches of idempotent producers since the log was created or reset.
    history: Vec<(i64, ProducedBatch)>,
    epochs: Vec<(i32, i64)>,
    producers: BTreeMap<i64, Vec<ProducedBatch>>,
    max_producers: usize,
    was_reset: bool,
}

impl LogModel {
    fn append(&mut self, producer: i64, batch: ProducedBatch) {
        self.history.push((producer, batch));
        let window = self.producers.entry(producer).or_default();
        window.retain(|earlier| earlier.producer_epoch == batch.producer_epoch);
        window.push(batch);
        window.drain(..window.len().saturating_sub(DUPLICATE_WINDOW));
        if self.producers.len() > self.max_producers {
            let last_write =
                |window: &[ProducedBatch]| window.last().map(|batch| batch.last_offset);
            let oldest = self.producers.values().filter_map(|window| last_write(window)).min();
            self.producers.retain(|_, window| last_write(window) != oldest);
        }
    }

    fn truncate(&mut self, end: i64) {
        self.epochs.retain(|(_, start)| *start < end);
        if self.history.last().is_some_and(|(_, batch)| batch.last_offset >= end) {
            self.producers.clear();
            let kept = std::mem::take(&mut self.history)
                .into_iter()
                .take_while(|(_, batch)| batch.last_offset < end);
            kept.for_each(|(producer, batch)| self.append(producer, batch));
        }
    }

    fn check_sequence(
        &self,
        place: &PartitionId,
        producer: i64,
        batch: ProducedBatch,
    ) -> Result<(), BrokenRule> {
        let ProducedBatch { producer_epoch, sequence, first_offset, .. } = batch;
        let last = self.producers.get(&producer).and_then(|window| window.last());
        require!(
            last.is_none_or(|last| last.producer_epoch <= producer_epoch),
            "superseded_producer",
            "appended offset {first_offset} of {place} from the superseded epoch {producer_epoch} of \
             producer {producer}"
        );
        let last = last.filter(|last| last.producer_epoch == producer_epoch);
        let next = last.map_or(0, |it| {
            (i64::from(it.sequence) + it.last_offset - it.first_offset + 1) % (1 << 31)
        });
        require!(
            i64::from(sequence) == next,
            "out_of_sequence",
            "appended sequence {sequence} of producer {producer} at offset {first_offset} of {place}, \
             where {next} was due"
        );
        Ok(())
    }

    fn compare(&self, place: &PartitionId, log: &LogView) -> Result<(), BrokenRule> {
        let mut ids = self.producers.keys().chain(log.producers.keys());
        if let Some(id) = ids.find(|id| self.producers.get(id) != log.producers.get(id)) {
            return Err(broken_rule!(
                "wrong_producers",
                "remembers {} of producer {id} in {place}, but its log, which ends at {}, gives {}",
                describe_window(log.producers.get(id)),
                log.end,
                describe_window(self.producers.get(id))
            ));
        }
        require!(
            log.may_lack_producers == self.was_reset,
            "wrong_producers",
            "is wrong about whether it has seen all producers of {place}"
        );
        // Of the deleted records, a log needs only the last one's epoch.
        let needed = |epochs: &[(i32, i64)]| {
            let deleted = epochs.partition_point(|(_, start)| *start < log.first_segment_base);
            epochs[deleted.saturating_sub(1)..].to_vec()
        };
        require!(
            needed(&log.epochs) == needed(&self.epochs),
            "wrong_epochs",
            "has the leader epochs and start offsets {:?} for {place}, but its log gives {:?}",
            needed(&log.epochs),
            needed(&self.epochs)
        );
        Ok(())
    }
}

fn describe_window(window: Option<&Vec<ProducedBatch>>) -> String {
    let Some(window @ [first, ..]) = window.map(Vec::as_slice) else { return "no batch".into() };
    let batches: Vec<_> = window
        .iter()
        .map(|it| format!("#{} at {}..={}", it.sequence, it.first_offset, it.last_offset))
        .collect();
    format!("{} (epoch {})", batches.join(", "), first.producer_epoch)
}

#[derive(Default)]
struct LogStateMatches {
    /// The logs whose history is known, by host and partition.
    logs: BTreeMap<(usize, PartitionId), LogModel>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl LogStateMatches {
    fn check_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), BrokenRule> {
        let host = observed.host;
        if let Some(&BrokerEvent::Appended {
            ref place,
            epoch,
            first,
            last,
            producer,
            producer_epoch,
            sequence,
            leads,
            ..
        }) = observed.get()
            && let Some(model) = self.logs.get_mut(&(host, place.clone()))
        {
            if model.epochs.last().is_none_or(|(latest, _)| *latest < epoch) {
                model.epochs.push((epoch, first));
            }
            if producer >= 0 {
                let batch = ProducedBatch {
                    producer_epoch,
                    sequence,
                    first_offset: first,
                    last_offset: last,
                };
                if leads {
                    self.compared_count += 1;
                    model.check_sequence(place, producer, batch)?;
                }
                model.append(producer, batch);
            }
        }
        let Some(ReplicaAudit::LogState { place, log }) = observed.get() else { return Ok(()) };
        let key = (host, place.clone());
        // A broker can die in a reset before it reports it, so the state has to show it.
        let was_reset =
            log.end == log.first_segment_base && log.may_lack_producers && log.epochs.is_empty();
        if log.end == 0 || was_reset {
            self.logs.insert(
                key.clone(),
                LogModel {
                    boot: observed.boot,
                    max_producers: log.max_producers,
                    was_reset,
                    ..LogModel::default()
                },
            );
        } else if let Some(model) = self.logs.get(&key)
            && (view.has_disk_damage(host)
                || (view.has_silent_data_loss(host) && model.boot != observed.boot)
                || model.max_producers != log.max_producers)
        {
            self.logs.remove(&key);
        }
        let Some(model) = self.logs.get_mut(&key) else { return Ok(()) };
        self.compared_count += u64::from(log.end > 0);
        model.truncate(log.end);
        model.compare(place, log)
    }
}

impl Check for LogStateMatches {
    hears!(BrokerEvent, ReplicaAudit);
    ignores_broker!(Synced, Watermark, Acked, Served);
    compares!(|check| check.compared_count);
    checks_rules!(|check, observed, view| check.check_event(observed, view));
}
