//! Time series of a run: what its clients saw, and how its hosts used their resources.
//!
//! Every run records them. The world's components report each change to the [`SeriesRecorder`], so
//! a peak is exact however briefly it lasts. Recording draws no randomness, schedules nothing and is
//! not in the digest. A series has a bounded number of buckets, which widen as the run gets longer.

mod clients;
mod files;
mod histogram;
mod recorder;
mod track;

pub use clients::OperationClass;
pub use files::DirectoryPeak;
pub use files::name_pattern;
pub use recorder::SeriesRecorder;
use serde::Serialize;
use util::Time;

/// The characters with which a terminal draws a curve, from low to high.
pub const SPARKLINE_LEVELS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// What a series measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Quantity {
    /// A quantile of the latency of acknowledged writes.
    WriteLatency,
    /// The same for reads.
    ReadLatency,
    /// The same for other operations, such as whole runs of a client's command.
    OtherLatency,
    /// Acknowledged operations.
    Throughput,
    /// Operations that failed, or whose outcome is unknown.
    Errors,
    /// Whether the host has reported that it leads.
    Leader,
    /// Whether the host holds a valid lease.
    Lease,
    /// The space that all files of the host occupy.
    DiskUsed,
    /// The space that one kind of file occupies.
    FileBytes,
    /// The number of the host's files.
    FileCount,
    /// The share of a device's capacity that is in use. A stalled job counts as use.
    DiskBusy,
    /// The jobs at a device, including those in service.
    DiskQueue,
    /// The share of the cores that work occupies.
    CpuBusy,
    /// The threads that wait for a core.
    CpuQueue,
    /// Whether any link from the host is transmitting.
    LinkBusy,
    /// How long a new message waits for the bandwidth of a link from the host.
    LinkQueue,
    /// The bytes that the host sends, with packet headers.
    BytesSent,
    /// A program's file descriptors, or the open files of Rust code.
    OpenFiles,
    /// Stream connections that the host has not closed.
    Connections,
    /// The modelled memory of a node that declares its allocations.
    Heap,
    /// The resident anonymous memory of a host's programs on the real machine.
    RealMemory,
}

/// The unit of a series, and how a bucket summarises it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeriesUnit {
    /// A latency's quantile, or else the peak.
    Millis,
    /// The peak.
    Bytes,
    /// The peak.
    Count,
    /// The mean.
    PerSecond,
    /// The mean.
    BytesPerSecond,
    /// The mean, from 0 to 1.
    Fraction,
}

impl SeriesUnit {
    /// The unit's name in JSON, which is that of metrics where they have the unit too.
    pub fn as_str(self) -> &'static str {
        match self {
            SeriesUnit::Millis => "ms",
            SeriesUnit::Bytes => "bytes",
            SeriesUnit::Count => "count",
            SeriesUnit::PerSecond => "1/s",
            SeriesUnit::BytesPerSecond => "bytes/s",
            SeriesUnit::Fraction => "ratio",
        }
    }
}

impl Quantity {
    /// The unit of the values.
    pub fn unit(self) -> SeriesUnit {
        use Quantity::*;
        match self {
            WriteLatency | ReadLatency | OtherLatency | LinkQueue => SeriesUnit::Millis,
            Throughput | Errors => SeriesUnit::PerSecond,
            Leader | Lease | DiskBusy | CpuBusy | LinkBusy => SeriesUnit::Fraction,
            DiskUsed | FileBytes | Heap | RealMemory => SeriesUnit::Bytes,
            DiskQueue | CpuQueue | FileCount | OpenFiles | Connections => SeriesUnit::Count,
            BytesSent => SeriesUnit::BytesPerSecond,
        }
    }

    /// Whether the values are samples from the real machine. They differ between two runs of a seed,
    /// and so must not decide a verdict.
    pub fn is_sampled(self) -> bool {
        self == Quantity::RealMemory
    }
}

/// One curve.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// What it measures.
    pub quantity: Quantity,
    /// A node, `clients` for all clients together, or `shared` for hardware that hosts share.
    pub host: String,
    /// The quantile, the kind of file or the volume. Otherwise empty.
    pub detail: String,
    /// One value for each bucket. A latency has none while no operation completes.
    pub values: Vec<Option<f64>>,
}

impl Series {
    /// The largest value.
    pub fn peak(&self) -> f64 {
        self.values.iter().flatten().copied().fold(0.0, f64::max)
    }
}

/// All series of a run, on the same buckets. A series that would be zero throughout is left out.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RunSeries {
    /// The width of a bucket. The first starts at time 0.
    pub bucket_ns: Time,
    /// The end of the run, which is in the last bucket.
    pub end_ns: Time,
    /// The load phase, if the run reached it.
    pub load_ns: std::ops::Range<Time>,
    /// Ordered by quantity.
    pub series: Vec<Series>,
    /// When a node campaigned against a leader, or after losing one. Only the first few hundred.
    pub elections_ns: Vec<Time>,
}

impl RunSeries {
    /// The series of one quantity.
    pub fn of(&self, quantity: Quantity) -> impl Iterator<Item = &Series> + Clone {
        self.series.iter().filter(move |series| series.quantity == quantity)
    }

    /// The buckets that are entirely in the load phase, or else the one in which it begins.
    pub fn load_buckets(&self) -> std::ops::Range<usize> {
        let first = self.load_ns.start.div_ceil(self.bucket_ns) as usize;
        let end = (self.load_ns.end / self.bucket_ns) as usize;
        let only = (self.load_ns.start / self.bucket_ns) as usize;
        if first < end { first..end } else { only..only + 1 }
    }
}
