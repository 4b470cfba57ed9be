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

fn median_cpu_times(job: Job) -> [Duration; 4] {
    let runs = SIMULATORS.map(|(name, prepare)| (name, prepare(job)));
    let mut times = [const { Vec::new() }; 4];
    for seed in 0..SEED_COUNT {
        for ((name, run), times) in runs.iter().zip(&mut times) {
            let before = process_cpu_time();
            assert_eq!(run(seed), job.op_count(), "{job:?} on {name}, seed {seed}");
            times.push(process_cpu_time() - before);
        }
    }
    times.map(|mut times| {
        times.sort();
        times[times.len() / 2]
    })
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
        let times = median_cpu_times(job);
        let fastest_other = times[1..].iter().min().expect("there are three other simulators");
        let cells = times.map(|time| format!("{:.2?}", time / divisor as u32)).join(" | ");
        println!(
            "| {label} | {cells} | {:.2} |",
            fastest_other.as_secs_f64() / times[0].as_secs_f64()
        );
    }
}
