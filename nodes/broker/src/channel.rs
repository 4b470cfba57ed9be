//! The client side of a connection to a broker. Many calls can be in flight, and responses are
//! matched to requests by correlation id. When the connection breaks, all pending and later calls
//! fail. The caller must then open a new channel, and the outcome of the pending requests is
//! unknown.
//!
//! One task reads responses until the channel is dropped. A response without a pending call is
//! discarded, since the call may have been cancelled.
//!
//! Not supported: timeouts (wrap a call in `Clock::within`) and version negotiation (all brokers
//! run the same build).

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::{Addr, Chunks, Class, Host, Mutex, Receiver, Sender, Style, Thread, Until};
use tokio::sync::oneshot;

use crate::api;
use crate::wire::{self, Ask};

#[cfg(test)]
#[path = "channel_tests.rs"]
mod tests;

/// A connection to a broker. Clones share it, and dropping the last one closes it.
#[derive(Clone)]
pub(crate) struct Channel {
    inner: Arc<Inner>,
}

struct Inner {
    _reader: Until,
    client: String,
    sender: Mutex<Sender>,
    waiting: Arc<Mutex<Waiting>>,
}

/// The calls that are waiting for a response, by correlation id.
#[derive(Default)]
struct Waiting {
    next: i32,
    calls: BTreeMap<i32, oneshot::Sender<Chunks>>,
    /// Whether the connection has closed, so that no more responses will arrive.
    closed: bool,
}

impl Channel {
    /// Connects to a broker. Responses are read on `thread`. `client` is the client id sent with
    /// each request.
    pub(crate) async fn dial(
        host: &Host,
        thread: &Thread,
        addr: &Addr,
        client: &str,
        within: Duration,
    ) -> io::Result<Channel> {
        let (sender, receiver) = host.net().dial(addr, within, Style::Stream).await?.split();
        let waiting = Arc::new(Mutex::new(Waiting::default()));
        let task = thread.spawn("channel", read(receiver, waiting.clone()));
        let client = client.into();
        let sender = Mutex::new(sender);
        let reader = Until(vec![task]);
        Ok(Channel { inner: Arc::new(Inner { _reader: reader, client, sender, waiting }) })
    }

    /// Closes the channel if sent data stays unacknowledged by the peer host for `timeout`.
    pub(crate) fn give_up_after(&self, silence: Duration) {
        self.inner.sender.lock().give_up_after(silence);
    }

    /// Sends a request and waits for the response. The request is sent on the first poll, so
    /// requests go out in the order in which their calls are first polled.
    pub(crate) async fn call<A: Ask>(&self, version: i16, body: &A) -> io::Result<A::Answer> {
        self.call_as(api::class_of(A::KEY), version, body).await
    }

    /// Like `call`, but with `class` instead of the API's message class. Used for a follower's
    /// fetch.
    pub(crate) async fn call_as<A: Ask>(
        &self,
        class: Class,
        version: i16,
        body: &A,
    ) -> io::Result<A::Answer> {
        let (_entry, answer, sent) = {
            let mut sender = self.inner.sender.lock();
            let (number, answer) = self.inner.waiting.lock().register()?;
            let entry = Entry { waiting: &self.inner.waiting, number };
            let frame = wire::ask(version, number, &self.inner.client, body)?;
            (entry, answer, sender.send(class, frame))
        };
        sent.await?;
        let frame = answer.await.map_err(|_| io::Error::from(io::ErrorKind::ConnectionReset))?;
        wire::answer::<A>(version, frame)
    }

    /// Sends a request that gets no response, such as Produce with acks = 0. Completes when the
    /// connection has accepted it.
    pub(crate) async fn tell<A: Ask>(&self, version: i16, body: &A) -> io::Result<()> {
        let sent = {
            let mut sender = self.inner.sender.lock();
            let number = self.inner.waiting.lock().number()?;
            let frame = wire::ask(version, number, &self.inner.client, body)?;
            sender.send(api::class_of(A::KEY), frame)
        };
        sent.await
    }

    /// Whether the connection is known to be broken.
    pub(crate) fn closed(&self) -> bool {
        self.inner.waiting.lock().closed
    }

    /// The number of calls that are waiting for a response.
    #[cfg(test)]
    pub(crate) fn waiting(&self) -> usize {
        self.inner.waiting.lock().calls.len()
    }
}

/// Unregisters a pending call on drop, so that a cancelled call leaves no entry behind.
struct Entry<'a> {
    waiting: &'a Mutex<Waiting>,
    number: i32,
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        self.waiting.lock().calls.remove(&self.number);
    }
}

impl Waiting {
    fn number(&mut self) -> io::Result<i32> {
        if self.closed {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        let number = self.next;
        self.next = self.next.checked_add(1).unwrap_or(0);
        Ok(number)
    }

    fn register(&mut self) -> io::Result<(i32, oneshot::Receiver<Chunks>)> {
        let number = self.number()?;
        let (tell, answer) = oneshot::channel();
        self.calls.insert(number, tell);
        Ok((number, answer))
    }
}

/// Delivers each response to its pending call, until the connection closes.
async fn read(mut receiver: Receiver, waiting: Arc<Mutex<Waiting>>) {
    while let Ok(Some(frame)) = receiver.recv().await {
        // A message without a correlation id closes the channel.
        let Some(number) = wire::correlation(&frame) else {
            break;
        };
        if let Some(call) = waiting.lock().calls.remove(&number) {
            let _ = call.send(frame);
        }
    }
    let mut waiting = waiting.lock();
    waiting.closed = true;
    waiting.calls.clear();
}
