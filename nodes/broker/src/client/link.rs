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
use super::producer::Inner;
use super::queue::{AttemptResult, PendingBatch};
use super::requests::{self, Offsets};
use crate::PartitionId;
use crate::channel::Channel;

/// The backoff after a failed connection attempt.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);

type Call = Pin<Box<dyn Future<Output = io::Result<Offsets>> + Send>>;

/// A request that is waiting for its response.
struct InFlightRequest {
    batches: Vec<PendingBatch>,
    call: Call,
    deadline: Mono,
}

/// The reason that a link's task woke up.
enum Wakeup {
    Response(usize, io::Result<Offsets>),
    Woken,
    Timer,
}

struct Link {
    inner: Arc<Inner>,
    node: i32,
    channel: Option<Channel>,
    in_flight: Vec<InFlightRequest>,
}

/// Sends the producer's batches for the partitions that `node` leads.
pub(crate) async fn run(inner: Arc<Inner>, node: i32, wake: Arc<Notify>) {
    let clock = inner.host.clock();
    let mut link = Link { inner, node, channel: None, in_flight: Vec::new() };
    let mut alarm = clock.alarm();
    loop {
        link.expire();
        let backoff_until = link.send().await;
        let next = link.next_deadline();
        alarm.set(backoff_until.map_or(next, |backoff_until| next.min(backoff_until)));
        let mut woken = std::pin::pin!(wake.notified());
        let step = std::future::poll_fn(|cx| {
            for (at, request) in link.in_flight.iter_mut().enumerate() {
                if let Poll::Ready(result) = request.call.as_mut().poll(cx) {
                    return Poll::Ready(Wakeup::Response(at, result));
                }
            }
            if backoff_until.is_none() && woken.as_mut().poll(cx).is_ready() {
                return Poll::Ready(Wakeup::Woken);
            }
            alarm.poll_ring(cx).map(|()| Wakeup::Timer)
        });
        match step.await {
            Wakeup::Response(at, result) => link.handle_response(at, result),
            Wakeup::Woken => {}
            Wakeup::Timer => link.check_request_timeouts(),
        }
    }
}

impl Link {
    /// Sends ready batches until the in-flight limit is reached. Returns the end of the backoff if
    /// connecting failed.
    async fn send(&mut self) -> Option<Mono> {
        let limit = if self.inner.options.acks == 0 {
            usize::MAX
        } else {
            self.inner.options.max_in_flight
        };
        while self.in_flight.len() < limit.max(1) {
            let now = self.inner.host.now();
            if self.channel.as_ref().is_some_and(Channel::is_closed) {
                // Let the in-flight requests fail first.
                if !self.in_flight.is_empty() {
                    return None;
                }
                self.channel = None;
                // With acks = 0, a broker signals that it is not the leader by closing the
                // connection.
                self.inner.cluster.refresh();
            }
            if self.channel.is_none() {
                if self.inner.queues().next_deadline(self.node, now) == Mono::NEVER {
                    return None;
                }
                if let Err(backoff_until) = self.connect().await {
                    return Some(backoff_until);
                }
            }
            let inner = self.inner.clone();
            let skips = |number| inner.witness.skips(number);
            let taken = inner.queues().take_ready(self.node, now, skips);
            let nothing_ready = taken.skipped.is_empty() && taken.batches.is_empty();
            if nothing_ready && inner.queues().needs_producer_id() {
                inner.wake_metadata_task();
            }
            for pending_batch in taken.skipped {
                inner.complete(pending_batch, super::Outcome::LeftOut);
            }
            if !taken.batches.is_empty() {
                self.dispatch(taken.batches).await;
            }
            if nothing_ready {
                break;
            }
        }
        None
    }

    async fn connect(&mut self) -> Result<(), Mono> {
        let inner = &self.inner;
        match inner.cluster.connect(&inner.thread, self.node).await {
            Ok(channel) => {
                self.channel = Some(channel);
                Ok(())
            }
            Err(_) => {
                inner.cluster.refresh();
                Err(inner.host.now() + RECONNECT_BACKOFF)
            }
        }
    }

    /// Sends one request.
    async fn dispatch(&mut self, mut pending: Vec<PendingBatch>) {
        let inner = self.inner.clone();
        let mut batches: Vec<(PartitionId, Bytes)> = Vec::with_capacity(pending.len());
        for pending_batch in &mut pending {
            if pending_batch.is_sealed() {
                batches
                    .push((inner.queues().place(pending_batch.lane).clone(), pending_batch.seal()));
                continue;
            }
            // Charge for this crate's encoding, which `calibrate` measures, and then for a client
            // library's overhead.
            let codec = inner.options.codec.work();
            for kind in ["record_encode"].into_iter().chain(codec) {
                inner.thread.run(Work { kind, bytes: pending_batch.bytes }, || ()).await;
            }
            let work = Work { kind: "client_encode", bytes: pending_batch.bytes };
            let sealed = inner.thread.run(work, || pending_batch.seal()).await;
            inner.with_batch_info(pending_batch, |batch| inner.witness.leaves(batch));
            batches.push((inner.queues().place(pending_batch.lane).clone(), sealed));
        }
        let overrides = inner.witness.urged();
        let Some(channel) = &self.channel else { return };
        let clock = inner.host.clock();
        let request_timeout = overrides.hurry.unwrap_or(inner.options.request_timeout);
        inner.queues().skip_backoff = overrides.hurry.is_some();
        if let Some(after) = overrides.repeat {
            self.send_duplicate(after, &batches, request_timeout);
            // The duplicate may be appended even if the original is rejected.
            pending.iter_mut().for_each(|pending_batch| pending_batch.maybe_appended = true);
        }
        let acks = inner.options.acks;
        if acks == 0 {
            let sent = requests::produce_without_acks(channel, batches).await;
            let result =
                sent.map_or(AttemptResult::Lost, |()| AttemptResult::Stored { offset: -1 });
            if result == AttemptResult::Lost {
                self.channel = None;
            }
            pending
                .into_iter()
                .for_each(|pending_batch| inner.finish_attempt(pending_batch, result));
            return;
        }
        let call =
            Box::pin(requests::produce(channel, acks, inner.options.request_timeout, batches));
        self.in_flight.push(InFlightRequest {
            batches: pending,
            call,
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
        let inner = self.inner.clone();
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
                .within(request_timeout, requests::produce(&channel, acks, timeout, batches))
                .await;
        };
        drop(self.inner.thread.spawn("producer_copy", copy));
    }

    fn handle_response(&mut self, at: usize, result: io::Result<Offsets>) {
        let request = self.in_flight.remove(at);
        let inner = &self.inner;
        let Ok(stored) = result else {
            self.channel = None;
            inner.cluster.refresh();
            request
                .batches
                .into_iter()
                .for_each(|pending_batch| inner.finish_attempt(pending_batch, AttemptResult::Lost));
            return;
        };
        let mut stale = false;
        for pending_batch in request.batches {
            let place = inner.queues().place(pending_batch.lane).clone();
            let result = match stored.iter().find(|(of, ..)| *of == place) {
                Some((_, 0, offset)) => AttemptResult::Stored { offset: *offset },
                Some((_, code, _)) => AttemptResult::Rejected { code: *code },
                None => AttemptResult::Lost,
            };
            stale |= matches!(result, AttemptResult::Rejected { code } if codes::is_stale_metadata(code));
            inner.finish_attempt(pending_batch, result);
        }
        if stale {
            inner.cluster.refresh();
        }
    }

    /// If a response is overdue, drops the connection and treats all in-flight requests as lost.
    fn check_request_timeouts(&mut self) {
        let now = self.inner.host.now();
        if self.in_flight.iter().all(|request| now < request.deadline) {
            return;
        }
        self.channel = None;
        self.inner.cluster.refresh();
        for pending_batch in self.in_flight.drain(..).flat_map(|request| request.batches) {
            self.inner.finish_attempt(pending_batch, AttemptResult::Lost);
        }
    }

    /// Fails the batches, queued or in flight, that have exceeded the delivery timeout.
    fn expire(&mut self) {
        let inner = &self.inner;
        let now = inner.host.now();
        let expired = inner.queues().expire(Some(self.node), now);
        for (pending_batch, outcome) in expired {
            inner.complete(pending_batch, outcome);
        }
        let delivery = inner.options.delivery_timeout;
        for request in &mut self.in_flight {
            while let Some(at) = request.batches.iter().position(|p| now >= p.since + delivery) {
                inner.finish_attempt(request.batches.remove(at), AttemptResult::Expired);
            }
        }
    }

    /// Returns the next timer deadline.
    fn next_deadline(&self) -> Mono {
        let inner = &self.inner;
        let delivery = inner.options.delivery_timeout;
        let flights = self.in_flight.iter().map(|request| {
            let parcels = request.batches.iter().map(|p| p.since + delivery);
            parcels.min().unwrap_or(Mono::NEVER).min(request.deadline)
        });
        let queued = inner.queues().next_deadline(self.node, inner.host.now());
        flights.min().unwrap_or(Mono::NEVER).min(queued)
    }
}
