//! The coordinator's state for one member: its metadata, session expiry and pending requests. The
//! session timeout runs from the member's last request, and is suspended while the member waits for
//! a response. `Group` acts on expired sessions.

use std::time::Duration;

use bytes::Bytes;
use host::Mono;

use super::super::entry::MemberMetadata;
use super::response::Ticket;
use crate::coding::Label;

/// A group member's metadata, session and pending requests.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) metadata: MemberMetadata,
    /// When the session expires, unless the member has a pending request or sends a heartbeat.
    pub(super) expires_at: Mono,
    /// The JoinGroup request that waits for the next generation.
    pub(super) join_waiter: Option<Ticket>,
    /// The JoinGroup request that waits for its generation, or the member's new id, to be logged.
    pub(super) log_waiter: Option<Ticket>,
    /// The SyncGroup request that waits for the member's assignment.
    pub(super) sync_waiter: Option<Ticket>,
    /// Whether the member has sent SyncGroup in this generation.
    pub(super) synced: bool,
}

impl Member {
    pub(super) fn new(metadata: MemberMetadata, now: Mono) -> Member {
        let expires_at = now + Duration::from_millis(u64::from(metadata.session_timeout_ms));
        Member {
            metadata,
            expires_at,
            join_waiter: None,
            log_waiter: None,
            sync_waiter: None,
            synced: false,
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.join_waiter.is_some() || self.log_waiter.is_some() || self.sync_waiter.is_some()
    }

    pub(super) fn renew_session(&mut self, now: Mono) {
        self.expires_at = now + Duration::from_millis(u64::from(self.metadata.session_timeout_ms));
    }

    pub(super) fn protocol_metadata(&self, protocol: &Label) -> Bytes {
        let metadata = self.metadata.protocols.0.iter().find(|(name, _)| name == protocol);
        metadata.map(|(_, metadata)| metadata.clone()).unwrap_or_default()
    }
}
