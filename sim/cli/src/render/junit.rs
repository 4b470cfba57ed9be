//! Findings as JUnit XML, which Jenkins and GitLab read.

use std::time::Duration;

use host::human::format_thousands;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use report::sweep::suite::{FailureGroup, REASON_CHARS_MAX, ScenarioSweepReport};
use report::table::truncate_line;

/// Test cases are named by failure kind, not by seed, so that a CI server can track them across builds.
pub(crate) fn render_junit(sweeps: &[ScenarioSweepReport]) -> String {
    let mut report = Report::new("wavetank");
    report.add_test_suites(sweeps.iter().map(test_suite));
    to_xml(&report)
}

fn to_xml(report: &Report) -> String {
    // The library removes control characters, but XML 1.0 forbids these two as well.
    report.to_string().expect("a string takes any write").replace(['\u{fffe}', '\u{ffff}'], " ")
}

fn test_suite(sweep: &ScenarioSweepReport) -> TestSuite {
    let mut suite = TestSuite::new(&sweep.name);
    suite.set_time(Duration::from_secs_f64(sweep.elapsed_seconds));
    if let Some(origin) = &sweep.build_origin {
        let properties = [
            ("version", &origin.version),
            ("build", &origin.build),
            ("scenario_hash", &origin.scenario),
        ];
        suite.add_properties(properties.map(|(name, value)| (name, value.as_str())));
    }
    let groups = &sweep.failure_groups;
    let findings = groups.iter().enumerate().map(|(index, group)| finding(group, &groups[..index]));
    for mut case in findings.chain([whole_sweep(sweep)]) {
        case.set_classname(&sweep.name);
        suite.add_test_case(case);
    }
    suite
}

fn finding(group: &FailureGroup, earlier: &[FailureGroup]) -> TestCase {
    let reason = group.short_reason();
    let mut status = TestCaseStatus::skipped();
    status.set_message(format!("seen before: {reason}"));
    if !group.is_excused {
        status = failure(&group.kind.class, &reason);
    }
    status.set_description(format!("{}\n{}", group.title(), group.details()));
    // A CI server would take two cases of one name for one.
    let number = match earlier.iter().filter(|it| it.kind == group.kind).count() {
        0 => String::new(),
        count => format!(" (cause {})", count + 1),
    };
    TestCase::new(format!("{}: {}{number}", group.kind.check, group.kind.place), status)
}

fn whole_sweep(sweep: &ScenarioSweepReport) -> TestCase {
    let mut status = TestCaseStatus::success();
    if let Some(why) = &sweep.other_failure_reason {
        status = failure("sweep", &truncate_line(why, REASON_CHARS_MAX));
        status.set_description(why);
    }
    let mut case = TestCase::new("sweep", status);
    let passed = format_thousands(sweep.passed_seed_count);
    case.set_system_out(format!("{}: {passed} did not fail", sweep.seeds_and_options_text));
    if !sweep.warnings.is_empty() {
        case.set_system_err(sweep.warnings.concat());
    }
    case
}

fn failure(class: &str, message: &str) -> TestCaseStatus {
    let mut status = TestCaseStatus::non_success(NonSuccessKind::Failure);
    status.set_type(class).set_message(message);
    status
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_of_a_program_stays_text() {
        let mut suite = TestSuite::new("s");
        suite.add_test_case(TestCase::new("c", failure("safety", "<b>&\"\u{1b}[0m\u{1}\u{ffff}.")));
        let mut report = Report::new("r");
        report.add_test_suite(suite);
        let xml = to_xml(&report);
        assert!(xml.contains("message=\"&lt;b&gt;&amp;&quot; .\""), "{xml}");
    }
}
