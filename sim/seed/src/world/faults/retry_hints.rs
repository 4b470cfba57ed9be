//! Retry hints: faults that make clients retry sooner or send requests twice.
//!
//! A hint changes nothing by itself. A workload has to query the hints and apply them, and then
//! behaves like a client configured that way. When hints overlap, the shortest time applies. Not
//! supported: hints for nodes.

use std::time::Duration;

/// The retry behaviour that one fault requests from a client while the fault is active.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryOverride {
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
pub struct RetryOverrides {
    /// The shortest requested response timeout. The client retries immediately when it expires.
    pub hurry: Option<Duration>,
    /// If set, send every request twice. Holds the shortest requested delay between the copies, and
    /// whether the second copy goes to a different node.
    pub repeat: Option<(Duration, bool)>,
}

impl RetryOverrides {
    pub(super) fn combine(all: impl Iterator<Item = RetryOverride>) -> RetryOverrides {
        let mut combined = RetryOverrides::default();
        for hint in all {
            match hint {
                RetryOverride::Hurry { within } => {
                    combined.hurry =
                        Some(combined.hurry.map_or(within, |shortest| shortest.min(within)));
                }
                RetryOverride::Repeat { after, elsewhere } => {
                    let requested = (after, elsewhere);
                    combined.repeat =
                        Some(combined.repeat.map_or(requested, |shortest| shortest.min(requested)));
                }
            }
        }
        combined
    }
}
