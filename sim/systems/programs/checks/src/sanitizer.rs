//! Fails a run in which a sanitizer, such as AddressSanitizer or ThreadSanitizer, reports an error.
//! The run stops at the report, before the program exits, so the violation names the bug rather
//! than an exit code.
//!
//! It is defined as a group of metrics, because those run in every scenario without being named.

use events::SanitizerEvent;
use generic_checks::common::entry::{define_metric_group, make_without_argument};
use record::evidence::ViolationKind;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "a run fails if a sanitizer compiled into a program reports an error",
    make_without_argument::<SanitizerReports>,
);

#[derive(Default)]
struct SanitizerReports {
    kind: Option<ViolationKind>,
}

impl Check for SanitizerReports {
    hears!(SanitizerEvent);
    stored_violation_kind!(|check| check.kind);

    fn observes_whole_run(&self) -> bool {
        true
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let Some(SanitizerEvent::Report { sanitizer, summary }) = observed.get() else {
            return Ok(());
        };
        // Failures are grouped by this text: by the kind of error, and its function or location.
        // UBSan names no function, so only its line tells two reports in one file apart.
        let location =
            summary.rsplit_once(" at ").filter(|_| sanitizer == "UndefinedBehaviorSanitizer");
        let file_and_line = location.and_then(|(_, location)| location.rsplit('/').next());
        self.kind = Some(
            ViolationKind::new(sanitizer)
                .at(file_and_line.unwrap_or_default())
                .with_message(summary),
        );
        let host = view.host_name(observed.host);
        Err(Finding::on_host(observed.host, format!("{host}: {sanitizer}: {summary}")))
    }
}
