//! `merge DIR... --out DIR`: combines the shards of a sweep, and reports the result as one sweep.

use std::path::PathBuf;

use clap::Args;
use kernel::error::Error;
use kernel::session::Session;
use kernel::sweep::Event;
use report::sweep::{Findings, Summary, SweepPage, summary_json};
use report::terminal::{err, out};

use crate::args::{FindingsArgs, Format, ToleranceArgs};

/// The arguments of `merge`.
#[derive(Debug, Args)]
pub struct Merge {
    /// The result directories to merge: shards of one sweep, or sweeps of different seeds.
    #[arg(required = true)]
    pub dirs: Vec<PathBuf>,
    /// The directory for the merged results.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    #[command(flatten)]
    pub tolerance: ToleranceArgs,
    /// Write a self-contained HTML report of the failures.
    #[arg(long, value_name = "FILE.html")]
    pub report: Option<PathBuf>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
    #[command(flatten)]
    pub findings: FindingsArgs,
}

/// Merges the directories and prints their summary.
pub fn merge(session: &Session, args: &Merge) -> Result<i32, Error> {
    let page = args.report.as_ref().map(|path| SweepPage::new(path, session.registry, 1));
    let page = page.transpose()?;
    let mut findings = Findings::new(session, &args.findings.files(), false)?;
    let policy = args.findings.policy(&findings, args.tolerance.into());
    let result = kernel::sweep::merge(session, &args.dirs, &args.out, &policy, &mut |event| {
        if let (Event::Seed { json, .. }, Format::Json) = (event, args.format) {
            out(&format!("{json}\n"));
        }
    })?;
    match args.format {
        Format::Json => {
            Summary(&result).notes().for_each(|note| err(&format!("{note}\n")));
            out(&summary_json(&result));
        }
        Format::Human => out(&Summary(&result).render()),
    }
    findings.add(&result)?;
    page.map(|mut page| page.add(&result)).transpose()?;
    Ok(result.exit_code())
}
