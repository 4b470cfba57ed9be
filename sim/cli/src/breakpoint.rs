//! Stops a native debugger at an event, for `run --break-on`.
//!
//! A built-in node runs inside this process, and an observer is called from within the node's
//! `emit`. So an observer that raises `SIGTRAP` stops the debugger with the node's code on the
//! stack. That needs no debug information, and observers do not affect the run.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use host::unit::parse_instant;
use nix::sys::signal::{Signal, raise};
use runner::error::Error;
use runner::parallel::lock_ignoring_poison;
use runner::session::require_known_name;
use seed::Time;
use seed::observe::{ObservedActivity, Observer};
use util::Invalid;

/// The name that matches any event that violates a check.
const VIOLATION: &str = "violation";

/// The events at which to stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventBreakpoint {
    event_name: String,
    /// `None` matches every host.
    host: Option<String>,
    /// Earlier events do not match.
    from_ns: Time,
}

impl EventBreakpoint {
    /// Parses `EVENT[:HOST][@TIME]`.
    pub fn parse(text: &str) -> Result<EventBreakpoint, Invalid> {
        let (event_and_host, from_ns) = match text.split_once('@') {
            Some((before, time)) => (before, parse_instant(time)?),
            None => (text, 0),
        };
        let (event_name, host) = match event_and_host.split_once(':') {
            Some((event_name, host)) => (event_name, Some(host)),
            None => (event_and_host, None),
        };
        if event_name.is_empty() || host == Some("") {
            return Err("expected EVENT[:HOST][@TIME], such as vote_granted:n5@1.9s".into());
        }
        let event_name = event_name.to_string();
        Ok(EventBreakpoint { event_name, host: host.map(str::to_string), from_ns })
    }
}

/// An event that matched the breakpoint.
pub struct BreakpointHit<'a> {
    /// The event's virtual time.
    pub at_ns: Time,
    /// The name of the event's host.
    pub host: &'a str,
    /// The event's text, as in the timeline.
    pub text: &'a str,
}

/// An observer that raises `SIGTRAP` at each event that matches a breakpoint.
pub struct BreakpointObserver {
    breakpoint: EventBreakpoint,
    /// Called before each stop.
    on_hit: fn(&BreakpointHit<'_>),
    /// The run's other observer, which receives all activity.
    next: Option<Arc<Mutex<dyn Observer>>>,
    host_names: Vec<String>,
    emitted_names: BTreeSet<&'static str>,
    /// The host and text of the latest event, which a violation refers to.
    latest_event: (usize, String),
    has_hit: bool,
}

impl BreakpointObserver {
    /// Creates the observer. It is an error if no debugger is attached, because `SIGTRAP` would
    /// then kill the process.
    pub fn new(
        breakpoint: EventBreakpoint,
        on_hit: fn(&BreakpointHit<'_>),
        next: Option<Arc<Mutex<dyn Observer>>>,
    ) -> Result<BreakpointObserver, Error> {
        if !is_traced() {
            return Err(Error::usage(
                "--break-on needs a debugger; run the binary as `gdb --args wavetank run ...`",
            ));
        }
        Ok(BreakpointObserver {
            breakpoint,
            on_hit,
            next,
            host_names: Vec::new(),
            emitted_names: BTreeSet::from([VIOLATION]),
            latest_event: (0, String::new()),
            has_hit: false,
        })
    }

    /// Explains why no event of the finished run matched. Returns `None` if one did.
    pub(crate) fn why_never_hit(&self) -> Option<String> {
        if self.has_hit {
            return None;
        }
        let EventBreakpoint { event_name, host, .. } = &self.breakpoint;
        let names = self.emitted_names.iter().copied();
        let hosts = self.host_names.iter().map(String::as_str);
        let known = require_known_name(event_name, names, "this run has no event").and_then(|()| {
            host.as_ref().map_or(Ok(()), |host| require_known_name(host, hosts, "unknown host"))
        });
        Some(match known {
            Err(error) => error.to_string(),
            Ok(()) => format!("this run has no `{event_name}` that matches the host and time"),
        })
    }

    /// Stops the debugger if the latest event, under the name `event_name`, matches.
    fn stop_if_matching(&mut self, at_ns: Time, event_name: &str) {
        let (host, text) = &self.latest_event;
        let host = &self.host_names[*host];
        let breakpoint = &self.breakpoint;
        if event_name != breakpoint.event_name
            || at_ns < breakpoint.from_ns
            || breakpoint.host.as_ref().is_some_and(|wanted| wanted != host)
        {
            return;
        }
        self.has_hit = true;
        // The debugger may have detached at an earlier stop.
        if is_traced() {
            (self.on_hit)(&BreakpointHit { at_ns, host, text });
            raise(Signal::SIGTRAP).expect("SIGTRAP is a valid signal");
        }
    }
}

impl Observer for BreakpointObserver {
    fn begin(&mut self, hosts: &[&str], nodes: usize) {
        self.host_names = hosts.iter().map(|name| name.to_string()).collect();
        if let Some(next) = &self.next {
            lock_ignoring_poison(next).begin(hosts, nodes);
        }
    }

    fn see(&mut self, at_ns: Time, activity: &ObservedActivity<'_>) {
        if let Some(next) = &self.next {
            lock_ignoring_poison(next).see(at_ns, activity);
        }
        match *activity {
            ObservedActivity::Event { by, event } => {
                self.emitted_names.insert(event.word());
                self.latest_event = (by.host, event.text());
                self.stop_if_matching(at_ns, event.word());
            }
            ObservedActivity::Violated => self.stop_if_matching(at_ns, VIOLATION),
            _ => {}
        }
    }
}

/// Returns whether a debugger is attached to this process.
fn is_traced() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let tracer_pid = status.lines().find_map(|line| line.strip_prefix("TracerPid:"));
    tracer_pid.is_some_and(|pid| pid.trim() != "0")
}
