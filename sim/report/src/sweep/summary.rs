//! The terminal summary of a sweep, modelled on nextest's: a rerun command per failure, the
//! `sometimes` conditions reached, the faults' effects and the metrics. A sweep without failures
//! ends with an upper bound on the failure rate. Count metrics also show in how many seeds they
//! were nonzero, for example how many seeds had a needless election.

use std::ops::Deref;

use host::text::quoted;
use kernel::outcome::{Verdict, exit};
use kernel::sweep::tally::{
    FailedSeed, FaultCounts, Inconclusive, KindFailures, MetricSummary, ReachCounts,
};
use kernel::sweep::{Gap, SweepResult};

use super::{coverage, saved_plans};
use crate::glossary::{head, heads};
use crate::html::Tone;
use crate::run::idle::format_reasons;
use crate::run::text::{labelled, listed_metrics};
use crate::table::{row, table};
use crate::terminal::Paint;
use crate::text::{counted, grouped, quantity};

/// The text of a sweep's result.
#[derive(Clone, Copy)]
pub struct Summary<'a>(pub &'a SweepResult);

impl Deref for Summary<'_> {
    type Target = SweepResult;

    fn deref(&self) -> &SweepResult {
        self.0
    }
}

impl Summary<'_> {
    /// The whole summary, for stdout.
    pub fn render(&self) -> String {
        let seconds = self.elapsed.as_secs_f64();
        let paint = Paint::stdout();
        let verdict = match self.verdict_label() {
            (Tone::Good, word) => paint.good(word),
            (Tone::Warn, word) => paint.warn(word),
            (Tone::Bad, word) => paint.bad(word),
        };
        let name = &self.scenario.name;
        let seeds = &self.seeds;
        let done = grouped(self.tally.seeds);
        let all = grouped(seeds.count());
        let resume_hint =
            if self.exit_code() == exit::INTERRUPTED { "; run it again to resume" } else { "" };
        let change_args = self.spec.changes.shell_arguments();
        let origin = self.origin.as_ref().map_or(String::new(), |o| format!("  origin     {o}\n"));
        format!(
            "{name}   seeds {seeds}  {change_args}  {done} of {all} in {seconds:.1} s   {verdict}{resume_hint}\n\n\
             {}{}{origin}  results    {}\n\n",
            saved_plans::render(&self.replayed_plans, paint),
            self.body(paint),
            self.results.display()
        )
    }

    /// The sweep's verdict.
    pub fn verdict_label(&self) -> (Tone, &'static str) {
        match self.exit_code() {
            exit::OK if self.scenario.shows.is_some() => (Tone::Good, "SHOWN"),
            exit::OK => (Tone::Good, "PASS"),
            exit::NOT_SHOWN if self.tally.symptoms_shown(&self.scenario) == Some(false) => {
                (Tone::Bad, "NOT SHOWN")
            }
            exit::LIMIT if self.tally.too_few_seeds(&self.scenario) => (Tone::Bad, "OUT OF TIME"),
            exit::VACUOUS => (Tone::Bad, "NOT TESTED"),
            exit::INTERRUPTED => (Tone::Warn, "INTERRUPTED"),
            _ => (Tone::Bad, "FAIL"),
        }
    }

    /// Returns the command that reproduces a failure.
    pub fn rerun_command(&self, failed: &FailedSeed) -> String {
        self.command(if failed.class == Verdict::Flaky.word() { "verify" } else { "run" }, failed)
    }

    /// Returns the rerun command for a report that may be read later with another build: it names
    /// the build that recorded the failure.
    pub fn portable_rerun_command(&self, failed: &FailedSeed) -> String {
        let command = self.rerun_command(failed);
        match self.origin.as_ref().filter(|_| failed.class != Verdict::Flaky.word()) {
            Some(origin) => format!("{command} --recorded-by {}", origin.token()),
            None => command,
        }
    }

    /// Returns the command line that applies the subcommand `verb` to the failed run.
    pub fn command(&self, verb: &str, failed: &FailedSeed) -> String {
        let program = self.program;
        let scenario_arg = quoted(&self.spec.scenario);
        let seed = failed.seed;
        let branch = failed.branch.as_ref().map_or(String::new(), |b| format!(" --branch {b}"));
        format!(
            "{program} {verb} {scenario_arg} --seed {seed}{}{branch}",
            self.spec.changes.shell_arguments()
        )
    }

    /// A line for each gap in merged results.
    pub fn notes(&self) -> impl Iterator<Item = String> {
        self.0.gaps.iter().map(|gap| match gap {
            Gap::Seeds { count, first } => {
                let named: Vec<String> = first.iter().map(u64::to_string).collect();
                let more = if *count as usize > named.len() { ", ..." } else { "" };
                format!("{} seeds are missing: {}{more}", grouped(*count), named.join(", "))
            }
            Gap::Shard { shard, finished, total, command } => {
                format!(
                    "shard {shard} has {} of {} seeds:  {command}",
                    grouped(*finished),
                    grouped(*total)
                )
            }
            Gap::Directory(dir) => format!("{} contains no sweep results", dir.display()),
            other => format!("{other:?}"),
        })
    }

    /// Renders the part of the summary that does not depend on wall-clock time: everything except
    /// the header, the saved plans and the footer.
    pub fn body(&self, paint: Paint) -> String {
        let notes: String = self.notes().map(|note| format!("  {note}\n")).collect();
        let failures = self.failures(paint);
        let sometimes = self.sometimes(paint);
        if self.tally.mistake.is_some() && self.tally.failed == self.tally.seeds {
            // If the test itself is broken, its faults and metrics are meaningless.
            return format!("{notes}{failures}\n");
        }
        let parts = [
            notes,
            failures,
            sometimes,
            self.faults(paint),
            coverage::render(&self.tally.coverage),
            self.metrics(),
        ];
        let mut text: String =
            parts.into_iter().filter(|p| !p.is_empty()).map(|p| format!("{p}\n")).collect();
        text.push_str(&self.verdict(paint));
        text
    }

    /// Lists the reasons, other than failed seeds, why the sweep may fail, one per line.
    pub fn reasons(&self, paint: Paint) -> String {
        let notes = self.notes().map(|note| format!("  {note}\n"));
        let unreached = self.tally.unreached(&self.scenario);
        let unreached = unreached.iter().map(|name| format!("  {name} was never reached\n"));
        let harmless = self
            .tally
            .faults_had_no_effect(&self.scenario)
            .then(|| "  no fault had an effect\n".to_string());
        let ended = (self.exit_code() == exit::INTERRUPTED).then(|| "  interrupted\n".to_string());
        let kept = saved_plans::render(&self.replayed_plans, Paint::Off);
        let kept =
            kept.lines().filter(|line| line.contains("fails")).map(|line| format!("{line}\n"));
        notes
            .chain(unreached)
            .chain(harmless)
            .chain(self.tally.mistake.iter().map(|text| labelled("mistake in the test", text)))
            .chain(ended)
            .chain(kept)
            .chain([self.verdict(paint)])
            .collect()
    }

    fn failures(&self, paint: Paint) -> String {
        let failures = &self.tally.failures;
        let rows =
            failures.iter().map(|f| row([&f.class, &f.check, &self.rerun_command(f)])).collect();
        let lines = if failures.is_empty() { String::new() } else { table(rows, 0, None) };
        let head = paint.bad("FAIL");
        let mut text = String::new();
        for (line, failed) in lines.lines().zip(failures) {
            text.push_str(&format!("  {head}  {line}\n"));
            if let Some(why) = &failed.text {
                text.push_str(&format!("        {why}\n"));
            }
        }
        let known = self.tally.kinds.iter().filter(|(kind, _)| self.tally.known.contains(kind));
        let mut more = self.tally.failed - failures.len() as u64;
        let mut seen = String::new();
        for (kind, KindFailures { seeds, first, .. }) in known {
            let count = seeds.len() as u64;
            let command = self.rerun_command(&first.failed);
            more -= if self.tally.new_only { count } else { 0 };
            let head = paint.warn("seen before");
            let count = counted(count, "seeds");
            seen.push_str(&format!(
                "  {head}, {count}  {}  {}  {command}\n",
                kind.class, kind.check
            ));
        }
        if more > 0 {
            text.push_str(&format!("  and {} more; see the results file\n", grouped(more)));
        }
        for KindFailures { seeds, first, .. } in self.tally.kinds.values() {
            if first.failed.has_timeline() {
                let label =
                    format!("{}, first is seed {}", counted(seeds.len() as u64, "seeds"), seeds[0]);
                text.push_str(&labelled(&label, &first.text));
            }
        }
        text.extend(self.tally.mistake.iter().map(|text| labelled("mistake in the test", text)));
        text + &seen
    }

    fn sometimes(&self, paint: Paint) -> String {
        let unreached = self.tally.unreached(&self.scenario);
        let to_row = |(name, r): (&String, &ReachCounts)| {
            let count = match r.count {
                0 if unreached.contains(&name.as_str()) => paint.bad("never: this fails the sweep"),
                0 => "never".to_string(),
                n => format!("{}, in {}", counted(n, "times"), counted(r.seeds, "seeds")),
            };
            row([name, &count])
        };
        let rows: Vec<Vec<String>> = self.tally.sometimes.iter().map(to_row).collect();
        section(const { head("sometimes") }, None, rows)
    }

    fn faults(&self, paint: Paint) -> String {
        let to_row = |(kind, counts): (&String, &FaultCounts)| {
            let [drawn, fired, effects] = counts.map(grouped);
            row([kind, &drawn, &fired, &effects])
        };
        let rows: Vec<Vec<String>> = self.tally.faults.iter().map(to_row).collect();
        let idle =
            self.tally.faults.iter().filter(|(_, [drawn, _, effects])| *drawn > 0 && *effects == 0);
        let idle = idle.map(|(kind, [drawn, fired, _])| {
            let times =
                |n: u64| if n == 1 { "once".into() } else { format!("{} times", grouped(n)) };
            let what = match fired {
                0 => format!("{kind} was planned {} and never fired", times(*drawn)),
                _ => format!("{kind} fired {} and never had an effect", times(*fired)),
            };
            let reasons = self.tally.idle_faults.get(kind).into_iter().flatten();
            let why = format_reasons(reasons.map(|(why, count)| (why.as_str(), *count)));
            let text = if why.is_empty() { what } else { format!("{what}: {why}") };
            format!("  {}\n", paint.warn(&text))
        });
        let idle: String = idle.collect();
        let harmless = match self.tally.faults_had_no_effect(&self.scenario) {
            true => {
                let text = "no fault had an effect in any seed: this fails the sweep";
                format!("  {}\n", paint.bad(text))
            }
            false => String::new(),
        };
        section(
            const { head("faults") },
            Some(row(const { heads(["", "planned", "fired", "effects"]) })),
            rows,
        ) + &idle
            + &harmless
    }

    fn metrics(&self) -> String {
        let to_row = |name: &str| {
            let MetricSummary { p50, max, unit, seeds, seeds_nonzero, .. } =
                self.tally.metric(name)?;
            let seen = seeds_nonzero.map_or(String::new(), |n| {
                format!("{} of {}", grouped(n as u64), grouped(seeds as u64))
            });
            Some(row([name, &quantity(p50, unit), &quantity(max, unit), &seen]))
        };
        let rows: Vec<Vec<String>> =
            listed_metrics(&self.scenario).into_iter().filter_map(to_row).collect();
        section(
            const { head("metrics") },
            Some(row(const { heads(["", "p50", "max", "nonzero seeds"]) })),
            rows,
        )
    }

    fn verdict(&self, paint: Paint) -> String {
        let t = &self.tally;
        let mut text = String::new();
        if t.cut_short {
            let done = grouped(t.seeds);
            let limit = self.scenario.ci.seconds;
            let all = grouped(self.seeds.count());
            let line = format!(
                "out of time: the limit ci.seconds = {limit} was reached after {done} of \
                 {all} seeds"
            );
            let rest = match t.too_few_seeds(&self.scenario) {
                true => format!(", but ci.seeds requires {}", grouped(self.scenario.ci.seeds)),
                false => String::new(),
            };
            text.push_str(&format!("  {}\n", paint.bad(&format!("{line}{rest}"))));
        }
        if let Some(shows) = &self.scenario.shows {
            let wanted = host::unit::show_ratio(shows.share);
            let shown = grouped(t.shown);
            let seeds = grouped(t.seeds);
            text.push_str(&format!(
                "  shown by {shown} of {seeds} seeds; required: {wanted}{}\n",
                self.seeds_not_shown()
            ));
        }
        if t.branches.0 > 0 {
            let all = counted(t.branches.0, "branches");
            let seeds = counted(t.branches.1, "seeds");
            text.push_str(&format!(
                "  {all} from {seeds}; the counts of faults and `sometimes` include branches\n"
            ));
        }
        text.push_str(&self.inconclusive(paint));
        text.push_str(&self.checked());
        let failed = grouped(t.failed);
        let seeds = grouped(t.seeds);
        match t.failure_rate_bound() {
            Some(bound) => {
                let rate = format!("failure rate below {}", host::human::percent(bound));
                text.push_str(&format!("  0 of {seeds} failed: {rate} (95% confidence)\n"));
            }
            None => text.push_str(&format!("  {failed} of {seeds} failed\n")),
        }
        text
    }

    /// Renders the `unknown` and `vacuous` seeds: their number, the tolerated limit, and the reason
    /// for the first of each.
    fn inconclusive(&self, paint: Paint) -> String {
        let t = &self.tally;
        let describe = |verdict: Verdict, seeds: &Inconclusive, limit, are_too_many: bool| {
            let Some(first) = seeds.first.first() else { return String::new() };
            let percentage = seeds.seeds as f64 * 100.0 / t.seeds as f64;
            let named: Vec<String> = seeds.first.iter().map(u64::to_string).collect();
            let more = if seeds.seeds as usize > named.len() { ", ..." } else { "" };
            let text = format!(
                "{}: {} of {} seeds ({percentage:.1}%, limit {}): {}{more}",
                verdict.word(),
                grouped(seeds.seeds),
                grouped(t.seeds),
                host::unit::show_ratio(limit),
                named.join(", ")
            );
            let reason = seeds.reason.iter().map(|why| labelled(&format!("seed {first}"), why));
            let text = if are_too_many { paint.bad(&text) } else { text };
            format!("  {text}\n{}", reason.collect::<String>())
        };
        describe(Verdict::Unknown, &t.unknown, t.tolerance.unknown_max, t.too_many_unknown())
            + &describe(
                Verdict::Vacuous,
                &t.low_activity,
                t.tolerance.vacuous_max,
                t.too_many_vacuous(),
            )
            + if t.low_activity.seeds > 0 && t.passed() + t.failed == 0 {
                "  no seed tested anything\n"
            } else {
                ""
            }
    }

    /// Renders how many seeds passed, and how much they checked.
    fn checked(&self) -> String {
        let t = &self.tally;
        if t.passed() == 0 {
            return String::new();
        }
        let counts: Vec<String> =
            t.checked.iter().map(|checked| counted(checked.count, &checked.what)).collect();
        let colon = if counts.is_empty() { "" } else { ": " };
        let text = format!("{}{colon}{}", counted(t.passed(), "seeds passed"), counts.join(", "));
        format!("  {text}\n")
    }

    /// Lists the first seeds that did not show the scenario's symptoms.
    fn seeds_not_shown(&self) -> String {
        let seeds: Vec<String> = self.tally.not_shown.iter().map(u64::to_string).collect();
        let more = (self.tally.seeds - self.tally.shown) as usize - seeds.len();
        let more = if more == 0 { String::new() } else { format!(" and {more} more") };
        match seeds.is_empty() {
            true => String::new(),
            false => format!("; not by {}{more}", seeds.join(", ")),
        }
    }
}

fn section(heading: &str, columns: Option<Vec<String>>, rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let right = columns.as_ref().map(|_| 1);
    let columns = columns.into_iter();
    let mut all: Vec<Vec<String>> = columns.chain(rows).collect();
    if right.is_some() {
        all[0][0] = heading.to_string();
        return table(all, 2, right);
    }
    format!("  {heading}\n{}", table(all, 4, None))
}
