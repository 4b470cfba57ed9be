//! Watches a server's output for the lines that report its role or that it is ready.

use std::time::Duration;

use events::RoleEvent;
use events::fatal_output::{is_fatal_message, is_rust_panic, is_trailer};
use host::program::ReadinessEvent;
use host::{Host, LinePattern, Mono};

use super::settings::{Readiness, RoleSettings};
use crate::boot::CRASH_TO_EXIT_MAX;

/// How much of a program's last line an error quotes.
const QUOTED_CHARS_MAX: usize = 300;
/// A fatal message explains an exit only if it was printed at most this long before the last line.
const FATAL_LINE_AGE_MAX: Duration = Duration::from_millis(100);

const RUST_PANIC_CODE: i32 = 101;

/// Recognises Rust's message, and the start of the trace of Go's failing goroutine.
fn reports_panic(line: &str) -> bool {
    is_rust_panic(line) || line.starts_with("goroutine ") && line.ends_with("]:")
}

/// The state of one boot.
pub struct OutputWatcher {
    host: Host,
    roles: RoleSettings,
    is_leader: bool,
    /// The pattern of `ready`, until it has matched.
    ready_pattern: Option<LinePattern>,
    last_line: String,
    /// When `last_line` was printed, if it is a fatal one. Lines that follow soon do not replace it.
    fatal_line_at: Option<Mono>,
    /// Whether the latest line belongs to the stack trace after `last_line`.
    is_in_trailer: bool,
    /// When the runtime of Go or Rust last reported a panic.
    panic_at: Option<Mono>,
    has_seen_rust_panic: bool,
}

impl OutputWatcher {
    pub fn start(host: &Host, roles: &RoleSettings, ready: &Readiness) -> OutputWatcher {
        if !roles.leader_when.is_empty() {
            host.emit(RoleEvent::Started { leader_needs_majority: roles.leader_needs_majority });
        }
        OutputWatcher {
            host: host.clone(),
            roles: roles.clone(),
            is_leader: false,
            ready_pattern: if let Readiness::Log(pattern) = ready {
                Some(pattern.clone())
            } else {
                None
            },
            last_line: String::new(),
            fatal_line_at: None,
            is_in_trailer: false,
            panic_at: None,
            has_seen_rust_panic: false,
        }
    }

    pub fn without_patterns(host: &Host) -> OutputWatcher {
        OutputWatcher::start(host, &RoleSettings::default(), &Readiness::Unreported)
    }

    pub fn on_line(&mut self, line: &str) {
        if line.is_empty() {
            return;
        }
        self.remember(line);
        if reports_panic(line) {
            self.panic_at = Some(self.host.now());
        }
        if is_rust_panic(line) && !std::mem::replace(&mut self.has_seen_rust_panic, true) {
            self.warn_if_survived(line);
        }
        if let Some(event) = self.role_event(line) {
            self.is_leader = matches!(event, RoleEvent::Leader { .. });
            self.host.emit(event);
        }
        if self.ready_pattern.take_if(|pattern| pattern.matches(line)).is_some() {
            self.host.emit(ReadinessEvent::Ready);
        }
    }

    /// The panic of a background thread does not end the process. The task ends with the boot.
    fn warn_if_survived(&self, line: &str) {
        let host = self.host.clone();
        let text = format!("the server kept running after this: {line:.QUOTED_CHARS_MAX$}");
        self.host.thread("main").spawn("panic watch", async move {
            host.clock().sleep(CRASH_TO_EXIT_MAX).await;
            host.note(host::NoteKind::Crash, &text);
        });
    }

    fn remember(&mut self, line: &str) {
        if is_rust_panic(&self.last_line) && self.last_line.ends_with(':') {
            self.last_line.push(' ');
            self.last_line.extend(line.chars().take(QUOTED_CHARS_MAX));
            return;
        }
        self.is_in_trailer = is_trailer(line, self.is_in_trailer);
        if self.is_in_trailer {
            return;
        }
        if is_fatal_message(line) || is_rust_panic(line) {
            self.fatal_line_at = Some(self.host.now());
        } else if self
            .fatal_line_at
            .is_some_and(|at| self.host.now().since(at) <= FATAL_LINE_AGE_MAX)
        {
            return;
        }
        self.last_line = line.chars().take(QUOTED_CHARS_MAX).collect();
    }

    /// Whether a panic explains an exit with `code`.
    pub fn has_panicked(&self, code: i32) -> bool {
        let is_recent = |at| self.host.now().since(at) <= CRASH_TO_EXIT_MAX;
        self.panic_at.is_some_and(|at| code == RUST_PANIC_CODE || is_recent(at))
    }

    /// The line that best explains an exit. It may be empty.
    pub fn last_line(&self) -> String {
        self.last_line.clone()
    }

    fn role_event(&self, line: &str) -> Option<RoleEvent> {
        let RoleSettings { leader_when, candidate_when, follower_when, .. } = &self.roles;
        let term = |pattern: &LinePattern| pattern.capture(line, "term")?.parse().ok();
        if leader_when.matches(line) {
            Some(RoleEvent::Leader {
                term: term(leader_when),
                is_exclusive: follower_when.is_empty(),
            })
        } else if candidate_when.matches(line) {
            Some(RoleEvent::Candidate { term: term(candidate_when) })
        } else if follower_when.matches(line) {
            Some(RoleEvent::Follower { term: term(follower_when), steps_down: self.is_leader })
        } else {
            None
        }
    }
}
