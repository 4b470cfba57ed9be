//! What a replay of a failing seed with one setting changed says about the cause.

use explain::diagnosis::{Diagnosis, FinalFaultDiagnosis, TimeoutDiagnosis};
use host::unit::show_duration;
use seed::check::FinalFault;
use seed::outcome::Verdict;

/// `is_test` writes the setting as a call of the test API instead of a flag.
pub(super) fn describe(diagnosis: &Diagnosis, is_test: bool) -> String {
    match diagnosis {
        Diagnosis::FinalFault(diagnosis) => describe_final_fault_rerun(diagnosis, is_test),
        Diagnosis::Timeout(diagnosis) => describe_longer_rerun(diagnosis, is_test),
    }
}

fn describe_longer_rerun(diagnosis: &TimeoutDiagnosis, is_test: bool) -> String {
    let settle = show_duration(diagnosis.settle);
    let flag = if is_test {
        format!(r#"`.set("settle", "{settle}")`"#)
    } else {
        format!("`--set settle={settle}`")
    };
    match diagnosis.verdict {
        _ if diagnosis.timed_out_again => {
            format!("More time does not help: the seed also fails with {flag}.")
        }
        Verdict::Pass | Verdict::Shown => format!(
            "The service or the client is only slow: with {flag} the seed passes. Raise `settle` if that is acceptable."
        ),
        verdict => {
            format!("With {flag} the service recovers, and the verdict is `{}`.", verdict.word())
        }
    }
}

/// Describes the result of rerunning the seed without the final fault.
fn describe_final_fault_rerun(diagnosis: &FinalFaultDiagnosis, is_test: bool) -> String {
    let flag =
        if is_test { r#"`.set("check.final_fault", "none")`"# } else { "`--final-fault none`" };
    let is_crash = matches!(diagnosis.final_fault, FinalFault::Crash);
    let fault = if is_crash { "crash" } else { "power loss" };
    match &diagnosis.violation_without_fault {
        Some(violation) => {
            let kind = violation.text.split(';').next().unwrap_or_default();
            format!("The seed also fails without the final {fault}. With {flag}: {kind}.")
        }
        None if diagnosis.verdict_without_fault == Verdict::Pass && !diagnosis.has_dropped_data => {
            format!(
                "The restart after the final {fault} reveals the failure: with {flag} the seed passes. No \
                 unsynced data was dropped, so the files never had the write, or the service removed it, or \
                 recovery misses it."
            )
        }
        None if diagnosis.verdict_without_fault == Verdict::Pass => {
            format!(
                "The final {fault} of all hosts causes the failure: with {flag} \
                 the seed passes."
            )
        }
        None => format!("With {flag} the verdict is `{}`.", diagnosis.verdict_without_fault.word()),
    }
}
