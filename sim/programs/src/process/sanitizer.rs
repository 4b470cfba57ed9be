//! Recognises the reports of AddressSanitizer, ThreadSanitizer and their relatives in what a
//! process writes, wherever its stderr or `log_path` leads.

use crate::SanitizerEvent;
use crate::abi::Fd;

/// The most bytes of a report that are kept.
const REPORT_BYTES_MAX: usize = 64 << 10;

/// A report that a process is writing.
#[derive(Default)]
pub struct SanitizerOutput {
    /// The descriptor, and the text from the start of the report.
    unfinished: Option<(Fd, String)>,
}

impl SanitizerOutput {
    /// Takes the data of one `write`. If it completes a report, returns its event and its text.
    pub fn on_write(&mut self, fd: Fd, data: &[u8]) -> Option<(SanitizerEvent, String)> {
        if let Some(report) = undefined_behaviour(data) {
            return Some(report);
        }
        if self.unfinished.is_none() {
            memchr::memmem::find(data, b"Sanitizer: ")?;
            let text = displayed_text(data);
            let starts_report = ["ERROR: ", "WARNING: "].iter().any(|label| {
                text.split(label).skip(1).any(|rest| sanitizer_and_message(rest).is_some())
            });
            self.unfinished = starts_report.then(|| (fd, String::new()));
        }
        let (_, report) = self.unfinished.as_mut().filter(|(report_fd, _)| *report_fd == fd)?;
        let text = displayed_text(data);
        if report.len() < REPORT_BYTES_MAX {
            report.push_str(&text);
        }
        let summary = text.split("SUMMARY: ").nth(1)?.lines().next()?;
        let (sanitizer, message) = sanitizer_and_message(summary)?;
        let event = SanitizerEvent::Report { sanitizer: sanitizer.into(), summary: message.into() };
        self.unfinished.take().map(|(_, report)| (event, report))
    }
}

/// Recognises UBSan's `file.c:3:7: runtime error: ...`, which by default has no summary.
fn undefined_behaviour(data: &[u8]) -> Option<(SanitizerEvent, String)> {
    memchr::memmem::find(data, b" runtime error: ")?;
    let text = displayed_text(data);
    let (location, message) = text.lines().next()?.split_once(": runtime error: ")?;
    let (file, line_and_column) = location.split_once(':').unwrap_or_default();
    let is_source_location = file.parse::<u32>().is_err()
        && line_and_column.split(':').all(|part| part.parse::<u32>().is_ok());
    let is_module_offset = location.starts_with('(') && location.contains("+0x");
    if !is_source_location && !is_module_offset && location != "<unknown>" {
        return None;
    }
    let sanitizer = "UndefinedBehaviorSanitizer".into();
    Some((SanitizerEvent::Report { sanitizer, summary: format!("{message} at {location}") }, text))
}

/// With the option `color=always`, a report has escape sequences.
fn displayed_text(data: &[u8]) -> String {
    events::terminal::without_escapes(&String::from_utf8_lossy(data)).into_owned()
}

/// Splits `AddressSanitizer: heap-use-after-free ...`.
fn sanitizer_and_message(text: &str) -> Option<(&str, &str)> {
    let (name, message) = text.split_once(": ")?;
    let is_sanitizer = name.ends_with("Sanitizer") && name.bytes().all(|b| b.is_ascii_alphabetic());
    is_sanitizer.then_some((name, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_is_collected_from_its_own_descriptor() {
        let mut output = SanitizerOutput::default();
        assert!(output.on_write(Fd(2), b"built with AddressSanitizer: yes\n").is_none());
        assert!(output.on_write(Fd(2), b"==100==ERROR: AddressSanitizer: SEGV\n").is_none());
        assert!(output.on_write(Fd(5), b"SUMMARY: OtherSanitizer: no\n").is_none());
        assert!(output.on_write(Fd(2), b"    #0 main a.c:3\n").is_none());
        let summary = b"SUMMARY: AddressSanitizer: SEGV a.c:3 in main\n";
        let (event, report) = output.on_write(Fd(2), summary).unwrap();
        let SanitizerEvent::Report { sanitizer, summary } = event;
        assert_eq!((&*sanitizer, &*summary), ("AddressSanitizer", "SEGV a.c:3 in main"));
        assert_eq!(report.lines().count(), 3);
    }

    #[test]
    fn runtime_error_is_a_report_only_after_a_code_location() {
        let is_report = |line: &str| undefined_behaviour(line.as_bytes()).is_some();
        assert!(is_report("src/a.c:3:70: runtime error: division by zero\n"));
        assert!(is_report("\x1b[1ma.c:3:\x1b[1m\x1b[31m runtime error: \x1b[0mdivision by zero\n"));
        assert!(is_report("/usr/include/c++/12/optional:9:4: runtime error: load of value 7\n"));
        assert!(!is_report("panic: runtime error: index out of range\n"));
        assert!(!is_report("12:00:01: runtime error: no such key\n"));
    }
}
