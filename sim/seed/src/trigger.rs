//! What a fault can wait for. A new kind is a variant of [`TriggerSource`]; the compiler then lists
//! the places in this file that need it.

use std::fmt;

use host::settings::{Setting, SettingField};
use host::{Event, LinePattern};
use record::site::SiteId;
use util::{Invalid, invalid};

use crate::condition::MetricCondition;
use crate::spelling::{unknown_name_error, unknown_name_hint};
use crate::world::DiskEvent;

/// The event that reports any line of output.
pub(crate) const PRINTED_EVENT: &str = "printed";

/// The kind of occurrence that fires a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TriggerSource {
    /// An event of the history, by name.
    Event(String),
    /// A disk operation. These are not in the history.
    Disk(DiskEvent),
    /// A line of a server's output.
    Printed(LinePattern),
    /// A request that has arrived at another node.
    Request(LinePattern),
    /// A condition on a metric. It is polled, and occurs once.
    Metric(MetricCondition),
    /// A visit of a site. Only a search waits for one.
    Site {
        /// The site.
        site: SiteId,
        /// The plan entry whose trigger must have occurred before visits count.
        follows: Option<usize>,
    },
}

/// A key of the table `when` that selects a source.
pub(crate) struct SourceKey {
    pub field: SettingField,
    /// Takes the value, and the names of all events.
    pub parse: fn(&str, &[&str]) -> Result<TriggerSource, Invalid>,
}

pub(crate) const fn field(
    name: &'static str,
    kind: &'static str,
    about: &'static str,
) -> SettingField {
    SettingField { name, kind, about, default: "", allowed: "" }
}

/// A table `when` has exactly one of these.
pub(crate) const SOURCE_KEYS: &[SourceKey] = &[
    SourceKey {
        field: field(
            "event",
            "name",
            "The event that triggers the fault. `list` shows all events.",
        ),
        parse: parse_event,
    },
    SourceKey {
        field: field(
            "printed",
            "pattern",
            "Instead of `event`: a regular expression. Each line of a server's output that it \
             matches is an occurrence.",
        ),
        parse: |text, _| TriggerSource::printed(text),
    },
    SourceKey {
        field: field(
            "request",
            "pattern",
            "Instead of `event`: a regular expression for the first 256 bytes of a node's request to \
             another, in which unprintable bytes are spaces. It occurs on the sender, when the \
             request has arrived and has no reply yet. `.` matches any request.",
        ),
        parse: |text, _| nonempty_pattern(text).map(TriggerSource::Request),
    },
];

fn parse_event(name: &str, events: &[&str]) -> Result<TriggerSource, Invalid> {
    if !events.contains(&name) {
        let hint = unknown_name_hint(name, events.iter().copied());
        return Err(invalid!("unknown event `{name}`{hint}"));
    }
    Ok(TriggerSource::event(name))
}

fn nonempty_pattern(text: &str) -> Result<LinePattern, Invalid> {
    let pattern = LinePattern::parse(text, "")?;
    if pattern.is_empty() { Err("the pattern is empty".into()) } else { Ok(pattern) }
}

impl TriggerSource {
    pub(crate) fn event(name: &str) -> TriggerSource {
        DiskEvent::named(name)
            .map_or_else(|| TriggerSource::Event(name.into()), TriggerSource::Disk)
    }

    pub(crate) fn printed(pattern: &str) -> Result<TriggerSource, Invalid> {
        nonempty_pattern(pattern).map(TriggerSource::Printed)
    }

    pub(crate) fn metric(
        condition: MetricCondition,
        metrics: &[(&str, &str)],
    ) -> Result<TriggerSource, Invalid> {
        let metrics = || metrics.iter().map(|(name, _)| *name);
        if !metrics().any(|name| name == condition.metric) {
            return Err(unknown_name_error("metric", &condition.metric, metrics()).into());
        }
        condition.validate()?;
        Ok(TriggerSource::Metric(condition))
    }

    /// The event that the scenario's node, its workloads or the simulator must be able to record.
    pub(crate) fn required_event(&self) -> Option<&str> {
        match self {
            TriggerSource::Event(name) => Some(name),
            TriggerSource::Printed(_) => Some(PRINTED_EVENT),
            TriggerSource::Disk(_)
            | TriggerSource::Request(_)
            | TriggerSource::Metric(_)
            | TriggerSource::Site { .. } => None,
        }
    }

    /// The key and the value with which a plan file waits for this source, if it can.
    pub(crate) fn key_in_plan_file(&self) -> Option<(&'static str, String)> {
        match self {
            TriggerSource::Event(_) | TriggerSource::Disk(_) => Some(("event", self.to_string())),
            TriggerSource::Printed(pattern) => Some(("printed", pattern.show())),
            TriggerSource::Request(_) | TriggerSource::Metric(_) | TriggerSource::Site { .. } => {
                None
            }
        }
    }

    /// Whether [`Self::matches`] can be true for an event with this name.
    pub(crate) fn may_match(&self, event_name: &str) -> bool {
        match self {
            TriggerSource::Event(name) => name == event_name,
            TriggerSource::Printed(_) => true,
            TriggerSource::Disk(_)
            | TriggerSource::Request(_)
            | TriggerSource::Metric(_)
            | TriggerSource::Site { .. } => false,
        }
    }

    /// Whether an event of the history is an occurrence.
    #[inline]
    pub(crate) fn matches(
        &self,
        event: &dyn Event,
        event_name: &str,
        is_output_watched: bool,
    ) -> bool {
        match self {
            TriggerSource::Event(name) => name == event_name,
            TriggerSource::Printed(pattern) => {
                is_output_watched && event.printed_line().is_some_and(|line| pattern.matches(line))
            }
            TriggerSource::Disk(_)
            | TriggerSource::Request(_)
            | TriggerSource::Metric(_)
            | TriggerSource::Site { .. } => false,
        }
    }
}

/// The pattern in the name of a `printed` trigger.
pub fn printed_pattern_in(name: &str) -> Option<&str> {
    name.strip_prefix("printed /")?.strip_suffix('/')
}

/// How reports name the source. Stored sweeps have this text, so it must not change.
impl fmt::Display for TriggerSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TriggerSource::Event(name) => formatter.write_str(name),
            TriggerSource::Disk(event) => formatter.write_str(event.name()),
            TriggerSource::Printed(pattern) => write!(formatter, "printed /{}/", pattern.show()),
            TriggerSource::Request(pattern) => write!(formatter, "request /{}/", pattern.show()),
            TriggerSource::Metric(condition) => formatter.write_str(&condition.text),
            TriggerSource::Site { site, .. } => write!(formatter, "site {site}"),
        }
    }
}
