//! The failures in a sweep's summary, grouped by cause: one command, the seeds, and one violation.

use sweep::tally::{FailureExample, FailuresOfCause};

use super::summary::SweepSummary;
use crate::run::death::{BUILT_IN_CHECK, class_label};
use crate::run::text::format_labelled;
use crate::table::wrap_first_line;
use crate::terminal::ColourMode;
use crate::text::count_with_noun;

pub(super) const CAUSES_MAX: usize = 20;
const NAMED_SEEDS_MAX: usize = 8;

/// Says what the failures need, and through which other checks they show.
pub(super) fn describe_cause(failures: &FailuresOfCause<'_>) -> Option<String> {
    let mut text = format!("it {}", failures.cause?);
    if failures.has_new_cause {
        text = format!("a known kind of failure, with a new cause: {text}");
    }
    let others = failures.kinds[1..].iter().map(|it| format!("{} ({})", it.check, it.place));
    let others: Vec<String> = others.collect();
    Some(if others.is_empty() {
        text
    } else {
        format!("{text}; also shows as {}", others.join(", "))
    })
}

impl SweepSummary<'_> {
    pub(super) fn render_failed_seeds(&self, colour: ColourMode) -> String {
        let mut all = self.tally.failures_by_cause();
        let omitted = all.split_off(all.len().min(CAUSES_MAX));
        let render = |it| self.render_cause(it, colour) + &self.render_seeds(&it.seeds);
        let mut text: String = all.iter().map(render).collect();
        if !omitted.is_empty() {
            text += &format!(
                "  and {}; see the results file\n",
                count_with_noun(omitted.len() as u64, "more kinds")
            );
        }
        text.extend(self.describe_early_end().map(|it| wrap_first_line(&it, 2, 120)));
        let mistake = self.tally.first_test_mistake.iter();
        text.extend(mistake.map(|text| format_labelled("mistake in the test", text)));
        text
    }

    /// Renders the example and the cause of some failures.
    pub(super) fn render_cause(
        &self,
        failures: &FailuresOfCause<'_>,
        colour: ColourMode,
    ) -> String {
        let label = match (failures.is_known, failures.is_excused) {
            (false, _) => colour.bad("FAIL"),
            (true, false) => colour.bad("FAIL, seen before"),
            (true, true) => colour.warn("seen before"),
        };
        let mut text = self.render_example(&label, failures.example);
        text.extend(describe_cause(failures).map(|cause| wrap_first_line(&cause, 8, 120)));
        if !failures.is_known && self.tally.is_swarm_unswept(&failures.kinds[0].scenario) {
            text += "        the known failures are of other swarms, so this one may be as old; --remember this swarm too\n";
        }
        if let Some(before) = self.tally.exceeded_frequency(failures.kinds[0]) {
            let line = format!(
                "much more frequent than before: {} of {} seeds, against {} of {}",
                self.tally.failures_by_kind[failures.kinds[0]].seeds.len(),
                self.tally.seed_count,
                before.failed,
                before.seeds
            );
            text += &format!("        {}\n", colour.bad(&line));
        }
        text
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

    fn render_seeds(&self, seeds: &[u64]) -> String {
        let named: Vec<String> =
            seeds.iter().take(NAMED_SEEDS_MAX).map(|seed| self.tally.search.label(*seed)).collect();
        let more = if seeds.len() > named.len() { ", ..." } else { "" };
        format!(
            "        {}: {}{more}\n",
            count_with_noun(seeds.len() as u64, "seeds"),
            named.join(", ")
        )
    }
}
