//! Makes the host's disk intermittently slow, as when firmware retries, a drive remaps sectors or a
//! hot drive throttles. During a slow episode, every device job takes `least` to `most` times as
//! long. Slow episodes alternate with normal periods until the fault ends, starting with an
//! episode. Episodes last up to `episode` and normal periods up to `calm`, and at least a tenth of
//! that. Factors and lengths are random and depend only on time, not on the I/O submitted.
//!
//! A job uses the factor in force when it was submitted, and delays the jobs queued after it. If
//! faults overlap, the largest factor applies. Each slowed job counts as an effect. Reads served
//! from the page cache are unaffected.
//!
//! See `disk_slow` for a constantly slow device, and `disk_stall` for a stalled one. Source: Gunawi
//! et al., FAST 2018 (fail-slow at scale).

use std::time::Duration;

use host::settings::Text;
use host::unit::nanos;
use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, IoEffect};

use crate::io_fault;

host::settings! {
    /// The parameters of `disk_fail_slow`.
    pub struct DiskFailSlowParams {
        /// The minimum slowdown factor of an episode.
        least: u64 = "10", "2..10000";
        /// The maximum slowdown factor of an episode.
        most: u64 = "100", "2..10000";
        /// The maximum length of a slow episode.
        episode: Duration = "200ms", "1ms..1h";
        /// The maximum length of a normal period between episodes.
        calm: Duration = "500ms", "1ms..1h";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    For `lasts`, the host's disk alternates between normal speed and episodes in which it is many \
    times slower.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Ambient);

pub fn make_fault(p: DiskFailSlowParams) -> impl Fault {
    let factor = (p.least.min(p.most), p.least.max(p.most));
    let slow_ns = nanos(p.episode);
    let normal_ns = nanos(p.calm);
    io_fault(
        "disk_fail_slow",
        "",
        &Text::default(),
        IoEffect::SlowEpisodes { factor, slow_ns, normal_ns },
    )
}
