//! A producer's link to one broker: a connection and its in-flight requests. The link sends ready
//! batches whenever there is room for another request. If a response times out, it drops the
//! connection and all in-flight requests. Responses are processed in request order.
//!
//! With acks = 0 there are no responses, and a batch counts as sent once the connection accepts it.
//!
//! Not supported: throttling requested by the broker.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use host::{Mono, Work};
use tokio::sync::Notify;

use super::codes;
use super::producer::ProducerShared;
use super::queue::{PendingBatch, SendAttemptResult};
use super::requests::{self, PartitionOffsetResults};
use crate::PartitionId;
use crate::channel::BrokerChannel;

/// The backoff after a failed connection attempt.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);

type ProduceFuture = Pin<Box<dyn Future<Output = io::Result<PartitionOffsetResults>> + Send>>;

/// A request that is waiting for its response.
struct InFlightRequest {
    batches: Vec<PendingBatch>,
    response: ProduceFuture,
    deadline: Mono,
}

/// The reason that a link's task woke up.
enum LinkWakeup {
    Response(usize, io::Result<PartitionOffsetResults>),
    Notified,
    Timer,
}

struct ProducerLink {
    producer: Arc<ProducerShared>,
    broker_id: i32,
    channel: Option<BrokerChannel>,
    in_flight: Vec<InFlightRequest>,
}

/// Sends the producer's batches for the partitions that `node` leads.
pub(crate) async fn run_producer_link(producer: Arc<ProducerShared>, node: i32, wake: Arc<Notify>) {
    let clock = producer.host.clock();
    let mut link = ProducerLink { producer, broker_id: node, channel: None, in_flight: Vec::new() };
    let mut alarm = clock.alarm();
    loop {
        link.expire_batches();
        let backoff_until = link.send_ready_batches().await;
        let next = link.next_deadline();
        alarm.set(backoff_until.map_or(next, |backoff_until| next.min(backoff_until)));
        let mut woken = std::pin::pin!(wake.notified());
        let step = std::future::poll_fn(|cx| {
            for (at, request) in link.in_flight.iter_mut().enumerate() {
                if let Poll::Ready(result) = request.response.as_mut().poll(cx) {
                    return Poll::Ready(LinkWakeup::Response(at, result));
                }
            }
            if backoff_until.is_none() && woken.as_mut().poll(cx).is_ready() {
                return Poll::Ready(LinkWakeup::Notified);
            }
            alarm.poll_wait(cx).map(|()| LinkWakeup::Timer)
        });
        match step.await {
            LinkWakeup::Response(at, result) => link.handle_response(at, result),
            LinkWakeup::Notified => {}
            LinkWakeup::Timer => link.check_request_timeouts(),
        }
    }
}

impl ProducerLink {
    /// Sends ready batches until the in-flight limit is reached. Returns the end of the backoff if
    /// connecting failed.
    async fn send_ready_batches(&mut self) -> Option<Mono> {
        let limit = if self.producer.options.acks == 0 {
            usize::MAX
        } else {
            self.producer.options.max_in_flight
        };
        while self.in_flight.len() < limit.max(1) {
            let now = self.producer.host.now();
            if self.channel.as_ref().is_some_and(BrokerChannel::is_closed) {
                // Let the in-flight requests fail first.
                if !self.in_flight.is_empty() {
                    return None;
                }
                self.channel = None;
                // With acks = 0, a broker signals that it is not the leader by closing the
                // connection.
                self.producer.cluster.request_refresh();
            }
            if self.channel.is_none() {
                if self.producer.lock_queues().next_deadline(self.broker_id, now) == Mono::NEVER {
                    return None;
                }
                if let Err(backoff_until) = self.connect().await {
                    return Some(backoff_until);
                }
            }
            let inner = self.producer.clone();
            let skips = |number| inner.observer.skips(number);
            let taken = inner.lock_queues().take_ready(self.broker_id, now, skips);
            let nothing_ready = taken.skipped_by_plan.is_empty() && taken.batches.is_empty();
            if nothing_ready && inner.lock_queues().needs_producer_id() {
                inner.wake_metadata_task();
            }
            for pending_batch in taken.skipped_by_plan {
                inner.complete_batch(pending_batch, super::BatchOutcome::LeftOut);
            }
            if !taken.batches.is_empty() {
                self.send_produce_request(taken.batches).await;
            }
            if nothing_ready {
                break;
            }
        }
        None
    }

    async fn connect(&mut self) -> Result<(), Mono> {
        let inner = &self.producer;
        match inner.cluster.connect_to_broker(&inner.thread, self.broker_id).await {
            Ok(channel) => {
                self.channel = Some(channel);
                Ok(())
            }
            Err(_) => {
                inner.cluster.request_refresh();
                Err(inner.host.now() + RECONNECT_BACKOFF)
            }
        }
    }

    /// Sends one request.
    async fn send_produce_request(&mut self, mut pending: Vec<PendingBatch>) {
        let inner = self.producer.clone();
        let mut batches: Vec<(PartitionId, Bytes)> = Vec::with_capacity(pending.len());
        for pending_batch in &mut pending {
            let partition_id = inner.lock_queues().partition_id(pending_batch.queue_index).clone();
            if pending_batch.is_encoded() {
                batches.push((partition_id, pending_batch.seal()));
                continue;
            }
            // Charge for this crate's encoding, which `calibrate` measures, and then for a client
            // library's overhead.
            let codec = inner.options.codec.cpu_work_kind();
            for kind in ["record_encode"].into_iter().chain(codec) {
                inner
                    .thread
                    .run_job(Work { kind, bytes: pending_batch.estimated_bytes }, || ())
                    .await;
            }
            let work = Work { kind: "client_encode", bytes: pending_batch.estimated_bytes };
            let sealed = inner.thread.run_job(work, || pending_batch.seal()).await;
            inner.with_batch_info(pending_batch, |batch| inner.observer.leaves(batch));
            batches.push((partition_id, sealed));
        }
        let overrides = inner.observer.urged();
        let Some(channel) = &self.channel else { return };
        let clock = inner.host.clock();
        let request_timeout = overrides.hurry.unwrap_or(inner.options.request_timeout);
        inner.lock_queues().skip_backoff = overrides.hurry.is_some();
        if let Some(after) = overrides.repeat {
            self.send_duplicate(after, &batches, request_timeout);
            // The duplicate may be appended even if the original is rejected.
            pending.iter_mut().for_each(|pending_batch| pending_batch.maybe_appended = true);
        }
        let acks = inner.options.acks;
        if acks == 0 {
            let sent = requests::produce_without_acks(channel, batches).await;
            let result = sent.map_or(SendAttemptResult::NoResponse, |()| {
                SendAttemptResult::Stored { offset: -1 }
            });
            if result == SendAttemptResult::NoResponse {
                self.channel = None;
            }
            pending
                .into_iter()
                .for_each(|pending_batch| inner.finish_attempt(pending_batch, result));
            return;
        }
        let response =
            Box::pin(requests::produce(channel, acks, inner.options.request_timeout, batches));
        self.in_flight.push(InFlightRequest {
            batches: pending,
            response,
            deadline: clock.now() + request_timeout,
        });
    }

    /// Sends a duplicate of a request after `delay`.
    fn send_duplicate(
        &self,
        delay: Duration,
        batches: &[(PartitionId, Bytes)],
        request_timeout: Duration,
    ) {
        let inner = self.producer.clone();
        let batches = batches.to_vec();
        let Some(channel) = self.channel.clone() else { return };
        let copy = async move {
            let clock = inner.host.clock();
            clock.sleep(delay).await;
            let acks = inner.options.acks;
            if acks == 0 {
                let _ = requests::produce_without_acks(&channel, batches).await;
                return;
            }
            let timeout = inner.options.request_timeout;
            let _ = clock
                .timeout(request_timeout, requests::produce(&channel, acks, timeout, batches))
                .await;
        };
        drop(self.producer.thread.spawn("producer_copy", copy));
    }

    fn handle_response(&mut self, at: usize, result: io::Result<PartitionOffsetResults>) {
        let request = self.in_flight.remove(at);
        let inner = &self.producer;
        let Ok(stored) = result else {
            self.channel = None;
            inner.cluster.request_refresh();
            request.batches.into_iter().for_each(|pending_batch| {
                inner.finish_attempt(pending_batch, SendAttemptResult::NoResponse)
            });
            return;
        };
        let mut stale = false;
        for pending_batch in request.batches {
            let partition_id = inner.lock_queues().partition_id(pending_batch.queue_index).clone();
            let result = match stored.iter().find(|(of, ..)| *of == partition_id) {
                Some((_, 0, offset)) => SendAttemptResult::Stored { offset: *offset },
                Some((_, code, _)) => SendAttemptResult::Rejected { code: *code },
                None => SendAttemptResult::NoResponse,
            };
            stale |= matches!(result, SendAttemptResult::Rejected { code } if codes::indicates_stale_metadata(code));
            inner.finish_attempt(pending_batch, result);
        }
        if stale {
            inner.cluster.request_refresh();
        }
    }

    /// If a response is overdue, drops the connection and treats all in-flight requests as lost.
    fn check_request_timeouts(&mut self) {
        let now = self.producer.host.now();
        if self.in_flight.iter().all(|request| now < request.deadline) {
            return;
        }
        self.channel = None;
        self.producer.cluster.request_refresh();
        for pending_batch in self.in_flight.drain(..).flat_map(|request| request.batches) {
            self.producer.finish_attempt(pending_batch, SendAttemptResult::NoResponse);
        }
    }

    /// Fails the batches, queued or in flight, that have exceeded the delivery timeout.
    fn expire_batches(&mut self) {
        let inner = &self.producer;
        let now = inner.host.now();
        let expired = inner.lock_queues().take_expired(Some(self.broker_id), now);
        for (pending_batch, outcome) in expired {
            inner.complete_batch(pending_batch, outcome);
        }
        let delivery = inner.options.delivery_timeout;
        for request in &mut self.in_flight {
            while let Some(at) = request.batches.iter().position(|p| now >= p.created_at + delivery)
            {
                inner.finish_attempt(request.batches.remove(at), SendAttemptResult::Expired);
            }
        }
    }

    /// Returns the next timer deadline.
    fn next_deadline(&self) -> Mono {
        let inner = &self.producer;
        let delivery = inner.options.delivery_timeout;
        let flights = self.in_flight.iter().map(|request| {
            let deadlines = request.batches.iter().map(|p| p.created_at + delivery);
            deadlines.min().unwrap_or(Mono::NEVER).min(request.deadline)
        });
        let queued = inner.lock_queues().next_deadline(self.broker_id, inner.host.now());
        flights.min().unwrap_or(Mono::NEVER).min(queued)
    }
}
