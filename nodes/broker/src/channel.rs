//! A connection as the one who asks sees it. Many calls may be under way; each answer finds its question by
//! the number that both carry. When the connection breaks, every call that waits fails, and so does every
//! later one: a new channel is the caller's to dial, and whether what was asked is done, nobody knows.
//!
//! One task reads; it ends with the channel. An answer for which nobody waits is dropped: its question may
//! have been given up. Left out: time limits (put `Clock::within` around a call), negotiation of versions,
//! since brokers of one build talk to each other.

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

/// A connection to a broker. Clones share it; it is closed with the last one.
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

/// Who waits for which answer.
#[derive(Default)]
struct Waiting {
    next: i32,
    calls: BTreeMap<i32, oneshot::Sender<Chunks>>,
    /// Whether nothing more will come.
    closed: bool,
}

impl Channel {
    /// Dials a broker; answers are read on `thread`. `client` is what this side calls itself.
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

    /// The channel closes once the other machine has for so long confirmed nothing of what was asked.
    pub(crate) fn give_up_after(&self, silence: Duration) {
        self.inner.sender.lock().give_up_after(silence);
    }

    /// Asks, and waits for the answer. What is asked has left once this was polled first, so calls are
    /// sent in the order in which they are polled.
    pub(crate) async fn call<A: Ask>(&self, version: i16, body: &A) -> io::Result<A::Answer> {
        self.call_as(api::class_of(A::KEY), version, body).await
    }

    /// The same under another class than the api's, for a follower's fetch.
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

    /// Sends a question that has no answer, as Produce with acks = 0. Done once the connection took it.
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

    /// How many calls wait for their answer.
    #[cfg(test)]
    pub(crate) fn waiting(&self) -> usize {
        self.inner.waiting.lock().calls.len()
    }
}

/// A call under way. Whoever gives up waits no longer.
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

/// Hands each answer to who waits for it, until there are no more.
async fn read(mut receiver: Receiver, waiting: Arc<Mutex<Waiting>>) {
    while let Ok(Some(frame)) = receiver.recv().await {
        // What does not even have a number breaks the connection.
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
