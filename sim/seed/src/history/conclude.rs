//! The end of a run's history: the checks reach their conclusions, and report their evidence.

use std::any::TypeId;
use std::collections::BTreeMap;

use record::event::KernelEvent;
use record::evidence::CheckEvidence;

use super::History;
use crate::check::{CheckView, Conclusion, EventFilter, PropertyKind};
use crate::control::{ControlResult, ControlRun};
use crate::world::World;

/// What each check of a control run reports, by name.
pub(crate) type ControlResults = BTreeMap<String, ControlResult>;

impl History {
    /// Runs the checks that need the whole history. Returns the reasons why any of them could not
    /// decide.
    /// `run_control` is called once for each control run that is needed.
    pub(crate) fn conclude(
        &mut self,
        world: &World,
        mut run_control: impl FnMut(ControlRun) -> ControlResults,
    ) -> Vec<String> {
        let mut undecided = Vec::new();
        if self.first_unexpected_violation.is_some() {
            return undecided;
        }
        let view = CheckView { world, host_roles: &self.host_roles };
        let mut controls = BTreeMap::new();
        let mut findings = Vec::new();
        for active_check in self.active_checks.iter_mut().filter(|w| !w.has_failed) {
            let check = &mut active_check.check;
            let mut conclusion = check.conclude(&view);
            while let Some(control) = check.needed_control_run(&view)
                && let results = controls.entry(control).or_insert_with(|| run_control(control))
                && let Some(result) = results.remove(&active_check.word)
            {
                check.apply_control_result(control, result);
                conclusion = check.conclude(&view);
                // The metrics were closed before the control run, which may have changed some.
                for metric in check.measures(&view) {
                    self.metrics
                        .iter_mut()
                        .filter(|it| it.name == metric.name)
                        .for_each(|it| it.value = metric.value);
                }
            }
            match conclusion {
                Conclusion::Holds => {}
                Conclusion::Undecided(why) => {
                    undecided.push(format!("{}: {why}", active_check.word))
                }
                Conclusion::Violated(finding) => {
                    active_check.has_failed = true;
                    let kind = check.violation_kind(&view);
                    findings.push((
                        active_check.word.clone(),
                        finding,
                        kind,
                        active_check.expected,
                    ));
                }
            }
        }
        for (check, finding, kind, expected) in findings {
            self.add_finding(world, check, finding, kind, expected);
        }
        undecided
    }

    pub(crate) fn control_results(&self, world: &World) -> ControlResults {
        let view = CheckView { world, host_roles: &self.host_roles };
        let checks = self.active_checks.iter();
        checks.filter_map(|it| Some((it.word.clone(), it.check.control_result(&view)?))).collect()
    }

    /// Merges the evidence of all checks. A violation that a check found at the end of the run gets
    /// the completion time of the operation that it blames.
    pub(crate) fn collect_evidence(&mut self, world: &World) -> CheckEvidence {
        let view = CheckView { world, host_roles: &self.host_roles };
        let mut all = CheckEvidence::default();
        for (index, active_check) in self.active_checks.iter().enumerate() {
            let mut evidence = active_check.check.evidence(&view);
            let has_failed = active_check.has_failed || active_check.liveness_reported;
            if has_failed {
                // A failed check has stopped observing, so gaps in its evidence are meaningless.
                evidence.vacuity_reasons.clear();
                evidence.test_mistake = None;
            }
            let blamed = evidence.violation_operations.iter().find(|operation| operation.blamed);
            let violation = self.violations.iter_mut().rfind(|v| v.check == active_check.word);
            if let Some((operation, violation)) = blamed.zip(violation) {
                violation.at_ns = operation.completed_ns.unwrap_or(violation.at_ns);
            }
            let can_fail =
                matches!(active_check.claim, PropertyKind::Always | PropertyKind::Eventually);
            let largest_count = evidence.checked_counts.iter().map(|it| it.count).max();
            let compared =
                active_check.check.compared(&view).or(largest_count.filter(|_| can_fail));
            all.compared_by_check.extend(compared.map(|count| (active_check.word.clone(), count)));
            let is_exercised = compared.map_or_else(|| self.saw_relevant_event(index), |n| n > 0);
            if can_fail && !is_exercised && !has_failed {
                all.unexercised_checks.push(active_check.word.clone());
            }
            if active_check.claim == PropertyKind::Sometimes {
                evidence.sometimes_count += 1;
                evidence.sometimes_met_count += u64::from(active_check.check.count() > 0);
            }
            all.merge(evidence);
        }
        all
    }

    /// Whether a check received any event that it tests. `KernelEvent`s do not count, unless the
    /// check subscribes to nothing else.
    fn saw_relevant_event(&self, index: usize) -> bool {
        let kernel = TypeId::of::<KernelEvent>();
        let EventFilter::Only(types) = self.active_checks[index].check.hears() else { return true };
        let mut subjects = types.iter().filter(|event_type| **event_type != kernel).peekable();
        subjects.peek().is_none()
            || subjects
                .any(|event_type| self.subscribers.iter().any(|h| h.event_type == *event_type))
    }
}
