//! The list of cluster members, which a node receives at boot along with its configuration. The
//! address format depends on the backend: host names in simulation, and socket addresses on real
//! machines.
//!
//! The list does not record which members vote. The consensus protocol changes that, and records it
//! in its log.

use crate::Addr;

/// One member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's id, starting at 1.
    pub id: u64,
    /// The name of the member's host (`n3`).
    pub name: String,
    /// The address on which the member listens for peers.
    pub peer_addr: Addr,
    /// The address on which the member listens for clients.
    pub client_addr: Addr,
}

/// The members of a cluster, and which of them this host is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// This host's id, or 0 if it is not a member (a client, for example).
    pub me: u64,
    /// All members, sorted by id.
    pub all: Vec<Member>,
}

impl Member {
    /// Creates a member with the default host name, `n` followed by the id.
    pub fn new(id: u64, peer_addr: impl Into<Addr>, client_addr: impl Into<Addr>) -> Member {
        let peer_addr = peer_addr.into();
        let client_addr = client_addr.into();
        Member { id, name: format!("n{id}"), peer_addr, client_addr }
    }
}

impl Members {
    /// Returns the member with this id.
    pub fn get(&self, id: u64) -> Option<&Member> {
        self.all.iter().find(|m| m.id == id)
    }
}
