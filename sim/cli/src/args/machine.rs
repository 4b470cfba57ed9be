//! The hardware and workload flags that `probe`, `tune`, `compare` and `study` share.

use std::time::Duration;

use host::unit::{Size, parse_size};
use tune::machine::{
    ClusterAndWriteLoad, MachineProfileSpec, VALUE_BYTES_MAX, parse_duration_in_range,
};
use util::Invalid;

/// Flags that describe the hardware to simulate.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct HardwareArgs {
    /// The hardware profile: a name from `list`, or a file written by `probe`.
    #[arg(long, value_name = "NAME|PATH")]
    pub profile: Option<String>,
    /// The round-trip time between two members: `30ms`, or `p50 10ms, p99 40ms`.
    #[arg(long, value_name = "TIME|QUANTILES")]
    pub rtt: Option<String>,
    /// The fsync latency: `2ms`, or `p50 2ms, p99 40ms`.
    #[arg(long, value_name = "TIME|QUANTILES")]
    pub fsync: Option<String>,
}

impl HardwareArgs {
    /// Converts the flags to a [`MachineProfileSpec`].
    pub fn spec(&self) -> MachineProfileSpec {
        let HardwareArgs { profile, rtt, fsync } = self.clone();
        MachineProfileSpec { profile, rtt, fsync_latency: fsync }
    }
}

/// Flags that set the cluster size and the write workload.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct WorkloadArgs {
    /// The number of cluster members, 3 to 9.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(3..=9))]
    pub members: u64,
    /// The size of each written value, up to 16MB.
    #[arg(long, value_name = "SIZE", default_value = "1KB", value_parser = parse_value_size)]
    pub value: Size,
    /// The total write rate of all clients, 1/s to 100000/s.
    #[arg(long, value_name = "N/s", default_value = "100/s", value_parser = parse_rate_arg)]
    pub rate: u64,
}

impl From<WorkloadArgs> for ClusterAndWriteLoad {
    fn from(WorkloadArgs { members, value, rate }: WorkloadArgs) -> ClusterAndWriteLoad {
        ClusterAndWriteLoad { member_count: members, value_size: value, writes_per_sec: rate }
    }
}

/// Parses the size of a written value, from 1 byte to 16 MB.
pub(crate) fn parse_value_size(text: &str) -> Result<Size, Invalid> {
    let fits = |size: &Size| (1..=VALUE_BYTES_MAX).contains(&size.0);
    Some(parse_size(text)?)
        .filter(fits)
        .ok_or_else(|| "the size must be between 1B and 16MB".into())
}

/// Parses a rate such as `500/s`.
pub(crate) fn parse_rate_arg(text: &str) -> Result<u64, Invalid> {
    let number =
        text.trim().strip_suffix("/s").and_then(|n| n.trim().replace('_', "").parse().ok());
    let allowed = number.filter(|n| (1..=100_000).contains(n));
    allowed.ok_or_else(|| "expected a rate between 1/s and 100000/s, such as 500/s".into())
}

/// Parses a duration between `LEAST` and `MOST` milliseconds, inclusive.
pub(crate) fn parse_bounded_duration<const LEAST: u64, const MOST: u64>(
    text: &str,
) -> Result<Duration, Invalid> {
    parse_duration_in_range(text, LEAST, MOST)
}
