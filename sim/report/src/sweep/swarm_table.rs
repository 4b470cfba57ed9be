//! The table that closes `sweep NODE`: a row per swarm, and each cause of failure once.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Instant;

use record::evidence::NoteKind;
use seed::outcome::exit;
use sweep::tally::FailuresOfCause;
use sweep::{MissingSweepPart, SweepResult};

use super::failures::CAUSES_MAX;
use super::summary::SweepSummary;
use crate::table::{render_table, table_row, wrap_first_line};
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
        let mut failures = self.render_causes(colour);
        failures.extend(self.results.iter().map(|result| render_other_failures(result, colour)));
        failures += &self.render_gaps();
        if !failures.is_empty() {
            failures.push('\n');
        }
        let passed = self.results.iter().filter(|result| result.exit_code() == exit::OK).count();
        let seeds: u64 = self.results.iter().map(|result| result.tally.seed_count).sum();
        format!(
            "\n{}\n{failures}{}: {passed} of {} passed, {} in {:.1} s\n",
            render_table(rows, 2, Some(1)),
            self.node,
            count_with_noun(self.swarms.len(), "swarms"),
            count_with_noun(seeds, "seeds"),
            self.started_at.elapsed().as_secs_f64()
        )
    }

    fn render_causes(&self, colour: ColourMode) -> String {
        let mut all: Vec<(&SweepResult, FailuresOfCause<'_>)> = (self.results.iter())
            .flat_map(|result| {
                result.tally.failures_by_cause().into_iter().map(move |it| (result, it))
            })
            .collect();
        // The first of a group is its example, and is compared with the others.
        all.sort_by_key(|(_, it)| (it.is_known, it.cause.is_none(), Reverse(it.seeds.len())));
        let mut groups: Vec<Vec<(&SweepResult, FailuresOfCause<'_>)>> = Vec::new();
        for (result, failures) in all {
            match groups.iter_mut().find(|group| group[0].1.is_like(&failures)) {
                Some(group) => group.push((result, failures)),
                None => groups.push(vec![(result, failures)]),
            }
        }
        let omitted = groups.split_off(groups.len().min(CAUSES_MAX));
        let render = |group: &Vec<(&SweepResult, FailuresOfCause<'_>)>| {
            let (result, example) = &group[0];
            let seed_count: usize = group.iter().map(|(_, it)| it.seeds.len()).sum();
            let swarms: BTreeSet<&str> =
                group.iter().map(|(it, _)| it.scenario.name.as_str()).collect();
            let seeds = count_with_noun(seed_count, "seeds");
            let text = format!("{seeds} of {}", Vec::from_iter(swarms).join(", "));
            SweepSummary(result).render_cause(example, colour) + &wrap_first_line(&text, 8, 120)
        };
        let mut text: String = groups.iter().map(render).collect();
        if !omitted.is_empty() {
            text += &format!("  and {}\n", count_with_noun(omitted.len(), "more kinds"));
        }
        text
    }

    /// A killed shard leaves a gap in every swarm that it did not finish, and one command fills them all.
    fn render_gaps(&self) -> String {
        let mut lines = BTreeSet::new();
        for gap in self.results.iter().flat_map(|result| &result.merge_gaps) {
            match gap {
                MissingSweepPart::IncompleteShard { shard, resume_command, .. }
                | MissingSweepPart::UnspentBudget { shard, resume_command, .. } => {
                    lines.insert(format!("  shard {shard} is incomplete:  {resume_command}\n"));
                }
                MissingSweepPart::DirWithoutSweep(dir) => {
                    let dir = dir.parent().unwrap_or(dir).display();
                    lines.insert(format!("  {dir} lacks the results of some swarms\n"));
                }
                _ => {}
            }
        }
        if lines.is_empty() && self.results.iter().any(|result| !result.merge_gaps.is_empty()) {
            return "  seeds are missing; merge one swarm's directories to see which\n".into();
        }
        lines.into_iter().collect()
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
    // Failures end runs early, which is why those reach little.
    if names.is_empty() || result.tally.failed_count > 0 {
        verdict
    } else {
        format!("{verdict} (never reached: {})", names.join(", "))
    }
}

/// A line for each saved plan that fails, and for the worst regression.
fn render_other_failures(result: &SweepResult, colour: ColourMode) -> String {
    let line =
        |check: &str, command: &str| format!("  {}  {check}  {command}\n", colour.bad("FAIL"));
    let plans = result.replayed_plans.iter().filter(|plan| plan.code != exit::OK);
    let worst = result.baseline.iter().filter_map(|comparison| comparison.regressions.first());
    let worst = worst.map(|it| {
        line(
            &format!("{} is worse", it.metric),
            &SweepSummary(result).command_for_seed("run", it.seed),
        )
    });
    plans.map(|plan| line(&plan.check, &plan.again)).chain(worst).collect()
}
