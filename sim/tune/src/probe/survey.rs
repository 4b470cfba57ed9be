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
use host::unit::{Rate, Size, nanos, show_duration, show_quantiles, show_rate, show_size};
use report::progress::ProgressLine;
use runner::date::today;
use runner::error::Error;
use runner::parallel::ShouldStopFn;

use super::bursts::estimate_bursts;
use super::disk::{self, FsyncProbeLog, ScratchDir};
use super::link::EchoConnection;
use super::samples::{LatencySamples, round_to_three_digits};
use crate::machine::constants::ProfileConstants;
use crate::machine::shape::P50_PPM;

/// The interval between samples of round trips or timers. It is not a multiple of the timer
/// resolution.
const SAMPLE_INTERVAL: Duration = Duration::from_micros(7_300);
/// How often to check whether the measurement has finished or was stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a disk or peer may overrun the measurement time before the probe fails.
const OVERRUN_GRACE_PERIOD: Duration = Duration::from_secs(40);

/// The parameters of a measurement.
pub struct MeasurementConfig<'a> {
    /// A directory on the disk to measure.
    pub scratch_dir: Option<&'a ScratchDir>,
    /// The number of concurrent writers, each with its own file. They represent members that share
    /// the disk.
    pub writer_count: u64,
    /// The addresses of the peers to measure.
    pub peers: &'a [String],
    /// The maximum number of bytes to write: half for fsyncs, and half for the bandwidth test.
    pub max_bytes: Size,
    /// The size of the record that is appended before each fsync.
    pub record_size: Size,
    /// The fsyncs per second of each writer.
    pub writer_fsyncs_per_sec: u64,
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
    TimerLateness,
    /// How long a thread took to wake.
    ThreadWakeup,
}

impl SampleKind {
    /// The name for tables and notes.
    pub fn label(&self) -> String {
        match self {
            SampleKind::Fsync => "fsync".to_string(),
            SampleKind::ThreadWakeup => "thread wake-up".to_string(),
            SampleKind::TimerLateness => "timer delay".to_string(),
            SampleKind::Append | SampleKind::RoundTrip(_) => self.json_key(),
        }
    }

    /// The key in the JSON output.
    pub(crate) fn json_key(&self) -> String {
        match self {
            SampleKind::Append => "append".to_string(),
            SampleKind::Fsync => "sync".to_string(),
            SampleKind::RoundTrip(peer) => format!("round trip to {peer}"),
            SampleKind::ThreadWakeup => "thread wakes".to_string(),
            SampleKind::TimerLateness => "timer late".to_string(),
        }
    }
}

/// The measurements of a host.
#[derive(Debug, Default)]
pub struct HostMeasurements {
    /// The samples of each kind, in nanoseconds, in the order in which they were taken.
    pub samples_ns: BTreeMap<SampleKind, Vec<u64>>,
    /// The bandwidths, by the name of their profile constant.
    bandwidths: BTreeMap<&'static str, Rate>,
    /// The total duration of the sampling.
    pub sampling_duration: Duration,
    /// Whether the directory is on an in-memory file system.
    pub is_in_memory_fs: bool,
}

/// A group of measurement tasks. Like a node, each runs on its own `Machine`.
struct MeasurementTasks<T> {
    /// Each running task's label for error messages, and the channel for its result.
    result_receivers: Vec<(String, mpsc::Receiver<io::Result<T>>)>,
    task_runtimes: Vec<Machine>,
    /// Set on drop, to stop the tasks that block their thread.
    stopped: Arc<AtomicBool>,
}

impl<T: Send + 'static> MeasurementTasks<T> {
    fn new() -> MeasurementTasks<T> {
        MeasurementTasks {
            result_receivers: Vec::new(),
            task_runtimes: Vec::new(),
            stopped: Arc::default(),
        }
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
        let with_disk = |dir: &Path| {
            Machine::builder("probe", dir.join(self.result_receivers.len().to_string()))
        };
        let machine = dir.map_or_else(|| Machine::diskless("probe"), with_disk).start();
        let machine = machine.map_err(|why| Error::io(Path::new(label), &why))?;
        let (done, result) = mpsc::channel();
        let task = task(machine.host());
        machine.host().thread("probe").spawn("probe", async move { drop(done.send(task.await)) });
        self.result_receivers.push((label.to_string(), result));
        self.task_runtimes.push(machine);
        Ok(())
    }

    /// Waits for all tasks, which should finish in about `time`, and returns their results. The
    /// first error stops them all.
    fn wait_for_results(mut self, time: Duration, stop: ShouldStopFn<'_>) -> Result<Vec<T>, Error> {
        let started = Instant::now();
        let mut results = Vec::new();
        let mut progress = ProgressLine::new("measuring", time.as_secs());
        while !self.result_receivers.is_empty() && !stop() {
            std::thread::sleep(POLL_INTERVAL);
            progress.tick_elapsed();
            for (label, result) in std::mem::take(&mut self.result_receivers) {
                match result.try_recv() {
                    Err(TryRecvError::Empty) if started.elapsed() < time + OVERRUN_GRACE_PERIOD => {
                        self.result_receivers.push((label, result))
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

impl<T> Drop for MeasurementTasks<T> {
    /// Stops all tasks, so that none is still writing when the scratch directory is removed.
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::SeqCst);
        self.task_runtimes.drain(..).for_each(Machine::shutdown);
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
    fn wait_for_tick(&self) -> bool {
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
    let log = FsyncProbeLog::open(&host, value).await?;
    let mut first = true;
    while ticker.wait_for_tick() | std::mem::take(&mut first) {
        let [append, sync] = log.time_append_and_fsync().await?;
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
    let mut link = EchoConnection::connect(host, &peer).await?;
    let mut first = true;
    while ticker.wait_for_tick() | std::mem::take(&mut first) {
        _ = sink.send(link.measure_round_trip().await?);
    }
    Ok(())
}

/// Samples how late timers fire. The timers run back to back, so that every pause of the process is
/// observed.
async fn sample_timer_lateness(host: Host, ticker: Ticker, sink: SampleSink) -> io::Result<()> {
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
    while ticker.wait_for_tick() {
        let task_sink = sink.clone();
        let spawned = Instant::now();
        other
            .spawn("wakes", async move { _ = task_sink.send(nanos(spawned.elapsed())) })
            .join()
            .await;
    }
    Ok(())
}

impl HostMeasurements {
    /// Samples latencies for `time`, and adds them to the earlier samples.
    pub(crate) fn measure_latencies(
        &mut self,
        config: &MeasurementConfig<'_>,
        time: Duration,
        stop: ShouldStopFn<'_>,
    ) -> Result<(), Error> {
        let mut tasks = MeasurementTasks::new();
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
        let records = config.max_bytes.0 / 2 / config.record_size.0 / config.writer_count;
        if records == 0 || config.max_bytes.0 < 1_000_000 {
            return Err(Error::usage(
                "--bytes is too small: it must be at least 1MB, and at least twice --value",
            ));
        }
        if let Some(scratch) = config.scratch_dir {
            self.is_in_memory_fs = scratch.is_in_memory();
            let interval = Duration::from_nanos(
                (1_000_000_000 / config.writer_fsyncs_per_sec).max(nanos(time) / records),
            );
            let label = scratch.parent.display().to_string();
            for _ in 0..config.writer_count {
                tasks.start(&label, Some(&scratch.path), |host| {
                    sample_fsyncs(
                        host,
                        config.record_size,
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
            sample_wakeups(host, ticker(SAMPLE_INTERVAL * 13 / 7), sink(SampleKind::ThreadWakeup))
        })?;
        tasks.start("timers", None, |host| {
            sample_timer_lateness(host, ticker(SAMPLE_INTERVAL), sink(SampleKind::TimerLateness))
        })?;
        tasks.wait_for_results(time, stop)?;
        for (kind, samples) in receivers {
            self.samples_ns.entry(kind).or_default().extend(samples.try_iter());
        }
        self.sampling_duration += if stop() { started.elapsed().min(time) } else { time };
        Ok(())
    }

    /// Appends the latency samples of `later`.
    pub(crate) fn add_samples_of(&mut self, later: &HostMeasurements) {
        for (kind, ns) in &later.samples_ns {
            self.samples_ns.entry(kind.clone()).or_default().extend(ns);
        }
        self.sampling_duration += later.sampling_duration;
    }

    /// Measures the bandwidths one at a time, in about `time` in total. A measurement that a signal
    /// interrupts is discarded.
    pub(crate) fn measure_bandwidths(
        &mut self,
        config: &MeasurementConfig<'_>,
        time: Duration,
        stop: ShouldStopFn<'_>,
    ) -> Result<(), Error> {
        let time_per_test = time / (2 + config.peers.len() as u32);
        let bytes = config.max_bytes.0 / 2;
        let keep_going = || !stop();
        if let Some(scratch) = config.scratch_dir.filter(|_| keep_going()) {
            let disk_rates =
                disk::measure_disk_bandwidths(&scratch.path, bytes, time_per_test, keep_going);
            let disk_rates = disk_rates.map_err(|why| Error::io(&scratch.parent, &why))?;
            self.bandwidths.extend(
                ["disk_write_bandwidth", "disk_read_bandwidth"]
                    .into_iter()
                    .zip(disk_rates.into_iter().flatten()),
            );
        }
        let mut links = Vec::new();
        for peer in config.peers.iter().take_while(|_| keep_going()) {
            let mut tasks = MeasurementTasks::new();
            let peer = peer.clone();
            tasks.start(&format!("peer {peer}"), None, |host| async move {
                EchoConnection::connect(host, &peer)
                    .await?
                    .measure_bandwidth(bytes, time_per_test)
                    .await
            })?;
            links.extend(tasks.wait_for_results(time_per_test, stop)?);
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
    pub(crate) fn sorted_samples(&self) -> BTreeMap<&SampleKind, LatencySamples> {
        self.samples_ns
            .iter()
            .filter_map(|(kind, ns)| Some((kind, LatencySamples::new(ns)?)))
            .collect()
    }

    /// Writes the measurements into `constants`.
    pub(crate) fn update_profile(
        &self,
        config: &MeasurementConfig<'_>,
        constants: &mut ProfileConstants,
    ) -> Result<(), Error> {
        let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let measured_on =
            format!("Measured on {}, {}", name.trim(), today().map_err(Error::usage)?);
        let origin = |kind: &LatencySamples, what: &str| {
            format!(
                "{measured_on}: {} {what}, in {} s.",
                kind.count(),
                self.sampling_duration.as_secs().max(1)
            )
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
                show_size(Size(config.max_bytes.0 / 2))
            );
            constants.set(name, &show_rate(*speed), &origin);
        }
        let all = self.sorted_samples();
        let machine = constants.hardware.clone();
        // Subtract the transfer time, which the model adds separately.
        let transfer_ns = |speed: Rate| config.record_size.0 * 1_000_000_000 / speed.0;
        if let (Some(appends), Some(syncs), Some(scratch)) =
            (all.get(&SampleKind::Append), all.get(&SampleKind::Fsync), config.scratch_dir)
        {
            let what = format!(
                "appends of {} in {}",
                show_size(config.record_size),
                scratch.parent.display()
            );
            let ns = appends.quantile(P50_PPM).saturating_sub(transfer_ns(machine.cache_bandwidth));
            let time = Duration::from_nanos(round_to_three_digits(ns).min(1_000_000_000));
            constants.set("cache_operation", &show_duration(time), &origin(appends, &what));
            constants.set("disk_operation", "0ns", "Included in the measured disk_sync.");
            let flush = syncs.quantiles_minus(transfer_ns(machine.disk_write_bandwidth));
            let flush = show_quantiles(&flush.to_quantiles());
            let what = format!("fsyncs after {what}, excluding the transfer time");
            constants.set("disk_sync", &flush, &origin(syncs, &what));
            let bursts = estimate_bursts(&self.samples_ns[&SampleKind::Fsync]).unwrap_or_default();
            constants.set_fsync_bursts(&bursts, &origin(syncs, "consecutive fsyncs"));
        }
        let links = config
            .peers
            .iter()
            .filter_map(|peer| Some((peer, all.get(&SampleKind::RoundTrip(peer.clone()))?)));
        if let Some((peer, round_trips)) =
            links.max_by_key(|(_, round_trips)| round_trips.quantile(P50_PPM))
        {
            let one_way = round_trips.quantiles_minus(0).to_one_way().to_quantiles();
            let origin = origin(round_trips, &format!("round trips to {peer}"));
            constants.set(
                "link_latency",
                &show_quantiles(&one_way.map(round_to_three_digits)),
                &origin,
            );
        }
        for (kind, name, what) in [
            (SampleKind::TimerLateness, "timer_lateness", "timers"),
            (SampleKind::ThreadWakeup, "thread_wake", "thread wake-ups"),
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
