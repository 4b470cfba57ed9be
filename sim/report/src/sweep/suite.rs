//! The data that the CI formats share: the failures of one scenario's sweep, grouped by kind.

use kernel::origin::Origin;
use kernel::outcome::exit;
use kernel::sweep::SweepResult;
use kernel::sweep::kind::Kind;
use kernel::sweep::tally::KindFailures;

use super::summary::Summary;
use crate::table::truncated;
use crate::terminal::Paint;
use crate::text::grouped;

/// The maximum number of seeds listed per failure kind.
const LISTED_SEEDS_MAX: usize = 10;
/// The maximum number of failure kinds reported. GitHub limits a step summary to 1 MiB.
pub const KINDS_MAX: usize = 100;
/// The maximum length of a failure message, in characters.
pub const REASON_MAX: usize = 300;

/// A group of seeds with the same kind of failure.
pub struct Finding {
    pub kind: Kind,
    pub seeds: Vec<u64>,
    /// The failure message of the first seed.
    pub reason: String,
    pub command: String,
    pub known: bool,
    /// Whether this is a known failure that `--new-only` ignores.
    pub excused: bool,
}

/// The sweep of one scenario.
pub struct Suite {
    pub name: String,
    /// The scenario's file, if it is in this project.
    pub file: Option<String>,
    /// The seeds that were swept, and the options that modified the scenario.
    pub seeds_and_options: String,
    /// The build that ran the seeds.
    pub origin: Option<Origin>,
    /// A warning that seeds which were recorded as failing have now passed.
    pub warning: Option<String>,
    pub verdict: &'static str,
    pub passed: u64,
    pub seconds: f64,
    pub findings: Vec<Finding>,
    /// Why the sweep fails apart from its failed seeds, if it does.
    pub sweep_failure: Option<String>,
}

impl Finding {
    pub fn title(&self) -> String {
        let seen = if self.known { ", seen before" } else { "" };
        format!("{} ({}{seen})", self.kind.check, self.kind.class)
    }

    pub fn short_reason(&self) -> String {
        truncated(&self.reason, REASON_MAX)
    }

    /// Lists the seeds, for example `3 seeds: 4, 9, 61`.
    pub fn seed_list(&self) -> String {
        let seeds: Vec<String> =
            self.seeds.iter().take(LISTED_SEEDS_MAX).map(u64::to_string).collect();
        match self.seeds.len() {
            1 => format!("seed {}", seeds[0]),
            n if n > LISTED_SEEDS_MAX => {
                format!("{} seeds: {}, ...", grouped(n as u64), seeds.join(", "))
            }
            n => format!("{n} seeds: {}", seeds.join(", ")),
        }
    }
}

impl Suite {
    pub fn new(result: &SweepResult, file: Option<String>) -> Suite {
        let summary = Summary(result);
        let tally = &result.tally;
        let finding = |(kind, group): (&Kind, &KindFailures)| {
            let known = tally.known.contains(kind);
            Finding {
                kind: kind.clone(),
                seeds: group.seeds.clone(),
                reason: group.first.text.clone(),
                command: summary.portable_rerun_command(&group.first.failed),
                known,
                excused: known && tally.new_only,
            }
        };
        let mut findings: Vec<Finding> = tally.kinds.iter().map(finding).collect();
        findings.sort_by_key(|finding| (finding.known, finding.seeds[0]));
        Suite {
            name: result.scenario.name.clone(),
            file,
            seeds_and_options: format!(
                "seeds {}{}",
                result.seeds,
                result.spec.changes.shell_arguments()
            ),
            origin: result.origin.clone(),
            warning: result.warning.clone(),
            verdict: summary.verdict_label().1,
            passed: tally.passed(),
            seconds: result.elapsed.as_secs_f64(),
            findings,
            sweep_failure: (result.exit_code_without_seeds() != exit::OK)
                .then(|| summary.reasons(Paint::Off)),
        }
    }
}
