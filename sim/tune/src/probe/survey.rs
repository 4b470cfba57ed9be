//! All that is measured of a machine, and the constants that follow from it. Syncs, round trips and timers
//! are measured side by side for all of the time, at a pace: what comes back to back finds warm caches and
//! threads that are awake, and what is over in a second has no tail. Bandwidths come afterwards, alone.
//!
//! Left out: a disk and links that the cluster's own load slows down; the models have that.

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

/// From one round trip, or timer, to the next; no multiple of a timer's own grain.
const PACE: Duration = Duration::from_micros(7_300);
/// How often it is looked whether all are done.
const LOOK: Duration = Duration::from_millis(50);
/// What a disk or a peer may take beyond the time.
const OVERDUE: Duration = Duration::from_secs(40);

/// What is to be measured.
pub struct Plan<'a> {
    /// Where the disk is.
    pub scratch: Option<&'a Scratch>,
    /// How many sync at the same moment, each its own file: members that share the disk.
    pub writers: u64,
    /// Who answers.
    pub peers: &'a [String],
    /// The most that is written: half for syncs, half for the bandwidth.
    pub bytes: Size,
    /// What is appended before a sync.
    pub value: Size,
    /// Syncs a second of each writer.
    pub rate: u64,
}

/// What a sample is of.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Of {
    /// An append.
    Append,
    /// The sync after it.
    Sync,
    /// A round trip to this peer.
    RoundTrip(String),
    /// How late a timer was.
    Timer,
    /// How long a thread took to wake.
    Wake,
}

impl Of {
    /// Its name in the output.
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

/// What was measured.
#[derive(Debug, Default)]
pub struct Survey {
    /// Nanoseconds, in the order in which they were taken.
    pub ns: BTreeMap<Of, Vec<u64>>,
    /// Bandwidths, by their constant.
    speeds: BTreeMap<&'static str, Rate>,
    /// For how long samples were taken.
    pub time: Duration,
    /// Whether the folder is on no disk.
    pub in_memory: bool,
}

/// Tasks that measure, each on a real machine of its own, as nodes are.
struct Crew<T> {
    /// What each is about, for its errors.
    all: Vec<(String, mpsc::Receiver<io::Result<T>>)>,
    machines: Vec<Machine>,
    /// Tells those who hold their thread to let go.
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

    /// What they come to in about this time; the first error ends all.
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
    /// Nothing is written any more when the folder goes.
    fn drop(&mut self) {
        self.over.store(true, Ordering::SeqCst);
        self.machines.drain(..).for_each(Machine::shutdown);
    }
}

/// Instants at a pace, the same for all who have a copy; those that were missed are left out.
#[derive(Clone)]
struct Beat {
    begun: Instant,
    pace: Duration,
    time: Duration,
    over: Arc<AtomicBool>,
}

impl Beat {
    /// Holds the thread until the next one, if there is one. Timers of hosts ring by the millisecond, each
    /// host at its own.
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

/// Takes each sample at once: who stalls when a signal comes has handed in those before.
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

/// One timer after the other without a gap, so that each time the process stands still is seen.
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

/// From handing a task to a thread that sleeps until it runs there.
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
    /// Takes more samples, for so long.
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
            return Err(Error::usage("--bytes: too few; it takes 1MB, and two values, at least"));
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
        // Out of step with the others.
        crew.start("threads", None, |host| wakings(host, beat(PACE * 13 / 7), taken(Of::Wake)))?;
        crew.start("timers", None, |host| timers(host, beat(PACE), taken(Of::Timer)))?;
        crew.results(time, stop)?;
        for (of, samples) in all {
            self.ns.entry(of).or_default().extend(samples.try_iter());
        }
        self.time += if stop() { begun.elapsed().min(time) } else { time };
        Ok(())
    }

    /// Measures bandwidths, one after the other, within about this time; none that a signal has cut short.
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

    /// The samples of each kind.
    pub fn samples(&self) -> BTreeMap<&Of, Samples> {
        self.ns.iter().filter_map(|(of, ns)| Some((of, Samples::of(ns)?))).collect()
    }

    /// Puts what was measured into a profile.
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
            &format!("{here}: those that a process may use."),
        );
        for (name, speed) in &self.speeds {
            let origin =
                format!("{here}: one burst of {} at most.", show_size(Size(plan.bytes.0 / 2)));
            constants.set(name, &show_rate(*speed), &origin);
        }
        let all = self.samples();
        let machine = constants.hardware.clone();
        // What the model adds by itself is taken off.
        let moved_ns = |speed: Rate| plan.value.0 * 1_000_000_000 / speed.0;
        if let (Some(appends), Some(syncs), Some(scratch)) =
            (all.get(&Of::Append), all.get(&Of::Sync), plan.scratch)
        {
            let what =
                format!("appends of {} in {}", show_size(plan.value), scratch.within.display());
            let ns = appends.at(HALF).saturating_sub(moved_ns(machine.cache_bandwidth));
            let time = Duration::from_nanos(rounded(ns).min(1_000_000_000));
            constants.set("cache_operation", &show(time), &origin(appends, &what));
            constants.set("disk_operation", "0ns", "Part of disk_sync as that was measured.");
            let flush = syncs.less(moved_ns(machine.disk_write_bandwidth));
            let flush = show_quantiles(&flush.whole());
            let what = format!("syncs after {what}, without the time of their bytes");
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
            [(Of::Timer, "timer_lateness", "timers"), (Of::Wake, "thread_wake", "wakings")]
        {
            let Some(samples) = all.get(&of) else { continue };
            constants.set(name, &show_quantiles(&samples.less(0).whole()), &origin(samples, what));
        }
        Ok(())
    }
}
