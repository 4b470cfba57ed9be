//! The failures in a sweep's summary, grouped by kind: one command, the seeds, and one violation.

use kernel::sweep::tally::{FailureExample, FailuresOfKind};

use super::summary::SweepSummary;
use crate::run::death::{BUILT_IN_CHECK, class_label, describe};
use crate::run::labels::HostLabels;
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

    fn render_kind(&self, label: &str, failures: &FailuresOfKind) -> String {
        let FailureExample { failed_seed, reason, death, .. } = self.simplest_example(failures);
        let mut text = format!("  {label}  {}", class_label(&failed_seed.class, death.as_ref()));
        if ![BUILT_IN_CHECK, "-"].contains(&failed_seed.check.as_str()) {
            text += &format!("  {}", failed_seed.check);
        }
        text += &format!("  {}\n", self.rerun_command(failed_seed));
        let shown_reason = failed_seed.rerun_shows_violation().then_some(reason);
        if let Some(reason) = failed_seed.unreplayable_reason.as_ref().or(shown_reason) {
            let reason = describe(reason, death.as_ref());
            text +=
                &wrap_first_line(&HostLabels::of(&self.scenario).label_subject(&reason), 8, 120);
        }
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
