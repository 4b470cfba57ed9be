//! To what faults urge clients: to ask again sooner, or twice. An urge changes nothing by itself; a load that
//! asks for it follows it, as clients do whose settings say so. Of several the most impatient counts.
//! Left out: urging nodes.

use std::time::Duration;

/// What a fault urges a client to, for as long as it lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urge {
    /// Wait no longer than this for an answer, and then ask again at once.
    Hurry {
        /// How long to wait.
        within: Duration,
    },
    /// Send every request twice, under one number.
    Repeat {
        /// How long after the first.
        after: Duration,
        /// Whether the second goes to another node.
        elsewhere: bool,
    },
}

/// What all faults together urge a client to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Urges {
    /// The shortest time that it is to wait for an answer before it asks again at once.
    pub hurry: Option<Duration>,
    /// Send every request twice: how long after the first, the shortest counts, and whether to another
    /// node.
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
