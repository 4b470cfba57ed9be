//! The sending side of the connection to one peer. The consensus loop offers the messages of each
//! iteration. If the stream is open and has buffer space, they are sent immediately without waking
//! a task. Otherwise they are queued, up to a byte limit, for the link's task to send. While the
//! peer is unreachable they are dropped, because Raft resends what it needs and stale messages are
//! useless.
//!
//! A partition drops packets silently, and TCP backs off: after a minute, the next retransmission
//! may be a minute away. So a connection whose data stays unacknowledged for `link_timeout` is
//! closed and reopened, with short, frequent attempts. The acknowledgements come from the peer's
//! kernel, so an idle or slow peer keeps its connection. A peer that stops reading loses it only
//! once the socket buffers are full.
//!
//! In request mode the task sends one batch at a time and waits for the response. Messages queued
//! in the meantime form the next batch.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BufMut;
use host::{Addr, Chunks, Class, Host, Mutex, Receiver, Sender, Style, TrySendError};

use super::codec::{Envelope, Frame, body_bytes, encode};
use super::{Purpose, hello};
use crate::driver::Input;
use crate::event::RaftEvent;
use crate::mailbox::Mailbox;

/// The initial delay before reconnecting. It doubles up to `LinkConfig::max_backoff`.
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);

/// The configuration of a link.
#[derive(Clone)]
pub(crate) struct LinkConfig {
    pub(crate) host: Host,
    pub(crate) addr: Addr,
    pub(crate) me: u64,
    pub(crate) peer: u64,
    pub(crate) cluster: u64,
    pub(crate) connect_timeout: Duration,
    /// How long sent data may stay unacknowledged by the peer's host.
    pub(crate) link_timeout: Duration,
    /// The maximum delay between connection attempts. It is half the minimum election timeout, so
    /// that a returning peer receives a heartbeat before it campaigns.
    pub(crate) max_backoff: Duration,
    /// The response timeout; `None` in stream mode.
    pub(crate) rpc_timeout: Option<Duration>,
    /// The size at which a frame takes no more messages.
    pub(crate) frame_bytes: u64,
    /// The maximum number of queued bytes.
    pub(crate) queue_bytes: u64,
    pub(crate) inbox: Mailbox<Input>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Connecting,
    Up,
    Down,
}

struct Inner {
    phase: Phase,
    tx: Option<Sender>,
    /// A frame that did not fit into the send window.
    stalled: Option<Frame>,
    queue: VecDeque<Envelope>,
    bytes: u64,
    /// Whether the task is sending a frame. If so, new messages are queued to preserve order.
    busy: bool,
    waker: Option<Waker>,
}

/// The result of [`Link::offer`].
pub(crate) struct OfferResult {
    /// Whether no message was dropped.
    pub(crate) all_accepted: bool,
    /// The number of bytes now queued.
    pub(crate) queued: u64,
}

/// A shared handle to the link to one peer.
#[derive(Clone)]
pub(crate) struct Link {
    inner: Arc<Mutex<Inner>>,
    frame_bytes: u64,
    queue_bytes: u64,
    stream: bool,
}

impl Link {
    pub(crate) fn new(config: &LinkConfig) -> Link {
        let inner = Inner {
            phase: Phase::Connecting,
            tx: None,
            stalled: None,
            queue: VecDeque::new(),
            bytes: 0,
            busy: false,
            waker: None,
        };
        Link {
            inner: Arc::new(Mutex::new(inner)),
            frame_bytes: config.frame_bytes,
            queue_bytes: config.queue_bytes,
            stream: config.rpc_timeout.is_none(),
        }
    }

    /// Whether the link is connected, as far as this node can tell.
    pub(crate) fn is_up(&self) -> bool {
        self.inner.lock().phase == Phase::Up
    }

    /// Sends, queues or drops the messages of one loop iteration, leaving `batch` empty.
    pub(crate) fn offer(&self, batch: &mut Vec<Envelope>) -> OfferResult {
        let mut inner = self.inner.lock();
        if inner.phase == Phase::Down {
            batch.clear();
            return OfferResult { all_accepted: false, queued: 0 };
        }
        let mut messages = batch.drain(..).peekable();
        let idle = !inner.busy && inner.queue.is_empty() && inner.stalled.is_none();
        if self.stream && idle && inner.phase == Phase::Up {
            while messages.peek().is_some() && inner.stalled.is_none() {
                let frame = encode(&mut messages, |bytes| bytes < self.frame_bytes);
                let tx = inner.tx.as_mut().expect("a link that is up has a sender");
                match tx.try_send(frame.class, frame.data.clone()) {
                    Ok(()) => {}
                    Err(TrySendError::Full) => inner.stalled = Some(frame),
                    Err(TrySendError::Closed) => {
                        inner.phase = Phase::Down;
                        messages.for_each(drop);
                        wake(inner);
                        return OfferResult { all_accepted: false, queued: 0 };
                    }
                }
            }
        }
        let mut dropped = false;
        for envelope in messages {
            let bytes = 64 + body_bytes(&envelope.message);
            if inner.bytes > 0 && inner.bytes + bytes > self.queue_bytes {
                dropped = true;
                continue;
            }
            inner.bytes += bytes;
            inner.queue.push_back(envelope);
        }
        let queued = inner.bytes;
        if inner.phase == Phase::Up && (inner.stalled.is_some() || !inner.queue.is_empty()) {
            wake(inner);
        }
        OfferResult { all_accepted: !dropped, queued }
    }

    /// Removes and returns the queued messages.
    #[cfg(test)]
    pub(crate) fn take_queue(&self) -> Vec<Envelope> {
        let mut inner = self.inner.lock();
        inner.bytes = 0;
        inner.queue.drain(..).collect()
    }

    /// The next frame to send, if any.
    fn next_frame(&self) -> Option<Frame> {
        let mut inner = self.inner.lock();
        let frame = inner.stalled.take().or_else(|| {
            if inner.queue.is_empty() {
                return None;
            }
            let Inner { queue, bytes, .. } = &mut *inner;
            let mut messages = std::iter::from_fn(|| {
                let envelope = queue.pop_front()?;
                *bytes -= 64 + body_bytes(&envelope.message);
                Some(envelope)
            });
            Some(encode(&mut messages, |bytes| bytes < self.frame_bytes))
        });
        inner.busy = frame.is_some();
        frame
    }

    fn poll_work(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut inner = self.inner.lock();
        if inner.stalled.is_some() || !inner.queue.is_empty() || inner.phase == Phase::Down {
            return Poll::Ready(());
        }
        inner.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    fn set_phase(&self, phase: Phase, tx: Option<Sender>) {
        let mut inner = self.inner.lock();
        inner.phase = phase;
        inner.busy = false;
        if phase == Phase::Down {
            inner.queue.clear();
            (inner.bytes, inner.stalled) = (0, None);
        }
        let old = std::mem::replace(&mut inner.tx, tx);
        drop(inner);
        if let Some(old) = old {
            old.abort();
        }
    }
}

fn wake(mut inner: MutexGuard<'_, Inner>) {
    let waker = inner.waker.take();
    drop(inner);
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// Runs the link's task. Connects even if there is nothing to send, serves the connection until it
/// breaks, then reconnects.
pub(crate) async fn run(link: Link, config: LinkConfig) {
    let first = INITIAL_BACKOFF.min(config.max_backoff);
    let mut backoff = first;
    loop {
        if let Ok((tx, rx)) = connect(&config).await {
            backoff = first;
            match config.rpc_timeout {
                None => run_stream_mode(&link, tx, rx).await,
                Some(timeout) => run_request_mode(&link, &config, timeout, tx, rx).await,
            }
            config.host.emit(RaftEvent::LinkLost { group: 0, to: config.peer });
        }
        link.set_phase(Phase::Down, None);
        if config.inbox.push(Input::Unreachable(config.peer)).is_err() {
            return;
        }
        config.host.clock().sleep(backoff).await;
        backoff = (backoff * 2).min(config.max_backoff);
        link.set_phase(Phase::Connecting, None);
    }
}

async fn connect(config: &LinkConfig) -> io::Result<(Sender, Receiver)> {
    let conn = config.host.net().dial(&config.addr, config.connect_timeout, Style::Stream).await?;
    let (mut tx, rx) = conn.split();
    tx.give_up_after(config.link_timeout);
    let purpose = match config.rpc_timeout {
        None => Purpose::Stream,
        Some(_) => Purpose::Request,
    };
    tx.send(Class("hello"), hello(purpose, config.me, config.cluster)).await?;
    Ok((tx, rx))
}

/// Sends frames until the connection breaks. The peer never sends in stream mode, so any data, EOF
/// or error ends the connection.
async fn run_stream_mode(link: &Link, tx: Sender, mut rx: Receiver) {
    link.set_phase(Phase::Up, Some(tx));
    let mut broken = pin!(rx.recv());
    loop {
        while let Some(frame) = link.next_frame() {
            let sending = match link.inner.lock().tx.as_mut() {
                Some(tx) => tx.send(frame.class, frame.data),
                None => return,
            };
            if sending.await.is_err() {
                return;
            }
        }
        let work = std::future::poll_fn(|cx| {
            if broken.as_mut().poll(cx).is_ready() {
                return Poll::Ready(false);
            }
            link.poll_work(cx).map(|()| true)
        });
        if !work.await || link.inner.lock().phase == Phase::Down {
            return;
        }
    }
}

/// Sends one batch at a time and waits for its response. Returns when a response is missing or
/// wrong.
async fn run_request_mode(
    link: &Link,
    config: &LinkConfig,
    timeout: Duration,
    mut tx: Sender,
    mut rx: Receiver,
) {
    link.set_phase(Phase::Up, None);
    let mut seq = 0u64;
    loop {
        let Some(frame) = link.next_frame() else {
            let mut broken = pin!(rx.recv());
            let work = std::future::poll_fn(|cx| {
                if broken.as_mut().poll(cx).is_ready() {
                    return Poll::Ready(false);
                }
                link.poll_work(cx).map(|()| true)
            });
            if !work.await {
                return;
            }
            continue;
        };
        seq += 1;
        let exchange = async {
            tx.send(frame.class, encode_request(seq, &frame.data)).await?;
            rx.recv().await
        };
        match config.host.clock().within(timeout, exchange).await {
            Some(Ok(Some(response))) if response.to_bytes()[..] == seq.to_le_bytes() => {}
            _ => {
                tx.abort();
                return;
            }
        }
    }
}

/// Encodes a request: the sequence number followed by the frame.
fn encode_request(seq: u64, data: &Chunks) -> Chunks {
    let mut head = Vec::with_capacity(8);
    head.put_u64_le(seq);
    let mut out = Chunks::from(head);
    out.extend(data);
    out
}
