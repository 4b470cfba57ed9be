//! Runs the same small jobs on Wavetank and on other Rust simulators: `cargo run --release
//! --manifest-path sim/benches/peers/Cargo.toml --target-dir target/peers`. The argument `tokio` selects the
//! last row.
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

/// The median CPU time of each run, divided by `divisor`.
fn median_cpu_times(runs: [SeedRunner; 4], op_count: u64, divisor: u64) -> [Duration; 4] {
    let mut times = [const { Vec::new() }; 4];
    for seed in 0..SEED_COUNT {
        for (column, run) in runs.iter().enumerate() {
            let before = process_cpu_time();
            assert_eq!(run(seed), op_count, "column {column}, seed {seed}");
            times[column].push(process_cpu_time() - before);
        }
    }
    times.map(|mut times| {
        times.sort();
        times[times.len() / 2] / divisor as u32
    })
}

/// The times are in the order of [`SIMULATORS`], and may leave out the last ones.
fn print_row(label: &str, times: &[Duration]) {
    let fastest_other = times[1..].iter().min().expect("there are other simulators");
    let mut cells: Vec<_> = times.iter().map(|time| format!("{time:.2?}")).collect();
    cells.resize(SIMULATORS.len(), "-".into());
    let ratio = fastest_other.div_duration_f64(times[0]);
    println!("| {label} | {} | {ratio:.2} |", cells.join(" | "));
}

fn main() {
    let names = SIMULATORS.map(|(name, _)| name).join(" | ");
    println!("| | {names} | fastest other / Wavetank |\n| --- |{}", " ---: |".repeat(5));
    let is_only_tokio = std::env::args().any(|argument| argument == "tokio");
    for (job, label, divisor) in [
        (Job::Timers, "a timer", Job::Timers.op_count()),
        (Job::RoundTrips, "a round trip", Job::RoundTrips.op_count()),
        (Job::IdleTasks, "1,000 tasks that sleep for a second", 1),
        (Job::StartupTeardown, "start and end of five nodes", 1),
        (Job::PrimaryBackup, "1,000 puts to a primary and its backup, one crash", 1),
    ] {
        if is_only_tokio {
            break;
        }
        let runs = SIMULATORS.map(|(_, prepare)| prepare(job));
        print_row(label, &median_cpu_times(runs, job.op_count(), divisor));
    }
    let runs = [
        service::on_wavetank::prepare(),
        Box::new(service::on_madsim::run),
        Box::new(service::on_turmoil::run),
        Box::new(service::without_simulator::run),
    ];
    let [times @ .., floor] = median_cpu_times(runs, service::OP_COUNT, service::OP_COUNT);
    print_row("an operation of a tokio service with three replicas", &times);
    println!("\nThat operation without a simulator: {floor:.2?}");
}
