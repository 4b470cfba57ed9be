//! `study NAME`: runs [`study`], and prints a table with intervals, the Pareto front and a
//! recommendation. Heat maps are written to the study's directory.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ValueEnum;
use host::unit::{Size, parse_duration};
use interrupt::InterruptHandler;
use report::terminal::{ColourMode, defer_error, print_stderr, print_stdout};
use reproduce::results::update_study;
use runner::error::Error;
use runner::files::{check_writable, write_atomically};
use runner::parallel::jobs_or_cpu_count;
use runner::session::Session;
use seed::outcome::exit;
use study::render::{StudyReport, heat_map_file_name, progress_callback};
use study::{LoadedStudy, Study, StudyConfig, StudyResult, ValidatedStudy};

use crate::args::machine::HardwareArgs;
use crate::args::{parse_memory_limit, parse_seed_range, setting};

/// The flags that change a study or its output, and therefore conflict with `--update-results`.
const STUDY_OVERRIDE_FLAGS: [&str; 11] = [
    "sets", "seeds", "format", "scenario", "vary", "measures", "profile", "rtt", "fsync", "report",
    "limits",
];

/// The arguments of `study`.
#[derive(Clone, Debug, clap::Args)]
pub struct StudyArgs {
    /// A study name or path, or a scenario if --vary is given. Must come before --set.
    pub study: String,
    /// Fix one or more study parameters or scenario settings to a single value.
    #[arg(long = "set", value_name = "NAME=VALUE", value_parser = setting, num_args = 1..)]
    pub sets: Vec<(String, String)>,
    /// Vary a parameter or scenario setting over comma-separated values; use `|` if the values
    /// contain commas.
    #[arg(long, value_name = "NAME=A,B", value_parser = setting, num_args = 1..)]
    pub vary: Vec<(String, String)>,
    /// Add columns for one or more metrics: `METRIC`, `METRIC/hour` or `METRIC/second`.
    #[arg(long = "measure", value_name = "METRIC", num_args = 1.., value_delimiter = ',')]
    pub measures: Vec<String>,
    /// Replace the bound of the study's constraint on a column, as in `wal=1GB`.
    #[arg(long = "limit", value_name = "COLUMN=VALUE", value_parser = setting, num_args = 1..)]
    pub limits: Vec<(String, String)>,
    /// Run this scenario instead of the study's own.
    #[arg(long, value_name = "NAME|PATH")]
    pub scenario: Option<String>,
    #[command(flatten)]
    pub machine: HardwareArgs,
    /// The seeds for each cell, from A up to but excluding B [default: the study's seeds].
    #[arg(long, value_name = "A..B", value_parser = parse_seed_range)]
    pub seeds: Option<Range<u64>>,
    /// The number of worker processes [default: one per core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// The directory for storing and resuming runs [default: under target/ or
    /// ~/.local/state/wavetank].
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Discard stored runs and start over.
    #[arg(long)]
    pub fresh: bool,
    /// Write the result to results/studies.
    #[arg(long, conflicts_with_all = STUDY_OVERRIDE_FLAGS)]
    pub update_results: bool,
    /// The memory limit per worker process; a seed that exceeds it has no result.
    #[arg(long, value_name = "SIZE", value_parser = parse_memory_limit, default_value = "4GiB")]
    pub memory: Size,
    /// The wall-clock timeout per seed.
    #[arg(long, value_name = "DURATION")]
    #[arg(value_parser = parse_duration, default_value = "60s")]
    pub seed_timeout: Duration,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: StudyFormat,
    /// Write a self-contained HTML report with the Pareto front, heat map and table.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
}

/// The output format of a study.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum StudyFormat {
    /// Human-readable text.
    Human,
    /// One JSON object.
    Json,
    /// CSV, with one line per cell and column.
    Csv,
}

/// Runs a study and prints its result.
pub(crate) fn cmd_study(session: &Session, args: &StudyArgs) -> Result<i32, Error> {
    args.report.as_deref().map_or(Ok(()), |path| check_writable(path, "html"))?;
    let config = build_study_config(session, args)?;
    if args.update_results {
        return update_study_results(session, config);
    }
    let runner = ValidatedStudy::new(session, config)?;
    let interrupt = InterruptHandler::install()?;
    let path = runner.results_dir().join("results.jsonl");
    interrupt.set_fallback(move || {
        print_stderr(&format!(
            "interrupted; results so far are in {}; run the command again to resume\n",
            path.display()
        ));
        std::process::exit(exit::INTERRUPTED);
    });
    let result = match runner.run(&|| interrupt.is_stopped(), &mut progress_callback(&runner)) {
        Ok(result) => result,
        Err(refusal) => {
            // Stored results stay readable after an upgrade. The command still fails, so that a CI
            // job cannot take them for results of this build.
            if let Some(stored) = runner.result_of_other_build() {
                print_stderr("showing the stored results of another build; nothing was run\n");
                print_result(args, &stored);
            }
            return Err(refusal);
        }
    };
    let Some(result) = result else {
        if interrupt.claim_output_if_stopped() {
            print_stderr("interrupted; run the command again to resume\n");
        }
        return Ok(exit::INTERRUPTED);
    };
    for (column, svg) in StudyReport::new(&result).render_heat_maps() {
        let path = runner.results_dir().join(heat_map_file_name("map", column));
        let announce = |()| print_stderr(&format!("heat map written to {}\n", path.display()));
        defer_error(write_atomically(&path, &svg).map(announce));
    }
    print_result(args, &result);
    Ok(result.exit_code)
}

/// Prints the result in the requested format, and writes the HTML report.
fn print_result(args: &StudyArgs, result: &StudyResult) {
    let report = StudyReport::new(result);
    if let Some(path) = &args.report {
        defer_error(report.build_html_layout().write_html(path));
    }
    if args.format == StudyFormat::Csv {
        report.describe_scale().iter().for_each(|scale| print_stderr(&format!("{scale}\n")));
        result.warnings.iter().for_each(|warning| print_stderr(&format!("warning: {warning}\n")));
    }
    print_stdout(&match args.format {
        StudyFormat::Human => report.render_text(ColourMode::for_stdout()),
        StudyFormat::Json => report.render_json(),
        StudyFormat::Csv => report.render_csv(),
    });
}

/// Runs the study and writes its files to `results/studies`.
fn update_study_results(session: &Session, config: StudyConfig) -> Result<i32, Error> {
    let interrupt = InterruptHandler::install()?;
    let written = &mut |path: &Path| print_stdout(&format!("{} written\n", path.display()));
    if update_study(session, config, &|| interrupt.is_stopped(), written)? {
        return Ok(exit::OK);
    }
    interrupt.claim_output();
    print_stderr("interrupted; run the command again to resume\n");
    Ok(exit::INTERRUPTED)
}

/// Builds the study's config from the flags.
fn build_study_config(session: &Session, args: &StudyArgs) -> Result<StudyConfig, Error> {
    let mut config = StudyConfig::new(&args.study);
    let spec = &mut config.spec;
    spec.overrides = args.sets.clone();
    spec.varied_values = args.vary.clone();
    spec.extra_metrics = args.measures.clone();
    spec.scenario_override = args.scenario.clone();
    spec.limits = args.limits.clone();
    let machine = args.machine.spec();
    if machine.has_any_option() {
        // The scenario may load only with `--set`, which may also choose the profile to adjust.
        let loaded = LoadedStudy::new(session, spec)?;
        loaded.load_cell_scenario(session, 0)?;
        let study = Study { sets: loaded.cell_overrides(0), ..loaded.study };
        spec.overrides.splice(..0, machine.study_overrides(session, &study)?);
    }
    config.seeds = args.seeds.clone();
    config.jobs = jobs_or_cpu_count(args.jobs);
    config.worker_memory_limit = args.memory;
    config.seed_timeout = args.seed_timeout;
    config.results_dir = args.out.clone();
    config.discard_stored_results = args.fresh;
    Ok(config)
}
