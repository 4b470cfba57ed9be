//! Times the calibration jobs that nodes register, on a real host.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use host::real::Machine;
use host::{BenchmarkFn, Host, Microbenchmark};
use report::progress::ProgressLine;
use runner::error::Error;
use seed::outcome::exit;
use seed::registry::Registry;

use super::cost::{BenchmarkTiming, MeasuredCosts, WorkKindCost};
use super::environment::CalibrationEnvironment;

/// The minimum duration of a round.
const ROUND_DURATION_MIN: Duration = Duration::from_millis(2);

/// One kind of work at one input size.
struct Benchmark {
    input_bytes: u64,
    run_repetitions: BenchmarkFn,
    /// Repetitions in each round.
    repetitions_per_round: u64,
    /// The time of one repetition, for each round.
    samples_ns: Vec<f64>,
}

impl Benchmark {
    async fn time_round(&mut self) -> Duration {
        let started = Instant::now();
        std::hint::black_box((self.run_repetitions)(self.repetitions_per_round).await);
        started.elapsed()
    }
}

/// One kind of work, with a benchmark for each input size.
struct BenchmarkGroup {
    calibration: Microbenchmark,
    benchmarks: Vec<Benchmark>,
}

/// Times every kind of work in the registry `rounds` times (at least once). `date` is the date to
/// record, as YYYY-MM-DD.
pub fn run_calibration(
    registry: &Registry,
    rounds: u64,
    date: String,
) -> Result<MeasuredCosts, Error> {
    let environment = CalibrationEnvironment::detect(date);
    if registry.calibrations.is_empty() {
        return Err(Error::usage("nothing to calibrate: no node registers a calibration"));
    }
    let mut kinds = Vec::new();
    for BenchmarkGroup { calibration, benchmarks: pieces } in
        run_benchmark_rounds(registry.calibrations.clone(), rounds)?
    {
        let timings = pieces
            .into_iter()
            .map(|p| BenchmarkTiming::new(p.input_bytes, p.repetitions_per_round, p.samples_ns));
        kinds.push(WorkKindCost::new(&calibration, timings.collect()));
    }
    Ok(MeasuredCosts { environment, rounds, kinds })
}

/// Runs all rounds in a task on a real (not simulated) host.
fn run_benchmark_rounds(
    calibrations: Vec<Microbenchmark>,
    rounds: u64,
) -> Result<Vec<BenchmarkGroup>, Error> {
    let failure = |text: String| Error::new(exit::IO, format!("calibrate: {text}"));
    let machine = Machine::diskless("calibrate").start().map_err(|e| failure(e.to_string()))?;
    let host = machine.host();
    let (tick, ticks) = mpsc::channel();
    let (done, result) = mpsc::channel();
    let total = rounds * calibrations.iter().map(|c| c.sizes.len() as u64).sum::<u64>();
    host.thread("calibrate").spawn("calibrate", {
        let host = host.clone();
        async move {
            let mut kinds = prepare_benchmarks(&host, calibrations).await;
            for _ in 0..rounds {
                for benchmark in kinds.iter_mut().flat_map(|k| &mut k.benchmarks) {
                    let spent_ns = benchmark.time_round().await.as_nanos() as f64;
                    benchmark.samples_ns.push(spent_ns / benchmark.repetitions_per_round as f64);
                    let _ = tick.send(());
                }
            }
            let _ = done.send(kinds);
        }
    });
    let mut progress = ProgressLine::new("calibrate", total).with_item_noun("rounds");
    for (count, ()) in (1..).zip(ticks) {
        progress.tick(count, 0);
    }
    progress.clear();
    let kinds = result.recv().map_err(|_| failure(machine.panics().join("; ")));
    machine.shutdown();
    kinds
}

/// Prepares every benchmark and finds how many repetitions fill a round.
async fn prepare_benchmarks(host: &Host, calibrations: Vec<Microbenchmark>) -> Vec<BenchmarkGroup> {
    let mut kinds = Vec::new();
    for calibration in calibrations {
        let mut benchmarks = Vec::new();
        for &input_bytes in calibration.sizes {
            let mut benchmark = Benchmark {
                input_bytes,
                run_repetitions: (calibration.prepare)(host, input_bytes),
                repetitions_per_round: 1,
                samples_ns: Vec::new(),
            };
            while benchmark.time_round().await < ROUND_DURATION_MIN {
                benchmark.repetitions_per_round *= 2;
            }
            benchmarks.push(benchmark);
        }
        kinds.push(BenchmarkGroup { calibration, benchmarks });
    }
    kinds
}
