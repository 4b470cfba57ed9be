//! Runs the same small jobs on Wavetank and on other Rust simulators: `cargo run --release
//! --manifest-path sim/benches/peers/Cargo.toml --target-dir target/peers`.
//!
//! The jobs are written once, in `jobs`, and each simulator implements `SimHost` for them. The
//! simulators run alternately. Each result is the median CPU time of a whole simulation, including
//! setup and teardown. The benchmark panics if a client does not finish its job. All simulators use
//! the same allocator and compiler settings.

mod jobs;
mod on_madsim;
mod on_moonpool;
mod on_turmoil;
mod on_wavetank;
mod service;

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use jobs::Job;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs a job with a seed, and returns the number of operations that the client completed.
type SeedRunner = Box<dyn Fn(u64) -> u64>;
/// Does a simulator's setup that is shared by all seeds.
type PrepareFn = fn(Job) -> SeedRunner;

const SIMULATORS: [(&str, PrepareFn); 4] = [
    ("Wavetank", on_wavetank::prepare),
    ("madsim", |job| Box::new(move |seed| on_madsim::run(job, seed))),
    ("turmoil", |job| Box::new(move |seed| on_turmoil::run(job, seed))),
    ("moonpool", |job| Box::new(move |seed| on_moonpool::run(job, seed))),
];
const SEED_COUNT: u64 = 21;

fn process_cpu_time() -> Duration {
    let t = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(t.tv_sec as u64, t.tv_nsec as u32)
}

/// Prints the median CPU time of each run, divided by `divisor`. The runs are in the order of
/// [`SIMULATORS`], and may leave out the last ones.
fn print_row(label: &str, runs: &[SeedRunner], op_count: u64, divisor: u64) {
    let mut times = vec![Vec::new(); runs.len()];
    for seed in 0..SEED_COUNT {
        for ((run, times), (name, _)) in runs.iter().zip(&mut times).zip(SIMULATORS) {
            let before = process_cpu_time();
            assert_eq!(run(seed), op_count, "{label} on {name}, seed {seed}");
            times.push(process_cpu_time() - before);
        }
    }
    times.iter_mut().for_each(|times| times.sort());
    let medians: Vec<_> = times.iter().map(|times| times[times.len() / 2]).collect();
    let fastest_other = medians[1..].iter().min().expect("there are other simulators");
    let mut cells: Vec<_> =
        medians.iter().map(|it| format!("{:.2?}", *it / divisor as u32)).collect();
    cells.resize(SIMULATORS.len(), "-".into());
    let ratio = fastest_other.div_duration_f64(medians[0]);
    println!("| {label} | {} | {ratio:.2} |", cells.join(" | "));
}

fn main() {
    let names = SIMULATORS.map(|(name, _)| name).join(" | ");
    println!("| | {names} | fastest other / Wavetank |\n| --- |{}", " ---: |".repeat(5));
    for (job, label, divisor) in [
        (Job::Timers, "a timer", Job::Timers.op_count()),
        (Job::RoundTrips, "a round trip", Job::RoundTrips.op_count()),
        (Job::IdleTasks, "1,000 tasks that sleep for a second", 1),
        (Job::StartupTeardown, "start and end of five nodes", 1),
        (Job::PrimaryBackup, "1,000 puts to a primary and its backup, one crash", 1),
    ] {
        print_row(label, &SIMULATORS.map(|(_, prepare)| prepare(job)), job.op_count(), divisor);
    }
    let runs = [
        service::on_wavetank::prepare(),
        Box::new(service::on_madsim::run),
        Box::new(service::on_turmoil::run),
    ];
    let label = "an operation of a tokio service with three replicas";
    print_row(label, &runs, service::OP_COUNT, service::OP_COUNT);
}
