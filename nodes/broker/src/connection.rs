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
use crate::serve::{self, Caller, Entry, Turn};
use crate::server::Broker;
use crate::wire::{self, Malformed};

#[derive(Default)]
struct State {
    turns: VecDeque<(Turn, u64)>,
    /// The number and total size of the requests whose response has not been sent.
    waiting: u64,
    bytes: u64,
    ended: bool,
}

/// A connection's queue of requests that are waiting for a response.
#[derive(Default)]
pub(crate) struct Line {
    state: Mutex<State>,
    more: Notify,
    room: Notify,
}

impl Line {
    fn push(&self, turn: Turn, bytes: u64) {
        let mut state = self.state.lock();
        state.waiting += 1;
        state.bytes += bytes;
        state.turns.push_back((turn, bytes));
        drop(state);
        self.more.notify_one();
    }

    /// Ends the connection after the queued requests have been served.
    pub(crate) fn finish(&self) {
        self.state.lock().ended = true;
        self.more.notify_one();
    }

    async fn next(&self) -> Option<(Turn, u64)> {
        loop {
            {
                let mut state = self.state.lock();
                match state.turns.pop_front() {
                    Some(turn) => return Some(turn),
                    None if state.ended => return None,
                    None => {}
                }
            }
            self.more.notified().await;
        }
    }

    /// Releases the space of a request whose response has been sent.
    fn left(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.waiting -= 1;
        state.bytes -= bytes;
        drop(state);
        self.room.notify_one();
    }

    /// Waits until the queue has room for another request.
    async fn has_room(&self, most: u64, most_bytes: u64) {
        loop {
            {
                let state = self.state.lock();
                if state.waiting < most && state.bytes < most_bytes {
                    return;
                }
            }
            self.room.notified().await;
        }
    }
}

/// Reads requests until the peer disconnects, goes idle or violates the protocol.
pub(crate) async fn receive(
    broker: Arc<Broker>,
    thread: Thread,
    mut rx: Receiver,
    line: Arc<Line>,
) {
    let clock = broker.host.clock();
    let own = &broker.own;
    let most_bytes = broker.limits.waiting();
    // Reset for each request. Postponing an alarm is free.
    let mut alarm = clock.alarm();
    loop {
        alarm.set(clock.now() + own.idle_timeout);
        let frame: Option<Chunks> = {
            let mut frame = pin!(async {
                line.has_room(own.max_in_flight, most_bytes).await;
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
        match read(&broker, &thread, frame).await {
            Entry::Turn(turn) => line.push(*turn, bytes),
            Entry::Done => {}
            Entry::Close => return,
        }
    }
}

/// Decodes one request and, if it is a Produce, appends its records.
async fn read(broker: &Arc<Broker>, thread: &Thread, frame: Chunks) -> Entry {
    let kind = serve::work_of(&frame);
    let work = Work { kind, bytes: frame.len() };
    let request = thread.run(work, || wire::request(frame, &broker.limits)).await;
    match request {
        Ok(request) => serve::enter(broker, thread, request).await,
        Err(Malformed::Frame(_)) => Entry::Close,
        Err(Malformed::Unserved(asked)) => match wire::refusal(&asked) {
            Some(frame) => {
                Entry::Turn(Box::new(Turn::Ready(api::class_of(asked.api as i16), frame)))
            }
            None => Entry::Close,
        },
    }
}

/// Responds to requests in order, until the connection breaks or the queue is finished.
pub(crate) async fn answer(
    broker: Arc<Broker>,
    thread: Thread,
    (mut tx, peer): (Sender, String),
    line: Arc<Line>,
) {
    let caller = Caller { peer, signal: Arc::default() };
    while let Some((turn, bytes)) = line.next().await {
        match serve::answer(&broker, &thread, turn, &caller).await {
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
        line.left(bytes);
    }
    tx.close();
}

#[cfg(test)]
mod tests {
    use host::Class;
    use test_machine::at_once;

    use super::*;

    fn turn(text: &'static str) -> Turn {
        Turn::Ready(Class(text), Chunks::new())
    }

    fn next(line: &Line) -> Option<Option<&'static str>> {
        let word = |turn| match turn {
            Turn::Ready(class, _) => class.0,
            Turn::Produce(_) | Turn::Serve(_) => "other",
        };
        at_once(line.next()).map(|next| next.map(|(turn, _)| word(turn)))
    }

    #[test]
    fn requests_are_served_in_order_and_drained_before_close() {
        let line = Line::default();
        assert_eq!(next(&line), None, "the queue is empty");
        line.push(turn("one"), 10);
        line.push(turn("two"), 10);
        line.finish();
        assert_eq!([next(&line), next(&line)], [Some(Some("one")), Some(Some("two"))]);
        assert_eq!(next(&line), Some(None));
    }

    #[test]
    fn request_holds_space_until_response_is_sent() {
        let line = Line::default();
        line.push(turn("one"), 60);
        assert!(at_once(line.has_room(2, 100)).is_some());
        line.push(turn("two"), 60);
        assert!(at_once(line.has_room(3, 100)).is_none(), "too many bytes");
        assert!(at_once(line.has_room(2, 1000)).is_none(), "too many requests");
        assert!(next(&line).is_some());
        assert!(at_once(line.has_room(2, 1000)).is_none(), "the response has not been sent");
        line.left(60);
        assert!(at_once(line.has_room(2, 1000)).is_some());
    }
}
