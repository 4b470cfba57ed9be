//! The data that the CI formats share: the failures of one scenario's sweep, grouped by cause.

use runner::origin::RunProvenance;
use seed::outcome::exit;
use sweep::SweepResult;
use sweep::known::FailureKindKey;
use sweep::tally::FailuresOfCause;

use super::failures::describe_cause;
use super::summary::SweepSummary;
use crate::run::death::BUILT_IN_CHECK;
use crate::table::truncate_line;
use crate::terminal::ColourMode;
use crate::text::format_thousands;

/// The maximum number of seeds listed per failure kind.
const LISTED_SEEDS_MAX: usize = 10;
const OTHER_BUILD_WARNING: &str =
    "these results are of another build, and say nothing about this one\n";
/// The maximum number of failure kinds reported. GitHub limits a step summary to 1 MiB.
pub(crate) const FAILURE_KINDS_MAX: usize = 100;
/// The maximum length of a failure message, in characters.
pub const REASON_CHARS_MAX: usize = 300;

/// A group of seeds with the same cause of failure.
pub struct FailureGroup {
    /// The kind as which it shows most often.
    pub kind: FailureKindKey,
    pub seeds: Vec<u64>,
    /// The first of them, as a list names them.
    pub first_labels: Vec<String>,
    /// The failure message of one seed.
    pub reason: String,
    /// What its replays have shown.
    pub cause: Option<String>,
    pub rerun_command: String,
    pub is_known: bool,
    /// Whether this is a known failure that `--new-only` ignores.
    pub is_excused: bool,
}

/// The sweep of one scenario.
pub struct ScenarioSweepReport {
    pub name: String,
    /// The scenario's file, if it is in this project.
    pub scenario_file: Option<String>,
    /// The seeds that were swept, and the options that modified the scenario.
    pub seeds_and_options_text: String,
    /// The build that ran the seeds.
    pub build_origin: Option<RunProvenance>,
    /// That seeds which were recorded as failing have now passed, and what the test has left out.
    pub warnings: Vec<String>,
    pub verdict: &'static str,
    pub passed_seed_count: u64,
    pub elapsed_seconds: f64,
    pub failure_groups: Vec<FailureGroup>,
    /// The value of `--seed` for each failed run, in order.
    pub failed_seed_arguments: Vec<String>,
    /// Why the sweep fails apart from its failed seeds, if it does.
    pub other_failure_reason: Option<String>,
}

impl FailureGroup {
    pub fn title(&self) -> String {
        let seen = if self.is_known { ", seen before" } else { "" };
        match (self.kind.check.as_str(), self.kind.class.as_str()) {
            (BUILT_IN_CHECK, "panic") => format!("a node died{seen}"),
            (check, class) => format!("{check} ({class}{seen})"),
        }
    }

    pub fn short_reason(&self) -> String {
        truncate_line(&self.reason, REASON_CHARS_MAX)
    }

    /// The cause, the seeds and the command, on a line each.
    pub fn details(&self) -> String {
        let cause = self.cause.as_ref().map_or(String::new(), |cause| format!("{cause}\n"));
        format!("{cause}{}\n{}", self.format_seeds(), self.rerun_command)
    }

    /// Lists the seeds, for example `3 seeds: 4, 9, 61`.
    pub(crate) fn format_seeds(&self) -> String {
        let seeds = &self.first_labels;
        match self.seeds.len() {
            1 if seeds[0] != self.seeds[0].to_string() => seeds[0].clone(),
            1 => format!("seed {}", seeds[0]),
            n if n > LISTED_SEEDS_MAX => {
                format!("{} seeds: {}, ...", format_thousands(n as u64), seeds.join(", "))
            }
            n => format!("{n} seeds: {}", seeds.join(", ")),
        }
    }
}

impl ScenarioSweepReport {
    pub fn new(result: &SweepResult, scenario_file: Option<String>) -> ScenarioSweepReport {
        let summary = SweepSummary(result);
        let tally = &result.tally;
        let finding = |failures: &FailuresOfCause<'_>| FailureGroup {
            kind: failures.kinds[0].clone(),
            seeds: failures.seeds.clone(),
            first_labels: (failures.seeds.iter().take(LISTED_SEEDS_MAX))
                .map(|it| tally.search.label(*it))
                .collect(),
            reason: super::reason::describe(failures.example, &result.scenario),
            cause: describe_cause(failures),
            rerun_command: summary.portable_rerun_command(&failures.example.failed_seed),
            is_known: failures.is_known,
            is_excused: failures.is_excused,
        };
        let failure_groups: Vec<FailureGroup> =
            tally.failures_by_cause().iter().map(finding).collect();
        let mut failed: Vec<u64> =
            failure_groups.iter().flat_map(|it| &it.seeds).copied().collect();
        failed.sort_unstable();
        ScenarioSweepReport {
            failed_seed_arguments: failed
                .iter()
                .map(|it| tally.search.seed_argument(*it))
                .collect(),
            name: result.scenario.name.clone(),
            scenario_file,
            seeds_and_options_text: format!(
                "seeds {}{}",
                result.requested_seeds,
                result.run_spec.overrides.to_shell_arguments()
            ),
            build_origin: result.build_origin.clone(),
            warnings: result
                .not_reproduced_warning
                .clone()
                .into_iter()
                .chain(summary.describe_early_end())
                .chain(result.build_mismatch.iter().map(|_| OTHER_BUILD_WARNING.to_string()))
                .collect(),
            verdict: summary.verdict_label().1,
            passed_seed_count: tally.passed_count(),
            elapsed_seconds: result.elapsed.as_secs_f64(),
            failure_groups,
            other_failure_reason: (result.exit_code_ignoring_seeds() != exit::OK)
                .then(|| summary.render_non_seed_failures(ColourMode::Off)),
        }
    }
}
