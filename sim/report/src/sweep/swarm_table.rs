//! The table that closes `sweep NODE`: a row per swarm, and a command per kind of failure.

use std::time::Instant;

use kernel::evidence::NoteKind;
use kernel::outcome::exit;
use kernel::sweep::SweepResult;

use super::summary::SweepSummary;
use crate::table::{render_table, table_row};
use crate::terminal::ColourMode;
use crate::text::{count_with_noun, format_thousands};

/// The results of a node's swarms so far.
pub struct SwarmTable {
    node: String,
    /// All swarms, in the order in which they run.
    swarms: Vec<String>,
    results: Vec<SweepResult>,
    started_at: Instant,
}

impl SwarmTable {
    /// Creates a table in which none of `swarms` has run.
    pub fn new(node: &str, swarms: Vec<String>) -> SwarmTable {
        SwarmTable { node: node.into(), swarms, results: Vec::new(), started_at: Instant::now() }
    }

    /// Adds the result of the next swarm.
    pub fn add(&mut self, result: &SweepResult) {
        self.results.push(result.clone());
    }

    /// The table, for stdout.
    pub fn render(&self) -> String {
        let colour = ColourMode::for_stdout();
        let mut rows = vec![table_row(["swarm", "seeds", "time", "result"])];
        rows.extend(self.results.iter().map(|result| {
            table_row([
                &result.scenario.name,
                &format_thousands(result.tally.seed_count),
                &format!("{:.1} s", result.elapsed.as_secs_f64()),
                &describe_result(result),
            ])
        }));
        let not_run = self.swarms.iter().skip(self.results.len());
        rows.extend(not_run.map(|name| table_row([name, "", "", "not run"])));
        let mut failures: String =
            self.results.iter().map(|result| render_failures(result, colour)).collect();
        if !failures.is_empty() {
            failures.push('\n');
        }
        let passed = self.results.iter().filter(|result| result.exit_code() == exit::OK).count();
        let seeds: u64 = self.results.iter().map(|result| result.tally.seed_count).sum();
        format!(
            "{}\n{failures}{}: {passed} of {} passed, {} in {:.1} s\n",
            render_table(rows, 2, Some(1)),
            self.node,
            count_with_noun(self.swarms.len(), "swarms"),
            count_with_noun(seeds, "seeds"),
            self.started_at.elapsed().as_secs_f64()
        )
    }
}

/// The verdict, with the `sometimes` checks that no seed reached.
fn describe_result(result: &SweepResult) -> String {
    let mut verdict = SweepSummary(result).verdict_label().1.to_string();
    let warning_count = result.tally.recurring_notes(NoteKind::Warning).count();
    if warning_count > 0 {
        verdict += &format!(", {}", count_with_noun(warning_count, "warnings"));
    }
    let unreached = result.tally.sometimes_counts.iter().filter(|(_, it)| it.times_reached == 0);
    let names: Vec<&str> = unreached.map(|(name, _)| name.as_str()).collect();
    if names.is_empty() {
        verdict
    } else {
        format!("{verdict} (never reached: {})", names.join(", "))
    }
}

/// A line for each kind of failure that is not excused, and for each saved plan that fails.
fn render_failures(result: &SweepResult, colour: ColourMode) -> String {
    let line =
        |check: &str, command: &str| format!("  {}  {check}  {command}\n", colour.bad("FAIL"));
    let tally = &result.tally;
    let kinds = tally.failures_by_kind.iter().filter(|(kind, _)| !tally.is_excused(kind));
    let seeds = kinds.map(|(kind, failures)| {
        line(&kind.check, &SweepSummary(result).rerun_command(&failures.first_example.failed_seed))
    });
    let plans = result.replayed_plans.iter().filter(|plan| plan.code != exit::OK);
    let worst = result.baseline.iter().filter_map(|comparison| comparison.regressions.first());
    let worst = worst.map(|it| {
        line(
            &format!("{} is worse", it.metric),
            &SweepSummary(result).command_for_seed("run", it.seed),
        )
    });
    seeds.chain(plans.map(|plan| line(&plan.check, &plan.again))).chain(worst).collect()
}
