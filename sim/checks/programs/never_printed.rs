//! No line of a server's output matches `check.never_printed`. Clients are exempt, because they
//! print the errors that faults cause.

use host::LinePattern;
use host::settings::Setting;
use programs::ProgramEvent;
use seed::check::{Check, CheckSettings, CheckView, Finding, ObservedEvent};
use seed::evidence::{CheckEvidence, ViolationKind};
use seed::registry::CheckDefinition;

use crate::common::entry::{define_invariant, make_without_argument};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "no line of a server's output matches `check.never_printed`",
    make_without_argument::<NeverPrinted>,
);

const QUOTED_CHARS_MAX: usize = 300;

#[derive(Default)]
struct NeverPrinted {
    pattern: LinePattern,
    line_count: u64,
    kind: Option<ViolationKind>,
}

impl Check for NeverPrinted {
    hears!(ProgramEvent);
    compares!(|check| check.line_count);

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), String> {
        let pattern = settings.never_printed.as_deref();
        let pattern =
            pattern.ok_or("`never_printed` needs a pattern; set `check.never_printed`")?;
        self.pattern = LinePattern::parse(pattern, "")?;
        Ok(())
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let line = observed.event.printed_line().filter(|_| observed.host < view.node_count());
        self.line_count += u64::from(line.is_some());
        let Some(line) = line.filter(|line| self.pattern.matches(line)) else { return Ok(()) };
        self.kind = Some(ViolationKind::new("printed").with_message(line));
        let line: String = line.chars().take(QUOTED_CHARS_MAX).collect();
        Err(Finding::on_host(
            observed.host,
            format!("{} printed: {line}", view.host_name(observed.host)),
        ))
    }

    fn violation_kind(&self, _: &CheckView<'_>) -> Option<ViolationKind> {
        self.kind.clone()
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        CheckEvidence::default().with_count(self.line_count, "lines of output")
    }
}
