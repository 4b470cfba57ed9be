//! What a replay of a failing seed with one setting changed says about the cause.

use host::unit::show_duration;
use kernel::check::FinalFault;
use kernel::diagnosis::{FinalFaultDiagnosis, TimeoutDiagnosis};
use kernel::outcome::Verdict;

/// The result of such a replay.
#[derive(Clone, Debug)]
pub enum Diagnosis {
    /// The replay had no final fault.
    FinalFault(FinalFaultDiagnosis),
    /// The replay had a longer `settle`.
    Timeout(TimeoutDiagnosis),
}

impl Diagnosis {
    pub(super) fn describe(&self) -> String {
        match self {
            Diagnosis::FinalFault(diagnosis) => describe_final_fault_rerun(diagnosis),
            Diagnosis::Timeout(diagnosis) => describe_longer_rerun(diagnosis),
        }
    }
}

fn describe_longer_rerun(diagnosis: &TimeoutDiagnosis) -> String {
    let flag = format!("`--set settle={}`", show_duration(diagnosis.settle));
    match diagnosis.verdict {
        _ if diagnosis.timed_out_again => {
            format!("More time does not help: the seed also fails with {flag}.")
        }
        Verdict::Pass | Verdict::Shown => format!(
            "The service is only slow: with {flag} the seed passes. Raise `settle` if that is acceptable."
        ),
        verdict => {
            format!("With {flag} the service recovers, and the verdict is `{}`.", verdict.word())
        }
    }
}

/// Describes the result of rerunning the seed without the final fault.
fn describe_final_fault_rerun(diagnosis: &FinalFaultDiagnosis) -> String {
    let is_crash = matches!(diagnosis.final_fault, FinalFault::Crash);
    let fault = if is_crash { "crash" } else { "power loss" };
    match &diagnosis.violation_without_fault {
        Some(violation) => {
            let kind = violation.text.split(';').next().unwrap_or_default();
            format!(
                "The seed also fails without the final {fault}. With `--final-fault none`: {kind}."
            )
        }
        None if diagnosis.verdict_without_fault == Verdict::Pass => {
            format!(
                "The final {fault} of all hosts causes the failure: with `--final-fault none` \
                 the seed passes."
            )
        }
        None => format!(
            "With `--final-fault none` the verdict is `{}`.",
            diagnosis.verdict_without_fault.word()
        ),
    }
}
