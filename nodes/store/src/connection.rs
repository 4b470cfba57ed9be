//! The server side of a client connection. One task reads and starts requests, and another sends
//! the queued replies. A request needs no task or channel: its reply is pushed into the
//! connection's outbox.
//!
//! A broken or hostile client affects only its own connection. A malformed message closes it
//! immediately, as does being idle for `idle_timeout`. Requests count as outstanding until their
//! reply is sent. Above `max_requests` they get the reply `busy`, and at twice that number the
//! connection is closed. There is no limit on bytes, because replies share their values with the
//! table.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use host::{Chunks, Host, IoClass, Mutex, Receiver, Sender};

use crate::wire::{Reply, Request, decode_request, encode_reply};

const CLIENT_IO_CLASS: IoClass = IoClass("client");

/// The state of a connection's shutdown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ShutdownStage {
    #[default]
    Open,
    /// The queued replies are still sent, and then the connection closes.
    Draining,
    /// No more replies are sent.
    Closed,
}

#[derive(Default)]
struct OutboxState {
    replies: VecDeque<(u64, Reply)>,
    /// The number of requests whose reply has not been sent.
    outstanding_requests: u64,
    waker: Option<Waker>,
    stage: ShutdownStage,
}

/// The queue of replies to one client.
#[derive(Clone, Default)]
pub(crate) struct Outbox(Arc<Mutex<OutboxState>>);

impl Outbox {
    /// Counts a new request, and returns how many were outstanding before it.
    fn add_outstanding_request(&self) -> u64 {
        let mut state = self.0.lock();
        state.outstanding_requests += 1;
        state.outstanding_requests - 1
    }

    /// Queues the reply to request `id`, unless the connection is closed.
    pub(crate) fn push(&self, id: u64, reply: Reply) {
        let mut state = self.0.lock();
        if state.stage != ShutdownStage::Closed {
            state.replies.push_back((id, reply));
            unlock_and_wake(state);
        }
    }

    /// Closes the connection after the queued replies have been sent.
    pub(crate) fn drain_and_close(&self) {
        let mut state = self.0.lock();
        if state.stage == ShutdownStage::Open {
            state.stage = ShutdownStage::Draining;
            unlock_and_wake(state);
        }
    }

    /// Closes the connection and discards the queued replies.
    pub(crate) fn close(&self) {
        let mut state = self.0.lock();
        state.stage = ShutdownStage::Closed;
        state.replies.clear();
        unlock_and_wake(state);
    }

    /// Polls for the next reply. Returns `None` when the connection should close.
    fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Option<(u64, Reply)>> {
        let mut state = self.0.lock();
        match state.replies.pop_front() {
            Some(reply) => Poll::Ready(Some(reply)),
            None if state.stage != ShutdownStage::Open => Poll::Ready(None),
            None => {
                state.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    fn poll_closed(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.0.lock();
        if state.stage == ShutdownStage::Closed {
            return Poll::Ready(());
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Removes and returns the queued replies.
    #[cfg(test)]
    pub(crate) fn take_replies(&self) -> Vec<(u64, Reply)> {
        self.0.lock().replies.drain(..).collect()
    }

    /// Records that a reply has been sent.
    fn mark_sent(&self) {
        self.0.lock().outstanding_requests -= 1;
    }
}

fn unlock_and_wake(mut state: MutexGuard<'_, OutboxState>) {
    let waker = state.waker.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// The resource limits of one connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionLimits {
    /// Maximum outstanding requests; further requests get the reply `busy`.
    pub(crate) max_requests: u64,
    /// The idle timeout.
    pub(crate) idle_timeout: Duration,
}

/// Reads requests and passes them to `serve`, until the client disconnects, exceeds a limit or
/// sends a malformed message.
pub(crate) async fn receive_requests(
    host: Host,
    mut rx: Receiver,
    outbox: Outbox,
    limits: ConnectionLimits,
    serve: impl Fn(&Outbox, u64, Request),
) {
    let clock = host.clock();
    // Reset for each message. Postponing an alarm is free.
    let mut alarm = clock.alarm();
    loop {
        alarm.set(clock.now() + limits.idle_timeout);
        let frame: Option<Chunks> = {
            let mut frame = pin!(rx.recv());
            poll_fn(|cx| match frame.as_mut().poll(cx) {
                Poll::Ready(frame) => Poll::Ready(frame.ok().flatten()),
                Poll::Pending => alarm.poll_wait(cx).map(|()| None),
            })
            .await
        };
        let Some((id, request)) = frame.as_ref().and_then(decode_request) else { break };
        match outbox.add_outstanding_request() {
            outstanding if outstanding < limits.max_requests => serve(&outbox, id, request),
            outstanding if outstanding < 2 * limits.max_requests => outbox.push(id, Reply::Busy),
            _ => break,
        }
    }
    outbox.close();
}

/// Sends replies until the connection fails or the outbox is closed. Returns whether the connection
/// was closed gracefully.
pub(crate) async fn send_replies(mut tx: Sender, outbox: Outbox) -> bool {
    while let Some((id, reply)) = poll_fn(|cx| outbox.poll_next(cx)).await {
        let frame = encode_reply(id, &reply);
        let mut send = pin!(tx.send(CLIENT_IO_CLASS, frame));
        // A client that does not read must not block this task after the connection is closed.
        let sent = poll_fn(|cx| match send.as_mut().poll(cx) {
            Poll::Ready(sent) => Poll::Ready(sent.is_ok()),
            Poll::Pending => outbox.poll_closed(cx).map(|()| false),
        });
        if !sent.await {
            outbox.close();
            break;
        }
        outbox.mark_sent();
    }
    let aborted = outbox.0.lock().stage == ShutdownStage::Closed;
    if aborted {
        tx.abort()
    } else {
        tx.close()
    }
    !aborted
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll_next_reply(outbox: &Outbox) -> Poll<Option<(u64, Reply)>> {
        outbox.poll_next(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn finish_sends_queued_replies_first() {
        let outbox = Outbox::default();
        assert_eq!(poll_next_reply(&outbox), Poll::Pending);
        outbox.push(7, Reply::KeyNotFound);
        outbox.drain_and_close();
        assert_eq!(poll_next_reply(&outbox), Poll::Ready(Some((7, Reply::KeyNotFound))));
        assert_eq!(poll_next_reply(&outbox), Poll::Ready(None));
    }

    #[test]
    fn nothing_is_sent_after_close() {
        let outbox = Outbox::default();
        outbox.push(7, Reply::KeyNotFound);
        outbox.close();
        outbox.push(8, Reply::KeyNotFound);
        assert_eq!(poll_next_reply(&outbox), Poll::Ready(None));
        outbox.drain_and_close();
        assert_eq!(outbox.0.lock().stage, ShutdownStage::Closed);
    }

    #[test]
    fn request_is_outstanding_until_its_reply_is_sent() {
        let outbox = Outbox::default();
        assert_eq!((outbox.add_outstanding_request(), outbox.add_outstanding_request()), (0, 1));
        outbox.push(1, Reply::Busy);
        assert_eq!(outbox.add_outstanding_request(), 2);
        assert!(matches!(poll_next_reply(&outbox), Poll::Ready(Some(_))));
        outbox.mark_sent();
        assert_eq!(outbox.add_outstanding_request(), 2);
    }
}
