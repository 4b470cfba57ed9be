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
use table::Figures;

const USAGE: &str = "\
cargo bench                  print the whole table (ten minutes); instruction counts need valgrind
cargo bench -- SCENARIO...   only these, by name or file, with the seeds of their row, or else ten
cargo bench -- --update      save the whole table, for `sim/regenerate results/measured/bench.md`
cargo bench -- --check       report each short row that differs from the saved table by over 3%";
const KEPT: &str = "results/measured/bench.md";
const PREFACE: &str = "\
# The cost of a seed

Generated; do not edit. See [the method and the hardware](speed.md).
The last three columns divide the seed's instructions by its number of messages, fsyncs and polls.
";
/// A scenario that sends `redis::REQUESTS` requests to an unmodified redis-server.
const REDIS: &str = "sim/benches/redis.toml";
const ROUNDS: usize = 5;
/// How many copies of each check or metric are run to measure their cost.
const TIMES: usize = 3;

fn cpu() -> Duration {
    let t = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(t.tv_sec as u64, t.tv_nsec as u32)
}

struct Bench {
    registry: &'static Registry,
    library: Library,
}

impl Bench {
    fn scenario(&self, row: &Row<'_>) -> Result<Arc<Scenario>, String> {
        let sets: Vec<_> = row.sets.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        let scenario = self.library.load(row.scenario, &sets);
        scenario.map(Arc::new).map_err(|error| match error {
            LoadError::Usage(why) | LoadError::Io(why) => why,
            LoadError::Data(problems) => problems.iter().map(|p| format!("{p}\n")).collect(),
        })
    }

    /// Runs seeds 1 to `seeds`. Returns their total numbers of messages, fsyncs and polls.
    fn run(&self, scenario: &Arc<Scenario>, seeds: u64) -> Result<[u64; 3], String> {
        (1..=seeds).try_fold([0; 3], |[frames, syncs, polls], seed| {
            let outcome = run(scenario, self.registry, &Options::seed(seed))?;
            let of = |name| outcome.measure(name).map_or(0, |measure| measure.value);
            Ok([frames + of("frames"), syncs + of("device_syncs"), polls + outcome.polls])
        })
    }

    /// Measures the mean cost of one seed of `row`, except for its instructions.
    fn timed(&self, row: &Row<'_>) -> Result<Figures, String> {
        let scenario = self.scenario(row)?;
        let mut times = [Duration::ZERO; ROUNDS];
        let mut counts = [0; 3];
        for time in &mut times {
            let before = cpu();
            counts = self.run(&scenario, row.seeds)?;
            *time = (cpu() - before) / row.seeds as u32;
        }
        times.sort();
        let counts = counts.map(|all| all / row.seeds);
        Ok(Figures { time: times[ROUNDS / 2], instructions: None, counts })
    }

    /// Prints the table of `rows`. Returns the peak memory in MB after the first row, and the
    /// reason if instructions could not be counted.
    fn table(
        &self,
        (rows, named): (&[Row<'_>], &[String]),
        say: &mut dyn FnMut(&str),
    ) -> Result<(u64, Option<String>), String> {
        let mut peak = None;
        let mut uncounted = None;
        rows.iter().try_for_each(|row| self.scenario(row).map(drop))?;
        say(table::HEAD);
        for (at, row) in rows.iter().enumerate() {
            let figures = self.timed(row)?;
            peak.get_or_insert_with(peak_mb);
            let all = instructions::of(at, row.seeds, named).map_err(|why| uncounted = Some(why));
            let instructions = all.ok().map(|all| all / row.seeds);
            say(&table::line(row.what, row.budget, &Figures { instructions, ..figures }));
        }
        Ok((peak.unwrap_or(0), uncounted))
    }

    /// Compares the CPU time of a request to redis-server in simulation and natively.
    fn redis(&self, needed: bool) -> Result<String, String> {
        let Some(real) = redis::for_real() else {
            let refusal = format!("{KEPT} was not updated: redis-server is not installed");
            return if needed { Err(refusal) } else { Ok("redis-server is not installed".into()) };
        };
        let scenario = self.scenario(&Row::of(REDIS, 1))?;
        let before = redis::all_processes();
        self.run(&scenario, 1)?;
        let simulated = redis::all_processes() - before;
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
    fn shares(&self, scenario: &Arc<Scenario>, seeds: u64) -> (f64, f64) {
        let claims = Scenario {
            checks: vec![scenario.checks.clone(); TIMES].concat(),
            ..Scenario::clone(scenario)
        };
        let claims = Arc::new(claims);
        let measures = leak(with_measures(TIMES));
        let [mut once, mut more_claims, mut more_measures] = [Duration::ZERO; 3];
        for seed in 0..=seeds {
            let one = |scenario: &Arc<Scenario>, registry: &'static Registry| {
                let before = cpu();
                let outcome = run(scenario, registry, &Options::seed(seed)).expect("runs");
                (cpu() - before, outcome.digest)
            };
            let usual = one(scenario, self.registry);
            let claims = one(&claims, self.registry);
            let measures = one(scenario, measures);
            assert!(
                usual.1 == claims.1 && usual.1 == measures.1,
                "the extra checks or metrics changed the run of seed {seed}"
            );
            // Skip the first run, which includes page faults and cold caches.
            if seed > 0 {
                once += usual.0;
                more_claims += claims.0;
                more_measures += measures.0;
            }
        }
        let share =
            |more: Duration| (more.as_secs_f64() / once.as_secs_f64() - 1.0) / (TIMES - 1) as f64;
        (share(more_claims), share(more_measures))
    }
}

/// Returns the program's registry with `times` copies of each metric.
fn with_measures(times: usize) -> Registry {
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
    let kept = std::fs::read_to_string(KEPT).map_err(|e| format!("{KEPT}: {e}"))?;
    for (at, row) in ROWS.iter().enumerate().filter(|(_, row)| row.watched) {
        let each = instructions::of(at, row.seeds, &[])? / row.seeds;
        match table::change(&kept, row.what, each) {
            Some(change) => println!("SPEED  {change}; run `sim/regenerate {KEPT}` to accept this"),
            None => println!("unchanged  {}: {} thousand instructions", row.what, each / 1000),
        }
    }
    Ok(())
}

fn measure(
    bench: &Bench,
    (rows, named): (&[Row<'_>], &[String]),
    update: bool,
) -> Result<(), String> {
    let mut page = format!("{PREFACE}\n");
    let mut say = |line: &str| {
        println!("{line}");
        page += &format!("{line}\n");
    };
    let (peak, uncounted) = bench.table((rows, named), &mut say)?;
    say(&format!("\n- Peak memory of `{}`: {peak} MB.", rows[0].what));
    if named.is_empty() {
        let (claims, measures) = bench.shares(&bench.scenario(&Row::of("swarm", 1))?, 60);
        let claims = 100.0 * claims;
        let measures = 100.0 * measures;
        say(&format!(
            "- Checks take {claims:.1}% of the CPU time of `swarm`, and metrics {measures:.1}%."
        ));
        say(&format!("- A request to redis-server: {}.", bench.redis(update)?));
    }
    match uncounted {
        Some(why) if update => return Err(format!("{KEPT} was not updated: {why}")),
        Some(why) => eprintln!("no instructions were counted: {why}"),
        None if update => std::fs::write(KEPT, page).map_err(|e| format!("{KEPT}: {e}"))?,
        None => {}
    }
    Ok(())
}

/// Returns the rows for the named scenarios, or all rows if none is named.
fn rows(named: &[String]) -> Vec<Row<'_>> {
    let kept = |name| ROWS.iter().copied().find(|row| row.what == name);
    match named {
        [] => ROWS.to_vec(),
        named => named.iter().map(|name| kept(name).unwrap_or(Row::of(name, 10))).collect(),
    }
}

/// Resolves a scenario file against the directory in which the command was typed, because Cargo
/// starts a bench in the project's directory.
fn placed(word: String) -> String {
    match std::env::var_os("PWD").filter(|_| word.to_lowercase().ends_with(".toml")) {
        Some(typed) if std::env::current_dir().is_ok_and(|here| here != typed) => {
            Path::new(&typed).join(word).display().to_string()
        }
        _ => word,
    }
}

fn asked(words: &[String]) -> Result<(), String> {
    let registry = leak(program::registry());
    let bench = Bench { registry, library: Library::find(registry) };
    match words {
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
        named => match named.iter().find(|word| word.starts_with('-')) {
            Some(flag) => Err(format!("unexpected argument `{flag}`; usage:\n{USAGE}")),
            None => measure(&bench, (&rows(named), named), false),
        },
    }
}

fn main() -> ExitCode {
    // Cargo passes `--bench` to every bench.
    let words: Vec<String> =
        std::env::args().skip(1).filter(|word| word != "--bench").map(placed).collect();
    asked(&words).map_or_else(
        |why| {
            eprintln!("{why}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}
