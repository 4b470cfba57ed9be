//! The client's retry loop. It keeps one connection, to the presumed leader. It follows redirects,
//! tries the next node after an error, and uses exponential backoff with jitter to avoid a
//! thundering herd. A request is retried until it gets a definite reply or its deadline passes. The
//! caller must ensure that retrying is safe.
//!
//! A `RetryPolicy` can change the timeout per attempt, disable backoff, or send a duplicate of
//! every request. The reply to a duplicate is ignored, so a sent duplicate counts as an attempt
//! with unknown outcome: it may be applied even if the original was rejected.

use std::io;
use std::time::Duration;

use host::{Class, Host, Members, Mono, Receiver, Sender, Style};

use crate::wire::{Reply, Request, decode_reply, encode_request};

const CLIENT: Class = Class("client");
/// How long to wait for a connection before trying another node.
const DIAL: Duration = Duration::from_millis(500);
/// How long sent data may stay unacknowledged by the node's TCP stack before another node is tried.
/// This detects a dead or partitioned host. A node that is merely slow to reply has until the
/// attempt's timeout.
const SILENCE: Duration = Duration::from_secs(1);
/// Requests above this size get the attempt's timeout instead of `TCP_ACK_TIMEOUT`, because a node
/// may stop reading, and so acknowledge nothing, until it has memory for the whole request.
const GREAT: u64 = 4 << 20;
/// The initial backoff. It doubles up to `MAX_BACKOFF`, and is randomised to between 50% and 150%.
const PAUSE: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(160);
/// The minimum timeout of one attempt. An attempt normally gets a quarter of the operation's
/// timeout.
const TRY: Duration = Duration::from_millis(500);

/// The delay between attempts without backoff, which models the client's own processing time.
const NO_PAUSE: Duration = Duration::from_millis(2);

/// Whether a client backs off between attempts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pauses {
    /// Exponential backoff with jitter.
    #[default]
    Growing,
    /// Retry immediately.
    None,
}

/// When and where to send a duplicate of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Twice {
    /// The delay after the original request.
    pub after: Duration,
    /// Whether to send the duplicate to a different node.
    pub elsewhere: bool,
}

/// A client's timeout, backoff and retry behaviour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Manners {
    /// The timeout of one attempt. Defaults to a quarter of the operation's timeout, but at least
    /// 500 ms.
    pub each: Option<Duration>,
    /// The backoff between attempts.
    pub pauses: Pauses,
    /// If set, every request is sent twice.
    pub twice: Option<Twice>,
    /// Disables retries: the client follows redirects to a leader, but gives up after any other
    /// attempt without a definite reply. An attempt may then use the operation's whole timeout.
    pub once: bool,
}

/// Returns the retry policy for the next attempt.
pub(crate) type Ways = Box<dyn Fn() -> Manners + Send + Sync>;

/// The time limits of one operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Patience {
    until: Mono,
    /// The default timeout of one attempt.
    each: Duration,
}

/// Why an attempt got no reply.
enum Missed {
    /// The request was not sent.
    Unsent(io::Error),
    /// The request may have reached the node.
    Sent(io::Error),
}

/// Returns whether the request of this attempt may have been applied, or may still be. With a
/// duplicate, that is true even after a rejection, because the duplicate's reply is ignored.
fn leaves_open(attempt: &Result<Reply, Missed>, twice: bool) -> bool {
    match attempt {
        Ok(Reply::Lost) | Err(Missed::Sent(_)) => true,
        Ok(_) => twice,
        Err(Missed::Unsent(_)) => false,
    }
}

/// The result of sending a request with retries.
pub(crate) struct Asked {
    /// The definite reply, if any: never `Redirect`, `Busy` or `OutcomeUnknown`.
    pub(crate) reply: Option<Reply>,
    /// Whether any attempt or duplicate was sent and has an unknown outcome.
    pub(crate) lost: bool,
    /// Which nodes were reached, to explain a missing reply.
    pub(crate) met: Met,
}

/// How far a client got in reaching the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Met {
    /// No node replied.
    Nobody,
    /// Some nodes replied, but they have no leader, or the leader did not reply.
    Nodes,
    /// A node redirected to a leader that is not in the client's member list.
    Strangers,
}

/// Sends requests to the cluster, with redirects and retries.
pub(crate) struct Asker {
    host: Host,
    pub(crate) members: Members,
    id: u64,
    /// The index in `members.all` of the node that gets the next request.
    target: usize,
    link: Option<(Sender, Receiver)>,
    requests: u64,
    /// The number of consecutive failed attempts.
    vain: u32,
    pub(crate) ways: Option<Ways>,
    manners: Manners,
}

impl Asker {
    pub(crate) fn new(host: Host, members: Members, id: u64) -> Asker {
        assert!(!members.all.is_empty(), "a client needs at least one member");
        let target = (id % members.all.len() as u64) as usize;
        let ways = None;
        let manners = Manners::default();
        Asker { host, members, id, target, link: None, requests: 0, vain: 0, ways, manners }
    }

    pub(crate) fn patience(&self, within: Duration) -> Patience {
        Patience { until: self.host.now() + within, each: TRY.max(within / 4) }
    }

    /// Sends a request, and retries until it gets a definite reply or the deadline passes.
    pub(crate) async fn ask(&mut self, request: &Request, patience: Patience) -> Asked {
        let mut lost = false;
        let mut met = Met::Nobody;
        while !self.left(patience).is_zero() {
            let attempt = self.attempt(request, patience).await;
            if attempt.is_ok() {
                met = Met::Nodes;
            }
            lost |= leaves_open(&attempt, self.manners.twice.is_some());
            match attempt {
                Ok(Reply::Redirect { leader: 0 } | Reply::Busy | Reply::Lost) | Err(_)
                    if self.manners.once =>
                {
                    // The next operation starts with another node.
                    self.link = None;
                    self.target = (self.target + 1) % self.members.all.len();
                    break;
                }
                Ok(Reply::Redirect { leader }) => {
                    if leader > 0 && self.members.get(leader).is_none() {
                        met = Met::Strangers;
                    }
                    self.turn_to(leader, patience).await;
                }
                Ok(Reply::Busy) => self.pause(patience).await,
                Ok(Reply::Lost) | Err(_) => self.turn_to(0, patience).await,
                Ok(reply) => {
                    self.vain = 0;
                    return Asked { reply: Some(reply), lost, met };
                }
            }
        }
        Asked { reply: None, lost, met }
    }

    /// Sends a request once, to the member at index `at`, without following redirects.
    pub(crate) async fn ask_node(
        &mut self,
        at: usize,
        request: &Request,
        within: Duration,
    ) -> io::Result<Reply> {
        if at != self.target {
            self.link = None;
            self.target = at;
        }
        let until = self.host.now() + within;
        let attempt = self.attempt(request, Patience { until, each: within }).await;
        attempt.map_err(|(Missed::Unsent(why) | Missed::Sent(why))| why)
    }

    /// Switches to `leader` if it is known, and otherwise to the next node after a backoff.
    /// Redirects are ignored after as many failed attempts as there are members: nodes that
    /// redirect in a loop may have been removed without learning of it.
    async fn turn_to(&mut self, leader: u64, patience: Patience) {
        self.link = None;
        let known = self.members.all.iter().position(|m| m.id == leader);
        let believed = (self.vain as usize) < self.members.all.len();
        match known.filter(|at| *at != self.target && believed) {
            Some(at) => {
                self.target = at;
                self.vain += 1;
            }
            None => {
                self.target = (self.target + 1) % self.members.all.len();
                self.pause(patience).await;
            }
        }
    }

    async fn pause(&mut self, patience: Patience) {
        if self.manners.pauses == Pauses::None {
            self.vain += 1;
            let clock = self.host.clock();
            return clock.sleep_until(patience.until.min(clock.now() + NO_PAUSE)).await;
        }
        let usual = (PAUSE * (1 << self.vain.min(3))).min(PAUSE_MAX);
        self.vain += 1;
        let least = usual / 2;
        let most = usual * 3 / 2;
        let mut rng = self.host.rng("client_pause", self.id << 32 | self.requests);
        let ns = rng.between(least.as_nanos() as u64, most.as_nanos() as u64);
        let clock = self.host.clock();
        clock.sleep_until(patience.until.min(clock.now() + Duration::from_nanos(ns))).await;
    }

    fn left(&self, patience: Patience) -> Duration {
        patience.until.since(self.host.now())
    }

    /// Sends one request to the current node and waits for the reply. Drops the connection if none
    /// arrives.
    async fn attempt(&mut self, request: &Request, patience: Patience) -> Result<Reply, Missed> {
        self.requests += 1;
        let id = self.requests;
        self.manners = self.ways.as_ref().map_or(self.manners, |ways| ways());
        self.connect(patience).await.map_err(Missed::Unsent)?;
        let (mut tx, mut rx) = self.link.take().expect("connected above");
        let usual = if self.manners.once { Duration::MAX } else { patience.each };
        let within = self.left(patience).min(self.manners.each.unwrap_or(usual));
        let frame = encode_request(id, request);
        let great = frame.len() > GREAT;
        if great {
            tx.give_up_after(within.max(SILENCE));
        }
        let exchange = async {
            tx.send(CLIENT, frame).await?;
            loop {
                let frame = rx.recv().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
                let (answered, reply) = decode_reply(&frame).ok_or(io::ErrorKind::InvalidData)?;
                if answered == id {
                    return io::Result::Ok(reply);
                }
            }
        };
        if let Some(twice) = self.manners.twice {
            self.send_copy(twice, id, request);
        }
        match self.host.clock().within(within, exchange).await {
            Some(Ok(reply)) => {
                if great {
                    tx.give_up_after(SILENCE);
                }
                self.link = Some((tx, rx));
                Ok(reply)
            }
            Some(Err(why)) => Err(Missed::Sent(why)),
            None => {
                tx.abort();
                Err(Missed::Sent(io::Error::new(io::ErrorKind::TimedOut, "no reply in time")))
            }
        }
    }

    /// Sends a duplicate of the request, with the same id, from a separate task.
    fn send_copy(&self, twice: Twice, id: u64, request: &Request) {
        let nodes = &self.members.all;
        let to = (self.target + usize::from(twice.elsewhere)) % nodes.len();
        let addr = nodes[to].client_addr.clone();
        let frame = encode_request(id, request);
        let host = self.host.clone();
        let copy = async move {
            let clock = host.clock();
            clock.sleep(twice.after).await;
            let Ok(conn) = host.net().dial(&addr, DIAL, Style::Stream).await else { return };
            let (mut tx, mut rx) = conn.split();
            if tx.send(CLIENT, frame).await.is_ok() {
                // Wait for the reply: closing earlier could reset the connection before the node
                // reads the request.
                let _ = clock.within(TRY, rx.recv()).await;
            }
        };
        drop(self.host.thread("copies").spawn("client_copy", copy));
    }

    async fn connect(&mut self, patience: Patience) -> io::Result<()> {
        if self.link.is_none() {
            let addr = &self.members.all[self.target].client_addr;
            let within = DIAL.min(self.left(patience));
            let (tx, rx) = self.host.net().dial(addr, within, Style::Stream).await?.split();
            tx.give_up_after(SILENCE);
            self.link = Some((tx, rx));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_may_be_applied_although_original_was_rejected() {
        let error = || io::Error::from(io::ErrorKind::TimedOut);
        for twice in [false, true] {
            assert!(leaves_open(&Ok(Reply::Lost), twice));
            assert!(leaves_open(&Err(Missed::Sent(error())), twice));
            assert!(!leaves_open(&Err(Missed::Unsent(error())), twice));
            for told in [Reply::Busy, Reply::Redirect { leader: 2 }, Reply::NoSession] {
                assert_eq!(leaves_open(&Ok(told), twice), twice);
            }
        }
    }
}
