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
use crate::machine::shape::P50;
use kernel::date::today;
use kernel::error::Error;
use kernel::parallel::Stop;
use report::progress::Progress;

/// The interval between samples of round trips or timers. It is not a multiple of the timer
/// resolution.
const SAMPLE_INTERVAL: Duration = Duration::from_micros(7_300);
/// How often to check whether the measurement has finished or was stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a disk or peer may overrun the measurement time before the probe fails.
const GRACE_PERIOD: Duration = Duration::from_secs(40);

/// The parameters of a measurement.
pub struct SurveyConfig<'a> {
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
pub enum SampleKind {
    /// An append to a log file.
    Append,
    /// The fsync after an append.
    Fsync,
    /// A round trip to this peer.
    RoundTrip(String),
    /// How late a timer fired.
    Timer,
    /// How long a thread took to wake.
    Wake,
}

impl SampleKind {
    /// The name for tables and notes.
    pub fn label(&self) -> String {
        match self {
            SampleKind::Fsync => "fsync".to_string(),
            SampleKind::Wake => "thread wake-up".to_string(),
            SampleKind::Timer => "timer delay".to_string(),
            SampleKind::Append | SampleKind::RoundTrip(_) => self.name(),
        }
    }

    /// The key in the JSON output.
    pub fn name(&self) -> String {
        match self {
            SampleKind::Append => "append".to_string(),
            SampleKind::Fsync => "sync".to_string(),
            SampleKind::RoundTrip(peer) => format!("round trip to {peer}"),
            SampleKind::Wake => "thread wakes".to_string(),
            SampleKind::Timer => "timer late".to_string(),
        }
    }
}

/// The measurements of a host.
#[derive(Debug, Default)]
pub struct Survey {
    /// The samples of each kind, in nanoseconds, in the order in which they were taken.
    pub ns: BTreeMap<SampleKind, Vec<u64>>,
    /// The bandwidths, by the name of their profile constant.
    bandwidths: BTreeMap<&'static str, Rate>,
    /// The total duration of the sampling.
    pub time: Duration,
    /// Whether the directory is on an in-memory file system.
    pub in_memory: bool,
}

/// A group of measurement tasks. Like a node, each runs on its own `Machine`.
struct TaskGroup<T> {
    /// Each running task's label for error messages, and the channel for its result.
    pending: Vec<(String, mpsc::Receiver<io::Result<T>>)>,
    machines: Vec<Machine>,
    /// Set on drop, to stop the tasks that block their thread.
    stopped: Arc<AtomicBool>,
}

impl<T: Send + 'static> TaskGroup<T> {
    fn new() -> TaskGroup<T> {
        TaskGroup { pending: Vec::new(), machines: Vec::new(), stopped: Arc::default() }
    }

    fn start<F>(
        &mut self,
        label: &str,
        dir: Option<&Path>,
        task: impl FnOnce(Host) -> F,
    ) -> Result<(), Error>
    where
        F: Future<Output = io::Result<T>> + Send + 'static,
    {
        let with_disk =
            |dir: &Path| Machine::builder("probe", dir.join(self.pending.len().to_string()));
        let machine = dir.map_or_else(|| Machine::diskless("probe"), with_disk).start();
        let machine = machine.map_err(|why| Error::io(Path::new(label), &why))?;
        let (done, result) = mpsc::channel();
        let task = task(machine.host());
        machine.host().thread("probe").spawn("probe", async move { drop(done.send(task.await)) });
        self.pending.push((label.to_string(), result));
        self.machines.push(machine);
        Ok(())
    }

    /// Waits for all tasks, which should finish in about `time`, and returns their results. The
    /// first error stops them all.
    fn results(mut self, time: Duration, stop: Stop<'_>) -> Result<Vec<T>, Error> {
        let started = Instant::now();
        let mut results = Vec::new();
        let mut progress = Progress::new("measuring", time.as_secs());
        while !self.pending.is_empty() && !stop() {
            std::thread::sleep(POLL_INTERVAL);
            progress.tick_elapsed();
            for (label, result) in std::mem::take(&mut self.pending) {
                match result.try_recv() {
                    Err(TryRecvError::Empty) if started.elapsed() < time + GRACE_PERIOD => {
                        self.pending.push((label, result))
                    }
                    outcome => {
                        progress.clear();
                        let outcome = outcome.unwrap_or(Err(io::ErrorKind::TimedOut.into()));
                        results.push(outcome.map_err(|why| Error::io(Path::new(&label), &why))?);
                    }
                }
            }
        }
        progress.clear();
        Ok(results)
    }
}

impl<T> Drop for TaskGroup<T> {
    /// Stops all tasks, so that none is still writing when the scratch directory is removed.
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::SeqCst);
        self.machines.drain(..).for_each(Machine::shutdown);
    }
}

/// Ticks at a fixed interval. Clones tick at the same instants, and missed ticks are skipped.
#[derive(Clone)]
struct Ticker {
    started: Instant,
    interval: Duration,
    duration: Duration,
    stopped: Arc<AtomicBool>,
}

impl Ticker {
    /// Blocks the thread until the next tick. Returns false if there are no more ticks. Host timers
    /// are not used, because they have millisecond resolution and a different phase on each host.
    fn wait(&self) -> bool {
        let now = nanos(self.started.elapsed());
        let interval = nanos(self.interval);
        let due = Duration::from_nanos(now + interval - now % interval);
        while due < self.duration && !self.stopped.load(Ordering::SeqCst) {
            let Some(wait) = due.checked_sub(self.started.elapsed()) else { return true };
            std::thread::sleep(wait.min(POLL_INTERVAL));
        }
        false
    }
}

/// Receives each sample immediately, so that earlier samples survive if a task is stalled when a
/// signal arrives.
type SampleSink = mpsc::Sender<u64>;

async fn sample_fsyncs(
    host: Host,
    value: Size,
    ticker: Ticker,
    [appends, syncs]: [SampleSink; 2],
) -> io::Result<()> {
    let log = Log::open(&host, value).await?;
    let mut first = true;
    while ticker.wait() | std::mem::take(&mut first) {
        let [append, sync] = log.write().await?;
        _ = (appends.send(append), syncs.send(sync));
    }
    Ok(())
}

async fn sample_round_trips(
    host: Host,
    peer: String,
    ticker: Ticker,
    sink: SampleSink,
) -> io::Result<()> {
    let mut link = Link::connect(host, &peer).await?;
    let mut first = true;
    while ticker.wait() | std::mem::take(&mut first) {
        _ = sink.send(link.round_trip().await?);
    }
    Ok(())
}

/// Samples how late timers fire. The timers run back to back, so that every pause of the process is
/// observed.
async fn sample_timers(host: Host, ticker: Ticker, sink: SampleSink) -> io::Result<()> {
    let clock = host.clock();
    let mut due = clock.now();
    let end = clock.now() + ticker.duration;
    while due < end {
        due = due + ticker.interval;
        clock.sleep_until(due).await;
        let late = clock.now().since(due);
        _ = sink.send(nanos(late));
        if late > ticker.interval {
            due = due + late;
        }
    }
    Ok(())
}

/// Samples the time from spawning a task on a sleeping thread until the task runs.
async fn sample_wakeups(host: Host, ticker: Ticker, sink: SampleSink) -> io::Result<()> {
    let other = host.thread("sleeps");
    while ticker.wait() {
        let task_sink = sink.clone();
        let spawned = Instant::now();
        other
            .spawn("wakes", async move { _ = task_sink.send(nanos(spawned.elapsed())) })
            .join()
            .await;
    }
    Ok(())
}

impl Survey {
    /// Samples latencies for `time`, and adds them to the earlier samples.
    pub fn measure_latencies(
        &mut self,
        config: &SurveyConfig<'_>,
        time: Duration,
        stop: Stop<'_>,
    ) -> Result<(), Error> {
        let mut tasks = TaskGroup::new();
        let started = Instant::now();
        let stopped = Arc::clone(&tasks.stopped);
        let ticker =
            |interval| Ticker { started, interval, duration: time, stopped: Arc::clone(&stopped) };
        let mut receivers = Vec::new();
        let mut sink = |kind: SampleKind| {
            let (sink, samples) = mpsc::channel();
            receivers.push((kind, samples));
            sink
        };
        let records = config.bytes.0 / 2 / config.value.0 / config.writers;
        if records == 0 || config.bytes.0 < 1_000_000 {
            return Err(Error::usage(
                "--bytes is too small: it must be at least 1MB, and at least twice --value",
            ));
        }
        if let Some(scratch) = config.scratch {
            self.in_memory = scratch.is_in_memory();
            let interval =
                Duration::from_nanos((1_000_000_000 / config.rate).max(nanos(time) / records));
            let label = scratch.parent.display().to_string();
            for _ in 0..config.writers {
                tasks.start(&label, Some(&scratch.path), |host| {
                    sample_fsyncs(
                        host,
                        config.value,
                        ticker(interval),
                        [SampleKind::Append, SampleKind::Fsync].map(&mut sink),
                    )
                })?;
            }
        }
        for peer in config.peers {
            tasks.start(&format!("peer {peer}"), None, |host| {
                sample_round_trips(
                    host,
                    peer.clone(),
                    ticker(SAMPLE_INTERVAL),
                    sink(SampleKind::RoundTrip(peer.clone())),
                )
            })?;
        }
        // Use a different interval, so that these samples do not coincide with the others.
        tasks.start("threads", None, |host| {
            sample_wakeups(host, ticker(SAMPLE_INTERVAL * 13 / 7), sink(SampleKind::Wake))
        })?;
        tasks.start("timers", None, |host| {
            sample_timers(host, ticker(SAMPLE_INTERVAL), sink(SampleKind::Timer))
        })?;
        tasks.results(time, stop)?;
        for (kind, samples) in receivers {
            self.ns.entry(kind).or_default().extend(samples.try_iter());
        }
        self.time += if stop() { started.elapsed().min(time) } else { time };
        Ok(())
    }

    /// Measures the bandwidths one at a time, in about `time` in total. A measurement that a signal
    /// interrupts is discarded.
    pub fn measure_bandwidths(
        &mut self,
        config: &SurveyConfig<'_>,
        time: Duration,
        stop: Stop<'_>,
    ) -> Result<(), Error> {
        let time_per_test = time / (2 + config.peers.len() as u32);
        let bytes = config.bytes.0 / 2;
        let keep_going = || !stop();
        if let Some(scratch) = config.scratch.filter(|_| keep_going()) {
            let disk_rates = disk::bandwidths(&scratch.path, bytes, time_per_test, keep_going);
            let disk_rates = disk_rates.map_err(|why| Error::io(&scratch.parent, &why))?;
            self.bandwidths.extend(
                ["disk_write_bandwidth", "disk_read_bandwidth"]
                    .into_iter()
                    .zip(disk_rates.into_iter().flatten()),
            );
        }
        let mut links = Vec::new();
        for peer in config.peers.iter().take_while(|_| keep_going()) {
            let mut tasks = TaskGroup::new();
            let peer = peer.clone();
            tasks.start(&format!("peer {peer}"), None, |host| async move {
                Link::connect(host, &peer).await?.bandwidth(bytes, time_per_test).await
            })?;
            links.extend(tasks.results(time_per_test, stop)?);
        }
        self.bandwidths.extend(
            links
                .into_iter()
                .min()
                .filter(|_| keep_going())
                .map(|slowest| ("link_bandwidth", slowest)),
        );
        Ok(())
    }

    /// Returns the sorted samples of each kind that has any.
    pub fn samples(&self) -> BTreeMap<&SampleKind, Samples> {
        self.ns.iter().filter_map(|(kind, ns)| Some((kind, Samples::new(ns)?))).collect()
    }

    /// Writes the measurements into `constants`.
    pub fn update_profile(
        &self,
        config: &SurveyConfig<'_>,
        constants: &mut Constants,
    ) -> Result<(), Error> {
        let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let measured_on =
            format!("Measured on {}, {}", name.trim(), today().map_err(Error::usage)?);
        let origin = |kind: &Samples, what: &str| {
            format!("{measured_on}: {} {what}, in {} s.", kind.count(), self.time.as_secs().max(1))
        };
        let cores = std::thread::available_parallelism().map_or(1, usize::from).min(256);
        constants.set(
            "cores",
            &cores.to_string(),
            &format!("{measured_on}: the cores available to the process."),
        );
        for (name, speed) in &self.bandwidths {
            let origin = format!(
                "{measured_on}: one burst of at most {}.",
                show_size(Size(config.bytes.0 / 2))
            );
            constants.set(name, &show_rate(*speed), &origin);
        }
        let all = self.samples();
        let machine = constants.hardware.clone();
        // Subtract the transfer time, which the model adds separately.
        let transfer_ns = |speed: Rate| config.value.0 * 1_000_000_000 / speed.0;
        if let (Some(appends), Some(syncs), Some(scratch)) =
            (all.get(&SampleKind::Append), all.get(&SampleKind::Fsync), config.scratch)
        {
            let what =
                format!("appends of {} in {}", show_size(config.value), scratch.parent.display());
            let ns = appends.quantile(P50).saturating_sub(transfer_ns(machine.cache_bandwidth));
            let time = Duration::from_nanos(rounded(ns).min(1_000_000_000));
            constants.set("cache_operation", &show(time), &origin(appends, &what));
            constants.set("disk_operation", "0ns", "Included in the measured disk_sync.");
            let flush = syncs.quantiles_minus(transfer_ns(machine.disk_write_bandwidth));
            let flush = show_quantiles(&flush.to_quantiles());
            let what = format!("fsyncs after {what}, excluding the transfer time");
            constants.set("disk_sync", &flush, &origin(syncs, &what));
        }
        let links = config
            .peers
            .iter()
            .filter_map(|peer| Some((peer, all.get(&SampleKind::RoundTrip(peer.clone()))?)));
        if let Some((peer, trips)) = links.max_by_key(|(_, trips)| trips.quantile(P50)) {
            let one_way = trips.quantiles_minus(0).one_way().to_quantiles();
            let origin = origin(trips, &format!("round trips to {peer}"));
            constants.set("link_latency", &show_quantiles(&one_way.map(rounded)), &origin);
        }
        for (kind, name, what) in [
            (SampleKind::Timer, "timer_lateness", "timers"),
            (SampleKind::Wake, "thread_wake", "thread wake-ups"),
        ] {
            let Some(samples) = all.get(&kind) else { continue };
            constants.set(
                name,
                &show_quantiles(&samples.quantiles_minus(0).to_quantiles()),
                &origin(samples, what),
            );
        }
        Ok(())
    }
}
