//! Takes all measurements of a host, and derives profile constants from them. Fsyncs, round trips
//! and timers are sampled concurrently, at fixed intervals, for the whole duration. Back-to-back
//! samples would see warm caches and running threads, and a short measurement would miss the tail.
//! Bandwidths are measured afterwards, with nothing else running.
//!
//! Not measured: how the cluster's own load slows down the disk and links. The simulator models
//! that.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, TryRecvError};
use std::time::{Duration, Instant};

use host::Host;
use host::real::Machine;
use host::unit::{Rate, Size, nanos, show, show_quantiles, show_rate, show_size};

use super::disk::{self, Log, Scratch};
use super::link::Link;
use super::samples::{Samples, rounded};
use crate::machine::constants::Constants;
use crate::machine::shape::HALF;
use kernel::date::today;
use kernel::error::Error;
use kernel::parallel::Stop;
use report::progress::Progress;

/// The interval between samples of round trips or timers. It is not a multiple of the timer
/// resolution.
const PACE: Duration = Duration::from_micros(7_300);
/// How often to check whether the measurement has finished or was stopped.
const LOOK: Duration = Duration::from_millis(50);
/// How long a disk or peer may overrun the measurement time before the probe fails.
const OVERDUE: Duration = Duration::from_secs(40);

/// The parameters of a measurement.
pub struct Plan<'a> {
    /// A directory on the disk to measure.
    pub scratch: Option<&'a Scratch>,
    /// The number of concurrent writers, each with its own file. They represent members that share
    /// the disk.
    pub writers: u64,
    /// The addresses of the peers to measure.
    pub peers: &'a [String],
    /// The maximum number of bytes to write: half for fsyncs, and half for the bandwidth test.
    pub bytes: Size,
    /// The size of the record that is appended before each fsync.
    pub value: Size,
    /// The fsyncs per second of each writer.
    pub rate: u64,
}

/// The operation that a sample measures.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Of {
    /// An append to a log file.
    Append,
    /// The fsync after an append.
    Sync,
    /// A round trip to this peer.
    RoundTrip(String),
    /// How late a timer fired.
    Timer,
    /// How long a thread took to wake.
    Wake,
}

impl Of {
    /// The name for tables and notes.
    pub fn label(&self) -> String {
        match self {
            Of::Sync => "fsync".to_string(),
            Of::Wake => "thread wake-up".to_string(),
            Of::Timer => "timer delay".to_string(),
            Of::Append | Of::RoundTrip(_) => self.name(),
        }
    }

    /// The key in the JSON output.
    pub fn name(&self) -> String {
        match self {
            Of::Append => "append".to_string(),
            Of::Sync => "sync".to_string(),
            Of::RoundTrip(peer) => format!("round trip to {peer}"),
            Of::Wake => "thread wakes".to_string(),
            Of::Timer => "timer late".to_string(),
        }
    }
}

/// The measurements of a host.
#[derive(Debug, Default)]
pub struct Survey {
    /// The samples of each kind, in nanoseconds, in the order in which they were taken.
    pub ns: BTreeMap<Of, Vec<u64>>,
    /// The bandwidths, by the name of their profile constant.
    speeds: BTreeMap<&'static str, Rate>,
    /// The total duration of the sampling.
    pub time: Duration,
    /// Whether the directory is on an in-memory file system.
    pub in_memory: bool,
}

/// A group of measurement tasks. Like a node, each runs on its own `Machine`.
struct Crew<T> {
    /// Each running task's label for error messages, and the channel for its result.
    all: Vec<(String, mpsc::Receiver<io::Result<T>>)>,
    machines: Vec<Machine>,
    /// Set on drop, to stop the tasks that block their thread.
    over: Arc<AtomicBool>,
}

impl<T: Send + 'static> Crew<T> {
    fn new() -> Crew<T> {
        Crew { all: Vec::new(), machines: Vec::new(), over: Arc::default() }
    }

    fn start<F>(
        &mut self,
        about: &str,
        dir: Option<&Path>,
        task: impl FnOnce(Host) -> F,
    ) -> Result<(), Error>
    where
        F: Future<Output = io::Result<T>> + Send + 'static,
    {
        let own = |dir: &Path| Machine::builder("probe", dir.join(self.all.len().to_string()));
        let machine = dir.map_or_else(|| Machine::diskless("probe"), own).start();
        let machine = machine.map_err(|why| Error::io(Path::new(about), &why))?;
        let (done, result) = mpsc::channel();
        let task = task(machine.host());
        machine.host().thread("probe").spawn("probe", async move { drop(done.send(task.await)) });
        self.all.push((about.to_string(), result));
        self.machines.push(machine);
        Ok(())
    }

    /// Waits for all tasks, which should finish in about `time`, and returns their results. The
    /// first error stops them all.
    fn results(mut self, time: Duration, stop: Stop<'_>) -> Result<Vec<T>, Error> {
        let begun = Instant::now();
        let mut results = Vec::new();
        let mut progress = Progress::new("measuring", time.as_secs());
        while !self.all.is_empty() && !stop() {
            std::thread::sleep(LOOK);
            progress.waits();
            for (about, result) in std::mem::take(&mut self.all) {
                match result.try_recv() {
                    Err(TryRecvError::Empty) if begun.elapsed() < time + OVERDUE => {
                        self.all.push((about, result))
                    }
                    ended => {
                        progress.clear();
                        let ended = ended.unwrap_or(Err(io::ErrorKind::TimedOut.into()));
                        results.push(ended.map_err(|why| Error::io(Path::new(&about), &why))?);
                    }
                }
            }
        }
        progress.clear();
        Ok(results)
    }
}

impl<T> Drop for Crew<T> {
    /// Stops all tasks, so that none is still writing when the scratch directory is removed.
    fn drop(&mut self) {
        self.over.store(true, Ordering::SeqCst);
        self.machines.drain(..).for_each(Machine::shutdown);
    }
}

/// Ticks at a fixed interval. Clones tick at the same instants, and missed ticks are skipped.
#[derive(Clone)]
struct Beat {
    begun: Instant,
    pace: Duration,
    time: Duration,
    over: Arc<AtomicBool>,
}

impl Beat {
    /// Blocks the thread until the next tick. Returns false if there are no more ticks. Host timers
    /// are not used, because they have millisecond resolution and a different phase on each host.
    fn next(&self) -> bool {
        let now = nanos(self.begun.elapsed());
        let pace = nanos(self.pace);
        let due = Duration::from_nanos(now + pace - now % pace);
        while due < self.time && !self.over.load(Ordering::SeqCst) {
            let Some(wait) = due.checked_sub(self.begun.elapsed()) else { return true };
            std::thread::sleep(wait.min(LOOK));
        }
        false
    }
}

/// Receives each sample immediately, so that earlier samples survive if a task is stalled when a
/// signal arrives.
type Taken = mpsc::Sender<u64>;

async fn syncs(
    host: Host,
    value: Size,
    beat: Beat,
    [appends, syncs]: [Taken; 2],
) -> io::Result<()> {
    let log = Log::open(&host, value).await?;
    let mut first = true;
    while beat.next() | std::mem::take(&mut first) {
        let [append, sync] = log.write().await?;
        _ = (appends.send(append), syncs.send(sync));
    }
    Ok(())
}

async fn round_trips(host: Host, peer: String, beat: Beat, taken: Taken) -> io::Result<()> {
    let mut link = Link::to(host, &peer).await?;
    let mut first = true;
    while beat.next() | std::mem::take(&mut first) {
        _ = taken.send(link.round_trip().await?);
    }
    Ok(())
}

/// Samples how late timers fire. The timers run back to back, so that every pause of the process is
/// observed.
async fn timers(host: Host, beat: Beat, taken: Taken) -> io::Result<()> {
    let clock = host.clock();
    let mut due = clock.now();
    let end = clock.now() + beat.time;
    while due < end {
        due = due + beat.pace;
        clock.sleep_until(due).await;
        let late = clock.now().since(due);
        _ = taken.send(nanos(late));
        if late > beat.pace {
            due = due + late;
        }
    }
    Ok(())
}

/// Samples the time from spawning a task on a sleeping thread until the task runs.
async fn wakings(host: Host, beat: Beat, taken: Taken) -> io::Result<()> {
    let other = host.thread("sleeps");
    while beat.next() {
        let took = taken.clone();
        let handed = Instant::now();
        other.spawn("wakes", async move { _ = took.send(nanos(handed.elapsed())) }).join().await;
    }
    Ok(())
}

impl Survey {
    /// Samples latencies for `time`, and adds them to the earlier samples.
    pub fn latencies(
        &mut self,
        plan: &Plan<'_>,
        time: Duration,
        stop: Stop<'_>,
    ) -> Result<(), Error> {
        let mut crew = Crew::new();
        let begun = Instant::now();
        let over = Arc::clone(&crew.over);
        let beat = |pace| Beat { begun, pace, time, over: Arc::clone(&over) };
        let mut all = Vec::new();
        let mut taken = |of: Of| {
            let (taken, samples) = mpsc::channel();
            all.push((of, samples));
            taken
        };
        let records = plan.bytes.0 / 2 / plan.value.0 / plan.writers;
        if records == 0 || plan.bytes.0 < 1_000_000 {
            return Err(Error::usage(
                "--bytes is too small: it must be at least 1MB, and at least twice --value",
            ));
        }
        if let Some(scratch) = plan.scratch {
            self.in_memory = scratch.is_in_memory();
            let pace = Duration::from_nanos((1_000_000_000 / plan.rate).max(nanos(time) / records));
            let about = scratch.within.display().to_string();
            for _ in 0..plan.writers {
                crew.start(&about, Some(&scratch.path), |host| {
                    syncs(host, plan.value, beat(pace), [Of::Append, Of::Sync].map(&mut taken))
                })?;
            }
        }
        for peer in plan.peers {
            crew.start(&format!("peer {peer}"), None, |host| {
                round_trips(host, peer.clone(), beat(PACE), taken(Of::RoundTrip(peer.clone())))
            })?;
        }
        // Use a different interval, so that these samples do not coincide with the others.
        crew.start("threads", None, |host| wakings(host, beat(PACE * 13 / 7), taken(Of::Wake)))?;
        crew.start("timers", None, |host| timers(host, beat(PACE), taken(Of::Timer)))?;
        crew.results(time, stop)?;
        for (of, samples) in all {
            self.ns.entry(of).or_default().extend(samples.try_iter());
        }
        self.time += if stop() { begun.elapsed().min(time) } else { time };
        Ok(())
    }

    /// Measures the bandwidths one at a time, in about `time` in total. A measurement that a signal
    /// interrupts is discarded.
    pub fn bandwidths(
        &mut self,
        plan: &Plan<'_>,
        time: Duration,
        stop: Stop<'_>,
    ) -> Result<(), Error> {
        let each = time / (2 + plan.peers.len() as u32);
        let bytes = plan.bytes.0 / 2;
        let whole = || !stop();
        if let Some(scratch) = plan.scratch.filter(|_| whole()) {
            let both = disk::bandwidths(&scratch.path, bytes, each, whole);
            let both = both.map_err(|why| Error::io(&scratch.within, &why))?;
            self.speeds.extend(
                ["disk_write_bandwidth", "disk_read_bandwidth"]
                    .into_iter()
                    .zip(both.into_iter().flatten()),
            );
        }
        let mut links = Vec::new();
        for peer in plan.peers.iter().take_while(|_| whole()) {
            let mut crew = Crew::new();
            let peer = peer.clone();
            crew.start(&format!("peer {peer}"), None, |host| async move {
                Link::to(host, &peer).await?.bandwidth(bytes, each).await
            })?;
            links.extend(crew.results(each, stop)?);
        }
        self.speeds.extend(
            links.into_iter().min().filter(|_| whole()).map(|slowest| ("link_bandwidth", slowest)),
        );
        Ok(())
    }

    /// Returns the sorted samples of each kind that has any.
    pub fn samples(&self) -> BTreeMap<&Of, Samples> {
        self.ns.iter().filter_map(|(of, ns)| Some((of, Samples::of(ns)?))).collect()
    }

    /// Writes the measurements into `constants`.
    pub fn enter(&self, plan: &Plan<'_>, constants: &mut Constants) -> Result<(), Error> {
        let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let here = format!("Measured on {}, {}", name.trim(), today().map_err(Error::usage)?);
        let origin = |of: &Samples, what: &str| {
            format!("{here}: {} {what}, in {} s.", of.count(), self.time.as_secs().max(1))
        };
        let cores = std::thread::available_parallelism().map_or(1, usize::from).min(256);
        constants.set(
            "cores",
            &cores.to_string(),
            &format!("{here}: the cores available to the process."),
        );
        for (name, speed) in &self.speeds {
            let origin =
                format!("{here}: one burst of at most {}.", show_size(Size(plan.bytes.0 / 2)));
            constants.set(name, &show_rate(*speed), &origin);
        }
        let all = self.samples();
        let machine = constants.hardware.clone();
        // Subtract the transfer time, which the model adds separately.
        let moved_ns = |speed: Rate| plan.value.0 * 1_000_000_000 / speed.0;
        if let (Some(appends), Some(syncs), Some(scratch)) =
            (all.get(&Of::Append), all.get(&Of::Sync), plan.scratch)
        {
            let what =
                format!("appends of {} in {}", show_size(plan.value), scratch.within.display());
            let ns = appends.at(HALF).saturating_sub(moved_ns(machine.cache_bandwidth));
            let time = Duration::from_nanos(rounded(ns).min(1_000_000_000));
            constants.set("cache_operation", &show(time), &origin(appends, &what));
            constants.set("disk_operation", "0ns", "Included in the measured disk_sync.");
            let flush = syncs.less(moved_ns(machine.disk_write_bandwidth));
            let flush = show_quantiles(&flush.whole());
            let what = format!("fsyncs after {what}, excluding the transfer time");
            constants.set("disk_sync", &flush, &origin(syncs, &what));
        }
        let links = plan
            .peers
            .iter()
            .filter_map(|peer| Some((peer, all.get(&Of::RoundTrip(peer.clone()))?)));
        if let Some((peer, trips)) = links.max_by_key(|(_, trips)| trips.at(HALF)) {
            let way = trips.less(0).one_way().whole();
            let origin = origin(trips, &format!("round trips to {peer}"));
            constants.set("link_latency", &show_quantiles(&way.map(rounded)), &origin);
        }
        for (of, name, what) in
            [(Of::Timer, "timer_lateness", "timers"), (Of::Wake, "thread_wake", "thread wake-ups")]
        {
            let Some(samples) = all.get(&of) else { continue };
            constants.set(name, &show_quantiles(&samples.less(0).whole()), &origin(samples, what));
        }
        Ok(())
    }
}
