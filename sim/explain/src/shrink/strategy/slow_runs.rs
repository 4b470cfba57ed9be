//! The order of steps for scenarios with external programs, whose runs are slow. The budget then
//! allows few candidates, so the steps that need the fewest come first: they remove faults and
//! shorten the run, which also makes every later candidate cheaper and leaves fewer operations to
//! drop.

use seed::plan::Plan;

use super::narrow::reschedule_fault;
use super::{FIRST_PASS_TARGET_SIZE, FailingCase, LOAD_MIN_NS, SKIP_SECOND_PASS_SIZE, ShrinkState};

/// The number of interleavings per candidate in the last round of dropping.
const LAST_ROUND_INTERLEAVINGS: usize = 4;
/// How much of the time before the first fault the candidates of
/// [`ShrinkState::cut_start_of_load`] keep, in 64ths.
const KEPT_LEAD_SHARES: [u64; 8] = [1, 2, 3, 4, 5, 6, 7, 12];

impl ShrinkState<'_> {
    pub(super) fn shrink_slow_runs(&mut self) {
        // The final fault alone causes many failures of programs, and one run shows that.
        self.run_step("fewer faults", ShrinkState::drop_all_faults);
        self.run_step("shorter load", ShrinkState::shorten_load);
        let has_fewer_faults = self.run_step("fewer faults", ShrinkState::drop_faults);
        // The load phase cannot end before a fault that the failure needs.
        if self.run_step("earlier faults", ShrinkState::shift_faults_earlier) || has_fewer_faults {
            self.run_step("shorter load", ShrinkState::shorten_load);
        }
        if self.skippable_ops().len() > FIRST_PASS_TARGET_SIZE.1 {
            self.run_step("shorter load", ShrinkState::cut_start_of_load);
        }
        self.run_step("calm weather", ShrinkState::remove_jitter);
        if self.run_step("fewer operations", ShrinkState::drop_ops) {
            self.run_step("fewer faults", ShrinkState::drop_faults);
            self.run_step("shorter load", ShrinkState::shorten_load);
        }
        if self.has_faults() {
            // Look for triggers before rounding, which moves a fault away from its event.
            self.run_step("events for times", ShrinkState::use_event_triggers);
        }
        self.run_step("rounder numbers", ShrinkState::simplify_values);

        let (faults_max, ops_max) = SKIP_SECOND_PASS_SIZE;
        if self.smallest_case.size().0 > faults_max || self.skippable_ops().len() > ops_max {
            self.interleavings_per_case = LAST_ROUND_INTERLEAVINGS;
            self.drop_faults_and_ops();
        }
    }

    /// The other steps take a hundred runs, and mostly make numbers rounder.
    pub(super) fn shrink_faults_and_load(&mut self) {
        self.run_step("fewer faults", ShrinkState::drop_faults);
        if self.run_step("shorter load", ShrinkState::shorten_load)
            && self.smallest_case.size().0 > 1
        {
            self.run_step("fewer faults", ShrinkState::drop_faults);
        }
    }

    fn has_faults(&self) -> bool {
        !self.smallest_case.case.plan.exact.is_empty()
    }

    /// Removes most of the time before the first fault or, without faults, before the end of the
    /// load phase. A failure that depends on what is in flight at a fault occurs only at some
    /// instants, so this tries several. The candidates are short, and cost far less than dropping
    /// the operations of a long run.
    fn cut_start_of_load(&mut self) -> bool {
        let plan = self.best_plan();
        let FailingCase { load, virtual_ns, .. } = self.smallest_case;
        // This overestimates the start by the phases after the load, so no fault moves before it.
        let load_start = virtual_ns.saturating_sub(load);
        let first_fault = plan.exact.iter().map(|fault| fault.at).min();
        let lead = first_fault.map_or(load, |at| at.saturating_sub(load_start).min(load));
        let cut_plan = |share: u64| {
            let cut = lead / 64 * (64 - share);
            let mut plan = Plan { load: Some(load - cut), ..plan.clone() };
            plan.exact.iter_mut().for_each(|fault| reschedule_fault(fault, fault.at - cut));
            (cut > 0 && load - cut > LOAD_MIN_NS).then_some(plan)
        };
        let plans = KEPT_LEAD_SHARES.into_iter().filter_map(cut_plan).collect();
        self.adopt_first_failing(plans).is_some()
    }

    fn drop_all_faults(&mut self) -> bool {
        self.has_faults() && self.try_adopt(Plan { exact: Vec::new(), ..self.best_plan() })
    }
}
