//! The coordinator's state for one member: its metadata, session expiry and pending requests. The
//! session timeout runs from the member's last request, and is suspended while the member waits for
//! a response. `Group` acts on expired sessions.

use std::time::Duration;

use bytes::Bytes;
use host::Mono;

use super::super::entry::Seat;
use super::told::Ticket;
use crate::coding::Label;

/// A group member's metadata, session and pending requests.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) seat: Seat,
    /// When the session expires, unless the member has a pending request or sends a heartbeat.
    pub(super) ends: Mono,
    /// The JoinGroup request that waits for the next generation.
    pub(super) joins: Option<Ticket>,
    /// The JoinGroup request that waits for its generation, or the member's new id, to be logged.
    pub(super) named: Option<Ticket>,
    /// The SyncGroup request that waits for the member's assignment.
    pub(super) syncs: Option<Ticket>,
    /// Whether the member has sent SyncGroup in this generation.
    pub(super) synced: bool,
}

impl Member {
    pub(super) fn new(seat: Seat, now: Mono) -> Member {
        let ends = now + Duration::from_millis(u64::from(seat.session_ms));
        Member { seat, ends, joins: None, named: None, syncs: None, synced: false }
    }

    pub(super) fn waits(&self) -> bool {
        self.joins.is_some() || self.named.is_some() || self.syncs.is_some()
    }

    pub(super) fn is_heard(&mut self, now: Mono) {
        self.ends = now + Duration::from_millis(u64::from(self.seat.session_ms));
    }

    pub(super) fn says(&self, protocol: &Label) -> Bytes {
        let said = self.seat.protocols.0.iter().find(|(name, _)| name == protocol);
        said.map(|(_, said)| said.clone()).unwrap_or_default()
    }
}
