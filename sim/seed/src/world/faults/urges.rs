//! Retry hints: faults that make clients retry sooner or send requests twice.
//!
//! A hint changes nothing by itself. A workload has to query the hints and apply them, and then
//! behaves like a client configured that way. When hints overlap, the shortest time applies. Not
//! supported: hints for nodes.

use std::time::Duration;

/// The retry behaviour that one fault requests from a client while the fault is active.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urge {
    /// Use a short response timeout, and retry immediately when it expires.
    Hurry {
        /// The response timeout.
        within: Duration,
    },
    /// Send every request twice, with the same request number.
    Repeat {
        /// The delay between the two copies.
        after: Duration,
        /// Whether the second copy goes to a different node.
        elsewhere: bool,
    },
}

/// The combined retry hints of all faults that are active on a client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Urges {
    /// The shortest requested response timeout. The client retries immediately when it expires.
    pub hurry: Option<Duration>,
    /// If set, send every request twice. Holds the shortest requested delay between the copies, and
    /// whether the second copy goes to a different node.
    pub repeat: Option<(Duration, bool)>,
}

impl Urges {
    pub(super) fn of(all: impl Iterator<Item = Urge>) -> Urges {
        let mut urges = Urges::default();
        for urge in all {
            match urge {
                Urge::Hurry { within } => {
                    urges.hurry = Some(urges.hurry.map_or(within, |least| least.min(within)));
                }
                Urge::Repeat { after, elsewhere } => {
                    let one = (after, elsewhere);
                    urges.repeat = Some(urges.repeat.map_or(one, |least| least.min(one)));
                }
            }
        }
        urges
    }
}
