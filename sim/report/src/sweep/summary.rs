//! The terminal summary of a sweep, modelled on nextest's: a rerun command per cause of failure, the
//! `sometimes` conditions reached, the faults' effects and the metrics. A sweep without failures
//! ends with an upper bound on the failure rate. Count metrics also show in how many seeds they
//! were nonzero, for example how many seeds had a needless election.

use std::ops::Deref;

use record::evidence::NoteKind;
use seed::outcome::{Verdict, exit};
use sweep::tally::{
    FailedSeed, FaultKindTotals, InconclusiveSeeds, MetricSummary, SometimesCounts,
};
use sweep::{MissingSweepPart, SweepResult};
use util::shell::shell_quote;

use super::{coverage, saved_plans, search};
use crate::glossary::{checked_glossary_term, require_defined_headings};
use crate::html::VerdictSeverity;
use crate::run::idle::format_reason_counts;
use crate::run::metrics::listed_metrics;
use crate::run::text::format_labelled;
use crate::table::{render_table, table_row};
use crate::terminal::ColourMode;
use crate::text::{count_with_noun, format_quantity, format_thousands};

/// The text of a sweep's result.
#[derive(Clone, Copy)]
pub struct SweepSummary<'a>(pub &'a SweepResult);

impl Deref for SweepSummary<'_> {
    type Target = SweepResult;

    fn deref(&self) -> &SweepResult {
        self.0
    }
}

impl SweepSummary<'_> {
    /// The whole summary, for stdout.
    pub fn render(&self) -> String {
        let seconds = self.elapsed.as_secs_f64();
        let colour = ColourMode::for_stdout();
        let (severity, word) = self.verdict_label();
        let verdict = severity.paint(word, colour);
        let name = &self.scenario.name;
        let seeds = &self.requested_seeds;
        let done = format_thousands(self.tally.seed_count);
        // The shards of a budget have each got to another seed.
        let has_holes = self.tally.has_time_budget && self.tally.seed_count < seeds.count();
        let of_all = if has_holes {
            String::new()
        } else {
            format!(" of {}", format_thousands(seeds.count()))
        };
        let resume_hint = match self.exit_code() {
            _ if self.build_mismatch.is_some() => "; these results are of another build",
            exit::INTERRUPTED if self.tally.has_time_budget => "; add --resume to continue",
            exit::INTERRUPTED => "; run it again to resume",
            _ => "",
        };
        let change_args = self.run_spec.overrides.to_shell_arguments();
        let origin =
            self.build_origin.as_ref().map_or(String::new(), |o| format!("  origin     {o}\n"));
        format!(
            "{name}   seeds {seeds}  {change_args}  {done}{of_all} in {seconds:.1} s   {verdict}{resume_hint}\n\n\
             {}{}{origin}  results    {}\n\n",
            saved_plans::render_replayed_plans(&self.replayed_plans, colour),
            self.render_body(colour),
            self.results_path.display()
        )
    }

    /// The summary of one of a node's swarms. Its failed seeds follow at the end, grouped with those
    /// of the others.
    pub fn render_for_node(&self) -> String {
        let colour = ColourMode::for_stdout();
        let (severity, word) = self.verdict_label();
        let mut text = format!(
            "{}   seeds {}   {} of {} failed   {}\n",
            self.scenario.name,
            self.requested_seeds,
            format_thousands(self.tally.failed_count),
            format_thousands(self.tally.seed_count),
            severity.paint(word, colour)
        );
        text += &saved_plans::render_replayed_plans(&self.replayed_plans, colour);
        text += &self.render_host_notes();
        let is_only_incomplete =
            !self.merge_gaps.is_empty() && self.exit_code_ignoring_seeds() == exit::VACUOUS;
        if self.exit_code_ignoring_seeds() == exit::OK || is_only_incomplete {
            text + &self.render_baseline(colour)
        } else {
            text + &self.render_non_seed_failures(colour)
        }
    }

    /// Renders what a `#[test]` prints if no seed has failed: the faults and the verdict.
    pub fn render_for_test(&self) -> String {
        let colour = ColourMode::for_stdout();
        let header = format!("{}   seeds {}\n", self.scenario.name, self.requested_seeds);
        let parts = [header, self.render_fault_counts(colour), self.render_verdict(colour)];
        parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n")
    }

    /// The sweep's verdict.
    pub fn verdict_label(&self) -> (VerdictSeverity, &'static str) {
        match self.exit_code() {
            exit::OK if self.scenario.shows.is_some() => (VerdictSeverity::Good, "SHOWN"),
            exit::OK => (VerdictSeverity::Good, "PASS"),
            exit::NOT_SHOWN
                if self.tally.enough_seeds_show_symptoms(&self.scenario) == Some(false) =>
            {
                (VerdictSeverity::Bad, "NOT SHOWN")
            }
            exit::LIMIT if self.tally.timed_out_before_min_seeds(&self.scenario) => {
                (VerdictSeverity::Bad, "OUT OF TIME")
            }
            exit::VACUOUS => (VerdictSeverity::Bad, "NOT TESTED"),
            exit::INTERRUPTED => (VerdictSeverity::Warn, "INTERRUPTED"),
            _ => (VerdictSeverity::Bad, "FAIL"),
        }
    }

    /// Returns the command that reproduces a failure.
    pub fn rerun_command(&self, failed: &FailedSeed) -> String {
        self.subcommand_line(
            if failed.class == Verdict::Flaky.word() { "verify" } else { "run" },
            failed,
        )
    }

    /// Returns the rerun command for a report that may be read later with another build: it names
    /// the build that recorded the failure.
    pub(crate) fn portable_rerun_command(&self, failed: &FailedSeed) -> String {
        let command = self.rerun_command(failed);
        match self.build_origin.as_ref().filter(|_| failed.class != Verdict::Flaky.word()) {
            Some(provenance) => {
                format!("{command} --recorded-by {}", provenance.to_recorded_by_arg())
            }
            None => command,
        }
    }

    /// Returns the command line that applies the subcommand `verb` to the failed run.
    pub(crate) fn subcommand_line(&self, verb: &str, failed: &FailedSeed) -> String {
        let branch = failed.branch.as_ref().map_or(String::new(), |b| format!(" --branch {b}"));
        self.command_for_seed(verb, failed.seed) + &branch
    }

    /// Returns the command line that applies the subcommand `verb` to the run with this number.
    pub(super) fn command_for_seed(&self, verb: &str, number: u64) -> String {
        let program = self.simulator_command;
        let scenario_arg = shell_quote(&self.run_spec.scenario);
        let seed = self.tally.search.seed_argument(number);
        format!(
            "{program} {verb} {scenario_arg} --seed {seed}{}",
            self.overrides_of_run(number).to_shell_arguments()
        )
    }

    /// Names a run by the value of `--seed` that replays it.
    fn name_run(&self, number: u64) -> String {
        format!("seed {}", self.tally.search.seed_argument(number))
    }

    /// A line for each gap in merged results.
    pub fn describe_merge_gaps(&self) -> impl Iterator<Item = String> {
        self.0.merge_gaps.iter().map(|gap| match gap {
            MissingSweepPart::MissingSeeds { count, first_seeds } => {
                let named: Vec<String> = first_seeds.iter().map(u64::to_string).collect();
                let more = if *count as usize > named.len() { ", ..." } else { "" };
                format!(
                    "{} seeds are missing: {}{more}",
                    format_thousands(*count),
                    named.join(", ")
                )
            }
            MissingSweepPart::IncompleteShard {
                shard,
                finished_seeds,
                total_seeds,
                resume_command: command,
            } => {
                format!(
                    "shard {shard} has {} of {} seeds:  {command}",
                    format_thousands(*finished_seeds),
                    format_thousands(*total_seeds)
                )
            }
            MissingSweepPart::UnspentBudget { shard, finished_seeds, resume_command } => format!(
                "shard {shard} did not finish its budget, and has {}:  {resume_command}",
                count_with_noun(*finished_seeds, "seeds")
            ),
            MissingSweepPart::DirWithoutSweep(dir) => {
                format!("{} contains no sweep results", dir.display())
            }
        })
    }

    /// Renders the part of the summary that does not depend on wall-clock time: everything except
    /// the header, the saved plans and the footer.
    pub fn render_body(&self, colour: ColourMode) -> String {
        let notes: String = self.describe_merge_gaps().map(|note| format!("  {note}\n")).collect();
        let failures = self.render_failed_seeds(colour);
        let sometimes = self.render_sometimes_checks(colour);
        if self.tally.first_test_mistake.is_some()
            && self.tally.failed_count == self.tally.seed_count
        {
            // If the test itself is broken, its faults and metrics are meaningless.
            return format!("{notes}{failures}\n");
        }
        let parts = [
            notes,
            self.render_host_notes(),
            sometimes,
            self.render_fault_counts(colour) + &search::render_waste(&self.tally),
            search::render_sites(&self.tally),
            coverage::render_coverage(&self.tally.coverage, &self.tally.search),
            self.render_metrics(),
            // Last, so that they are on the screen when the sweep ends.
            failures,
            self.render_baseline(colour),
        ];
        let mut text: String =
            parts.into_iter().filter(|p| !p.is_empty()).map(|p| format!("{p}\n")).collect();
        text.push_str(&self.render_verdict(colour));
        text
    }

    /// Lists the reasons, other than failed seeds, why the sweep may fail, one per line.
    pub(crate) fn render_non_seed_failures(&self, colour: ColourMode) -> String {
        let notes = self.describe_merge_gaps().map(|note| format!("  {note}\n"));
        let unreached = self.tally.unreached_checks(&self.scenario);
        let unreached = unreached.iter().map(|name| format!("  {name} was never reached\n"));
        let harmless = self
            .tally
            .faults_had_no_effect(&self.scenario)
            .then(|| "  no fault had an effect\n".to_string());
        let ended = (self.exit_code() == exit::INTERRUPTED).then(|| "  interrupted\n".to_string());
        let ended = ended.or_else(|| {
            let text = "  these results are of another build; this one was not tested\n";
            self.build_mismatch.is_some().then(|| text.to_string())
        });
        let failing = self.replayed_plans.iter().filter(|plan| plan.code != exit::OK);
        let kept = [saved_plans::render_rows(failing, ColourMode::Off)];
        notes
            .chain(unreached)
            .chain(harmless)
            .chain(
                self.tally
                    .first_test_mistake
                    .iter()
                    .map(|text| format_labelled("mistake in the test", text)),
            )
            .chain(ended)
            .chain(kept)
            .chain([self.render_baseline(colour)])
            .chain([self.render_verdict(colour)])
            .collect()
    }

    /// Renders the warnings, and what was not checked.
    pub fn render_host_notes(&self) -> String {
        let crashes = self.tally.survived_crashes.iter().map(|crashes| {
            let text = format!(
                "a process crashed in {} of the seeds that did not fail, first in {}: {}; `run` \
                 prints its backtrace",
                crashes.seeds,
                self.name_run(crashes.first_seed),
                crashes.text
            );
            format_labelled("warning", &text)
        });
        let risks =
            self.tally.replay_risks.iter().map(|risk| format_labelled("may not replay", risk));
        let labels = [(NoteKind::Warning, "warning"), (NoteKind::Unchecked, "not checked")];
        let notes = labels.into_iter().flat_map(|(kind, label)| {
            self.tally.recurring_notes(kind).map(move |note| {
                if note.seeds == self.tally.seed_count {
                    return format_labelled(label, &note.text);
                }
                let seeds = count_with_noun(note.seeds, "seeds");
                format_labelled(
                    &format!("{label} in {seeds}, first in {}", self.name_run(note.first_seed)),
                    &note.text,
                )
            })
        });
        crashes.chain(notes).chain(risks).collect()
    }

    fn render_sometimes_checks(&self, colour: ColourMode) -> String {
        let unreached = self.tally.unreached_checks(&self.scenario);
        let to_row = |(name, r): (&String, &SometimesCounts)| {
            let count = match r.times_reached {
                0 if unreached.contains(&name.as_str()) => {
                    colour.bad("never: this fails the sweep")
                }
                0 => "never".to_string(),
                n => format!(
                    "{}, in {}",
                    count_with_noun(n, "times"),
                    count_with_noun(r.seed_count, "seeds")
                ),
            };
            table_row([name, &count])
        };
        let rows: Vec<Vec<String>> = self.tally.sometimes_counts.iter().map(to_row).collect();
        if rows.is_empty() {
            return String::new();
        }
        let heading = const { checked_glossary_term("sometimes") };
        format!("  {heading}\n{}", render_table(rows, 4, None))
    }

    fn render_fault_counts(&self, colour: ColourMode) -> String {
        let to_row = |(kind, counts): (&String, &FaultKindTotals)| {
            let [sampled, fired, effects] = counts.map(format_thousands);
            table_row([kind, &sampled, &fired, &effects])
        };
        let rows: Vec<Vec<String>> = self.tally.fault_counts.iter().map(to_row).collect();
        let idle = self
            .tally
            .fault_counts
            .iter()
            .filter(|(_, [sampled, _, effects])| *sampled > 0 && *effects == 0);
        let idle = idle.map(|(kind, [sampled, fired, _])| {
            let times = |n: u64| {
                if n == 1 { "once".into() } else { format!("{} times", format_thousands(n)) }
            };
            let what = match fired {
                0 => format!("{kind} was planned {} and never fired", times(*sampled)),
                // The reasons that follow also cover the faults that did not fire.
                _ if fired < sampled => format!(
                    "{kind} was planned {}, fired {} and never had an effect",
                    times(*sampled),
                    times(*fired)
                ),
                _ => format!("{kind} fired {} and never had an effect", times(*fired)),
            };
            let reasons = self.tally.no_effect_faults.get(kind).into_iter().flatten();
            let why = format_reason_counts(reasons.map(|(why, count)| (why.as_str(), *count)));
            let text = if why.is_empty() { what } else { format!("{what}: {why}") };
            format!("  {}\n", colour.warn(&text))
        });
        let unmatched = self.tally.unmatched_patterns().map(|pattern| {
            let text = format!("no fault ever fired on `printed = '{pattern}'`; check the pattern");
            format!("  {}\n", colour.warn(&text))
        });
        let idle: String = idle.chain(unmatched).collect();
        let harmless = match self.tally.faults_had_no_effect(&self.scenario) {
            true => {
                let text = "no fault had an effect in any seed: this fails the sweep";
                format!("  {}\n", colour.bad(text))
            }
            false => String::new(),
        };
        let headings =
            const { require_defined_headings(["faults", "planned", "fired", "effects"]) };
        render_number_table(headings, rows) + &idle + &harmless
    }

    fn render_metrics(&self) -> String {
        let to_row = |name: &str| {
            let MetricSummary {
                p50, max, unit, seed_count, nonzero_seed_count, worst_seed, ..
            } = self.tally.metric_summary(name)?;
            let seen = nonzero_seed_count.map_or(String::new(), |n| {
                format!("{} of {}", format_thousands(n as u64), format_thousands(seed_count as u64))
            });
            Some(table_row([
                name,
                &format_quantity(p50, unit),
                &format_quantity(max, unit),
                &seen,
                &self.tally.search.label(worst_seed),
            ]))
        };
        let rows: Vec<Vec<String>> =
            listed_metrics(&self.scenario).into_iter().filter_map(to_row).collect();
        let headings = const {
            require_defined_headings(["metrics", "p50", "max", "nonzero seeds", "worst seed"])
        };
        render_number_table(headings, rows)
    }

    fn render_verdict(&self, colour: ColourMode) -> String {
        let t = &self.tally;
        let mut text = String::new();
        if t.has_time_budget {
            let has_unreached = t.sometimes_counts.values().any(|it| it.times_reached == 0);
            if has_unreached && t.seed_count < self.scenario.ci.seeds {
                let line = format!(
                    "`sometimes` checks are not enforced below ci.seeds = {}",
                    self.scenario.ci.seeds
                );
                text.push_str(&format!("  {}\n", colour.warn(&line)));
            }
        } else if t.ran_out_of_time {
            let done = format_thousands(t.seed_count);
            let limit = self.scenario.ci.seconds;
            let all = format_thousands(self.requested_seeds.count());
            let line = format!(
                "out of time: the limit ci.seconds = {limit} was reached after {done} of \
                 {all} seeds"
            );
            let rest = match t.timed_out_before_min_seeds(&self.scenario) {
                true => {
                    format!(", but ci.seeds requires {}", format_thousands(self.scenario.ci.seeds))
                }
                false => String::new(),
            };
            text.push_str(&format!("  {}\n", colour.bad(&format!("{line}{rest}"))));
        }
        if let Some(shows) = &self.scenario.shows {
            let wanted = host::unit::show_ratio(shows.share);
            let shown = format_thousands(t.symptomatic_seed_count);
            let seeds = format_thousands(t.seed_count);
            text.push_str(&format!(
                "  shown by {shown} of {seeds} seeds; required: {wanted}{}\n",
                self.render_symptomless_seeds()
            ));
        }
        if t.branches_and_branched_seeds.0 > 0 {
            let all = count_with_noun(t.branches_and_branched_seeds.0, "branches");
            let seeds = count_with_noun(t.branches_and_branched_seeds.1, "seeds");
            text.push_str(&format!(
                "  {all} from {seeds}; the counts of faults and `sometimes` include branches\n"
            ));
        }
        text.push_str(&self.render_inconclusive_seeds(colour));
        text.push_str(&self.render_pass_summary());
        text.push_str(&self.render_untested(colour));
        let failed = format_thousands(t.failed_count);
        let seeds = format_thousands(t.seed_count);
        match t.failure_rate_bound() {
            Some(bound) => {
                let rate = format!("failure rate below {}", host::human::format_percent(bound));
                let scope =
                    if t.search.aimed_count() > 0 { "; aimed runs do not count" } else { "" };
                text.push_str(&format!("  0 of {seeds} failed: {rate} (95% confidence{scope})\n"));
            }
            None => text.push_str(&format!("  {failed} of {seeds} failed\n")),
        }
        if t.failed_count == 0 && t.faults_had_no_effect(&self.scenario) {
            text.push_str(&format!(
                "  {}\n",
                colour.bad("the sweep fails nevertheless, because its faults had no effect")
            ));
        }
        let failed_plans = self.replayed_plans.iter().filter(|plan| plan.code != exit::OK).count();
        if failed_plans > 0 {
            let line = format!("{} failed", count_with_noun(failed_plans, "saved plans"));
            text.push_str(&format!("  {}\n", colour.bad(&line)));
        }
        text
    }

    /// Renders the `unknown` and `vacuous` seeds: their number, the tolerated limit, and the reason
    /// for the first of each.
    fn render_inconclusive_seeds(&self, colour: ColourMode) -> String {
        let t = &self.tally;
        let describe = |verdict: Verdict, seeds: &InconclusiveSeeds, limit, are_too_many: bool| {
            let Some(first) = seeds.first_seeds.first() else { return String::new() };
            let percentage = seeds.count as f64 * 100.0 / t.seed_count as f64;
            let named: Vec<String> =
                seeds.first_seeds.iter().map(|it| t.search.label(*it)).collect();
            let is_partial = verdict == Verdict::Vacuous && t.search.aimed_count() > 0;
            let scope = if is_partial { " without aimed runs" } else { "" };
            let more = if seeds.count as usize > named.len() { ", ..." } else { "" };
            let text = format!(
                "{}: {} of {} seeds ({percentage:.1}%, limit {}{scope}): {}{more}",
                verdict.word(),
                format_thousands(seeds.count),
                format_thousands(t.seed_count),
                host::unit::show_ratio(limit),
                named.join(", ")
            );
            let reason =
                seeds.first_reason.iter().map(|why| format_labelled(&self.name_run(*first), why));
            let text = if are_too_many { colour.bad(&text) } else { text };
            format!("  {text}\n{}", reason.collect::<String>())
        };
        describe(
            Verdict::Unknown,
            &t.unknown_verdict_seeds,
            t.tolerance.unknown_ratio_max,
            t.too_many_unknown(),
        ) + &describe(
            Verdict::Vacuous,
            &t.low_activity_seeds,
            t.tolerance.vacuous_ratio_max,
            t.too_many_vacuous(),
        ) + if t.low_activity_seeds.count > 0 && t.passed_count() + t.failed_count == 0 {
            "  no seed tested anything\n"
        } else {
            ""
        }
    }

    /// Renders the checks that compared nothing, and the seeds that known failures cut short.
    fn render_untested(&self, colour: ColourMode) -> String {
        let t = &self.tally;
        let mut text = String::new();
        let unexercised: Vec<&str> =
            t.unexercised_checks.iter().flatten().map(String::as_str).collect();
        if t.passed_count() > 0 && !unexercised.is_empty() {
            text.push_str(&format_labelled("not exercised in any seed", &unexercised.join(", ")));
        }
        if t.has_compared_nothing(&self.scenario) {
            text.push_str(&format!(
                "  {}\n",
                colour.bad("no check compared anything: this fails the sweep")
            ));
        }
        if t.fail_on_new_only && t.hidden_by_known_count > 0 {
            let line = format!(
                "not tested: {} of {} seeds ended early on a known failure (limit {})",
                format_thousands(t.hidden_by_known_count),
                format_thousands(t.seed_count),
                host::unit::show_ratio(t.hidden_ratio_max())
            );
            let line = if t.too_many_hidden() {
                colour.bad(&format!("{line}; fix it, or mute its check"))
            } else {
                line
            };
            text.push_str(&format!("  {line}\n"));
        }
        if t.lacks_causes() {
            let line = "no replay on this build showed the cause of a known kind of failure, so it may be a new one";
            text.push_str(&format!("  {}\n", colour.bad(line)));
        }
        text
    }

    /// Renders how many seeds passed, and how much they checked.
    fn render_pass_summary(&self) -> String {
        let t = &self.tally;
        if t.passed_count() == 0 {
            return String::new();
        }
        let counts: Vec<String> = t
            .checked_item_totals
            .iter()
            .map(|checked| count_with_noun(checked.count, &checked.what))
            .collect();
        let colon = if counts.is_empty() { "" } else { ": " };
        let text = format!(
            "{}{colon}{}",
            count_with_noun(t.passed_count(), "seeds passed"),
            counts.join(", ")
        );
        format!("  {text}\n")
    }

    /// Lists the first seeds that did not show the scenario's symptoms.
    fn render_symptomless_seeds(&self) -> String {
        let seeds: Vec<String> =
            self.tally.first_seeds_without_symptoms.iter().map(u64::to_string).collect();
        let more =
            (self.tally.seed_count - self.tally.symptomatic_seed_count) as usize - seeds.len();
        let more = if more == 0 { String::new() } else { format!(" and {more} more") };
        match seeds.is_empty() {
            true => String::new(),
            false => format!("; not by {}{more}", seeds.join(", ")),
        }
    }
}

/// Renders a table with names in its first column and numbers in the others, unless it has no rows.
fn render_number_table<const N: usize>(headings: [&str; N], mut rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() {
        return String::new();
    }
    rows.insert(0, table_row(headings));
    render_table(rows, 2, Some(1))
}
