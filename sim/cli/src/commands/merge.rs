//! `merge DIR... --out DIR`: combines the shards of a sweep, and reports the result as one sweep.

use std::path::PathBuf;

use clap::Args;
use kernel::error::Error;
use kernel::session::Session;
use kernel::sweep::SweepEvent;
use report::sweep::{CiReporter, SweepHtmlReport, SweepSummary, render_summary_json_line};
use report::terminal::{print_stderr, print_stdout};

use crate::args::{CiReportArgs, InconclusiveLimitArgs, OutputFormat, SearchArgs};

/// The arguments of `merge`.
#[derive(Debug, Args)]
#[command(mut_arg("search", |flag| flag.help("Add the tries of the merged searches to FILE")))]
pub struct MergeArgs {
    /// The result directories to merge: shards of one sweep, or sweeps of different seeds.
    #[arg(required = true)]
    pub dirs: Vec<PathBuf>,
    /// The directory for the merged results.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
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
pub fn cmd_merge(session: &Session, args: &MergeArgs) -> Result<i32, Error> {
    let report = args.report.as_ref().map(|path| SweepHtmlReport::new(path, session.registry, 1));
    let report = report.transpose()?;
    let mut findings = CiReporter::new(session, &args.findings.ci_files(), false)?;
    args.search.read_memory()?;
    let policy = args.findings.sweep_failure_policy(&findings, args.tolerance.into());
    let baseline = args.findings.baseline()?;
    let mut result =
        kernel::sweep::merge_sweeps(session, &args.dirs, &args.out, &policy, &mut |event| {
            if let (SweepEvent::NextSeedResult { json, .. }, OutputFormat::Json) =
                (event, args.format)
            {
                print_stdout(&format!("{json}\n"));
            }
        })?;
    let compared = baseline.map_or(Ok(()), |baseline| baseline.apply(session, &mut result));
    match args.format {
        OutputFormat::Json => {
            SweepSummary(&result)
                .describe_merge_gaps()
                .for_each(|note| print_stderr(&format!("{note}\n")));
            print_stdout(&render_summary_json_line(&result));
        }
        OutputFormat::Human => print_stdout(&SweepSummary(&result).render()),
    }
    findings.add_sweep(&result)?;
    args.search.remember(&result)?;
    report.map(|mut report| report.add_scenario(&result)).transpose()?;
    compared.map(|()| result.exit_code())
}
