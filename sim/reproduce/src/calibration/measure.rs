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
struct Piece {
    bytes: u64,
    job: Job,
    /// Repetitions in each round.
    times: u64,
    /// The time of one repetition, for each round.
    samples_ns: Vec<f64>,
}

/// One kind of work, with a benchmark for each input size.
struct Kind {
    work: Calibration,
    pieces: Vec<Piece>,
}

/// Measures every kind of work in the registry.
pub fn run(registry: &Registry, config: Config) -> Result<Costs, Error> {
    let Config { rounds, date } = config;
    let environment = Environment::detect(date);
    if registry.calibrations.is_empty() {
        return Err(Error::usage("nothing to calibrate: no node registers a calibration"));
    }
    let mut kinds = Vec::new();
    for Kind { work, pieces } in measure(registry.calibrations.clone(), rounds)? {
        let timings = pieces.into_iter().map(|p| Timing::new(p.bytes, p.times, p.samples_ns));
        kinds.push(KindCost::new(&work, timings.collect()));
    }
    Ok(Costs { environment, rounds, kinds })
}

/// Runs all rounds in a task on a real (not simulated) host.
fn measure(works: Vec<Calibration>, rounds: u64) -> Result<Vec<Kind>, Error> {
    let failure = |text: String| Error::new(exit::IO, format!("calibrate: {text}"));
    let machine = Machine::diskless("calibrate").start().map_err(|e| failure(e.to_string()))?;
    let host = machine.host();
    let (tick, ticks) = mpsc::channel();
    let (done, result) = mpsc::channel();
    let total = rounds * works.iter().map(|c| c.sizes.len() as u64).sum::<u64>();
    host.thread("calibrate").spawn("calibrate", {
        let host = host.clone();
        async move {
            let mut kinds = prepare(&host, works).await;
            for _ in 0..rounds {
                for piece in kinds.iter_mut().flat_map(|k| &mut k.pieces) {
                    let spent = timed(&mut piece.job, piece.times).await;
                    piece.samples_ns.push(spent.as_nanos() as f64 / piece.times as f64);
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
async fn prepare(host: &Host, works: Vec<Calibration>) -> Vec<Kind> {
    let mut kinds = Vec::new();
    for work in works {
        let mut pieces = Vec::new();
        for &bytes in work.sizes {
            let mut job = (work.prepare)(host, bytes);
            let mut times = 1;
            while timed(&mut job, times).await < ROUND {
                times *= 2;
            }
            pieces.push(Piece { bytes, job, times, samples_ns: Vec::new() });
        }
        kinds.push(Kind { work, pieces });
    }
    kinds
}

async fn timed(job: &mut Job, times: u64) -> Duration {
    let started = Instant::now();
    std::hint::black_box(job(times).await);
    started.elapsed()
}
