//! The CI reporting flags of `sweep`, `storm` and `merge`.

use std::path::PathBuf;

use report::sweep::{BaselineReporter, CiFiles, CiReporter};
use runner::error::Error;
use sweep::{FailurePolicy, InconclusiveTolerance};

/// Flags that write CI reports and track known failures.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "CI options")]
#[command(group(clap::ArgGroup::new("records").multiple(true)))]
#[group(id = "findings")]
pub struct CiReportArgs {
    /// Write a JUnit XML report, with one test case per cause of failure and one for the passing
    /// seeds.
    #[arg(long, value_name = "FILE.xml")]
    pub junit: Option<PathBuf>,
    /// Write a Markdown summary of each cause of failure, with its reason and a command to reproduce
    /// it.
    #[arg(long, value_name = "FILE.md")]
    pub markdown: Option<PathBuf>,
    /// Write the failing seeds to a file, one per line, for use with --seeds-from.
    #[arg(long, value_name = "FILE")]
    pub failed_seeds: Option<PathBuf>,
    /// Read known failures, identified by their kind and their cause, from a file; a missing file
    /// counts as empty.
    #[arg(long, value_name = "FILE", group = "records")]
    pub known: Option<PathBuf>,
    /// Fail only on failures that are not in the --known file or have become much more frequent, and
    /// if known ones end more than half of the seeds early.
    #[arg(long, requires = "known")]
    pub new_only: bool,
    /// Fail if a metric is clearly worse than in the sweep that was recorded in this file with --remember.
    #[arg(long, value_name = "FILE", group = "records")]
    pub baseline: Option<PathBuf>,
    /// Record this sweep's failures in the --known file and its metrics in the --baseline file, replacing
    /// the entries for this scenario.
    #[arg(long, requires = "records")]
    pub remember: bool,
}

impl CiReportArgs {
    /// Returns the files to read and write.
    pub(crate) fn ci_files(&self) -> CiFiles {
        CiFiles {
            junit: self.junit.clone().map(|path| (path, crate::render::junit::render_junit as _)),
            markdown: self.markdown.clone(),
            failed_seeds: self.failed_seeds.clone(),
            known_failures: self.known.clone(),
            updates_known_failures: self.remember,
        }
    }

    /// Opens the file of `--baseline`, if there is one.
    pub fn baseline(&self) -> Result<Option<BaselineReporter>, Error> {
        let Some(path) = &self.baseline else { return Ok(None) };
        if [&self.junit, &self.markdown, &self.failed_seeds, &self.known].contains(&&self.baseline)
        {
            return Err(Error::usage(format!(
                "{} is named by more than one option; give each a different file",
                path.display()
            )));
        }
        BaselineReporter::new(path, self.remember).map(Some)
    }

    /// Returns the policy that decides which seeds fail the sweep, using the known failures in
    /// `findings`.
    pub(crate) fn sweep_failure_policy(
        &self,
        findings: &CiReporter,
        tolerance: InconclusiveTolerance,
    ) -> FailurePolicy {
        let mut policy = FailurePolicy::default();
        policy.inconclusive_tolerance = tolerance;
        policy.known_failures = findings.known_failures().clone();
        policy.new_failures_only = self.new_only;
        policy.tracks_causes = self.known.is_some();
        policy
    }
}
