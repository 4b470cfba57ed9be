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
use super::queue::{Answer, Parcel};
use super::talk::{self, Offsets};
use crate::Place;
use crate::channel::Channel;

/// The backoff after a failed connection attempt.
const UNREACHED: Duration = Duration::from_millis(50);

type Call = Pin<Box<dyn Future<Output = io::Result<Offsets>> + Send>>;

/// A request that is waiting for its response.
struct Flight {
    parcels: Vec<Parcel>,
    call: Call,
    until: Mono,
}

/// The reason that a link's task woke up.
enum Step {
    Answer(usize, io::Result<Offsets>),
    Woken,
    Time,
}

struct Link {
    inner: Arc<Inner>,
    node: i32,
    channel: Option<Channel>,
    flights: Vec<Flight>,
}

/// Sends the producer's batches for the partitions that `node` leads.
pub(crate) async fn run(inner: Arc<Inner>, node: i32, wake: Arc<Notify>) {
    let clock = inner.host.clock();
    let mut link = Link { inner, node, channel: None, flights: Vec::new() };
    let mut alarm = clock.alarm();
    loop {
        link.expire();
        let pause = link.send().await;
        let next = link.next();
        alarm.set(pause.map_or(next, |pause| next.min(pause)));
        let mut woken = std::pin::pin!(wake.notified());
        let step = std::future::poll_fn(|cx| {
            for (at, flight) in link.flights.iter_mut().enumerate() {
                if let Poll::Ready(answer) = flight.call.as_mut().poll(cx) {
                    return Poll::Ready(Step::Answer(at, answer));
                }
            }
            if pause.is_none() && woken.as_mut().poll(cx).is_ready() {
                return Poll::Ready(Step::Woken);
            }
            alarm.poll_ring(cx).map(|()| Step::Time)
        });
        match step.await {
            Step::Answer(at, answer) => link.answered(at, answer),
            Step::Woken => {}
            Step::Time => link.late(),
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
        while self.flights.len() < limit.max(1) {
            let now = self.inner.host.now();
            if self.channel.as_ref().is_some_and(Channel::closed) {
                // Let the in-flight requests fail first.
                if !self.flights.is_empty() {
                    return None;
                }
                self.channel = None;
                // With acks = 0, a broker signals that it is not the leader by closing the
                // connection.
                self.inner.cluster.refresh();
            }
            if self.channel.is_none() {
                if self.inner.queues().next(self.node, now) == Mono::NEVER {
                    return None;
                }
                if let Err(pause) = self.dial().await {
                    return Some(pause);
                }
            }
            let inner = self.inner.clone();
            let skips = |number| inner.witness.skips(number);
            let taken = inner.queues().take(self.node, now, skips);
            let none = taken.left_out.is_empty() && taken.parcels.is_empty();
            if none && inner.queues().nameless() {
                inner.look();
            }
            for parcel in taken.left_out {
                inner.ended(parcel, super::Outcome::LeftOut);
            }
            if !taken.parcels.is_empty() {
                self.dispatch(taken.parcels).await;
            }
            if none {
                break;
            }
        }
        None
    }

    async fn dial(&mut self) -> Result<(), Mono> {
        let inner = &self.inner;
        match inner.cluster.dial(&inner.thread, self.node).await {
            Ok(channel) => {
                self.channel = Some(channel);
                Ok(())
            }
            Err(_) => {
                inner.cluster.refresh();
                Err(inner.host.now() + UNREACHED)
            }
        }
    }

    /// Sends one request.
    async fn dispatch(&mut self, mut parcels: Vec<Parcel>) {
        let inner = self.inner.clone();
        let mut batches: Vec<(Place, Bytes)> = Vec::with_capacity(parcels.len());
        for parcel in &mut parcels {
            if parcel.sealed() {
                batches.push((inner.queues().place(parcel.lane).clone(), parcel.seal()));
                continue;
            }
            // Charge for this crate's encoding, which `calibrate` measures, and then for a client
            // library's overhead.
            let codec = inner.options.codec.work();
            for kind in ["record_encode"].into_iter().chain(codec) {
                inner.thread.run(Work { kind, bytes: parcel.bytes }, || ()).await;
            }
            let work = Work { kind: "client_encode", bytes: parcel.bytes };
            let sealed = inner.thread.run(work, || parcel.seal()).await;
            inner.batch(parcel, |batch| inner.witness.leaves(batch));
            batches.push((inner.queues().place(parcel.lane).clone(), sealed));
        }
        let urged = inner.witness.urged();
        let Some(channel) = &self.channel else { return };
        let clock = inner.host.clock();
        let patience = urged.hurry.unwrap_or(inner.options.request_timeout);
        inner.queues().hasty = urged.hurry.is_some();
        if let Some(after) = urged.repeat {
            self.again(after, &batches, patience);
            // The duplicate may be appended even if the original is rejected.
            parcels.iter_mut().for_each(|parcel| parcel.lost = true);
        }
        let acks = inner.options.acks;
        if acks == 0 {
            let sent = talk::produce_unanswered(channel, batches).await;
            let answer = sent.map_or(Answer::Lost, |()| Answer::Stored { offset: -1 });
            if answer == Answer::Lost {
                self.channel = None;
            }
            parcels.into_iter().for_each(|parcel| inner.settle(parcel, answer));
            return;
        }
        let call = Box::pin(talk::produce(channel, acks, inner.options.request_timeout, batches));
        self.flights.push(Flight { parcels, call, until: clock.now() + patience });
    }

    /// Sends a duplicate of a request after `delay`.
    fn again(&self, after: Duration, batches: &[(Place, Bytes)], patience: Duration) {
        let inner = self.inner.clone();
        let batches = batches.to_vec();
        let Some(channel) = self.channel.clone() else { return };
        let copy = async move {
            let clock = inner.host.clock();
            clock.sleep(after).await;
            let acks = inner.options.acks;
            if acks == 0 {
                let _ = talk::produce_unanswered(&channel, batches).await;
                return;
            }
            let timeout = inner.options.request_timeout;
            let _ = clock.within(patience, talk::produce(&channel, acks, timeout, batches)).await;
        };
        drop(self.inner.thread.spawn("producer_copy", copy));
    }

    fn answered(&mut self, at: usize, answer: io::Result<Offsets>) {
        let flight = self.flights.remove(at);
        let inner = &self.inner;
        let Ok(stored) = answer else {
            self.channel = None;
            inner.cluster.refresh();
            flight.parcels.into_iter().for_each(|parcel| inner.settle(parcel, Answer::Lost));
            return;
        };
        let mut stale = false;
        for parcel in flight.parcels {
            let place = inner.queues().place(parcel.lane).clone();
            let answer = match stored.iter().find(|(of, ..)| *of == place) {
                Some((_, 0, offset)) => Answer::Stored { offset: *offset },
                Some((_, code, _)) => Answer::Refused { code: *code },
                None => Answer::Lost,
            };
            stale |= matches!(answer, Answer::Refused { code } if codes::stale(code));
            inner.settle(parcel, answer);
        }
        if stale {
            inner.cluster.refresh();
        }
    }

    /// If a response is overdue, drops the connection and treats all in-flight requests as lost.
    fn late(&mut self) {
        let now = self.inner.host.now();
        if self.flights.iter().all(|flight| now < flight.until) {
            return;
        }
        self.channel = None;
        self.inner.cluster.refresh();
        for parcel in self.flights.drain(..).flat_map(|flight| flight.parcels) {
            self.inner.settle(parcel, Answer::Lost);
        }
    }

    /// Fails the batches, queued or in flight, that have exceeded the delivery timeout.
    fn expire(&mut self) {
        let inner = &self.inner;
        let now = inner.host.now();
        let expired = inner.queues().expire(Some(self.node), now);
        for (parcel, outcome) in expired {
            inner.ended(parcel, outcome);
        }
        let delivery = inner.options.delivery_timeout;
        for flight in &mut self.flights {
            while let Some(at) = flight.parcels.iter().position(|p| now >= p.since + delivery) {
                inner.settle(flight.parcels.remove(at), Answer::Expired);
            }
        }
    }

    /// Returns the next timer deadline.
    fn next(&self) -> Mono {
        let inner = &self.inner;
        let delivery = inner.options.delivery_timeout;
        let flights = self.flights.iter().map(|flight| {
            let parcels = flight.parcels.iter().map(|p| p.since + delivery);
            parcels.min().unwrap_or(Mono::NEVER).min(flight.until)
        });
        let queued = inner.queues().next(self.node, inner.host.now());
        flights.min().unwrap_or(Mono::NEVER).min(queued)
    }
}
