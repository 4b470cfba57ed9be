//! Measures the cost of a seed in CPU time, which is noisy, and in instructions, which are not. It
//! asserts nothing. See `USAGE` for the arguments, `rows` for what is run, and `instructions` for
//! how they are counted. CPU time is that of this process, as the median of `ROUNDS` rounds.

mod instructions;
#[allow(dead_code)]
#[path = "../main.rs"]
mod program;
mod redis;
mod rows;
mod table;

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use kernel::library::{Library, LoadError};
use kernel::registry::{Claim, Registry};
use kernel::run::{Options, leak, run};
use kernel::scenario::Scenario;
use rustix::time::{ClockId, clock_gettime};

use rows::{ROWS, Row};
use table::SeedCost;

const USAGE: &str = "\
cargo bench                  print the whole table (ten minutes); instruction counts need valgrind
cargo bench -- SCENARIO...   only these, by name or file, with the seeds of their row, or else ten
cargo bench -- --update      save the whole table, for `sim/regenerate results/measured/bench.md`
cargo bench -- --check       report each short row that differs from the saved table by over 3%";
const SAVED_TABLE: &str = "results/measured/bench.md";
const PREFACE: &str = "\
# The cost of a seed

Generated; do not edit. See [the method and the hardware](speed.md).
The last three columns divide the seed's instructions by its number of messages, fsyncs and polls.
";
/// A scenario that sends `redis::REQUESTS` requests to an unmodified redis-server.
const REDIS_SCENARIO: &str = "sim/benches/redis.toml";
const ROUNDS: usize = 5;
/// How many copies of each check or metric are run to measure their cost.
const COPIES: usize = 3;

fn cpu_time() -> Duration {
    let t = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(t.tv_sec as u64, t.tv_nsec as u32)
}

struct Bench {
    registry: &'static Registry,
    library: Library,
}

impl Bench {
    fn scenario(&self, row: &Row<'_>) -> Result<Arc<Scenario>, String> {
        let sets: Vec<_> =
            row.overrides.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        let scenario = self.library.load(row.scenario, &sets);
        scenario.map(Arc::new).map_err(|error| match error {
            LoadError::Usage(why) | LoadError::Io(why) => why,
            LoadError::Data(problems) => problems.iter().map(|p| format!("{p}\n")).collect(),
        })
    }

    /// Runs seeds 1 to `seeds`. Returns their total numbers of messages, fsyncs and polls.
    fn run(&self, scenario: &Arc<Scenario>, seeds: u64) -> Result<[u64; 3], String> {
        (1..=seeds).try_fold([0; 3], |[messages, syncs, polls], seed| {
            let outcome = run(scenario, self.registry, &Options::seed(seed))?;
            let metric = |name| outcome.measure(name).map_or(0, |measure| measure.value);
            Ok([messages + metric("frames"), syncs + metric("device_syncs"), polls + outcome.polls])
        })
    }

    /// Measures the mean cost of one seed of `row`, except for its instructions.
    fn time_row(&self, row: &Row<'_>) -> Result<SeedCost, String> {
        let scenario = self.scenario(row)?;
        let mut times = [Duration::ZERO; ROUNDS];
        let mut counts = [0; 3];
        for time in &mut times {
            let before = cpu_time();
            counts = self.run(&scenario, row.seeds)?;
            *time = (cpu_time() - before) / row.seeds as u32;
        }
        times.sort();
        let counts = counts.map(|total| total / row.seeds);
        Ok(SeedCost { time: times[ROUNDS / 2], instructions: None, counts })
    }

    /// Prints the table of `rows`. Returns the peak memory in MB after the first row, and the
    /// reason if instructions could not be counted.
    fn print_table(
        &self,
        (rows, named): (&[Row<'_>], &[String]),
        print: &mut dyn FnMut(&str),
    ) -> Result<(u64, Option<String>), String> {
        let mut peak = None;
        let mut count_error = None;
        rows.iter().try_for_each(|row| self.scenario(row).map(drop))?;
        print(table::HEAD);
        for (index, row) in rows.iter().enumerate() {
            let figures = self.time_row(row)?;
            peak.get_or_insert_with(peak_mb);
            let total = instructions::for_seeds(index, row.seeds, named)
                .map_err(|why| count_error = Some(why));
            let instructions = total.ok().map(|total| total / row.seeds);
            print(&table::line(row.name, row.budget, &SeedCost { instructions, ..figures }));
        }
        Ok((peak.unwrap_or(0), count_error))
    }

    /// Compares the CPU time of a request to redis-server in simulation and natively.
    fn redis(&self, required: bool) -> Result<String, String> {
        let Some(real) = redis::native_cpu_time() else {
            let error = format!("{SAVED_TABLE} was not updated: redis-server is not installed");
            return if required { Err(error) } else { Ok("redis-server is not installed".into()) };
        };
        let scenario = self.scenario(&Row::new(REDIS_SCENARIO, 1))?;
        let before = redis::cpu_time_with_children();
        self.run(&scenario, 1)?;
        let simulated = redis::cpu_time_with_children() - before;
        let ratio = simulated.as_secs_f64() / real.as_secs_f64();
        let simulated = simulated / redis::REQUESTS;
        let real = real / redis::REQUESTS;
        Ok(format!("{simulated:.1?}, {ratio:.1} times the {real:.1?} that it takes natively"))
    }

    /// Returns the fractions of a seed's CPU time that are spent on checks and on metrics.
    ///
    /// Removing the checks would change the run, because it would have no final fault and no settle
    /// phase. So the same run is repeated with `COPIES` copies of each check, or of each metric,
    /// and the cost is derived from the extra time.
    fn overheads(&self, scenario: &Arc<Scenario>, seeds: u64) -> (f64, f64) {
        let extra_checks = Scenario {
            checks: vec![scenario.checks.clone(); COPIES].concat(),
            ..Scenario::clone(scenario)
        };
        let extra_checks = Arc::new(extra_checks);
        let extra_metrics = leak(registry_with_metric_copies(COPIES));
        let [mut usual_time, mut checks_time, mut metrics_time] = [Duration::ZERO; 3];
        for seed in 0..=seeds {
            let time_seed = |scenario: &Arc<Scenario>, registry: &'static Registry| {
                let before = cpu_time();
                let outcome = run(scenario, registry, &Options::seed(seed)).expect("runs");
                (cpu_time() - before, outcome.digest)
            };
            let usual = time_seed(scenario, self.registry);
            let extra_checks = time_seed(&extra_checks, self.registry);
            let extra_metrics = time_seed(scenario, extra_metrics);
            assert!(
                usual.1 == extra_checks.1 && usual.1 == extra_metrics.1,
                "the extra checks or metrics changed the run of seed {seed}"
            );
            // Skip the first run, which includes page faults and cold caches.
            if seed > 0 {
                usual_time += usual.0;
                checks_time += extra_checks.0;
                metrics_time += extra_metrics.0;
            }
        }
        let fraction = |more: Duration| {
            (more.as_secs_f64() / usual_time.as_secs_f64() - 1.0) / (COPIES - 1) as f64
        };
        (fraction(checks_time), fraction(metrics_time))
    }
}

/// Returns the program's registry with `times` copies of each metric.
fn registry_with_metric_copies(times: usize) -> Registry {
    let mut registry = program::registry();
    for _ in 1..times {
        let usual = program::registry().checks.into_iter();
        registry.checks.extend(usual.filter(|check| check.claim == Claim::Measures));
    }
    registry
}

fn peak_mb() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|l| l.starts_with("VmHWM:")).unwrap_or("");
    line.split_whitespace().nth(1).and_then(|kb| kb.parse::<u64>().ok()).unwrap_or(0) / 1000
}

/// Compares the instruction counts of the rows that CI checks with the saved table.
fn check() -> Result<(), String> {
    let saved = std::fs::read_to_string(SAVED_TABLE).map_err(|e| format!("{SAVED_TABLE}: {e}"))?;
    for (index, row) in ROWS.iter().enumerate().filter(|(_, row)| row.checked_in_ci) {
        let per_seed = instructions::for_seeds(index, row.seeds, &[])? / row.seeds;
        match table::change(&saved, row.name, per_seed) {
            Some(change) => {
                println!("SPEED  {change}; run `sim/regenerate {SAVED_TABLE}` to accept this")
            }
            None => println!("unchanged  {}: {} thousand instructions", row.name, per_seed / 1000),
        }
    }
    Ok(())
}

fn measure(
    bench: &Bench,
    (rows, named): (&[Row<'_>], &[String]),
    update: bool,
) -> Result<(), String> {
    let mut output = format!("{PREFACE}\n");
    let mut print = |line: &str| {
        println!("{line}");
        output += &format!("{line}\n");
    };
    let (peak, count_error) = bench.print_table((rows, named), &mut print)?;
    print(&format!("\n- Peak memory of `{}`: {peak} MB.", rows[0].name));
    if named.is_empty() {
        let (checks, metrics) = bench.overheads(&bench.scenario(&Row::new("swarm", 1))?, 60);
        let checks = 100.0 * checks;
        let metrics = 100.0 * metrics;
        print(&format!(
            "- Checks take {checks:.1}% of the CPU time of `swarm`, and metrics {metrics:.1}%."
        ));
        print(&format!("- A request to redis-server: {}.", bench.redis(update)?));
    }
    match count_error {
        Some(why) if update => return Err(format!("{SAVED_TABLE} was not updated: {why}")),
        Some(why) => eprintln!("no instructions were counted: {why}"),
        None if update => {
            std::fs::write(SAVED_TABLE, output).map_err(|e| format!("{SAVED_TABLE}: {e}"))?
        }
        None => {}
    }
    Ok(())
}

/// Returns the rows for the named scenarios, or all rows if none is named.
fn rows(named: &[String]) -> Vec<Row<'_>> {
    let standard_row = |name| ROWS.iter().copied().find(|row| row.name == name);
    match named {
        [] => ROWS.to_vec(),
        named => {
            named.iter().map(|name| standard_row(name).unwrap_or(Row::new(name, 10))).collect()
        }
    }
}

/// Resolves a scenario file against the directory in which the command was typed, because Cargo
/// starts a bench in the project's directory.
fn resolve_path(arg: String) -> String {
    match std::env::var_os("PWD").filter(|_| arg.to_lowercase().ends_with(".toml")) {
        Some(pwd) if std::env::current_dir().is_ok_and(|here| here != pwd) => {
            Path::new(&pwd).join(arg).display().to_string()
        }
        _ => arg,
    }
}

fn dispatch(args: &[String]) -> Result<(), String> {
    let registry = leak(program::registry());
    let bench = Bench { registry, library: Library::find(registry) };
    match args {
        [flag, row, seeds, named @ ..] if flag == instructions::ONLY_RUN => {
            let (row, seeds) = row.parse::<usize>().ok().zip(seeds.parse().ok()).ok_or(USAGE)?;
            bench.run(&bench.scenario(rows(named).get(row).ok_or(USAGE)?)?, seeds).map(drop)
        }
        [flag] if flag == "--check" => check(),
        [flag] if flag == "--update" => measure(&bench, (ROWS, &[]), true),
        [flag] if flag == "--help" || flag == "-h" => {
            println!("{USAGE}");
            Ok(())
        }
        named => match named.iter().find(|arg| arg.starts_with('-')) {
            Some(flag) => Err(format!("unexpected argument `{flag}`; usage:\n{USAGE}")),
            None => measure(&bench, (&rows(named), named), false),
        },
    }
}

fn main() -> ExitCode {
    // Cargo passes `--bench` to every bench.
    let args: Vec<String> =
        std::env::args().skip(1).filter(|arg| arg != "--bench").map(resolve_path).collect();
    dispatch(&args).map_or_else(
        |why| {
            eprintln!("{why}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}
