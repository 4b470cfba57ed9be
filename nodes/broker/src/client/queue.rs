//! A producer's per-partition batch queues, with their producer ids and sequence numbers. This is a
//! pure state machine: given the time and the responses, it decides what to send and the outcome of
//! each batch.
//!
//! A batch is closed when it is full. It is ready to send when it is full, has lingered, or has
//! another batch behind it.
//!
//! With idempotence, a batch gets its sequence number when it is first sent and keeps it. A retry
//! goes before new batches, and only when no earlier batch of the partition is in flight. A batch
//! that is rejected as out of order is retried after any earlier unresolved batch. If there is
//! none, its predecessor is permanently lost. The partition's later batches then use a higher
//! producer epoch, which starts once all batches of the old epoch are resolved. The broker then
//! rejects late copies from the old epoch.
//!
//! Source: Kafka's RecordAccumulator and TransactionManager (KIP-98, KIP-360), and kafka-python's
//! equivalent without idempotence.
//!
//! Not supported: splitting oversized batches.

use std::collections::VecDeque;

use bytes::Bytes;
use host::Mono;
use tokio::sync::oneshot;

use super::{BatchOutcome, ProducerOptions, codes};
use crate::PartitionId;
use crate::batch::{BatchBuilder, HEADER_LEN};

/// The producer id, epoch and sequence number of an idempotent batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerSequence {
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    /// The sequence number of the first record.
    pub(crate) base_sequence: i32,
}

/// A batch that is queued or in flight.
#[derive(Default)]
pub(crate) struct PendingBatch {
    pub(crate) queue_index: usize,
    /// The batch's index in creation order, across all partitions.
    pub(crate) creation_index: u64,
    /// The index of the first record within its partition.
    pub(crate) first_record_index: u64,
    pub(crate) record_count: u64,
    /// `None` once the batch is sealed.
    builder: Option<BatchBuilder>,
    encoded: Bytes,
    pub(crate) producer_sequence: Option<ProducerSequence>,
    /// An upper bound on the uncompressed wire size.
    pub(crate) estimated_bytes: u64,
    /// The buffer space that the records hold, in bytes.
    pub(crate) reserved_bytes: usize,
    /// When the first record was submitted.
    pub(crate) created_at: Mono,
    /// When the linger time ends or, after an attempt, when the retry backoff ends.
    pub(crate) ready_at: Mono,
    is_full: bool,
    pub(crate) attempts: u64,
    /// Whether an earlier attempt may have appended the batch to the log.
    pub(crate) maybe_appended: bool,
    pub(crate) outcome_senders: Vec<oneshot::Sender<BatchOutcome>>,
}

/// The batches dequeued for one request.
#[derive(Default)]
pub(crate) struct ReadyBatches {
    pub(crate) batches: Vec<PendingBatch>,
    /// Batches that are skipped and never sent.
    pub(crate) skipped_by_plan: Vec<PendingBatch>,
}

impl PendingBatch {
    /// Whether more records may be added.
    fn accepts_records(&self) -> bool {
        self.attempts == 0 && !self.is_full
    }

    /// Returns the encoded batch, which is identical for every attempt.
    pub(crate) fn seal(&mut self) -> Bytes {
        if let Some(builder) = self.builder.take() {
            let identity =
                self.producer_sequence.map(|n| (n.producer_id, n.epoch, n.base_sequence));
            self.encoded = builder.finish(identity);
        }
        self.encoded.clone()
    }

    /// Whether the batch has already been encoded.
    pub(crate) fn is_encoded(&self) -> bool {
        self.builder.is_none()
    }
}

/// The length of the prefix of a record's value, in bytes.
pub(crate) const VALUE_PREFIX_LEN: usize = 16;

/// A record that is being submitted.
pub(crate) struct NewRecord<'a, 'b> {
    /// Milliseconds since 1970.
    pub(crate) timestamp_ms: i64,
    /// The buffer space reserved for the record, in bytes.
    pub(crate) reserved_bytes: usize,
    /// Builds the value, as a prefix and a body, from the record's index in its partition.
    pub(crate) build_value: &'a dyn Fn(u64) -> ([u8; VALUE_PREFIX_LEN], &'b [u8]),
}

/// The result of one attempt to send a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendAttemptResult {
    Stored {
        /// The base offset; -1 if the broker did not report one.
        offset: i64,
    },
    Rejected {
        code: i16,
    },
    /// The request was sent, but no response arrived.
    NoResponse,
    /// The delivery timeout expired while the batch was in flight.
    Expired,
}

/// A completed batch and its outcome, or `None` if the batch is queued for a retry.
pub(crate) type BatchCompletion = Option<(PendingBatch, BatchOutcome)>;

struct PartitionQueue {
    partition: PartitionId,
    leader: Option<i32>,
    /// The number of records submitted so far.
    submitted_records: u64,
    batches: VecDeque<PendingBatch>,
    /// The numbers of the in-flight batches, in ascending order.
    in_flight_indices: Vec<u64>,
    /// The producer id and epoch for the next batch.
    producer_id_and_epoch: Option<(i64, i16)>,
    next_sequence: i32,
    /// Whether a batch of the current epoch is, or may be, missing from the log.
    needs_epoch_bump: bool,
}

/// The task to wake after a record is submitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TaskToWake {
    NoTask,
    /// The link task for this broker.
    LeaderLink(i32),
    /// The task that looks up leaders.
    Metadata,
}

/// All batches of a producer.
#[derive(Default)]
pub(crate) struct ProducerQueues {
    options: ProducerOptions,
    partitions: Vec<PartitionQueue>,
    /// The number of batches created so far.
    created_batches: u64,
    /// The number of batches that have not completed.
    pub(crate) incomplete_batches: u64,
    /// Whether to send batches without lingering.
    pub(crate) flushing: bool,
    /// Whether to retry without backoff.
    pub(crate) skip_backoff: bool,
}

impl ProducerQueues {
    pub(crate) fn new(options: &ProducerOptions) -> ProducerQueues {
        ProducerQueues { options: options.clone(), ..ProducerQueues::default() }
    }

    /// Returns the index of a partition's queue, creating the queue if necessary.
    pub(crate) fn ensure_queue_index(&mut self, partition_id: &PartitionId) -> usize {
        if let Some(at) = self.partitions.iter().position(|l| l.partition == *partition_id) {
            return at;
        }
        self.partitions.push(PartitionQueue {
            partition: partition_id.clone(),
            leader: None,
            submitted_records: 0,
            batches: VecDeque::new(),
            in_flight_indices: Vec::new(),
            producer_id_and_epoch: None,
            next_sequence: 0,
            needs_epoch_bump: false,
        });
        self.partitions.len() - 1
    }

    pub(crate) fn partition_id(&self, lane: usize) -> &PartitionId {
        &self.partitions[lane].partition
    }

    /// Returns the partition's last known leader.
    pub(crate) fn leader(&self, lane: usize) -> Option<i32> {
        self.partitions[lane].leader
    }

    /// Updates each partition's leader. Returns the new leaders that have batches queued.
    pub(crate) fn update_leaders(
        &mut self,
        leader: impl Fn(&PartitionId) -> Option<i32>,
    ) -> Vec<i32> {
        let mut new_leaders = Vec::new();
        for queue in &mut self.partitions {
            let current = leader(&queue.partition);
            let moved = current != queue.leader;
            queue.leader = current;
            if let Some(node) =
                current.filter(|n| moved && !queue.batches.is_empty() && !new_leaders.contains(n))
            {
                new_leaders.push(node);
            }
        }
        new_leaders
    }

    /// Whether a partition has queued batches but no known leader.
    pub(crate) fn has_leaderless_batches(&self) -> bool {
        self.partitions.iter().any(|l| l.leader.is_none() && !l.batches.is_empty())
    }

    /// Appends a record to the partition's open batch, or to a new one.
    pub(crate) fn push_record(
        &mut self,
        lane: usize,
        now: Mono,
        record: NewRecord<'_, '_>,
    ) -> (&mut PendingBatch, TaskToWake) {
        let at = lane;
        let queue = &mut self.partitions[at];
        let number = queue.submitted_records;
        queue.submitted_records += 1;
        let (head, content) = (record.build_value)(number);
        let len = BatchBuilder::max_record_len(0, VALUE_PREFIX_LEN + content.len());
        let fits = |p: &PendingBatch| {
            p.accepts_records() && p.estimated_bytes + len as u64 <= self.options.batch_size
        };
        let starts_batch = !queue.batches.back().is_some_and(fits);
        if starts_batch {
            if let Some(last) = queue.batches.back_mut() {
                last.is_full = true;
            }
            let capacity =
                if self.options.linger.is_zero() { len } else { self.options.batch_size as usize };
            let builder = BatchBuilder::new(self.options.codec, capacity.max(len));
            let new_batch = PendingBatch {
                queue_index: at,
                creation_index: self.created_batches,
                first_record_index: number,
                builder: Some(builder),
                estimated_bytes: HEADER_LEN as u64,
                created_at: now,
                ready_at: now + self.options.linger,
                ..PendingBatch::default()
            };
            queue.batches.push_back(new_batch);
            self.created_batches += 1;
            self.incomplete_batches += 1;
        }
        let batch = queue.batches.back_mut().expect("a batch existed or was just created");
        let builder = batch.builder.as_mut().expect("an open batch has a builder");
        builder.push(record.timestamp_ms, None, Some(&[&head, content]));
        batch.record_count += 1;
        batch.estimated_bytes = builder.len() as u64;
        batch.reserved_bytes += record.reserved_bytes;
        let max_records = match self.options.batch_records {
            0 => u64::MAX,
            max_records => max_records,
        };
        let full =
            batch.record_count >= max_records || batch.estimated_bytes >= self.options.batch_size;
        let closes = full && !batch.is_full;
        batch.is_full |= full;
        let wake = match queue.leader {
            _ if !starts_batch && !closes => TaskToWake::NoTask,
            Some(node) => TaskToWake::LeaderLink(node),
            None => TaskToWake::Metadata,
        };
        (batch, wake)
    }

    /// Sets the producer id and epoch of every partition that has none.
    pub(crate) fn set_producer_id(&mut self, producer: i64, epoch: i16) {
        for queue in &mut self.partitions {
            queue.producer_id_and_epoch.get_or_insert((producer, epoch));
        }
    }

    /// Whether the producer is idempotent and a partition has no producer id.
    pub(crate) fn needs_producer_id(&self) -> bool {
        self.options.idempotent && self.partitions.iter().any(|l| l.producer_id_and_epoch.is_none())
    }

    /// Dequeues the batches to send to `node` now: one per partition, up to the maximum request
    /// size. A batch whose number `skips` selects is completed without being sent.
    pub(crate) fn take_ready(
        &mut self,
        node: i32,
        now: Mono,
        skips: impl Fn(u64) -> bool,
    ) -> ReadyBatches {
        let mut taken = ReadyBatches::default();
        let mut bytes = 0;
        for queue in self.partitions.iter_mut().filter(|l| l.leader == Some(node)) {
            let is_skipped = |p: &PendingBatch| p.attempts == 0 && skips(p.creation_index);
            while queue.is_head_ready(now, self.flushing)
                && queue.batches.front().is_some_and(is_skipped)
            {
                self.incomplete_batches -= 1;
                taken.skipped_by_plan.extend(queue.batches.pop_front());
            }
            let Some(head) = queue.batches.front() else { continue };
            let fits = taken.batches.is_empty()
                || bytes + head.estimated_bytes <= self.options.request_max;
            let due = queue.is_head_ready(now, self.flushing);
            if !due || !fits || (self.options.idempotent && !queue.try_prepare_head()) {
                continue;
            }
            let mut batch =
                queue.batches.pop_front().expect("the queue was checked to be non-empty");
            if self.options.idempotent && batch.producer_sequence.is_none() {
                let (producer_id, epoch) =
                    queue.producer_id_and_epoch.expect("a sendable batch has a producer id");
                batch.producer_sequence = Some(ProducerSequence {
                    producer_id,
                    epoch,
                    base_sequence: queue.next_sequence,
                });
                queue.next_sequence = advance_sequence(queue.next_sequence, batch.record_count);
            }
            batch.attempts += 1;
            let at = queue.in_flight_indices.partition_point(|n| *n < batch.creation_index);
            queue.in_flight_indices.insert(at, batch.creation_index);
            bytes += batch.estimated_bytes;
            taken.batches.push(batch);
        }
        taken
    }

    /// Returns the next timer deadline for the partitions that `node` leads.
    pub(crate) fn next_deadline(&self, node: i32, now: Mono) -> Mono {
        let own = self.partitions.iter().filter(|l| l.leader == Some(node));
        let times = own.filter_map(|queue| queue.batches.front().map(|head| (queue, head)));
        let times = times.map(|(queue, head)| {
            let expires = head.created_at + self.options.delivery_timeout;
            match queue.is_head_ready(now, self.flushing) {
                // The batch is ready but blocked on something else, so only its expiry needs a
                // timer.
                true => expires,
                false => head.ready_at.min(expires),
            }
        });
        times.min().unwrap_or(Mono::NEVER)
    }

    /// Handles the result of an attempt, by completing the batch or queueing it for a retry.
    pub(crate) fn finish_attempt(
        &mut self,
        mut batch: PendingBatch,
        result: SendAttemptResult,
        now: Mono,
    ) -> BatchCompletion {
        let queue = &mut self.partitions[batch.queue_index];
        queue.in_flight_indices.retain(|n| *n != batch.creation_index);
        let expired = now >= batch.created_at + self.options.delivery_timeout;
        let code = match result {
            SendAttemptResult::Stored { offset } => {
                return self.complete_batch(batch, BatchOutcome::Acked { offset });
            }
            // The batch is in the leader's log, but may not be replicated. Kafka's own client
            // treats this as a success, and can lose the batch if the leader fails.
            SendAttemptResult::Rejected { code: code @ codes::DUPLICATE_SEQUENCE }
                if self.options.idempotent =>
            {
                return self.complete_batch(batch, BatchOutcome::Failed { code, unknown: true });
            }
            SendAttemptResult::Rejected { code } => code,
            SendAttemptResult::NoResponse | SendAttemptResult::Expired => 0,
        };
        let gap = [codes::OUT_OF_ORDER_SEQUENCE, codes::UNKNOWN_PRODUCER_ID].contains(&code);
        let early = gap && queue.has_earlier_batch(batch.creation_index);
        batch.maybe_appended |= code == 0 || !codes::proves_nothing_appended(code);
        let should_retry = match result {
            SendAttemptResult::Expired => false,
            SendAttemptResult::Rejected { .. } if early => true,
            SendAttemptResult::Rejected { .. } => {
                codes::is_retriable(code) && batch.attempts <= self.options.retries
            }
            _ => batch.attempts <= self.options.retries,
        };
        if should_retry && !expired {
            // A batch that overtook its predecessor is retried without backoff, once it is next in
            // order.
            let backoff = self.options.backoff(batch.attempts);
            batch.ready_at = if early || self.skip_backoff { now } else { now + backoff };
            let at = queue.batches.partition_point(|p| p.creation_index < batch.creation_index);
            queue.batches.insert(at, batch);
            return None;
        }
        queue.needs_epoch_bump |= batch.producer_sequence.is_some();
        let unknown = batch.maybe_appended || codes::invalidates_producer_epoch(code);
        self.complete_batch(batch, BatchOutcome::Failed { code, unknown })
    }

    fn complete_batch(&mut self, batch: PendingBatch, outcome: BatchOutcome) -> BatchCompletion {
        self.incomplete_batches -= 1;
        Some((batch, outcome))
    }

    /// Removes the queued batches that have exceeded the delivery timeout, from the partitions that
    /// `node` leads or, with `None`, from those without a leader.
    pub(crate) fn take_expired(
        &mut self,
        node: Option<i32>,
        now: Mono,
    ) -> Vec<(PendingBatch, BatchOutcome)> {
        let mut out = Vec::new();
        for queue in self.partitions.iter_mut().filter(|l| l.leader == node) {
            while queue
                .batches
                .front()
                .is_some_and(|p| now >= p.created_at + self.options.delivery_timeout)
            {
                let batch =
                    queue.batches.pop_front().expect("the queue was checked to be non-empty");
                queue.needs_epoch_bump |= batch.producer_sequence.is_some();
                self.incomplete_batches -= 1;
                let unknown = batch.maybe_appended;
                out.push((batch, BatchOutcome::Failed { code: 0, unknown }));
            }
        }
        out
    }
}

impl PartitionQueue {
    /// Whether the batch at the head of the queue is ready to send.
    fn is_head_ready(&self, now: Mono, flushing: bool) -> bool {
        let skips_linger =
            |p: &PendingBatch| p.attempts == 0 && (p.is_full || self.batches.len() > 1 || flushing);
        self.batches.front().is_some_and(|head| skips_linger(head) || now >= head.ready_at)
    }

    fn has_earlier_batch(&self, number: u64) -> bool {
        let waiting = self.batches.front().is_some_and(|p| p.creation_index < number);
        waiting || self.in_flight_indices.first().is_some_and(|n| *n < number)
    }

    /// Returns whether the head batch may be sent alongside the in-flight ones. Bumps the producer
    /// epoch if a bump is pending and nothing is in flight.
    fn try_prepare_head(&mut self) -> bool {
        let Some(head) = self.batches.front() else { return false };
        if head.producer_sequence.is_some() {
            return self.in_flight_indices.first().is_none_or(|n| *n > head.creation_index);
        }
        if self.needs_epoch_bump && self.in_flight_indices.is_empty() {
            self.needs_epoch_bump = false;
            self.next_sequence = 0;
            // If the epoch overflows, a new producer id is needed.
            self.producer_id_and_epoch = self
                .producer_id_and_epoch
                .and_then(|(producer, epoch)| Some((producer, epoch.checked_add(1)?)));
        }
        !self.needs_epoch_bump && self.producer_id_and_epoch.is_some()
    }
}

/// Returns the sequence number after `count` records, wrapping around to 0.
fn advance_sequence(sequence: i32, count: u64) -> i32 {
    ((sequence as u64 + count) % (1 << 31)) as i32
}

#[cfg(test)]
#[path = "queue_tests.rs"]
mod tests;
