//! No line of a server's output matches `check.never_printed`. Clients are exempt, because they
//! print the errors that faults cause.

use std::collections::BTreeMap;

use events::terminal::displayed_lines;
use events::{PartialLineEvent, ProgramEvent};
use generic_checks::common::entry::{define_invariant, make_without_argument};
use host::LinePattern;
use host::settings::Setting;
use record::event::KernelEvent;
use record::evidence::{CheckEvidence, ViolationKind};
use seed::check::{Check, CheckSettings, CheckView, Conclusion, Finding, ObservedEvent};
use seed::registry::CheckDefinition;
use util::Invalid;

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
    /// The lines that have no newline yet, by host, process and whether they go to stdout.
    partial_lines: BTreeMap<(usize, u64, bool), String>,
}

impl NeverPrinted {
    fn check_line(&mut self, view: &CheckView<'_>, host: usize, line: &str) -> Result<(), Finding> {
        self.line_count += 1;
        if !self.pattern.matches(line) || view.may_give_up_on_full_disk(host) {
            return Ok(());
        }
        self.kind = Some(ViolationKind::new("printed").with_message(line));
        let line: String = line.chars().take(QUOTED_CHARS_MAX).collect();
        Err(Finding::on_host(host, format!("{} printed: {line}", view.host_name(host))))
    }

    /// Checks the lines that `host` will never complete.
    fn check_partial_lines(&mut self, view: &CheckView<'_>, host: usize) -> Result<(), Finding> {
        let lines: Vec<_> = self.partial_lines.extract_if(.., |key, _| key.0 == host).collect();
        let mut lines = lines.iter().flat_map(|(_, line)| displayed_lines(line));
        lines.try_for_each(|line| self.check_line(view, host, &line))
    }
}

impl Check for NeverPrinted {
    hears!(KernelEvent, ProgramEvent, PartialLineEvent);
    compares!(|check| check.line_count);
    stored_violation_kind!(|check| check.kind);

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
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
        let host = observed.host;
        if host >= view.node_count() {
            return Ok(());
        }
        if let Some(
            KernelEvent::Crashed { .. }
            | KernelEvent::PowerLost { .. }
            | KernelEvent::Booted { .. },
        ) = observed.get()
        {
            return self.check_partial_lines(view, host);
        }
        match observed.get() {
            Some(PartialLineEvent::Extended { pid, is_stdout, text }) => {
                self.partial_lines.entry((host, *pid, *is_stdout)).or_default().push_str(text);
            }
            Some(PartialLineEvent::Ended { pid, is_stdout }) => {
                self.partial_lines.remove(&(host, *pid, *is_stdout));
            }
            None => {}
        }
        observed.event.printed_line().map_or(Ok(()), |line| self.check_line(view, host, line))
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        let checked =
            (0..view.node_count()).try_for_each(|host| self.check_partial_lines(view, host));
        checked.map_or_else(Conclusion::Violated, |()| Conclusion::Holds)
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        CheckEvidence::default().with_count(self.line_count, "lines of output")
    }
}
