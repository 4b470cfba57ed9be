//! The cluster size and write load: members, value size and writes per second. The rate is produced
//! by paced clients, each with one write in flight. There are enough clients that a typical write
//! completes before its client's next one is due. The latency from clients to members is the same
//! as between members.
//!
//! Not modelled: reads and bursts.

use std::time::Duration;

use hardware::profile::Hardware;
use host::unit::{Size, parse_duration_with_hint, show_duration, show_size};
use runner::builder::{Table, Value};
use runner::error::Error;
use runner::session::Session;
use util::{Invalid, invalid};

use super::latency::{fsync_latency_at_quantile, round_trip_at_quantile};
use super::shape::{P50_PPM, P99_PPM};

/// The node that the generated scenarios run.
pub(crate) const STORE_NODE_NAME: &str = "store";
/// The number of clients is limited because each is a host, with links to all other hosts.
const CLIENTS_MAX: u64 = 256;
/// The maximum size of a value, in bytes.
pub const VALUE_BYTES_MAX: u64 = 16_000_000;

/// A cluster and the writes that it serves.
#[derive(Clone, Copy, Debug)]
pub struct ClusterAndWriteLoad {
    /// The number of members, from 3 to 9.
    pub member_count: u64,
    /// The size of each written value, up to 16 MB.
    pub value_size: Size,
    /// The total writes per second, from 1 to 100,000.
    pub writes_per_sec: u64,
}

/// The number and pacing of the clients that produce a write rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientPacing {
    /// The number of clients.
    pub client_count: u64,
    /// The mean interval between one client's writes.
    pub write_interval: Duration,
    /// The total writes per second. It is lower than requested if that would need more than
    /// `CLIENTS_MAX` clients.
    pub total_writes_per_sec: u64,
}

impl ClusterAndWriteLoad {
    /// A short description for the output.
    pub(crate) fn describe(&self) -> String {
        format!(
            "{} members, writes of {} at {}/s",
            self.member_count,
            show_size(self.value_size),
            self.writes_per_sec
        )
    }

    /// Computes the clients that this load needs on the given hardware.
    pub(crate) fn client_pacing(&self, machine: &Hardware) -> ClientPacing {
        let transfer_secs = |bytes: u64, bandwidth: u64| bytes as f64 / bandwidth as f64;
        let transfer =
            transfer_secs(self.value_size.0 * self.member_count, machine.link_bandwidth.0)
                + transfer_secs(self.value_size.0, machine.disk_write_bandwidth.0);
        // A write takes two round trips and two fsyncs (its own and the previous one). Add a 50%
        // margin.
        let write_secs = |p| {
            3.0 * ((round_trip_at_quantile(machine, p) + fsync_latency_at_quantile(machine, p))
                .as_secs_f64()
                + transfer)
        };
        let total_writes_per_sec =
            self.writes_per_sec.min((CLIENTS_MAX as f64 / write_secs(P50_PPM)) as u64).max(1);
        let client_count = ((total_writes_per_sec as f64 * write_secs(P99_PPM)).ceil() as u64)
            .clamp(total_writes_per_sec.min(4), CLIENTS_MAX);
        ClientPacing {
            client_count,
            write_interval: Duration::from_micros(client_count * 1_000_000 / total_writes_per_sec),
            total_writes_per_sec,
        }
    }

    /// A scenario with this cluster and a total of `writes` writes.
    pub(crate) fn scenario(&self, title: &str, clients: ClientPacing, writes: u64) -> Table {
        let [soonest, pace, latest] =
            [3, 4, 5].map(|quarters| clients.write_interval * quarters / 4);
        let workload = Table::of_kind("kv_write")
            .set("clients", clients.client_count)
            .set("count", writes)
            .set("value", self.value_size)
            .set("keys", "shared")
            .set("think", soonest..latest)
            .set("paced", "on")
            .set("connects_first", "on")
            .set("stagger", pace)
            .set("within", "10min");
        Table::new()
            .set("title", title)
            .set("profile", "machine.toml")
            .append("workload", [workload])
            .set("check.always", Value::list(["election_safety"]))
            .set("cluster.node", STORE_NODE_NAME)
            .set("cluster.hosts", self.member_count)
            .set("cluster.config.max_value", format!("{VALUE_BYTES_MAX}B"))
    }
}

/// Fails if this program's registry does not have the store node.
pub(crate) fn require_store_node(session: &Session) -> Result<(), Error> {
    let missing = || {
        Error::usage(format!(
            "this command needs the node `{STORE_NODE_NAME}`, which this program does not include"
        ))
    };
    session.registry.node(STORE_NODE_NAME).map(drop).ok_or_else(missing)
}

/// Parses a duration, which must be between `min_ms` and `max_ms` milliseconds.
pub fn parse_duration_in_range(text: &str, min_ms: u64, max_ms: u64) -> Result<Duration, Invalid> {
    let [min, max] = [min_ms, max_ms].map(Duration::from_millis);
    let allowed =
        Some(parse_duration_with_hint(text, (min, max))?).filter(|time| (min..=max).contains(time));
    allowed.ok_or_else(|| {
        invalid!(
            "`{text}` is out of range; allowed: {} to {}",
            show_duration(min),
            show_duration(max)
        )
    })
}
