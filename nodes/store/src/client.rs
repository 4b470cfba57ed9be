//! The store's client library, used by workloads and the command line. It reports each command as
//! definitely applied, definitely not applied, or unknown.
//!
//! The first command opens a session, and each command gets the session's next sequence number.
//! Until its deadline, a command is retried on one node after another *with the same sequence
//! number*, so only the first attempt to arrive is applied. After the deadline, the outcome is
//! unknown, and the next command gets the next number. A late duplicate of the unknown command is
//! harmless. If it arrives before the next command, it is applied, which "unknown" allows; if it
//! arrives later, it is rejected as stale.
//!
//! An evicted session is replaced transparently, unless an attempt with unknown outcome was sent
//! under it. A client runs one operation at a time; use several clients for concurrency. Not
//! supported: pipelining.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use host::{Addr, Host, Members};

use crate::command::{CommandOrigin, MAX_KEY_LEN, WriteAction};
pub use crate::requester::{Backoff, DuplicateSendPlan, RetryPolicy};
use crate::requester::{LeaderReachability, OperationTimeouts, RequestResult, RetryingRequester};
pub use crate::wire::Item;
use crate::wire::{MAX_MEMBER_IDS, Reply, Request};
pub use raft_driver::members::{Membership, TargetMembership};

/// The outcome of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The command was applied.
    Ok {
        /// The log index at which it was applied, which is also the version of the value that it
        /// wrote. 0 for a leadership transfer, which has no log entry.
        version: u64,
    },
    /// The compare-and-set was not applied and never will be, because the key is not at the
    /// expected version.
    Mismatch {
        /// The key's version when it was compared; 0 if there was no such key.
        version: u64,
    },
    /// The command was not applied and never will be, for the given reason.
    Fail(&'static str),
    /// The command may have been applied, or may still be.
    Unknown,
}

/// The result of [`Client::get`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GetResult {
    /// The key's value.
    Value {
        /// The log index of the command that wrote the value.
        version: u64,
        /// The id of the client that wrote the value.
        client: u64,
        /// The writer's operation id.
        op: u64,
        /// The value.
        value: Bytes,
    },
    /// There is no such key.
    Missing,
    /// The read timed out or was rejected, for the given reason.
    Fail(&'static str),
}

/// The result of [`Client::range`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RangeResult {
    /// The items in the range.
    Items {
        /// The items in key order, all read at the same point in time.
        items: Vec<Item>,
        /// Whether more items follow the last one, because `limit` or the node's `max_range` was
        /// reached.
        more: bool,
    },
    /// The read timed out or was rejected, for the given reason.
    Fail(&'static str),
}

/// The status that a node reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// The id of the node's current leader, or 0 if it has none.
    pub leader: u64,
    /// The log index of the last command that its state machine applied.
    pub index: u64,
    /// The hash of its state.
    pub hash: u64,
    /// The number of keys.
    pub keys: u64,
}

/// Failure reason: some nodes replied, but no leader did.
pub const REASON_NO_LEADER: &str = "no leader in time";
/// Failure reason: no node replied.
pub const REASON_NO_REPLY: &str = "no node answered in time";
/// Failure reason: a node redirected to a leader that is not in the client's member list.
pub const REASON_LEADER_NOT_LISTED: &str =
    "the leader is not among the given members; add its address";
const REASON_KEY_TOO_LONG: &str = "the key is too long";

/// A client of the store, with one connection and one session.
pub struct Client {
    requester: RetryingRequester,
    id: u64,
    session: Option<ClientSession>,
}

/// An open session.
struct ClientSession {
    id: u64,
    /// The sequence number of the last command.
    last_sequence: u64,
}

impl Client {
    /// Creates a client with a unique `id`, without connecting. The id selects the first node to
    /// contact, which spreads clients over the nodes.
    ///
    /// # Panics
    /// If there are no members.
    pub fn new(host: Host, members: Members, id: u64) -> Client {
        Client { requester: RetryingRequester::new(host, members, id), id, session: None }
    }

    /// Sets a function that the client calls before each attempt to get its retry policy.
    pub fn with_retry_policy(
        mut self,
        policy: impl Fn() -> RetryPolicy + Send + Sync + 'static,
    ) -> Client {
        self.requester.policy_fn = Some(Box::new(policy));
        self
    }

    /// The client's id.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Finds the leader and opens a session, so that the first command does not have to. Returns
    /// false on failure, in which case the first command tries again.
    pub async fn connect(&mut self, within: Duration) -> bool {
        let timeouts = self.requester.timeouts_from_now(within);
        self.next_sequence(timeouts).await.is_ok()
    }

    /// Writes a value. `op` is the caller's id for this operation, and is stored with the value.
    pub async fn put(&mut self, key: &[u8], op: u64, value: Bytes, within: Duration) -> Outcome {
        self.send_command(WriteAction::Put, key, op, value, within).await
    }

    /// Deletes a key. Succeeds even if the key does not exist.
    pub async fn delete(&mut self, key: &[u8], op: u64, within: Duration) -> Outcome {
        self.send_command(WriteAction::Delete, key, op, Bytes::new(), within).await
    }

    /// Writes a value if the key is at version `expected`. 0 means that the key must not exist.
    pub async fn compare_and_set(
        &mut self,
        key: &[u8],
        op: u64,
        expected: u64,
        value: Bytes,
        within: Duration,
    ) -> Outcome {
        self.send_command(
            WriteAction::CompareAndSet { expected_version: expected },
            key,
            op,
            value,
            within,
        )
        .await
    }

    /// Reads a key. The read is linearizable.
    pub async fn get(&mut self, key: &[u8], within: Duration) -> GetResult {
        if key.len() > MAX_KEY_LEN {
            return GetResult::Missing;
        }
        let result =
            self.send_request(Request::Get { key: Bytes::copy_from_slice(key) }, within).await;
        match result.definite_reply {
            Some(Reply::Value { version, client_id: client, op_id: op, value }) => {
                GetResult::Value { version, client, op, value }
            }
            Some(Reply::KeyNotFound) => GetResult::Missing,
            Some(Reply::Rejected { reason: rule }) => GetResult::Fail(rule.message()),
            Some(_) => GetResult::Fail("unexpected reply from the node"),
            None => GetResult::Fail(no_reply_reason(result.leader_reachability)),
        }
    }

    /// Reads at most `limit` keys in `from..to`. An empty `to` means no upper bound. The read is
    /// linearizable.
    pub async fn range(
        &mut self,
        from: &[u8],
        to: &[u8],
        limit: u32,
        within: Duration,
    ) -> RangeResult {
        if from.len().max(to.len()) > MAX_KEY_LEN {
            return RangeResult::Fail(REASON_KEY_TOO_LONG);
        }
        let start_key = Bytes::copy_from_slice(from);
        let end_key = Bytes::copy_from_slice(to);
        let request = Request::Range { start_key, end_key, max_items: limit };
        let result = self.send_request(request, within).await;
        match result.definite_reply {
            Some(Reply::RangeItems { items, has_more: more }) => RangeResult::Items { items, more },
            Some(Reply::Rejected { reason: rule }) => RangeResult::Fail(rule.message()),
            Some(_) => RangeResult::Fail("unexpected reply from the node"),
            None => RangeResult::Fail(no_reply_reason(result.leader_reachability)),
        }
    }

    /// Queries the status of the member `node`, without retries. Returns `None` if there is no
    /// reply, or if a different member replies.
    pub async fn status(&mut self, node: u64, within: Duration) -> Option<Status> {
        let at = self.requester.members.all.iter().position(|m| m.id == node)?;
        let (me, status) = self.status_at(at, within).await.ok()?;
        (me == node).then_some(status)
    }

    /// Queries the node at the address of `members.all[at]`, without retries. Returns its status
    /// and the member id that it reports, which may differ from the expected one.
    ///
    /// # Panics
    /// If `at` is out of range.
    pub async fn status_at(&mut self, at: usize, within: Duration) -> io::Result<(u64, Status)> {
        match self.requester.send_once_to_node(at, &Request::Status, within).await? {
            Reply::Status {
                member_id,
                leader,
                applied_index: index,
                state_hash: hash,
                key_count: keys,
            } => Ok((member_id, Status { leader, index, hash, keys })),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// Fetches every member's client address from the node at the address of `members.all[at]`,
    /// without retries.
    ///
    /// # Panics
    /// If `at` is out of range.
    pub async fn fetch_addresses_from(
        &mut self,
        at: usize,
        within: Duration,
    ) -> io::Result<Vec<(u64, Addr)>> {
        let invalid_reply = || io::Error::from(io::ErrorKind::InvalidData);
        let Reply::Addresses(all) =
            self.requester.send_once_to_node(at, &Request::GetAddresses, within).await?
        else {
            return Err(invalid_reply());
        };
        let read = |(id, addr): (u64, Bytes)| {
            let text = std::str::from_utf8(&addr).map_err(|_| invalid_reply())?;
            Ok((id, Addr::from(text)))
        };
        all.into_iter().map(read).collect()
    }

    /// Transfers leadership to the member `to`. Also succeeds if `to` is already the leader, or if
    /// a different member became leader meanwhile.
    pub async fn transfer_leadership(&mut self, to: u64, within: Duration) -> Outcome {
        command_outcome(self.send_request(Request::TransferLeadership { to }, within).await)
    }

    /// Fetches the cluster's membership from the leader.
    pub async fn members(&mut self, within: Duration) -> Result<Membership, &'static str> {
        let result = self.send_request(Request::GetMembership, within).await;
        match result.definite_reply {
            Some(Reply::Membership(members)) => Ok(members),
            Some(_) => Err("unexpected reply from the node"),
            None => Err(no_reply_reason(result.leader_reachability)),
        }
    }

    /// Changes the cluster's membership to `target`. Returns `Ok` once it is in effect, with the
    /// log index of the change. The request is idempotent.
    pub async fn change_membership(
        &mut self,
        target: TargetMembership,
        within: Duration,
    ) -> Outcome {
        if target.voters.len().max(target.learners.len()) > MAX_MEMBER_IDS {
            return Outcome::Fail("too many members");
        }
        command_outcome(self.send_request(Request::ChangeMembership(target), within).await)
    }

    /// Sends a request that needs no session, and retries it for `within`.
    async fn send_request(&mut self, request: Request, within: Duration) -> RequestResult {
        let timeouts = self.requester.timeouts_from_now(within);
        self.requester.send_with_retries(&request, timeouts).await
    }

    async fn send_command(
        &mut self,
        action: WriteAction,
        key: &[u8],
        op_id: u64,
        value: Bytes,
        within: Duration,
    ) -> Outcome {
        if key.len() > MAX_KEY_LEN {
            return Outcome::Fail(REASON_KEY_TOO_LONG);
        }
        let key = Bytes::copy_from_slice(key);
        let timeouts = self.requester.timeouts_from_now(within);
        loop {
            let (session_id, sequence) = match self.next_sequence(timeouts).await {
                Ok(next) => next,
                Err(why) => return Outcome::Fail(why),
            };
            let origin = CommandOrigin { session_id, sequence, client_id: self.id, op_id };
            let key = key.clone();
            let value = value.clone();
            let result = self
                .requester
                .send_with_retries(&Request::Write { origin, action, key, value }, timeouts)
                .await;
            if result.definite_reply == Some(Reply::NoSession) {
                self.session = None;
                if !result.maybe_applied {
                    continue;
                }
            }
            return command_outcome(result);
        }
    }

    /// Returns the session id and the next sequence number, opening a session if needed. A lost
    /// attempt to open one may leave an unused session behind until it is evicted.
    async fn next_sequence(
        &mut self,
        timeouts: OperationTimeouts,
    ) -> Result<(u64, u64), &'static str> {
        let session = match &mut self.session {
            Some(session) => session,
            none => {
                let result =
                    self.requester.send_with_retries(&Request::OpenSession, timeouts).await;
                let Some(Reply::SessionOpened { session_id }) = result.definite_reply else {
                    return Err(no_reply_reason(result.leader_reachability));
                };
                none.insert(ClientSession { id: session_id, last_sequence: 0 })
            }
        };
        session.last_sequence += 1;
        Ok((session.id, session.last_sequence))
    }
}

/// Converts the result of a request into the command's outcome. A rejection covers only its own
/// attempt. If an earlier attempt has an unknown outcome, only `Done` and `Mismatch` are
/// conclusive, because the session stores them.
fn command_outcome(result: RequestResult) -> Outcome {
    match result.definite_reply {
        Some(Reply::Done { version }) => Outcome::Ok { version },
        Some(Reply::VersionMismatch { current_version: version }) => Outcome::Mismatch { version },
        _ if result.maybe_applied => Outcome::Unknown,
        Some(Reply::Rejected { reason: rule }) => Outcome::Fail(rule.message()),
        None => Outcome::Fail(no_reply_reason(result.leader_reachability)),
        // A stale sequence number, or a reply of the wrong type. Neither is expected, and neither
        // proves that the command was not applied.
        Some(_) => Outcome::Unknown,
    }
}

/// Returns the failure reason for a request that got no definite reply.
fn no_reply_reason(contact: LeaderReachability) -> &'static str {
    match contact {
        LeaderReachability::NoNodeReplied => REASON_NO_REPLY,
        LeaderReachability::OnlyNonLeaders => REASON_NO_LEADER,
        LeaderReachability::LeaderNotInMemberList => REASON_LEADER_NOT_LISTED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::RejectReason;

    #[test]
    fn outcome_is_unknown_without_a_definite_reply() {
        let outcome_of = |definite_reply, maybe_applied| {
            command_outcome(RequestResult {
                definite_reply,
                maybe_applied,
                leader_reachability: LeaderReachability::OnlyNonLeaders,
            })
        };
        assert_eq!(outcome_of(Some(Reply::Done { version: 3 }), true), Outcome::Ok { version: 3 });
        let mismatch = Outcome::Mismatch { version: 0 };
        assert_eq!(outcome_of(Some(Reply::VersionMismatch { current_version: 0 }), true), mismatch);
        let refused = Reply::Rejected { reason: RejectReason::NoSuchMember };
        let why = RejectReason::NoSuchMember.message();
        assert_eq!(outcome_of(Some(refused.clone()), false), Outcome::Fail(why));
        assert_eq!(outcome_of(None, false), Outcome::Fail(REASON_NO_LEADER));
        for reply in [None, Some(refused), Some(Reply::NoSession), Some(Reply::StaleSequence)] {
            assert_eq!(outcome_of(reply, true), Outcome::Unknown);
        }
    }
}
