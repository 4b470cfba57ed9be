//! Finds the cause of a failure by replaying it with milder faults.
//!
//! Changing a fault shifts everything after it, so a failure can disappear by chance. The faults are
//! therefore weakened from the last one backwards, which leaves each run the same up to the change.
//! One that cannot be weakened counts as needed only if it also decides other continuations.

use std::collections::BTreeSet;
use std::sync::Arc;

use seed::branch::Branch;
use seed::check::FinalFault;
use seed::failure_cause::{FailureCause, FaultFamily};
use seed::fault::properties::Onset;
use seed::history::Trace;
use seed::outcome::Outcome;
use seed::plan::{FiredFault, Plan};
use seed::run::setup::final_fault_of;
use seed::run::{Options, RunError};
use seed::scenario::Scenario;
use serde::{Deserialize, Serialize};

use super::compare::files_of;
use crate::replayer::Replayer;

/// With a needed fault, this many continuations must fail, of at most one more.
const FAILING_BRANCHES_MIN: u64 = 2;
/// A run that needs more faults than this is chaotic, and more replays would confirm nothing.
const KEPT_FAULTS_MAX: usize = 3;
/// How many checks are muted in turn to see what else a bug violates.
const MUTED_CHECKS_MAX: usize = 2;

/// The faults of a replay.
#[derive(Clone)]
pub(super) struct Faults {
    /// In the order in which they fired.
    pub planned: Vec<FiredFault>,
    pub last: FinalFault,
}

/// The replays of one failure.
pub(super) struct Examination<'a> {
    pub replayer: &'a Replayer<'a>,
    pub scenario: &'a Arc<Scenario>,
    pub options: &'a Options,
    pub failure: &'a Outcome,
}

/// What the replays of one failure have shown.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExaminedRun {
    pub cause: FailureCause,
    /// The other checks that the run violates.
    pub also_violated: BTreeSet<String>,
    /// The files that the run has changed.
    pub files: BTreeSet<String>,
    pub work: u64,
}

impl ExaminedRun {
    pub fn of(
        replayer: &Replayer<'_>,
        scenario: &Arc<Scenario>,
        options: &Options,
        run: &Outcome,
    ) -> Result<ExaminedRun, RunError> {
        let cause = examine(replayer, scenario, options, run)?;
        let also_violated = later_violations(replayer, scenario, options, run)?;
        Ok(ExaminedRun {
            cause,
            also_violated,
            files: files_of(run.sites.iter().flatten()),
            work: replayer.work(),
        })
    }
}

/// Returns the cause of `failure`, which is a run of `scenario` with `options`.
pub fn examine(
    replayer: &Replayer<'_>,
    scenario: &Arc<Scenario>,
    options: &Options,
    failure: &Outcome,
) -> Result<FailureCause, RunError> {
    let examination = Examination { replayer, scenario, options, failure };
    let kind = failure.evidence.violation_kind.as_ref();
    let lost = kind.and_then(|kind| kind.lost_operation.clone());
    let mut cause = FailureCause {
        lost,
        crashed_in: examination.crashing_function()?,
        ..FailureCause::default()
    };
    let mut faults = examination.faults_before_failure();
    if examination.fails(&Faults { planned: Vec::new(), last: FinalFault::None })? {
        return Ok(cause);
    }
    // A bug that the final fault always shows would hide the others, and the reverse. It shows in
    // many runs, so a quarter of them are enough to start with it.
    let final_only = Faults { planned: Vec::new(), last: faults.last };
    let tries_final_only =
        failure.digest.ends_with(['0', '1', '2', '3']) && faults.last != FinalFault::None;
    if tries_final_only && examination.fails(&final_only)? {
        faults = final_only;
    }
    examination.weaken_final_fault(&mut faults, &mut cause)?;
    examination.drop_tail(&mut faults)?;
    examination.weaken_planned_faults(&mut faults, &mut cause)?;
    if cause.needs.contains(&FaultFamily::PowerLoss) {
        examination.find_dropped_operation(&faults, &mut cause)?;
    }
    if cause.needs.contains(&FaultFamily::Restart) {
        cause.site = examination.critical_site(&faults)?;
    }
    if cause.needs.union(&cause.may_need).any(|family| *family == FaultFamily::DiskError) {
        cause.may_need.insert(FaultFamily::Restart);
    }
    cause.may_need.retain(|family| !cause.needs.contains(family));
    Ok(cause)
}

/// The other checks that a failing run violates, also after the checks that end it early are muted.
fn later_violations(
    replayer: &Replayer<'_>,
    scenario: &Arc<Scenario>,
    options: &Options,
    failure: &Outcome,
) -> Result<BTreeSet<String>, RunError> {
    let mut checks = BTreeSet::new();
    let mut options = options.clone();
    let mut run = failure.clone();
    for muted_count in 0..=MUTED_CHECKS_MAX {
        checks.extend(run.violations.iter().map(|violation| violation.check.clone()));
        let Some(first) = run.violations.first() else { break };
        let name = first.check.split('(').next().unwrap_or_default().to_string();
        let can_be_muted =
            replayer.registry.check(&name).is_some() && !options.mute.contains(&name);
        if run.evidence.is_complete || !can_be_muted || muted_count == MUTED_CHECKS_MAX {
            break;
        }
        options.mute.push(name);
        run = replayer.run(scenario, &options)?;
    }
    checks.retain(|check| failure.violations.first().is_some_and(|it| it.check != *check));
    Ok(checks)
}

impl Examination<'_> {
    fn faults_before_failure(&self) -> Faults {
        let outcome = self.failure;
        let reported_at = outcome.violations.first().map_or(outcome.virtual_ns, |it| it.at_ns);
        let until_ns = outcome.evidence.failed_at(reported_at);
        Faults {
            planned: outcome.fired.iter().filter(|it| it.at <= until_ns).cloned().collect(),
            last: final_fault_of(self.scenario, self.options.seed),
        }
    }

    /// The scenario and the options that replay the failing run with `faults`.
    pub fn inputs(&self, faults: &Faults) -> (Arc<Scenario>, Options) {
        let original = self.options.plan.clone().unwrap_or_default();
        let mut plan = Plan { drawn: Vec::new(), exact: faults.planned.clone(), ..original };
        plan.exact.iter_mut().for_each(|fault| fault.when = None);
        let options =
            Options { plan: Some(plan), trace: Trace::Off, window: 0..0, ..self.options.clone() };
        (Arc::new(self.scenario.with_final_fault(faults.last)), options)
    }

    /// Whether `run` fails in the same way as the original.
    pub fn is_alike(&self, run: &Outcome) -> bool {
        run.fails_like(self.failure)
    }

    pub fn fails(&self, faults: &Faults) -> Result<bool, RunError> {
        let (scenario, options) = self.inputs(faults);
        Ok(self.is_alike(&self.replayer.run(&scenario, &options)?))
    }

    fn weaken_final_fault(
        &self,
        faults: &mut Faults,
        cause: &mut FailureCause,
    ) -> Result<(), RunError> {
        let milder = match faults.last {
            FinalFault::PowerLoss => &[FinalFault::None, FinalFault::Crash][..],
            FinalFault::Crash => &[FinalFault::None],
            _ => &[],
        };
        for last in milder {
            // A run that has ended early had no final fault.
            let has_ended_early = *last == FinalFault::None && !self.had_final_fault();
            if has_ended_early || self.fails(&Faults { last: *last, ..faults.clone() })? {
                faults.last = *last;
                break;
            }
        }
        // Only the read-back follows it, so it needs no confirmation.
        match faults.last {
            FinalFault::PowerLoss => add_family(&mut cause.needs, FaultFamily::PowerLoss),
            FinalFault::Crash => add_family(&mut cause.needs, FaultFamily::Restart),
            _ => {}
        }
        Ok(())
    }

    fn had_final_fault(&self) -> bool {
        let outcome = self.failure;
        outcome.virtual_ns > outcome.load_began_ns + outcome.load_ns
    }

    /// Bisects for the shortest start of the planned faults that still fails.
    fn drop_tail(&self, faults: &mut Faults) -> Result<(), RunError> {
        let mut too_few = 0;
        while too_few < faults.planned.len() {
            // Most failures of programs need none, so that is tried first.
            let count = if too_few == 0 { 0 } else { (too_few + faults.planned.len() - 1) / 2 };
            let shorter = Faults { planned: faults.planned[..count].to_vec(), last: faults.last };
            let is_tried = count == 0 && faults.last == FinalFault::None;
            if !is_tried && self.fails(&shorter)? {
                *faults = shorter;
            } else {
                too_few = count + 1;
            }
        }
        Ok(())
    }

    fn weaken_planned_faults(
        &self,
        faults: &mut Faults,
        cause: &mut FailureCause,
    ) -> Result<(), RunError> {
        let mut kept_count = 0;
        for index in (0..faults.planned.len()).rev() {
            if faults.planned[index].hosts.is_empty() {
                continue;
            }
            if kept_count == KEPT_FAULTS_MAX {
                add_family(&mut cause.may_need, self.family_of(&faults.planned[index]));
                continue;
            }
            let mut too_mild = None;
            let length = faults.planned.len();
            // `drop_tail` has already tried the run without the last fault.
            let is_last = kept_count == 0;
            for (step, candidate) in self.milder_than(faults, index).into_iter().enumerate() {
                if !(is_last && step == 0) && self.fails(&candidate)? {
                    *faults = candidate;
                    break;
                }
                too_mild = Some(candidate);
            }
            let Some(too_mild) = too_mild.filter(|_| faults.planned.len() == length) else {
                continue;
            };
            kept_count += 1;
            let fault = &faults.planned[index];
            let family = self.family_of(fault);
            let is_needed =
                cause.needs.contains(&family) || self.decides(fault.at, faults, &too_mild)?;
            add_family(if is_needed { &mut cause.needs } else { &mut cause.may_need }, family);
            let alone = Faults { planned: faults.planned[index..].to_vec(), last: faults.last };
            if index > 1 && self.fails(&alone)? {
                *faults = alone;
                break;
            }
        }
        Ok(())
    }

    pub(crate) fn family_of(&self, fault: &FiredFault) -> FaultFamily {
        FaultFamily::of(self.replayer.registry.fault_properties(&fault.kind))
    }

    /// The faults without the one at `index`, and then with each milder kind in its place.
    fn milder_than(&self, faults: &Faults, index: usize) -> Vec<Faults> {
        let registry = self.replayer.registry;
        let properties = registry.fault_properties(&faults.planned[index].kind);
        let milder_kinds = match properties.onset {
            Onset::PowerLoss => &["pause", "crash"][..],
            Onset::Crash | Onset::Stop => &["pause"],
            // A server may exit on an error, or be restarted after it.
            Onset::FailedWrite | Onset::FailedFsync => &["crash"],
            _ => &[],
        };
        let mut without = faults.clone();
        without.planned.remove(index);
        let replaced =
            milder_kinds.iter().filter(|kind| registry.fault(kind).is_some()).map(|kind| {
                let mut faults = faults.clone();
                let fault = &mut faults.planned[index];
                fault.kind = kind.to_string();
                fault.params.clear();
                fault.survivors = Some(Vec::new());
                faults
            });
        [without].into_iter().chain(replaced).collect()
    }

    /// Whether the difference between `with` and `without`, a fault at `at_ns`, decides the failure
    /// in other continuations too.
    fn decides(&self, at_ns: u64, with: &Faults, without: &Faults) -> Result<bool, RunError> {
        // A run has only one branch, and it would differ before the fault without its own.
        if self.options.branch.is_some_and(|branch| branch.at <= at_ns) {
            return Ok(false);
        }
        let fails = |faults: &Faults, number: u64| -> Result<bool, RunError> {
            let (scenario, mut options) = self.inputs(faults);
            options.branch = Some(Branch { at: at_ns + 1, number });
            Ok(self.is_alike(&self.replayer.run(&scenario, &options)?))
        };
        let mut failing_count = 0;
        let mut passing_count = 0;
        while failing_count < FAILING_BRANCHES_MIN {
            let number = 1 + failing_count + passing_count;
            if !fails(with, number)? {
                passing_count += 1;
            } else if fails(without, number)? {
                return Ok(false);
            } else {
                failing_count += 1;
            }
            if passing_count > 1 {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn add_family(families: &mut BTreeSet<FaultFamily>, family: FaultFamily) {
    families.insert(family);
    families.extend((family == FaultFamily::PowerLoss).then_some(FaultFamily::Restart));
}
