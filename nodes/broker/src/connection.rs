//! The server side of a connection from a client, a follower or another broker. Two tasks share one
//! worker thread: one reads requests, and the other responds in request order. Records are appended
//! as requests are read, so a connection's records stay in order and many can wait for replication
//! concurrently. Every other request is served when it reaches the head of the queue. No task or
//! channel is allocated per request.
//!
//! A broken or hostile peer can affect only its own connection. A malformed request closes the
//! connection, as does being idle for `idle_timeout`. Pending requests are limited in count and
//! bytes, and reading pauses at either limit.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use host::{Chunks, Mutex, Receiver, Sender, Thread, Work};
use tokio::sync::Notify;

use crate::api;
use crate::serve::{self, Caller, QueuedRequest, RequestAction};
use crate::server::Broker;
use crate::wire::{self, Malformed};

#[derive(Default)]
struct State {
    requests: VecDeque<(QueuedRequest, u64)>,
    /// The number and total size of the requests whose response has not been sent.
    pending: u64,
    bytes: u64,
    ended: bool,
}

/// A connection's queue of requests that are waiting for a response.
#[derive(Default)]
pub(crate) struct RequestQueue {
    state: Mutex<State>,
    request_added: Notify,
    space_freed: Notify,
}

impl RequestQueue {
    fn push(&self, turn: QueuedRequest, bytes: u64) {
        let mut state = self.state.lock();
        state.pending += 1;
        state.bytes += bytes;
        state.requests.push_back((turn, bytes));
        drop(state);
        self.request_added.notify_one();
    }

    /// Ends the connection after the queued requests have been served.
    pub(crate) fn finish(&self) {
        self.state.lock().ended = true;
        self.request_added.notify_one();
    }

    async fn next(&self) -> Option<(QueuedRequest, u64)> {
        loop {
            {
                let mut state = self.state.lock();
                match state.requests.pop_front() {
                    Some(turn) => return Some(turn),
                    None if state.ended => return None,
                    None => {}
                }
            }
            self.request_added.notified().await;
        }
    }

    /// Releases the space of a request whose response has been sent.
    fn release(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.pending -= 1;
        state.bytes -= bytes;
        drop(state);
        self.space_freed.notify_one();
    }

    /// Waits until the queue has room for another request.
    async fn wait_for_room(&self, max_requests: u64, max_bytes: u64) {
        loop {
            {
                let state = self.state.lock();
                if state.pending < max_requests && state.bytes < max_bytes {
                    return;
                }
            }
            self.space_freed.notified().await;
        }
    }
}

/// Reads requests until the peer disconnects, goes idle or violates the protocol.
pub(crate) async fn receive(
    broker: Arc<Broker>,
    thread: Thread,
    mut rx: Receiver,
    queue: Arc<RequestQueue>,
) {
    let clock = broker.host.clock();
    let settings = &broker.own;
    let max_bytes = broker.limits.max_in_flight_bytes();
    // Reset for each request. Postponing an alarm is free.
    let mut alarm = clock.alarm();
    loop {
        alarm.set(clock.now() + settings.idle_timeout);
        let frame: Option<Chunks> = {
            let mut frame = pin!(async {
                queue.wait_for_room(settings.max_in_flight, max_bytes).await;
                rx.recv().await.ok().flatten()
            });
            poll_fn(|cx| match frame.as_mut().poll(cx) {
                Poll::Ready(frame) => Poll::Ready(frame),
                Poll::Pending => alarm.poll_ring(cx).map(|()| None),
            })
            .await
        };
        let Some(frame) = frame else { return };
        let bytes = frame.len();
        match read_request(&broker, &thread, frame).await {
            RequestAction::Queue(turn) => queue.push(*turn, bytes),
            RequestAction::Done => {}
            RequestAction::Close => return,
        }
    }
}

/// Decodes one request and, if it is a Produce, appends its records.
async fn read_request(broker: &Arc<Broker>, thread: &Thread, frame: Chunks) -> RequestAction {
    let kind = serve::work_kind(&frame);
    let work = Work { kind, bytes: frame.len() };
    let request = thread.run(work, || wire::request(frame, &broker.limits)).await;
    match request {
        Ok(request) => serve::begin_request(broker, thread, request).await,
        Err(Malformed::Frame(_)) => RequestAction::Close,
        Err(Malformed::UnsupportedVersion(unserved)) => {
            match wire::unsupported_version_response(&unserved) {
                Some(frame) => RequestAction::Queue(Box::new(QueuedRequest::Ready(
                    api::class_of(unserved.api as i16),
                    frame,
                ))),
                None => RequestAction::Close,
            }
        }
    }
}

/// Responds to requests in order, until the connection breaks or the queue is finished.
pub(crate) async fn send_responses(
    broker: Arc<Broker>,
    thread: Thread,
    (mut tx, peer): (Sender, String),
    queue: Arc<RequestQueue>,
) {
    let caller = Caller { peer, signal: Arc::default() };
    while let Some((turn, bytes)) = queue.next().await {
        match serve::respond(&broker, &thread, turn, &caller).await {
            Ok(Some((class, frame))) => {
                let work = Work { kind: "response", bytes: frame.len() };
                thread.run(work, || ()).await;
                if tx.send(class, frame).await.is_err() {
                    return;
                }
            }
            Ok(None) => {}
            // The response cannot be encoded in the requested version.
            Err(_) => return,
        }
        queue.release(bytes);
    }
    tx.close();
}

#[cfg(test)]
mod tests {
    use host::Class;
    use test_machine::poll_once;

    use super::*;

    fn ready_response(text: &'static str) -> QueuedRequest {
        QueuedRequest::Ready(Class(text), Chunks::new())
    }

    fn next(queue: &RequestQueue) -> Option<Option<&'static str>> {
        let class_name = |turn| match turn {
            QueuedRequest::Ready(class, _) => class.0,
            QueuedRequest::Produce(_) | QueuedRequest::Serve(_) => "other",
        };
        poll_once(queue.next()).map(|next| next.map(|(turn, _)| class_name(turn)))
    }

    #[test]
    fn requests_are_served_in_order_and_drained_before_close() {
        let queue = RequestQueue::default();
        assert_eq!(next(&queue), None, "the queue is empty");
        queue.push(ready_response("one"), 10);
        queue.push(ready_response("two"), 10);
        queue.finish();
        assert_eq!([next(&queue), next(&queue)], [Some(Some("one")), Some(Some("two"))]);
        assert_eq!(next(&queue), Some(None));
    }

    #[test]
    fn request_holds_space_until_response_is_sent() {
        let queue = RequestQueue::default();
        queue.push(ready_response("one"), 60);
        assert!(poll_once(queue.wait_for_room(2, 100)).is_some());
        queue.push(ready_response("two"), 60);
        assert!(poll_once(queue.wait_for_room(3, 100)).is_none(), "too many bytes");
        assert!(poll_once(queue.wait_for_room(2, 1000)).is_none(), "too many requests");
        assert!(next(&queue).is_some());
        assert!(
            poll_once(queue.wait_for_room(2, 1000)).is_none(),
            "the response has not been sent"
        );
        queue.release(60);
        assert!(poll_once(queue.wait_for_room(2, 1000)).is_some());
    }
}
