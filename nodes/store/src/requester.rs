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

use host::unit::nanos;
use host::{DeliveryMode, Host, IoClass, Members, Mono, Receiver, Sender};

use crate::wire::{Reply, Request, decode_reply, encode_request};

const CLIENT_IO_CLASS: IoClass = IoClass("client");
/// How long to wait for a connection before trying another node.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// How long sent data may stay unacknowledged by the node's TCP stack before another node is tried.
/// This detects a dead or partitioned host. A node that is merely slow to reply has until the
/// attempt's timeout.
const TCP_ACK_TIMEOUT: Duration = Duration::from_secs(1);
/// Requests above this size get the attempt's timeout instead of `TCP_ACK_TIMEOUT`, because a node
/// may stop reading, and so acknowledge nothing, until it has memory for the whole request.
const LARGE_REQUEST_BYTES: u64 = 4 << 20;
/// The initial backoff. It doubles up to `MAX_BACKOFF`, and is randomised to between 50% and 150%.
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_millis(160);
/// The minimum timeout of one attempt. An attempt normally gets a quarter of the operation's
/// timeout.
const MIN_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);

/// The delay between attempts without backoff, which models the client's own processing time.
const DELAY_WITHOUT_BACKOFF: Duration = Duration::from_millis(2);

/// Whether a client backs off between attempts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Backoff {
    /// Exponential backoff with jitter.
    #[default]
    Growing,
    /// Retry immediately.
    None,
}

/// When and where to send a duplicate of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DuplicateSendPlan {
    /// The delay after the original request.
    pub after: Duration,
    /// Whether to send the duplicate to a different node.
    pub elsewhere: bool,
}

/// A client's timeout, backoff and retry behaviour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetryPolicy {
    /// The timeout of one attempt. Defaults to a quarter of the operation's timeout, but at least
    /// 500 ms.
    pub each: Option<Duration>,
    /// The backoff between attempts.
    pub pauses: Backoff,
    /// If set, every request is sent twice.
    pub twice: Option<DuplicateSendPlan>,
    /// Disables retries: the client follows redirects to a leader, but gives up after any other
    /// attempt without a definite reply. An attempt may then use the operation's whole timeout.
    pub once: bool,
}

/// Returns the retry policy for the next attempt.
pub(crate) type RetryPolicyFn = Box<dyn Fn() -> RetryPolicy + Send + Sync>;

/// The time limits of one operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OperationTimeouts {
    deadline: Mono,
    /// The default timeout of one attempt.
    per_attempt: Duration,
}

/// Why an attempt got no reply.
enum AttemptError {
    /// The request was not sent.
    Unsent(io::Error),
    /// The request may have reached the node.
    MaybeSent(io::Error),
}

/// Returns whether the request of this attempt may have been applied, or may still be. With a
/// duplicate, that is true even after a rejection, because the duplicate's reply is ignored.
fn may_be_applied(attempt: &Result<Reply, AttemptError>, duplicated: bool) -> bool {
    match attempt {
        Ok(Reply::OutcomeUnknown) | Err(AttemptError::MaybeSent(_)) => true,
        Ok(_) => duplicated,
        Err(AttemptError::Unsent(_)) => false,
    }
}

/// The result of sending a request with retries.
pub(crate) struct RequestResult {
    /// The definite reply, if any: never `Redirect`, `Busy` or `OutcomeUnknown`.
    pub(crate) definite_reply: Option<Reply>,
    /// Whether any attempt or duplicate was sent and has an unknown outcome.
    pub(crate) maybe_applied: bool,
    /// Which nodes were reached, to explain a missing reply.
    pub(crate) leader_reachability: LeaderReachability,
}

/// How far a client got in reaching the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderReachability {
    /// No node replied.
    NoNodeReplied,
    /// Some nodes replied, but they have no leader, or the leader did not reply.
    OnlyNonLeaders,
    /// A node redirected to a leader that is not in the client's member list.
    LeaderNotInMemberList,
}

/// Sends requests to the cluster, with redirects and retries.
pub(crate) struct RetryingRequester {
    host: Host,
    pub(crate) members: Members,
    client_id: u64,
    /// The index in `members.all` of the node that gets the next request.
    target_index: usize,
    connection: Option<(Sender, Receiver)>,
    last_request_id: u64,
    /// The number of consecutive failed attempts.
    consecutive_failures: u32,
    pub(crate) policy_fn: Option<RetryPolicyFn>,
    policy: RetryPolicy,
}

impl RetryingRequester {
    pub(crate) fn new(host: Host, members: Members, client_id: u64) -> RetryingRequester {
        assert!(!members.all.is_empty(), "a client needs at least one member");
        let target_index = (client_id % members.all.len() as u64) as usize;
        RetryingRequester {
            host,
            members,
            client_id,
            target_index,
            connection: None,
            last_request_id: 0,
            consecutive_failures: 0,
            policy_fn: None,
            policy: RetryPolicy::default(),
        }
    }

    pub(crate) fn timeouts_from_now(&self, within: Duration) -> OperationTimeouts {
        OperationTimeouts {
            deadline: self.host.now() + within,
            per_attempt: MIN_ATTEMPT_TIMEOUT.max(within / 4),
        }
    }

    /// Sends a request, and retries until it gets a definite reply or the deadline passes.
    pub(crate) async fn send_with_retries(
        &mut self,
        request: &Request,
        timeouts: OperationTimeouts,
    ) -> RequestResult {
        let mut maybe_applied = false;
        let mut leader_reachability = LeaderReachability::NoNodeReplied;
        while !self.time_left(timeouts).is_zero() {
            let attempt = self.attempt_request(request, timeouts).await;
            if attempt.is_ok() {
                leader_reachability = LeaderReachability::OnlyNonLeaders;
            }
            maybe_applied |= may_be_applied(&attempt, self.policy.twice.is_some());
            match attempt {
                Ok(Reply::Redirect { leader: 0 } | Reply::Busy | Reply::OutcomeUnknown)
                | Err(_)
                    if self.policy.once =>
                {
                    // The next operation starts with another node.
                    self.connection = None;
                    self.target_index = (self.target_index + 1) % self.members.all.len();
                    break;
                }
                Ok(Reply::Redirect { leader }) => {
                    if leader > 0 && self.members.get(leader).is_none() {
                        leader_reachability = LeaderReachability::LeaderNotInMemberList;
                    }
                    self.switch_node(leader, timeouts).await;
                }
                Ok(Reply::Busy) => self.back_off(timeouts).await,
                Ok(Reply::OutcomeUnknown) | Err(_) => self.switch_node(0, timeouts).await,
                Ok(reply) => {
                    self.consecutive_failures = 0;
                    return RequestResult {
                        definite_reply: Some(reply),
                        maybe_applied,
                        leader_reachability,
                    };
                }
            }
        }
        RequestResult { definite_reply: None, maybe_applied, leader_reachability }
    }

    /// Sends a request once, to the member at index `at`, without following redirects.
    pub(crate) async fn send_once_to_node(
        &mut self,
        at: usize,
        request: &Request,
        within: Duration,
    ) -> io::Result<Reply> {
        if at != self.target_index {
            self.connection = None;
            self.target_index = at;
        }
        let deadline = self.host.now() + within;
        let attempt = self
            .attempt_request(request, OperationTimeouts { deadline, per_attempt: within })
            .await;
        attempt.map_err(|(AttemptError::Unsent(why) | AttemptError::MaybeSent(why))| why)
    }

    /// Switches to `leader` if it is known, and otherwise to the next node after a backoff.
    /// Redirects are ignored after as many failed attempts as there are members: nodes that
    /// redirect in a loop may have been removed without learning of it.
    async fn switch_node(&mut self, leader: u64, timeouts: OperationTimeouts) {
        self.connection = None;
        let known = self.members.all.iter().position(|m| m.id == leader);
        let follow_redirect = (self.consecutive_failures as usize) < self.members.all.len();
        match known.filter(|at| *at != self.target_index && follow_redirect) {
            Some(at) => {
                self.target_index = at;
                self.consecutive_failures += 1;
            }
            None => {
                self.target_index = (self.target_index + 1) % self.members.all.len();
                self.back_off(timeouts).await;
            }
        }
    }

    async fn back_off(&mut self, timeouts: OperationTimeouts) {
        let pause = match self.policy.pauses {
            Backoff::None => DELAY_WITHOUT_BACKOFF,
            Backoff::Growing => {
                let backoff =
                    (INITIAL_BACKOFF * (1 << self.consecutive_failures.min(3))).min(MAX_BACKOFF);
                let key = self.client_id << 32 | self.last_request_id;
                let mut rng = self.host.rng("client_pause", key);
                Duration::from_nanos(rng.between(nanos(backoff / 2), nanos(backoff * 3 / 2)))
            }
        };
        self.consecutive_failures += 1;
        let clock = self.host.clock();
        clock.sleep_until(timeouts.deadline.min(clock.now() + pause)).await;
    }

    fn time_left(&self, timeouts: OperationTimeouts) -> Duration {
        timeouts.deadline.since(self.host.now())
    }

    /// Sends one request to the current node and waits for the reply. Drops the connection if none
    /// arrives.
    async fn attempt_request(
        &mut self,
        request: &Request,
        timeouts: OperationTimeouts,
    ) -> Result<Reply, AttemptError> {
        self.last_request_id += 1;
        let id = self.last_request_id;
        self.policy = self.policy_fn.as_ref().map_or(self.policy, |policy_fn| policy_fn());
        self.connect(timeouts).await.map_err(AttemptError::Unsent)?;
        let (mut tx, mut rx) = self.connection.take().expect("connected above");
        let default_timeout = if self.policy.once { Duration::MAX } else { timeouts.per_attempt };
        let within = self.time_left(timeouts).min(self.policy.each.unwrap_or(default_timeout));
        let frame = encode_request(id, request);
        let is_large = frame.len() > LARGE_REQUEST_BYTES;
        if is_large {
            tx.give_up_after(within.max(TCP_ACK_TIMEOUT));
        }
        let exchange = async {
            tx.send(CLIENT_IO_CLASS, frame).await?;
            loop {
                let frame = rx.recv().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
                let (reply_id, reply) = decode_reply(&frame).ok_or(io::ErrorKind::InvalidData)?;
                if reply_id == id {
                    return io::Result::Ok(reply);
                }
            }
        };
        if let Some(duplicate) = self.policy.twice {
            self.send_duplicate(duplicate, id, request);
        }
        match self.host.clock().timeout(within, exchange).await {
            Some(Ok(reply)) => {
                if is_large {
                    tx.give_up_after(TCP_ACK_TIMEOUT);
                }
                self.connection = Some((tx, rx));
                Ok(reply)
            }
            Some(Err(why)) => Err(AttemptError::MaybeSent(why)),
            None => {
                tx.abort();
                Err(AttemptError::MaybeSent(io::Error::new(
                    io::ErrorKind::TimedOut,
                    "no reply in time",
                )))
            }
        }
    }

    /// Sends a duplicate of the request, with the same id, from a separate task.
    fn send_duplicate(&self, duplicate: DuplicateSendPlan, id: u64, request: &Request) {
        let nodes = &self.members.all;
        let to = (self.target_index + usize::from(duplicate.elsewhere)) % nodes.len();
        let addr = nodes[to].client_addr.clone();
        let frame = encode_request(id, request);
        let host = self.host.clone();
        let copy = async move {
            let clock = host.clock();
            clock.sleep(duplicate.after).await;
            let Ok(conn) = host.net().dial(&addr, CONNECT_TIMEOUT, DeliveryMode::Stream).await
            else {
                return;
            };
            let (mut tx, mut rx) = conn.split();
            if tx.send(CLIENT_IO_CLASS, frame).await.is_ok() {
                // Wait for the reply: closing earlier could reset the connection before the node
                // reads the request.
                let _ = clock.timeout(MIN_ATTEMPT_TIMEOUT, rx.recv()).await;
            }
        };
        drop(self.host.thread("copies").spawn("client_copy", copy));
    }

    async fn connect(&mut self, timeouts: OperationTimeouts) -> io::Result<()> {
        if self.connection.is_none() {
            let addr = &self.members.all[self.target_index].client_addr;
            let within = CONNECT_TIMEOUT.min(self.time_left(timeouts));
            let (tx, rx) = self.host.net().dial(addr, within, DeliveryMode::Stream).await?.split();
            tx.give_up_after(TCP_ACK_TIMEOUT);
            self.connection = Some((tx, rx));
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
        for duplicated in [false, true] {
            assert!(may_be_applied(&Ok(Reply::OutcomeUnknown), duplicated));
            assert!(may_be_applied(&Err(AttemptError::MaybeSent(error())), duplicated));
            assert!(!may_be_applied(&Err(AttemptError::Unsent(error())), duplicated));
            for reply in [Reply::Busy, Reply::Redirect { leader: 2 }, Reply::NoSession] {
                assert_eq!(may_be_applied(&Ok(reply), duplicated), duplicated);
            }
        }
    }
}
