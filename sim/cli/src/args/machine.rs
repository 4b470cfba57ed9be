//! The flags that describe machines and their load, which `probe`, `tune`, `compare` and `study` share.

use std::time::Duration;

use host::unit::{Size, parse_size};
use tune::machine::{Load, MachineSpec, VALUE_MAX, parse_time_within};

/// Which machine is meant.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct MachineArgs {
    /// A profile: a name of `list`, or a file that `probe` wrote.
    #[arg(long, value_name = "NAME|PATH")]
    pub profile: Option<String>,
    /// Round trip between two members: `30ms`, or `p50 10ms, p99 40ms`.
    #[arg(long, value_name = "TIME|QUANTILES")]
    pub rtt: Option<String>,
    /// How long a sync of a file takes: `2ms`, or `p50 2ms, p99 40ms`.
    #[arg(long, value_name = "TIME|QUANTILES")]
    pub fsync: Option<String>,
}

impl MachineArgs {
    /// What the flags stand for.
    pub fn spec(&self) -> MachineSpec {
        let MachineArgs { profile, rtt, fsync } = self.clone();
        MachineSpec { profile, rtt, fsync }
    }
}

/// Who is asked for what.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct LoadArgs {
    /// Members of the cluster, 3 to 9.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(3..=9))]
    pub members: u64,
    /// The size of a value that is written, up to 16MB.
    #[arg(long, value_name = "SIZE", default_value = "1KB", value_parser = value)]
    pub value: Size,
    /// Writes of all clients together, 1/s to 100000/s.
    #[arg(long, value_name = "N/s", default_value = "100/s", value_parser = rate)]
    pub rate: u64,
}

impl From<LoadArgs> for Load {
    fn from(LoadArgs { members, value, rate }: LoadArgs) -> Load {
        Load { members, value, rate }
    }
}

/// Parses the size of a value.
pub fn value(text: &str) -> Result<Size, String> {
    let fits = |size: &Size| (1..=VALUE_MAX).contains(&size.0);
    Some(parse_size(text)?).filter(fits).ok_or_else(|| "allowed: 1B to 16MB".to_string())
}

/// Parses `500/s`.
pub fn rate(text: &str) -> Result<u64, String> {
    let number =
        text.trim().strip_suffix("/s").and_then(|n| n.trim().replace('_', "").parse().ok());
    let allowed = number.filter(|n| (1..=100_000).contains(n));
    allowed.ok_or_else(|| "write for example 500/s; allowed: 1/s to 100000/s".to_string())
}

/// Parses a time from `LEAST` to `MOST` milliseconds.
pub fn time_within<const LEAST: u64, const MOST: u64>(text: &str) -> Result<Duration, String> {
    parse_time_within(text, LEAST, MOST)
}
