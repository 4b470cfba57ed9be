//! Profiles: the hardware constants of a simulated host. They all come from a file in
//! `sim/profiles/`.
//!
//! Each constant is a table with its value, its physical meaning, its origin, and the rows of
//! published reports that it was fitted to. The CPU costs of named kinds of work
//! (`[cost.snapshot_serialize.base]`) are part of the profile too: node code declares the work, and
//! the profile sets its cost.

pub mod fitted_range;

use std::collections::BTreeMap;
use std::time::Duration;

use config::doc::{LocatedValue, RawValue, SettingsReader, is_set_by_flag};
use host::Work;
use host::settings::{Setting, Settings};
use host::unit::{DurationRange, Quantiles, Rate, Ratio, Size, nanos};

use self::fitted_range::FittedRange;
pub use crate::bursts::FsyncBursts;
use crate::memory::{Collector, MemoryParams};

/// Constants that a profile may omit. By default the kernel's retransmission timeouts are Linux's,
/// each host has dedicated cores, and threads and timers wake without delay.
const OPTIONAL_CONSTANTS: &[&str] =
    &["link_retransmit_dial", "link_retransmit_max", "processors", "thread_wake", "timer_lateness"];

// All other defaults are the minimum allowed values and are never used, because a profile that
// omits one of those constants is rejected.
host::settings! {
    /// Whether each host has dedicated devices or all hosts share them.
    pub enum DeviceSharing { Own = "own", Shared = "shared" }

    /// The hardware constants of a profile.
    pub struct Hardware {
        /// The one-way latency of a message between two hosts.
        link_latency: Quantiles = "p0 0ns, p100 0ns";
        /// The bandwidth of each link, per direction.
        link_bandwidth: Rate = "1kB/s", "1kB/s..1TB/s";
        /// The maximum bytes in flight on a connection before the sender blocks.
        link_window: Size = "64KiB", "64KiB..1GiB";
        /// The initial retransmission timeout for a message dropped by a partition or packet loss.
        /// It doubles with each retry.
        link_retransmit: Duration = "1ms", "1ms..10s";
        /// The initial retransmission timeout for a connection request (SYN). It doubles with each
        /// retry.
        link_retransmit_dial: Duration = "1s", "1ms..10s";
        /// The maximum retransmission timeout.
        link_retransmit_max: Duration = "2min", "1ms..1h";
        /// The sender aborts a connection whose data stays unacknowledged for this long.
        link_give_up: Duration = "100ms", "100ms..1h";
        /// The number of cores per host, or in total if `processors` is `shared`.
        cores: u64 = "1", "1..256";
        /// Whether each host has dedicated cores (`own`) or all hosts, including clients, share one
        /// set (`shared`).
        processors: DeviceSharing = "own";
        /// The scheduler's time slice: how long a thread keeps a core while others wait.
        quantum: Duration = "10us", "10us..1s";
        /// The latency for an idle thread to wake up when another thread hands it work.
        thread_wake: Quantiles = "p0 0ns, p100 0ns";
        /// The disk's sustained sequential write bandwidth.
        disk_write_bandwidth: Rate = "1kB/s", "1kB/s..1TB/s";
        /// The disk's sequential read bandwidth.
        disk_read_bandwidth: Rate = "1kB/s", "1kB/s..1TB/s";
        /// The fixed cost of one disk operation.
        disk_operation: Duration = "0ns", "0ns..1s";
        /// The fsync latency: the time the disk takes to make written data durable.
        disk_sync: Quantiles = "p0 0ns, p100 0ns";
        /// The bandwidth of copies to and from the page cache.
        cache_bandwidth: Rate = "1kB/s", "1kB/s..10TB/s";
        /// The fixed cost of one page cache operation.
        cache_operation: Duration = "0ns", "0ns..1s";
        /// The amount of dirty page cache per host above which writers block on the disk.
        dirty_limit: Size = "64KiB", "64KiB..1TiB";
        /// The age at which dirty data is written back without an fsync.
        writeback_after: Duration = "1ms", "1ms..1h";
        /// The capacity of each host's disk.
        disk_capacity: Size = "1MiB", "1MiB..1024GiB";
        /// Whether each host has a dedicated disk (`own`) or all hosts share one (`shared`).
        disk_devices: DeviceSharing = "own";
        /// The number of files that a disk serves in parallel, each at the full bandwidth.
        disk_lanes: u64 = "1", "1..64";
        /// The time from power-on until the node's process starts.
        boot_time: DurationRange = "0ns", "0ns..1h";
        /// The maximum drift of each host's monotonic clock from true time, in parts per million.
        clock_drift_ppm: u64 = "0", "0..100000";
        /// The maximum offset of each host's wall clock from true time.
        clock_offset: Duration = "0ns", "0ns..1h";
        /// How long after its deadline a timer fires.
        timer_lateness: Quantiles = "p0 0ns, p100 0ns";
        /// The garbage collector to model. With `none`, dropped memory is freed immediately.
        memory_collector: Collector = "none";
        /// The memory that a Rust node may use before the OS kills it. For programs, see
        /// `limits.memory`.
        memory_limit: Size = "1MiB", "1MiB..1024TiB";
        /// The maximum size of a garbage-collected heap. Beyond it, .NET fails the allocation and
        /// V8 aborts.
        memory_heap_limit: Size = "1MiB", "1MiB..1024TiB";
        /// The maximum size of one object.
        memory_object_max: Size = "1MiB", "1MiB..1024TiB";
        /// The memory that the runtime uses at startup.
        memory_baseline: Size = "0B", "0B..1TiB";
        /// The size from which an object is large. Only a full collection frees large objects.
        memory_large_object: Size = "1B", "1B..1TiB";
        /// The bytes of small objects allocated between two young-generation collections.
        memory_young: Size = "64KiB", "64KiB..1TiB";
        /// The stop-the-world pause of a young-generation collection.
        memory_young_pause: Duration = "0ns", "0ns..1h";
        /// The heap usage, as a percentage of the heap limit, that triggers a full collection.
        memory_collect_at: Ratio = "1%", "1%..100%";
        /// The minimum stop-the-world pause of a full collection.
        memory_pause_base: Duration = "0ns", "0ns..1h";
        /// The additional pause of a full collection per 1,000,000 live bytes.
        memory_pause_per_live_mb: Duration = "0ns", "0ns..1h";
        /// The additional pause of a full collection per 1,000,000 bytes of large objects,
        /// including dead ones.
        memory_pause_per_large_mb: Duration = "0ns", "0ns..1h";
    }
}

mod optional {
    use std::time::Duration;

    host::settings! {
        /// The constants that are listed only if they are set, so that they change the hash of no other
        /// profile.
        pub struct OptionalConstants {
            /// How long a core takes for the computation that takes one second on the machine that runs
            /// the simulation. It applies to programs with `computation = "charged"`.
            cpu_second: Duration = "1s", "1ms..100s";
        }
    }
}

pub use optional::OptionalConstants;

impl Hardware {
    /// Returns the parameters of the memory model.
    pub fn memory(&self) -> MemoryParams {
        MemoryParams {
            collector: self.memory_collector,
            limit: self.memory_limit.0,
            heap_limit: self.memory_heap_limit.0,
            object_max: self.memory_object_max.0,
            baseline: self.memory_baseline.0,
            large_object: self.memory_large_object.0,
            young: self.memory_young.0,
            young_pause_ns: nanos(self.memory_young_pause),
            collect_at: self.memory_collect_at,
            pause_base_ns: nanos(self.memory_pause_base),
            pause_per_live_mb_ns: nanos(self.memory_pause_per_live_mb),
            pause_per_large_mb_ns: nanos(self.memory_pause_per_large_mb),
        }
    }

    /// Removes jitter: replaces the link, fsync, thread wake-up and timer latency distributions
    /// with their medians.
    pub fn remove_jitter(&mut self) {
        for distribution in [
            &mut self.link_latency,
            &mut self.disk_sync,
            &mut self.thread_wake,
            &mut self.timer_lateness,
        ] {
            *distribution = Quantiles::constant(Duration::from_nanos(distribution.at_ppm(500_000)));
        }
    }
}

/// The CPU cost of a kind of work: `base + bytes * per_mb / 1 MB`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CpuCost {
    /// The fixed cost, in nanoseconds.
    pub base_ns: u64,
    /// The cost per 1,000,000 bytes, in nanoseconds.
    pub per_mb_ns: u64,
}

/// One constant of a profile, with its provenance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Constant {
    /// The key under `profile`, such as `disk_sync` or `cost.snapshot_serialize.base`.
    pub name: String,
    /// The value as written.
    pub value: String,
    /// The rows of published reports that it was fitted to.
    pub fitted_on: Vec<String>,
    /// Where it was set: `file:line:column`, or `--set`.
    pub place: String,
}

impl Constant {
    /// The kind of work that this constant is a cost of, if it is under `cost`.
    pub fn work_kind(&self) -> Option<&str> {
        self.name.strip_prefix("cost.")?.rsplit_once('.').map(|(kind, _)| kind)
    }
}

/// A hardware profile: the hardware constants and the CPU costs of work.
#[derive(Clone, Debug, Default)]
pub struct Profile {
    /// The parsed hardware constants.
    pub hardware: Hardware,
    /// Every constant that was set explicitly, with its provenance.
    pub constants: Vec<Constant>,
    cpu_costs: Vec<(String, CpuCost)>,
    pub fsync_bursts: FsyncBursts,
    optional: OptionalConstants,
    /// The ranges of the constants that have one, and still have the value that was fitted.
    pub fitted_ranges: Vec<FittedRange>,
}

impl Profile {
    /// Returns how long `work` occupies its thread, in nanoseconds. Work without a configured cost
    /// is free.
    pub fn price(&self, work: Work) -> u64 {
        // There are few kinds, and a test for equality rejects most by their length alone.
        let Some((_, cost)) = self.cpu_costs.iter().find(|(kind, _)| kind == work.kind) else {
            return 0;
        };
        let bytes = u128::from(work.bytes) * u128::from(cost.per_mb_ns) / 1_000_000;
        cost.base_ns.saturating_add(u64::try_from(bytes).unwrap_or(u64::MAX))
    }

    /// How long a core takes for what a program has computed in `measured` on the real machine.
    pub fn scale_computation(&self, measured: Duration) -> Duration {
        let scaled_ns = measured.as_nanos() * self.optional.cpu_second.as_nanos() / 1_000_000_000;
        Duration::from_nanos(scaled_ns as u64)
    }

    /// Scales the hardware down: divides bandwidths and capacities by `factor` and multiplies
    /// per-byte costs by it. Fixed per-operation costs do not change.
    pub fn shrink(&mut self, factor: u64) {
        let hardware = &mut self.hardware;
        for rate in [
            &mut hardware.link_bandwidth,
            &mut hardware.disk_write_bandwidth,
            &mut hardware.disk_read_bandwidth,
            &mut hardware.cache_bandwidth,
        ] {
            rate.0 = (rate.0 / factor).max(1);
        }
        for size in
            [&mut hardware.link_window, &mut hardware.dirty_limit, &mut hardware.disk_capacity]
        {
            size.0 = (size.0 / factor).max(1);
        }
        self.cpu_costs.iter_mut().for_each(|(_, cost)| cost.per_mb_ns *= factor);
        self.optional.cpu_second *= factor as u32;
    }

    /// Reads the `profile` section of a scenario's document.
    pub fn read(reader: &mut SettingsReader<'_>) -> Profile {
        let hardware = reader.read_settings("profile", ".value");
        let fsync_bursts = reader.read_settings("profile", ".value");
        let optional =
            config::doc::read_if_present(reader, "profile", ".value", OptionalConstants::fields());
        let has_profile = reader.doc.has_table("profile");
        reader.read_scalar("profile", "measured");
        reader.record_effective("profile.measured");
        for field in Hardware::fields() {
            let is_set = reader.doc.get(&format!("profile.{}.value", field.name)).is_some();
            if has_profile && !is_set && !OPTIONAL_CONSTANTS.contains(&field.name) {
                let text = format!("the profile is missing `{}`: {}", field.name, field.about);
                reader.add_problem("profile", text);
            }
        }
        let mut cpu_costs = BTreeMap::new();
        for kind in reader.doc.children("profile.cost") {
            let mut cost = CpuCost::default();
            let section = format!("profile.cost.{kind}");
            for (name, slot) in [("base", &mut cost.base_ns), ("per_mb", &mut cost.per_mb_ns)] {
                let key = reader.declare_key(&section, name);
                if let Some(text) = reader.read_scalar(&key, "value") {
                    match <Duration as Setting>::parse(&text, "0ns..1h") {
                        Ok(d) => *slot = nanos(d),
                        Err(why) => reader.add_problem(&format!("{key}.value"), why),
                    }
                    reader.record_effective(&format!("{key}.value"));
                }
            }
            cpu_costs.insert(kind, cost);
        }
        reader.accept_below("profile.claims");
        let is_set = profile_constant_paths(reader);
        let constants: Vec<Constant> =
            is_set.iter().map(|path| read_profile_constant(reader, path)).collect();
        let fitted_ranges = constants.iter().filter_map(|c| read_fitted_range(reader, c)).collect();
        let cpu_costs = cpu_costs.into_iter().collect();
        Profile { hardware, constants, cpu_costs, fsync_bursts, optional, fitted_ranges }
    }
}

/// Reads a constant's optional `fitted_range`.
fn read_fitted_range(reader: &mut SettingsReader<'_>, constant: &Constant) -> Option<FittedRange> {
    let path = format!("profile.{}", constant.name);
    let text = reader.read_scalar(&path, "fitted_range")?;
    let key = format!("{path}.fitted_range");
    let is_range_set = reader.doc.get(&key).is_some_and(|it| is_set_by_flag(&it.place));
    match FittedRange::parse(constant, &text) {
        // A file's range describes the file's value, not one that replaces it.
        Ok(range) => (is_range_set || !is_set_by_flag(&constant.place)).then_some(range),
        Err(error) => {
            reader.add_problem(&key, error.to_string());
            None
        }
    }
}

/// Returns the path of every table under `profile` that has a `value`.
fn profile_constant_paths(reader: &SettingsReader<'_>) -> Vec<String> {
    let below = reader.doc.keys().filter(|k| k.starts_with("profile."));
    below.filter_map(|k| k.strip_suffix(".value")).map(str::to_string).collect()
}

/// Reads a constant. One that comes from a file must have `about`, `origin` and `fitted_on`.
fn read_profile_constant(reader: &mut SettingsReader<'_>, path: &str) -> Constant {
    let item = reader.doc.get(&format!("{path}.value")).cloned();
    let from_file = item.as_ref().is_some_and(|i| !config::doc::is_set_by_flag(&i.place));
    for name in ["about", "origin"] {
        if reader.read_scalar(path, name).is_none() && from_file {
            reader.add_problem(path, format!("this constant is missing the key `{name}`"));
        }
    }
    let key = reader.declare_key(path, "fitted_on");
    let fitted_on = match reader.doc.get(&key).map(|i| i.value.clone()) {
        Some(RawValue::Many(rows)) => rows,
        _ if from_file => {
            let why = "this constant needs `fitted_on = [rows]`; use `[]` if it is not fitted";
            reader.add_problem(path, why);
            Vec::new()
        }
        _ => Vec::new(),
    };
    let name = path.strip_prefix("profile.").unwrap_or(path).to_string();
    let (value, location) = match item {
        Some(LocatedValue { value: RawValue::One(value), place }) => (value, place),
        Some(LocatedValue { place, .. }) => (String::new(), place),
        None => (String::new(), String::new()),
    };
    Constant { name, value, fitted_on, place: location }
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::doc::TomlDoc;

    const SSD_LAN_PROFILE_TOML: &str = include_str!("../../profiles/ssd_lan.toml");

    /// Reads `ssd_lan` without the constant `name`. Returns the profile and the error messages.
    fn read_profile_without(name: &str) -> (Profile, Vec<String>) {
        let (before, after) = SSD_LAN_PROFILE_TOML
            .split_once(&format!("[{name}]\n"))
            .expect("the profile has the constant");
        let (_, after) = after.split_once("\n[").expect("the constant is not the last table");
        let doc = TomlDoc::parse("mine.toml", &format!("{before}[{after}"), "profile");
        let doc = doc.unwrap_or_else(|problems| panic!("{problems:?}"));
        let mut reader = SettingsReader::new(&doc);
        let profile = Profile::read(&mut reader);
        (profile, reader.problems.into_iter().map(|problem| problem.text).collect())
    }

    #[test]
    fn only_optional_constants_may_be_omitted() {
        for name in &OPTIONAL_CONSTANTS[..2] {
            let (profile, problems) = read_profile_without(name);
            assert_eq!(problems, [""; 0], "{name}");
            let hw = &profile.hardware;
            let linux_defaults = (Duration::from_secs(1), Duration::from_secs(120));
            assert_eq!((hw.link_retransmit_dial, hw.link_retransmit_max), linux_defaults);
        }
        let (_, problems) = read_profile_without("link_retransmit");
        assert!(
            problems[0].starts_with("the profile is missing `link_retransmit`"),
            "{problems:?}"
        );
    }
}
