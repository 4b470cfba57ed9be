//! The flags with which `sweep`, `storm` and `merge` write reports for a CI job.

use std::path::PathBuf;

use kernel::sweep::{Policy, Tolerance};
use report::sweep::{Files, Findings};

/// Options of `sweep`, `storm` and `merge`.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "For CI")]
#[group(id = "findings")]
pub struct FindingsArgs {
    /// Write JUnit's XML: a case for each kind of failure, and one for the seeds that passed.
    #[arg(long, value_name = "FILE.xml")]
    pub junit: Option<PathBuf>,
    /// Write each kind of failure with its reason and its command, as Markdown.
    #[arg(long, value_name = "FILE.md")]
    pub markdown: Option<PathBuf>,
    /// Write the seeds that failed, one a line, for --seeds-from.
    #[arg(long, value_name = "FILE")]
    pub failed_seeds: Option<PathBuf>,
    /// Kinds of failures that were seen before, by class, check and place; a file that is not there has none.
    #[arg(long, value_name = "FILE")]
    pub known: Option<PathBuf>,
    /// Fail over no seed whose kind of failure is known.
    #[arg(long, requires = "known")]
    pub new_only: bool,
    /// Write this sweep's kinds of failures into the file of --known, in the place of its scenario's.
    #[arg(long, requires = "known")]
    pub remember: bool,
}

impl FindingsArgs {
    /// The files that the flags name.
    pub fn files(&self) -> Files {
        Files {
            junit: self.junit.clone(),
            markdown: self.markdown.clone(),
            failed_seeds: self.failed_seeds.clone(),
            known: self.known.clone(),
            remember: self.remember,
        }
    }

    /// Which seeds fail the sweep, given the kinds that `findings` has read.
    pub fn policy(&self, findings: &Findings, tolerance: Tolerance) -> Policy {
        let mut policy = Policy::default();
        policy.tolerance = tolerance;
        policy.known = findings.known().clone();
        policy.new_only = self.new_only;
        policy
    }
}
