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
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use host::{Addr, DeliveryMode, Host, IoClass, Mutex, Receiver, Sender, TrySendError};

use super::codec::{
    GroupMessage, OutgoingFrame, encode_frame, encode_frame_after, message_entry_bytes,
};
use super::{ConnectionPurpose, encode_hello};
use crate::driver::DriverInput;
use crate::event::RaftEvent;
use crate::mailbox::Mailbox;

/// The initial delay before reconnecting. It doubles up to `PeerLinkConfig::max_backoff`.
const INITIAL_RECONNECT_BACKOFF: Duration = Duration::from_millis(20);

/// The configuration of a link.
#[derive(Clone)]
pub(crate) struct PeerLinkConfig {
    pub(crate) host: Host,
    pub(crate) peer_addr: Addr,
    pub(crate) me: u64,
    pub(crate) peer: u64,
    pub(crate) cluster_hash: u64,
    pub(crate) connect_timeout: Duration,
    /// How long sent data may stay unacknowledged by the peer's host.
    pub(crate) unacked_data_timeout: Duration,
    /// The maximum delay between connection attempts. It is half the minimum election timeout, so
    /// that a returning peer receives a heartbeat before it campaigns.
    pub(crate) max_backoff: Duration,
    /// The response timeout; `None` in stream mode.
    pub(crate) rpc_timeout: Option<Duration>,
    /// The size at which a frame takes no more messages.
    pub(crate) target_frame_bytes: u64,
    /// The maximum number of queued bytes.
    pub(crate) max_queued_bytes: u64,
    pub(crate) driver_inbox: Mailbox<DriverInput>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LinkPhase {
    Connecting,
    Up,
    Down,
}

struct LinkState {
    phase: LinkPhase,
    tx: Option<Sender>,
    /// A frame that did not fit into the send window.
    stalled_frame: Option<OutgoingFrame>,
    queue: VecDeque<GroupMessage>,
    queued_bytes: u64,
    /// Whether the task is sending a frame. If so, new messages are queued to preserve order.
    is_sending: bool,
    waker: Option<Waker>,
}

/// The result of [`PeerLink::send_or_queue`].
pub(crate) struct LinkSendOutcome {
    /// Whether no message was dropped.
    pub(crate) all_accepted: bool,
    /// The number of bytes now queued.
    pub(crate) queued_bytes: u64,
}

/// A shared handle to the link to one peer.
#[derive(Clone)]
pub(crate) struct PeerLink {
    inner: Arc<Mutex<LinkState>>,
    target_frame_bytes: u64,
    max_queued_bytes: u64,
    is_stream_mode: bool,
}

impl PeerLink {
    pub(crate) fn new(config: &PeerLinkConfig) -> PeerLink {
        let inner = LinkState {
            phase: LinkPhase::Connecting,
            tx: None,
            stalled_frame: None,
            queue: VecDeque::new(),
            queued_bytes: 0,
            is_sending: false,
            waker: None,
        };
        PeerLink {
            inner: Arc::new(Mutex::new(inner)),
            target_frame_bytes: config.target_frame_bytes,
            max_queued_bytes: config.max_queued_bytes,
            is_stream_mode: config.rpc_timeout.is_none(),
        }
    }

    /// Whether the link is connected, as far as this node can tell.
    pub(crate) fn is_up(&self) -> bool {
        self.inner.lock().phase == LinkPhase::Up
    }

    /// Sends, queues or drops the messages of one loop iteration, leaving `batch` empty.
    pub(crate) fn send_or_queue(&self, batch: &mut Vec<GroupMessage>) -> LinkSendOutcome {
        let mut inner = self.inner.lock();
        if inner.phase == LinkPhase::Down {
            batch.clear();
            return LinkSendOutcome { all_accepted: false, queued_bytes: 0 };
        }
        let mut messages = batch.iter_mut();
        let idle = !inner.is_sending && inner.queue.is_empty() && inner.stalled_frame.is_none();
        if self.is_stream_mode && idle && inner.phase == LinkPhase::Up {
            while messages.len() > 0 && inner.stalled_frame.is_none() {
                let frame = encode_frame(&mut messages, |bytes| bytes < self.target_frame_bytes);
                let tx = inner.tx.as_mut().expect("a link that is up has a sender");
                match tx.try_send(frame.traffic_class, frame.data.clone()) {
                    Ok(()) => {}
                    Err(TrySendError::Full) => inner.stalled_frame = Some(frame),
                    Err(TrySendError::Closed) => {
                        inner.phase = LinkPhase::Down;
                        batch.clear();
                        wake_link_task(inner);
                        return LinkSendOutcome { all_accepted: false, queued_bytes: 0 };
                    }
                }
            }
        }
        let unsent = messages.len();
        let mut dropped = false;
        for envelope in batch.drain(batch.len() - unsent..) {
            let bytes = 64 + message_entry_bytes(&envelope.message);
            if inner.queued_bytes > 0 && inner.queued_bytes + bytes > self.max_queued_bytes {
                dropped = true;
                continue;
            }
            inner.queued_bytes += bytes;
            inner.queue.push_back(envelope);
        }
        batch.clear();
        let queued_bytes = inner.queued_bytes;
        if inner.phase == LinkPhase::Up
            && (inner.stalled_frame.is_some() || !inner.queue.is_empty())
        {
            wake_link_task(inner);
        }
        LinkSendOutcome { all_accepted: !dropped, queued_bytes }
    }

    /// Removes and returns the queued messages.
    #[cfg(test)]
    pub(crate) fn take_queue(&self) -> Vec<GroupMessage> {
        let mut inner = self.inner.lock();
        inner.queued_bytes = 0;
        inner.queue.drain(..).collect()
    }

    /// The next frame to send, if any. In request mode, `preamble` is the sequence number.
    fn next_frame(&self, preamble: &[u8]) -> Option<OutgoingFrame> {
        let mut inner = self.inner.lock();
        let frame = inner.stalled_frame.take().or_else(|| {
            if inner.queue.is_empty() {
                return None;
            }
            let LinkState { queue, queued_bytes, .. } = &mut *inner;
            let mut messages = queue.iter_mut().inspect(|envelope| {
                *queued_bytes -= 64 + message_entry_bytes(&envelope.message);
            });
            let frame = encode_frame_after(preamble, &mut messages, |bytes| {
                bytes < self.target_frame_bytes
            });
            match messages.len() {
                0 => queue.clear(),
                unsent => drop(queue.drain(..queue.len() - unsent)),
            }
            Some(frame)
        });
        inner.is_sending = frame.is_some();
        frame
    }

    fn poll_work(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut inner = self.inner.lock();
        if inner.stalled_frame.is_some()
            || !inner.queue.is_empty()
            || inner.phase == LinkPhase::Down
        {
            return Poll::Ready(());
        }
        inner.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    fn set_phase(&self, phase: LinkPhase, tx: Option<Sender>) {
        let mut inner = self.inner.lock();
        inner.phase = phase;
        inner.is_sending = false;
        if phase == LinkPhase::Down {
            inner.queue.clear();
            (inner.queued_bytes, inner.stalled_frame) = (0, None);
        }
        let old = std::mem::replace(&mut inner.tx, tx);
        drop(inner);
        if let Some(old) = old {
            old.abort();
        }
    }
}

fn wake_link_task(mut inner: MutexGuard<'_, LinkState>) {
    let waker = inner.waker.take();
    drop(inner);
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// Runs the link's task. Connects even if there is nothing to send, serves the connection until it
/// breaks, then reconnects.
pub(crate) async fn run_link(link: PeerLink, config: PeerLinkConfig) {
    let first = INITIAL_RECONNECT_BACKOFF.min(config.max_backoff);
    let mut backoff = first;
    loop {
        if let Ok((tx, rx)) = connect_to_peer(&config).await {
            backoff = first;
            match config.rpc_timeout {
                None => run_stream_mode(&link, tx, rx).await,
                Some(timeout) => run_request_mode(&link, &config, timeout, tx, rx).await,
            }
            config.host.emit(RaftEvent::LinkLost { group: 0, to: config.peer });
        }
        link.set_phase(LinkPhase::Down, None);
        if config.driver_inbox.push(DriverInput::PeerUnreachable(config.peer)).is_err() {
            return;
        }
        config.host.clock().sleep(backoff).await;
        backoff = (backoff * 2).min(config.max_backoff);
        link.set_phase(LinkPhase::Connecting, None);
    }
}

async fn connect_to_peer(config: &PeerLinkConfig) -> io::Result<(Sender, Receiver)> {
    let conn = config
        .host
        .net()
        .dial(&config.peer_addr, config.connect_timeout, DeliveryMode::Stream)
        .await?;
    let (mut tx, rx) = conn.split();
    tx.give_up_after(config.unacked_data_timeout);
    let purpose = match config.rpc_timeout {
        None => ConnectionPurpose::MessageStream,
        Some(_) => ConnectionPurpose::RequestResponse,
    };
    tx.send(IoClass("hello"), encode_hello(purpose, config.me, config.cluster_hash)).await?;
    Ok((tx, rx))
}

/// Sends frames until the connection breaks. The peer never sends in stream mode, so any data, EOF
/// or error ends the connection.
async fn run_stream_mode(link: &PeerLink, tx: Sender, mut rx: Receiver) {
    link.set_phase(LinkPhase::Up, Some(tx));
    let mut broken = pin!(rx.recv());
    loop {
        while let Some(frame) = link.next_frame(&[]) {
            let sending = match link.inner.lock().tx.as_mut() {
                Some(tx) => tx.send(frame.traffic_class, frame.data),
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
        if !work.await || link.inner.lock().phase == LinkPhase::Down {
            return;
        }
    }
}

/// Sends one batch at a time and waits for its response. Returns when a response is missing or
/// wrong.
async fn run_request_mode(
    link: &PeerLink,
    config: &PeerLinkConfig,
    timeout: Duration,
    mut tx: Sender,
    mut rx: Receiver,
) {
    link.set_phase(LinkPhase::Up, None);
    // Most timeouts are only postponed, which costs an alarm nothing.
    let mut alarm = config.host.clock().alarm();
    for seq in 1u64.. {
        // Before the request is sent, anything from the peer ends the connection.
        let mut response = pin!(rx.recv());
        let next = std::future::poll_fn(|cx| {
            loop {
                if response.as_mut().poll(cx).is_ready() {
                    return Poll::Ready(None);
                }
                if let Some(frame) = link.next_frame(&seq.to_le_bytes()) {
                    return Poll::Ready(Some(frame));
                }
                ready!(link.poll_work(cx));
            }
        });
        let Some(frame) = next.await else { return };
        alarm.set(config.host.now() + timeout);
        let sending = tx.send(frame.traffic_class, frame.data);
        let mut exchange = pin!(async {
            sending.await?;
            response.await
        });
        let outcome = std::future::poll_fn(|cx| match exchange.as_mut().poll(cx) {
            Poll::Ready(response) => Poll::Ready(response.ok().flatten()),
            Poll::Pending => alarm.poll_wait(cx).map(|()| None),
        });
        if outcome.await.is_none_or(|response| response.to_bytes()[..] != seq.to_le_bytes()) {
            return tx.abort();
        }
    }
}
