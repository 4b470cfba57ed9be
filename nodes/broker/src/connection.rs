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
use crate::serve::{self, ConnectedClient, QueuedRequest, RequestAction};
use crate::server::Broker;
use crate::wire::{self, RequestParseError};

#[derive(Default)]
struct ResponseQueueState {
    requests: VecDeque<(Box<QueuedRequest>, u64)>,
    /// The number of requests whose response has not been sent.
    unanswered_requests: u64,
    /// The total size of the requests whose response has not been sent.
    unanswered_bytes: u64,
    closed: bool,
}

/// A connection's queue of requests that are waiting for a response.
#[derive(Default)]
pub(crate) struct ResponseQueue {
    state: Mutex<ResponseQueueState>,
    request_added: Notify,
    space_freed: Notify,
}

impl ResponseQueue {
    fn push(&self, request: Box<QueuedRequest>, bytes: u64) {
        let mut state = self.state.lock();
        state.unanswered_requests += 1;
        state.unanswered_bytes += bytes;
        state.requests.push_back((request, bytes));
        drop(state);
        self.request_added.notify_one();
    }

    /// Ends the connection after the queued requests have been served.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.request_added.notify_one();
    }

    async fn pop(&self) -> Option<(Box<QueuedRequest>, u64)> {
        loop {
            {
                let mut state = self.state.lock();
                match state.requests.pop_front() {
                    Some(request) => return Some(request),
                    None if state.closed => return None,
                    None => {}
                }
            }
            self.request_added.notified().await;
        }
    }

    /// Releases the space of a request whose response has been sent.
    fn release_space(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.unanswered_requests -= 1;
        state.unanswered_bytes -= bytes;
        drop(state);
        self.space_freed.notify_one();
    }

    /// Waits until the queue has room for another request.
    async fn wait_for_room(&self, max_requests: u64, max_bytes: u64) {
        loop {
            {
                let state = self.state.lock();
                if state.unanswered_requests < max_requests && state.unanswered_bytes < max_bytes {
                    return;
                }
            }
            self.space_freed.notified().await;
        }
    }
}

/// Reads requests until the peer disconnects, goes idle or violates the protocol.
pub(crate) async fn receive_requests(
    broker: Arc<Broker>,
    thread: Thread,
    mut rx: Receiver,
    queue: Arc<ResponseQueue>,
) {
    let clock = broker.host.clock();
    let settings = &broker.settings;
    let max_bytes = broker.size_limits.max_in_flight_request_bytes();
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
                Poll::Pending => alarm.poll_wait(cx).map(|()| None),
            })
            .await
        };
        let Some(frame) = frame else { return };
        let bytes = frame.len();
        match decode_and_begin_request(&broker, &thread, frame).await {
            RequestAction::Queue(request) => queue.push(request, bytes),
            RequestAction::NoResponse => {}
            RequestAction::CloseConnection => return,
        }
    }
}

/// Decodes one request and, if it is a Produce, appends its records.
async fn decode_and_begin_request(
    broker: &Arc<Broker>,
    thread: &Thread,
    frame: Chunks,
) -> RequestAction {
    let kind = serve::cpu_work_kind_for_parsing(&frame);
    let work = Work { kind, bytes: frame.len() };
    let request = thread.run_job(work, || wire::parse_request(frame, &broker.size_limits)).await;
    match request {
        Ok(request) => serve::begin_handling_request(broker, thread, request).await,
        Err(RequestParseError::InvalidFrame(_)) => RequestAction::CloseConnection,
        Err(RequestParseError::UnsupportedVersion(unserved)) => {
            match wire::unsupported_version_response(&unserved) {
                Some(frame) => RequestAction::Queue(Box::new(QueuedRequest::EncodedResponse(
                    api::message_class_of(unserved.api_key as i16),
                    frame,
                ))),
                None => RequestAction::CloseConnection,
            }
        }
    }
}

/// Responds to requests in order, until the connection breaks or the queue is finished.
pub(crate) async fn send_responses(
    broker: Arc<Broker>,
    thread: Thread,
    (mut tx, host_name): (Sender, String),
    queue: Arc<ResponseQueue>,
) {
    let caller = ConnectedClient { host_name, fetch_wakeup: Arc::default() };
    while let Some((request, bytes)) = queue.pop().await {
        match serve::build_response(&broker, &thread, *request, &caller).await {
            Ok(Some((class, frame))) => {
                let work = Work { kind: "response", bytes: frame.len() };
                thread.run_job(work, || ()).await;
                if tx.send(class, frame).await.is_err() {
                    return;
                }
            }
            Ok(None) => {}
            // The response cannot be encoded in the requested version.
            Err(_) => return,
        }
        queue.release_space(bytes);
    }
    tx.close();
}

#[cfg(test)]
mod tests {
    use host::IoClass;
    use test_machine::poll_once;

    use super::*;

    fn encoded_response(text: &'static str) -> Box<QueuedRequest> {
        Box::new(QueuedRequest::EncodedResponse(IoClass(text), Chunks::new()))
    }

    fn try_pop_message_class(queue: &ResponseQueue) -> Option<Option<&'static str>> {
        let class_name = |request| match request {
            QueuedRequest::EncodedResponse(class, _) => class.0,
            QueuedRequest::ProduceAwaitingAck(_) | QueuedRequest::Unprocessed(_) => "other",
        };
        poll_once(queue.pop()).map(|next| next.map(|(request, _)| class_name(*request)))
    }

    #[test]
    fn requests_are_served_in_order_and_drained_before_close() {
        let queue = ResponseQueue::default();
        assert_eq!(try_pop_message_class(&queue), None, "the queue is empty");
        queue.push(encoded_response("one"), 10);
        queue.push(encoded_response("two"), 10);
        queue.close();
        assert_eq!(
            [try_pop_message_class(&queue), try_pop_message_class(&queue)],
            [Some(Some("one")), Some(Some("two"))]
        );
        assert_eq!(try_pop_message_class(&queue), Some(None));
    }

    #[test]
    fn request_holds_space_until_response_is_sent() {
        let queue = ResponseQueue::default();
        queue.push(encoded_response("one"), 60);
        assert!(poll_once(queue.wait_for_room(2, 100)).is_some());
        queue.push(encoded_response("two"), 60);
        assert!(poll_once(queue.wait_for_room(3, 100)).is_none(), "too many bytes");
        assert!(poll_once(queue.wait_for_room(2, 1000)).is_none(), "too many requests");
        assert!(try_pop_message_class(&queue).is_some());
        assert!(
            poll_once(queue.wait_for_room(2, 1000)).is_none(),
            "the response has not been sent"
        );
        queue.release_space(60);
        assert!(poll_once(queue.wait_for_room(2, 1000)).is_some());
    }
}
