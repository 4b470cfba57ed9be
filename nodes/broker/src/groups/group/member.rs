//! The coordinator's state for one member: its metadata, session expiry and pending requests. The
//! session timeout runs from the member's last request, and is suspended while the member waits for
//! a response. `ConsumerGroup` acts on expired sessions.

use std::time::Duration;

use host::Mono;

use super::super::entry::MemberMetadata;
use super::response::RequestTicket;

/// A group member's metadata, session and pending requests.
#[derive(Debug)]
pub(super) struct GroupMember {
    pub(super) metadata: MemberMetadata,
    /// When the session expires, unless the member has a pending request or sends a heartbeat.
    pub(super) session_expires_at: Mono,
    /// The JoinGroup request that waits for the next generation.
    pub(super) join_waiter: Option<RequestTicket>,
    /// The JoinGroup request that waits for its generation, or the member's new id, to be logged.
    pub(super) join_commit_waiter: Option<RequestTicket>,
    /// The SyncGroup request that waits for the member's assignment.
    pub(super) sync_waiter: Option<RequestTicket>,
    /// Whether the member has sent SyncGroup in this generation.
    pub(super) has_sent_sync: bool,
}

impl GroupMember {
    pub(super) fn new(metadata: MemberMetadata, now: Mono) -> GroupMember {
        let session_expires_at =
            now + Duration::from_millis(u64::from(metadata.session_timeout_ms));
        GroupMember {
            metadata,
            session_expires_at,
            join_waiter: None,
            join_commit_waiter: None,
            sync_waiter: None,
            has_sent_sync: false,
        }
    }

    pub(super) fn has_pending_request(&self) -> bool {
        self.join_waiter.is_some()
            || self.join_commit_waiter.is_some()
            || self.sync_waiter.is_some()
    }

    pub(super) fn renew_session(&mut self, now: Mono) {
        self.session_expires_at =
            now + Duration::from_millis(u64::from(self.metadata.session_timeout_ms));
    }
}
