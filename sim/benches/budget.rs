//! Measures the cost of a seed in CPU time, which is noisy, and in instructions, which are not. It
//! asserts nothing. See `USAGE` for the arguments, `rows` for what is run, and `instructions` for
//! how they are counted. CPU time is that of this process, as the median of `TIMING_ROUNDS` rounds.

mod instructions;
#[allow(dead_code)]
#[path = "../main.rs"]
mod program;
mod programs;
mod redis;
mod rows;
mod table;

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use programs::ProgramRow;
use rows::{BENCH_ROWS, BenchRow};
use runner::library::{Library, LoadError};
use rustix::time::{ClockId, clock_gettime};
use seed::outcome::Verdict;
use seed::registry::{PropertyKind, Registry};
use seed::run::{Hooks, Options, leak, run_seed};
use seed::scenario::Scenario;
use table::SeedCost;

const USAGE: &str = "\
cargo bench                  print both tables (fifteen minutes); instruction counts need valgrind
cargo bench -- --programs    only the table of programs, for those that are installed (five minutes)
cargo bench -- SCENARIO...   only these, by name or file, with the seeds of their row, or else ten
cargo bench -- --update      save both tables, for `sim/regenerate results/measured/bench.md`
cargo bench -- --check       report each short row that differs from the saved table by over 3%";
const BASELINE_TABLE_PATH: &str = "results/measured/bench.md";
const BASELINE_TABLE_PREFACE: &str = "\
# The cost of a seed

Generated; do not edit. See [the method and the hardware](speed.md).
The last three columns divide the seed's instructions by its number of messages, fsyncs and polls.
";
const TIMING_ROUNDS: usize = 5;
/// How many copies of each check or metric are run to measure their cost.
const COST_MEASUREMENT_COPIES: usize = 3;

fn cpu_time() -> Duration {
    let t = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(t.tv_sec as u64, t.tv_nsec as u32)
}

struct BenchRunner {
    registry: &'static Registry,
    scenario_library: Library,
}

impl BenchRunner {
    fn load_scenario(&self, row: &BenchRow<'_>) -> Result<Arc<Scenario>, String> {
        let sets: Vec<_> =
            row.overrides.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        let scenario = self.scenario_library.load(row.scenario, &sets);
        scenario.map(Arc::new).map_err(|error| match error {
            LoadError::Usage(why) | LoadError::Io(why) => why,
            LoadError::Data(problems) => problems.iter().map(|p| format!("{p}\n")).collect(),
        })
    }

    /// Runs seeds 1 to `seeds`. Returns their total numbers of messages, fsyncs and polls.
    fn run_seeds(&self, scenario: &Arc<Scenario>, seeds: u64) -> Result<[u64; 3], String> {
        (1..=seeds).try_fold([0; 3], |[messages, syncs, polls], seed| {
            let outcome = run_seed(scenario, self.registry, &Options::seed(seed), Hooks::default())
                .map_err(|error| error.to_string())?;
            let metric = |name| outcome.measure(name).map_or(0, |measure| measure.value);
            Ok([messages + metric("frames"), syncs + metric("device_syncs"), polls + outcome.polls])
        })
    }

    /// Measures the mean cost of one seed of `row`, except for its instructions.
    fn time_row(&self, row: &BenchRow<'_>) -> Result<SeedCost, String> {
        let scenario = self.load_scenario(row)?;
        let mut times = [Duration::ZERO; TIMING_ROUNDS];
        let mut counts = [0; 3];
        for time in &mut times {
            let before = cpu_time();
            counts = self.run_seeds(&scenario, row.seed_count)?;
            *time = (cpu_time() - before) / row.seed_count as u32;
        }
        times.sort();
        let counts = counts.map(|total| total / row.seed_count);
        Ok(SeedCost {
            cpu_time: times[TIMING_ROUNDS / 2],
            instructions: None,
            messages_fsyncs_polls: counts,
        })
    }

    /// Prints the table of `rows`. Returns the peak memory in MB after the first row, and the
    /// reason if instructions could not be counted.
    fn print_table(
        &self,
        (rows, named): (&[BenchRow<'_>], &[String]),
        print: &mut dyn FnMut(&str),
    ) -> Result<(u64, Option<String>), String> {
        let mut peak = None;
        let mut count_error = None;
        rows.iter().try_for_each(|row| self.load_scenario(row).map(drop))?;
        print(table::TABLE_HEADER);
        for (index, row) in rows.iter().enumerate() {
            let figures = self.time_row(row)?;
            peak.get_or_insert_with(peak_rss_mb);
            let total = instructions::count_instructions(index, row.seed_count, named)
                .map_err(|why| count_error = Some(why));
            let instructions = total.ok().map(|total| total / row.seed_count);
            print(&table::format_row(row.name, &SeedCost { instructions, ..figures }));
        }
        Ok((peak.unwrap_or(0), count_error))
    }

    /// Prints the table of unmodified programs.
    fn print_program_table(&self, print: &mut dyn FnMut(&str)) -> Result<(), String> {
        print(programs::TABLE_HEADER);
        for row in programs::PROGRAM_ROWS {
            let name = row.row.name;
            match row.check_installed() {
                Ok(()) => {
                    let scenario = self.load_scenario(&row.row)?;
                    print(&row.measure(&|| self.run_passing_seed(name, &scenario))?);
                }
                Err(why) => print(&format!("| {name} | not measured: {why} | | |")),
            }
        }
        Ok(())
    }

    /// Runs seed 1. A run that does not pass may have ended early, and would seem cheap.
    fn run_passing_seed(&self, name: &str, scenario: &Arc<Scenario>) -> Result<(), String> {
        match run_seed(scenario, self.registry, &Options::seed(1), Hooks::default())
            .map_err(|error| error.to_string())?
            .verdict
        {
            Verdict::Pass => Ok(()),
            _ => Err(format!("{name}: seed 1 does not pass; `wavetank run` shows why")),
        }
    }

    /// Returns the fractions of a seed's CPU time that are spent on checks and on metrics.
    ///
    /// Removing the checks would change the run, because it would have no final fault and no settle
    /// phase. So the same run is repeated with `COST_MEASUREMENT_COPIES` copies of each check, or
    /// of each metric, and the cost is derived from the extra time.
    fn check_and_metric_overheads(&self, scenario: &Arc<Scenario>, seeds: u64) -> (f64, f64) {
        let mut extra_checks = Scenario::clone(scenario);
        extra_checks.checks = vec![scenario.checks.clone(); COST_MEASUREMENT_COPIES].concat();
        let extra_checks = Arc::new(extra_checks);
        let extra_metrics = leak(registry_with_metric_copies(COST_MEASUREMENT_COPIES));
        let [mut usual_time, mut checks_time, mut metrics_time] = [Duration::ZERO; 3];
        for seed in 0..=seeds {
            let time_seed = |scenario: &Arc<Scenario>, registry: &'static Registry| {
                let before = cpu_time();
                let outcome = run_seed(scenario, registry, &Options::seed(seed), Hooks::default())
                    .expect("runs");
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
            (more.as_secs_f64() / usual_time.as_secs_f64() - 1.0)
                / (COST_MEASUREMENT_COPIES - 1) as f64
        };
        (fraction(checks_time), fraction(metrics_time))
    }
}

/// Returns the program's registry with `times` copies of each metric.
fn registry_with_metric_copies(times: usize) -> Registry {
    let mut registry = program::builtin_registry();
    for _ in 1..times {
        let usual = program::builtin_registry().checks.into_iter();
        registry.checks.extend(usual.filter(|check| check.claim == PropertyKind::Measures));
    }
    registry
}

fn peak_rss_mb() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|l| l.starts_with("VmHWM:")).unwrap_or("");
    line.split_whitespace().nth(1).and_then(|kb| kb.parse::<u64>().ok()).unwrap_or(0) / 1000
}

/// Compares the instruction counts of the rows that CI checks with the saved table.
fn check_against_saved_table() -> Result<(), String> {
    let saved = std::fs::read_to_string(BASELINE_TABLE_PATH)
        .map_err(|e| format!("{BASELINE_TABLE_PATH}: {e}"))?;
    for (index, row) in BENCH_ROWS.iter().enumerate().filter(|(_, row)| row.checked_in_ci) {
        let per_seed =
            instructions::count_instructions(index, row.seed_count, &[])? / row.seed_count;
        match table::describe_change(&saved, row.name, per_seed) {
            Some(change) => {
                println!(
                    "SPEED  {change}; run `sim/regenerate {BASELINE_TABLE_PATH}` to accept this"
                )
            }
            None => println!("unchanged  {}: {} thousand instructions", row.name, per_seed / 1000),
        }
    }
    Ok(())
}

fn run_benchmarks(
    bench: &BenchRunner,
    (rows, named): (&[BenchRow<'_>], &[String]),
    update: bool,
) -> Result<(), String> {
    if update {
        let installed = programs::PROGRAM_ROWS.iter().try_for_each(ProgramRow::check_installed);
        installed.map_err(|why| format!("{BASELINE_TABLE_PATH} was not updated: {why}"))?;
    }
    let mut output = format!("{BASELINE_TABLE_PREFACE}\n");
    let mut print = |line: &str| {
        println!("{line}");
        output += &format!("{line}\n");
    };
    let (peak, count_error) = bench.print_table((rows, named), &mut print)?;
    print(&format!("\n- Peak memory of `{}`: {peak} MB.", rows[0].name));
    if named.is_empty() {
        let (checks, metrics) =
            bench.check_and_metric_overheads(&bench.load_scenario(&BenchRow::new("swarm", 1))?, 60);
        let checks = 100.0 * checks;
        let metrics = 100.0 * metrics;
        print(&format!(
            "- Checks take {checks:.1}% of the CPU time of `swarm`, and metrics {metrics:.1}%."
        ));
        print("");
        bench.print_program_table(&mut print)?;
    }
    match count_error {
        Some(why) if update => return Err(format!("{BASELINE_TABLE_PATH} was not updated: {why}")),
        Some(why) => eprintln!("no instructions were counted: {why}"),
        None if update => std::fs::write(BASELINE_TABLE_PATH, output)
            .map_err(|e| format!("{BASELINE_TABLE_PATH}: {e}"))?,
        None => {}
    }
    Ok(())
}

/// Returns the rows for the named scenarios, or all rows if none is named.
fn select_bench_rows(named: &[String]) -> Vec<BenchRow<'_>> {
    let standard_row = |name| BENCH_ROWS.iter().copied().find(|row| row.name == name);
    match named {
        [] => BENCH_ROWS.to_vec(),
        named => {
            named.iter().map(|name| standard_row(name).unwrap_or(BenchRow::new(name, 10))).collect()
        }
    }
}

/// Resolves a scenario file against the directory in which the command was typed, because Cargo
/// starts a bench in the project's directory.
fn resolve_scenario_path(arg: String) -> String {
    match std::env::var_os("PWD").filter(|_| arg.to_lowercase().ends_with(".toml")) {
        Some(pwd) if std::env::current_dir().is_ok_and(|here| here != pwd) => {
            Path::new(&pwd).join(arg).display().to_string()
        }
        _ => arg,
    }
}

fn dispatch_args(args: &[String]) -> Result<(), String> {
    let registry = leak(program::builtin_registry());
    let bench = BenchRunner { registry, scenario_library: Library::discover(registry) };
    match args {
        [flag, row, seeds, named @ ..] if flag == instructions::VALGRIND_CHILD_FLAG => {
            let (row, seeds) = row.parse::<usize>().ok().zip(seeds.parse().ok()).ok_or(USAGE)?;
            bench
                .run_seeds(
                    &bench.load_scenario(select_bench_rows(named).get(row).ok_or(USAGE)?)?,
                    seeds,
                )
                .map(drop)
        }
        [flag] if flag == "--check" => check_against_saved_table(),
        [flag] if flag == "--programs" => bench.print_program_table(&mut |line| println!("{line}")),
        [flag] if flag == "--update" => run_benchmarks(&bench, (BENCH_ROWS, &[]), true),
        [flag] if flag == "--help" || flag == "-h" => {
            println!("{USAGE}");
            Ok(())
        }
        named => match named.iter().find(|arg| arg.starts_with('-')) {
            Some(flag) => Err(format!("unexpected argument `{flag}`; usage:\n{USAGE}")),
            None => run_benchmarks(&bench, (&select_bench_rows(named), named), false),
        },
    }
}

fn main() -> ExitCode {
    // Cargo passes `--bench` to every bench.
    let args: Vec<String> = std::env::args()
        .skip(1)
        .filter(|arg| arg != "--bench")
        .map(resolve_scenario_path)
        .collect();
    dispatch_args(&args).map_or_else(
        |why| {
            eprintln!("{why}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}
