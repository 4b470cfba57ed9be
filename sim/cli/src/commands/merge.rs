//! `merge DIR... --out DIR`: combines the shards of a sweep, and reports the result as one sweep.

use std::path::PathBuf;

use clap::Args;
use report::sweep::{CiReporter, SwarmTable, SweepHtmlReport, SweepSummary};
use report::terminal::{print_stderr, print_stdout};
use runner::error::{Error, worst_exit_code};
use runner::session::Session;
use sweep::{SeedIsolation, SweepEvent, WorkerConfig, plan_merges};

use super::sweep::SweepOutputs;
use crate::args::{CiReportArgs, InconclusiveLimitArgs, OutputFormat, SearchArgs};

/// The arguments of `merge`.
#[derive(Debug, Args)]
#[command(mut_arg("search", |flag| flag.help("Add the tries of the merged searches to FILE")))]
pub struct MergeArgs {
    /// The result directories to merge: the --out of each shard of a sweep or a storm, or of sweeps of
    /// different seeds.
    #[arg(required = true)]
    pub dirs: Vec<PathBuf>,
    /// The directory for the merged results.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Has no effect: results of another build always exit with 6.
    #[arg(long)]
    pub same_build: bool,
    #[command(flatten)]
    pub search: SearchArgs,
    #[command(flatten)]
    pub tolerance: InconclusiveLimitArgs,
    /// Write a self-contained HTML report of the failures.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
    #[command(flatten)]
    pub findings: CiReportArgs,
}

/// Merges the directories and prints their summary.
pub(crate) fn cmd_merge(session: &Session, args: &MergeArgs) -> Result<i32, Error> {
    let merges = plan_merges(&args.dirs, &args.out)?;
    let members: Vec<String> = merges.iter().filter_map(|merge| merge.member.clone()).collect();
    let report =
        args.report.as_ref().map(|path| SweepHtmlReport::new(path, session.registry, merges.len()));
    let html_report = report.transpose()?;
    let ci_reporter = CiReporter::new(session, &args.findings.ci_files(), !members.is_empty())?;
    args.search.read_memory()?;
    let policy = args.findings.sweep_failure_policy(&ci_reporter, args.tolerance.into());
    let is_json = args.format == OutputFormat::Json;
    let mut outputs = SweepOutputs {
        stdout_format: args.format,
        prints_json_summary: true,
        html_report,
        ci_reporter,
        baseline: args.findings.baseline()?,
        swarm_table: (!members.is_empty() && !is_json).then(|| SwarmTable::new("merged", members)),
    };
    let mut workers = WorkerConfig::default();
    workers.isolation = SeedIsolation::Processes;
    let mut print_seed = |event: SweepEvent<'_>| match event {
        SweepEvent::NextSeedResult { json, .. } if is_json => print_stdout(&format!("{json}\n")),
        _ => {}
    };
    let mut codes = Vec::new();
    for merge in &merges {
        let mut result = merge.run(session, &policy, workers, &mut print_seed)?;
        if is_json {
            let gaps = SweepSummary(&result)
                .describe_merge_gaps()
                .map(|note| note + "\n")
                .collect::<String>();
            print_stderr(&gaps);
        }
        codes.push(outputs.conclude(session, &mut result));
        args.search.remember(&result);
    }
    outputs.print_swarm_table();
    Ok(worst_exit_code(codes))
}
