//! Times the calibration jobs that nodes register, on a real host.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use host::real::Machine;
use host::{Calibration, Host, Job};
use kernel::error::Error;
use kernel::outcome::exit;
use kernel::registry::Registry;
use report::progress::Progress;

use super::cost::{Costs, KindCost, Timing};
use super::environment::Environment;

/// The minimum duration of a round.
const ROUND: Duration = Duration::from_millis(2);

/// The configuration of a calibration.
#[derive(Debug)]
pub struct Config {
    /// How many times each benchmark is timed; at least 1.
    pub rounds: u64,
    /// The date to record, as YYYY-MM-DD.
    pub date: String,
}

/// One kind of work at one input size.
struct Benchmark {
    bytes: u64,
    job: Job,
    /// Repetitions in each round.
    repetitions: u64,
    /// The time of one repetition, for each round.
    samples_ns: Vec<f64>,
}

/// One kind of work, with a benchmark for each input size.
struct BenchmarkGroup {
    work: Calibration,
    benchmarks: Vec<Benchmark>,
}

/// Measures every kind of work in the registry.
pub fn run(registry: &Registry, config: Config) -> Result<Costs, Error> {
    let Config { rounds, date } = config;
    let environment = Environment::detect(date);
    if registry.calibrations.is_empty() {
        return Err(Error::usage("nothing to calibrate: no node registers a calibration"));
    }
    let mut kinds = Vec::new();
    for BenchmarkGroup { work, benchmarks: pieces } in
        measure(registry.calibrations.clone(), rounds)?
    {
        let timings = pieces.into_iter().map(|p| Timing::new(p.bytes, p.repetitions, p.samples_ns));
        kinds.push(KindCost::new(&work, timings.collect()));
    }
    Ok(Costs { environment, rounds, kinds })
}

/// Runs all rounds in a task on a real (not simulated) host.
fn measure(calibrations: Vec<Calibration>, rounds: u64) -> Result<Vec<BenchmarkGroup>, Error> {
    let failure = |text: String| Error::new(exit::IO, format!("calibrate: {text}"));
    let machine = Machine::diskless("calibrate").start().map_err(|e| failure(e.to_string()))?;
    let host = machine.host();
    let (tick, ticks) = mpsc::channel();
    let (done, result) = mpsc::channel();
    let total = rounds * calibrations.iter().map(|c| c.sizes.len() as u64).sum::<u64>();
    host.thread("calibrate").spawn("calibrate", {
        let host = host.clone();
        async move {
            let mut kinds = prepare(&host, calibrations).await;
            for _ in 0..rounds {
                for benchmark in kinds.iter_mut().flat_map(|k| &mut k.benchmarks) {
                    let spent = timed(&mut benchmark.job, benchmark.repetitions).await;
                    benchmark
                        .samples_ns
                        .push(spent.as_nanos() as f64 / benchmark.repetitions as f64);
                    let _ = tick.send(());
                }
            }
            let _ = done.send(kinds);
        }
    });
    let mut progress = Progress::new("calibrate", total).counting("rounds");
    for n in 1.. {
        match ticks.recv() {
            Ok(()) => progress.tick(n, 0),
            Err(_) => break,
        }
    }
    progress.clear();
    let kinds = result.recv().map_err(|_| failure(machine.panics().join("; ")));
    machine.shutdown();
    kinds
}

/// Prepares every benchmark and finds how many repetitions fill a round.
async fn prepare(host: &Host, calibrations: Vec<Calibration>) -> Vec<BenchmarkGroup> {
    let mut kinds = Vec::new();
    for work in calibrations {
        let mut benchmarks = Vec::new();
        for &bytes in work.sizes {
            let mut job = (work.prepare)(host, bytes);
            let mut repetitions = 1;
            while timed(&mut job, repetitions).await < ROUND {
                repetitions *= 2;
            }
            benchmarks.push(Benchmark { bytes, job, repetitions, samples_ns: Vec::new() });
        }
        kinds.push(BenchmarkGroup { work, benchmarks });
    }
    kinds
}

async fn timed(job: &mut Job, repetitions: u64) -> Duration {
    let started = Instant::now();
    std::hint::black_box(job(repetitions).await);
    started.elapsed()
}
