//! The role that a server reports.

use host::Role;

host::events! {
    /// A change of a program's role, as its output reports it.
    pub enum RoleEvent: "program" {
        /// The program has started, on a host that can become the leader.
        Started = "role_unknown" {
            /// Whether a leader needs a majority of such hosts.
            leader_needs_majority: bool,
        } => Fine, "has no role yet";
        /// The host has become the leader.
        Leader = "leader_elected" {
            /// The term, if the pattern captures it.
            term: Option<u64>,
            /// Whether no pattern reports the end of a leadership, so that only a new leader does.
            is_exclusive: bool,
        } => Story, "becomes the leader{}", in_term(*term);
        /// The host has started an election.
        Candidate = "candidate" {
            /// The term, if the pattern captures it.
            term: Option<u64>,
        } => Story, "becomes a candidate{}", in_term(*term);
        /// The host follows another, or has stopped leading.
        Follower = "follower" {
            /// The term, if the pattern captures it.
            term: Option<u64>,
            /// Whether it was the leader.
            steps_down: bool,
        } => if *steps_down { Story } else { Detail }, "becomes a follower{}", in_term(*term);
    }
    impl {
        fn deposes_other_leaders(&self) -> bool {
            matches!(self, RoleEvent::Leader { is_exclusive: true, .. })
        }

        fn role(&self) -> Option<Role> {
            match self {
                RoleEvent::Leader { .. } => Some(Role { word: "leader", mark: 'L' }),
                RoleEvent::Candidate { .. } => Some(Role { word: "candidate", mark: 'C' }),
                RoleEvent::Follower { .. } => Some(Role { word: "follower", mark: '.' }),
                RoleEvent::Started { .. } => None,
            }
        }
    }
}

fn in_term(term: Option<u64>) -> String {
    term.map_or(String::new(), |term| format!(" in term {term}"))
}
