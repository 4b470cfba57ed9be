//! The client side of a connection to a broker. Many calls can be in flight, and responses are
//! matched to requests by correlation id. When the connection breaks, all pending and later calls
//! fail. The caller must then open a new channel, and the outcome of the pending requests is
//! unknown.
//!
//! One task reads responses until the channel is dropped. A response without a pending call is
//! discarded, since the call may have been cancelled.
//!
//! Not supported: timeouts (wrap a call in `Clock::timeout`) and version negotiation (all brokers
//! run the same build).

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::{
    Addr, CancelOnDrop, Chunks, DeliveryMode, Host, IoClass, Mutex, Receiver, Sender, Thread,
};
use tokio::sync::oneshot;

use crate::api;
use crate::wire::{self, EncodeRequest};

#[cfg(test)]
#[path = "channel_tests.rs"]
mod tests;

/// A connection to a broker. Clones share it, and dropping the last one closes it.
#[derive(Clone)]
pub(crate) struct BrokerChannel {
    inner: Arc<ChannelShared>,
}

struct ChannelShared {
    _reader_task: CancelOnDrop,
    client_id: String,
    sender: Mutex<Sender>,
    pending_calls: Arc<Mutex<PendingCalls>>,
}

/// The calls that are waiting for a response, by correlation id.
#[derive(Default)]
struct PendingCalls {
    next_correlation_id: i32,
    response_senders: BTreeMap<i32, oneshot::Sender<Chunks>>,
    /// Whether the connection has closed, so that no more responses will arrive.
    closed: bool,
}

impl BrokerChannel {
    /// Connects to a broker. Responses are read on `thread`. `client` is the client id sent with
    /// each request.
    pub(crate) async fn connect(
        host: &Host,
        thread: &Thread,
        addr: &Addr,
        client: &str,
        timeout: Duration,
    ) -> io::Result<BrokerChannel> {
        let (sender, receiver) =
            host.net().dial(addr, timeout, DeliveryMode::Stream).await?.split();
        let pending_calls = Arc::new(Mutex::new(PendingCalls::default()));
        let task = thread.spawn("channel", read_responses(receiver, pending_calls.clone()));
        let inner = ChannelShared {
            _reader_task: CancelOnDrop(vec![task]),
            client_id: client.into(),
            sender: Mutex::new(sender),
            pending_calls,
        };
        Ok(BrokerChannel { inner: Arc::new(inner) })
    }

    /// Closes the channel if sent data stays unacknowledged by the peer host for `timeout`.
    pub(crate) fn set_tcp_user_timeout(&self, timeout: Duration) {
        self.inner.sender.lock().give_up_after(timeout);
    }

    /// Sends a request and waits for the response. The request is sent on the first poll, so
    /// requests go out in the order in which their calls are first polled.
    pub(crate) async fn call<A: EncodeRequest>(
        &self,
        version: i16,
        body: &A,
    ) -> io::Result<A::Response> {
        self.call_with_class(api::message_class_of(A::API_KEY), version, body).await
    }

    /// Like `call`, but with `class` instead of the API's message class. Used for a follower's
    /// fetch.
    pub(crate) async fn call_with_class<A: EncodeRequest>(
        &self,
        class: IoClass,
        version: i16,
        body: &A,
    ) -> io::Result<A::Response> {
        let (_entry, response, sent) = {
            let mut sender = self.inner.sender.lock();
            let (correlation_id, response) = self.inner.pending_calls.lock().register()?;
            let entry = PendingCallGuard { pending: &self.inner.pending_calls, correlation_id };
            let frame = wire::encode_request(version, correlation_id, &self.inner.client_id, body)?;
            (entry, response, sender.send(class, frame))
        };
        sent.await?;
        let frame = response.await.map_err(|_| io::Error::from(io::ErrorKind::ConnectionReset))?;
        wire::decode_response::<A>(version, frame)
    }

    /// Sends a request that gets no response, such as Produce with acks = 0. Completes when the
    /// connection has accepted it.
    pub(crate) async fn send_one_way<A: EncodeRequest>(
        &self,
        version: i16,
        body: &A,
    ) -> io::Result<()> {
        let sent = {
            let mut sender = self.inner.sender.lock();
            let correlation_id = self.inner.pending_calls.lock().allocate_id()?;
            let frame = wire::encode_request(version, correlation_id, &self.inner.client_id, body)?;
            sender.send(api::message_class_of(A::API_KEY), frame)
        };
        sent.await
    }

    /// Whether the connection is known to be broken.
    pub(crate) fn is_closed(&self) -> bool {
        self.inner.pending_calls.lock().closed
    }

    /// The number of calls that are waiting for a response.
    #[cfg(test)]
    pub(crate) fn pending_call_count(&self) -> usize {
        self.inner.pending_calls.lock().response_senders.len()
    }
}

/// Unregisters a pending call on drop, so that a cancelled call leaves no entry behind.
struct PendingCallGuard<'a> {
    pending: &'a Mutex<PendingCalls>,
    correlation_id: i32,
}

impl Drop for PendingCallGuard<'_> {
    fn drop(&mut self) {
        self.pending.lock().response_senders.remove(&self.correlation_id);
    }
}

impl PendingCalls {
    fn allocate_id(&mut self) -> io::Result<i32> {
        if self.closed {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = self.next_correlation_id.checked_add(1).unwrap_or(0);
        Ok(correlation_id)
    }

    fn register(&mut self) -> io::Result<(i32, oneshot::Receiver<Chunks>)> {
        let correlation_id = self.allocate_id()?;
        let (tx, rx) = oneshot::channel();
        self.response_senders.insert(correlation_id, tx);
        Ok((correlation_id, rx))
    }
}

/// Delivers each response to its pending call, until the connection closes.
async fn read_responses(mut receiver: Receiver, pending: Arc<Mutex<PendingCalls>>) {
    while let Ok(Some(frame)) = receiver.recv().await {
        // A message without a correlation id closes the channel.
        let Some(correlation_id) = wire::response_correlation_id(&frame) else {
            break;
        };
        if let Some(call) = pending.lock().response_senders.remove(&correlation_id) {
            let _ = call.send(frame);
        }
    }
    let mut pending = pending.lock();
    pending.closed = true;
    pending.response_senders.clear();
}
