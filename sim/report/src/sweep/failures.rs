//! The failures in a sweep's summary, grouped by kind: one command, the seeds, and one violation.

use kernel::sweep::tally::{FailureExample, FailuresOfKind};

use super::summary::SweepSummary;
use crate::run::death::{BUILT_IN_CHECK, class_label};
use crate::run::text::format_labelled;
use crate::table::wrap_first_line;
use crate::terminal::ColourMode;
use crate::text::count_with_noun;

const KINDS_MAX: usize = 20;
const NAMED_SEEDS_MAX: usize = 8;

impl SweepSummary<'_> {
    pub(super) fn render_failed_seeds(&self, colour: ColourMode) -> String {
        let tally = &self.tally;
        let mut kinds: Vec<_> = tally.failures_by_kind.iter().collect();
        kinds.sort_by_key(|(_, failures)| failures.seeds[0]);
        let (known, mut new): (Vec<_>, Vec<_>) =
            kinds.into_iter().partition(|(key, _)| tally.known_failure_kinds.contains(key));
        let omitted = new.split_off(new.len().min(KINDS_MAX));
        let mut text: String =
            new.iter().map(|(_, it)| self.render_kind(&colour.bad("FAIL"), it)).collect();
        if !omitted.is_empty() {
            text += &format!(
                "  and {}; see the results file\n",
                count_with_noun(omitted.len() as u64, "more kinds")
            );
        }
        for (key, failures) in known {
            let label = if tally.is_excused(key) {
                colour.warn("seen before")
            } else {
                colour.bad("FAIL, seen before")
            };
            text += &self.render_kind(&label, failures);
            if let Some(before) = tally.exceeded_frequency(key) {
                let line = format!(
                    "much more frequent than before: {} of {} seeds, against {} of {}",
                    failures.seeds.len(),
                    tally.seed_count,
                    before.failed,
                    before.seeds
                );
                text += &format!("        {}\n", colour.bad(&line));
            }
        }
        text.extend(self.describe_early_end().map(|it| wrap_first_line(&it, 2, 120)));
        text.extend(
            tally
                .first_test_mistake
                .iter()
                .map(|text| format_labelled("mistake in the test", text)),
        );
        text
    }

    /// The failure of this kind with the fewest aimed faults, which is the easiest to read and to shrink.
    pub fn simplest_example<'a>(&'a self, failures: &'a FailuresOfKind) -> &'a FailureExample {
        let others = self.tally.failures_by_check.values().flat_map(|it| &it.examples);
        let others = others.filter(|it| {
            it.failed_seed.branch.is_none() && failures.seeds.contains(&it.failed_seed.seed)
        });
        let aim_length = |it: &&FailureExample| {
            self.tally
                .search
                .aimed_run(it.failed_seed.seed)
                .map_or(0, |aimed| aimed.setting().1.len())
        };
        let first = &failures.first_example;
        std::iter::once(first).chain(others).min_by_key(aim_length).unwrap_or(first)
    }

    /// Renders the failure of a run that has just ended, which is the only one in this result.
    pub fn render_announcement(&self) -> String {
        let examples = self.tally.failures_by_kind.values().map(|it| &it.first_example);
        examples.map(|it| self.render_example("failing", it)).collect()
    }

    /// Says why no other seed has run, if the first needs no fault to fail.
    pub(super) fn describe_early_end(&self) -> Option<String> {
        let text = "this seed also fails without any fault, so no other has run; --seeds runs them anyway\n";
        self.has_ended_without_faults.then(|| text.to_string())
    }

    fn render_example(&self, label: &str, example: &FailureExample) -> String {
        let FailureExample { failed_seed, death, .. } = example;
        let mut text = format!("  {label}  {}", class_label(&failed_seed.class, death.as_ref()));
        if ![BUILT_IN_CHECK, "-"].contains(&failed_seed.check.as_str()) {
            text += &format!("  {}", failed_seed.check);
        }
        text += &format!("  {}\n", self.rerun_command(failed_seed));
        if failed_seed.unreplayable_reason.is_some() || failed_seed.rerun_shows_violation() {
            text += &wrap_first_line(&super::reason::describe(example, &self.scenario), 8, 120);
        }
        text
    }

    fn render_kind(&self, label: &str, failures: &FailuresOfKind) -> String {
        let text = self.render_example(label, self.simplest_example(failures));
        let seeds = &failures.seeds;
        let named: Vec<String> =
            seeds.iter().take(NAMED_SEEDS_MAX).map(|seed| self.tally.search.label(*seed)).collect();
        let more = if seeds.len() > named.len() { ", ..." } else { "" };
        text + &format!(
            "        {}: {}{more}\n",
            count_with_noun(seeds.len() as u64, "seeds"),
            named.join(", ")
        )
    }
}
