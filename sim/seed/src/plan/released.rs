//! The public views of a scenario's faults, and their conversions. These types are frozen, and have
//! only a name for a trigger. The engine never reads them: it draws from the scenario's own entries,
//! and converts a caller's faults once.

use host::unit::{DurationRange, Ratio};

use super::entry::{DrawnFault, FaultEntry};
use super::selector::Selector;
use super::swarm::{FaultDurationSpec, Swarm};
use super::timing::Timing;
use crate::Time;
use crate::condition::MetricCondition;
use crate::doc::SettingsReader;
use crate::registry::{Params, Registry};
use crate::trigger::TriggerSource;
use crate::world::FaultRecurrence;

/// A `[[fault]]` entry of a scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultSpec {
    /// The name of the fault.
    pub kind: String,
    /// The parameters as written. `a|b` is a random choice and `low..high` is a range.
    pub params: Params,
    /// The hosts to target.
    pub on: Selector,
    /// When the fault fires: at a time after the load phase starts, or after an event.
    pub when: WhenSpec,
    /// How long the fault lasts. Zero means until the heal phase.
    pub lasts: FaultDurationSpec,
    /// The probability that a seed includes this fault.
    pub chance: Ratio,
    /// The inclusive range from which the number of firings is sampled.
    pub times: (u64, u64),
}

/// The `when` key of a `[[fault]]`, before its ranges are sampled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WhenSpec {
    /// At a time after the load phase starts.
    At(DurationRange),
    /// After the n-th occurrence of an event during the load phase.
    Event {
        /// The name of the event.
        word: String,
        /// The host whose events count, or `None` for any host.
        on: Option<String>,
        /// The range from which the triggering occurrence (1 = first) is sampled, or
        /// `(EACH_OCCURRENCE, EACH_OCCURRENCE)` for every occurrence.
        nth: (u64, u64),
        /// The delay between the event and the fault.
        after: DurationRange,
    },
}

/// When a planned fault fires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum When {
    /// This many nanoseconds after the load phase starts.
    At(Time),
    /// After the n-th occurrence of an event during the load phase.
    Event {
        /// The name of the event.
        word: String,
        /// The host whose events count, or `None` for any host.
        on: Option<String>,
        /// The occurrence that triggers the fault (1 = first), or `EACH_OCCURRENCE`.
        nth: u64,
        /// The delay between the event and the fault.
        after: Time,
    },
}

/// A planned fault whose ranges have been sampled but which has not fired yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedFault {
    /// The name of the fault.
    pub kind: String,
    /// The sampled parameters.
    pub params: Params,
    /// The hosts to target.
    pub on: Selector,
    /// The time or event that triggers the fault.
    pub when: When,
    /// The duration in nanoseconds. Zero means until the heal phase.
    pub lasts: Time,
    /// The index of the scenario's `[[fault]]` entry and the repetition number. They key the
    /// fault's random streams.
    pub origin: (u64, u64),
    /// The limit and delay range, if the fault fires at every occurrence of its event.
    pub each: Option<FaultRecurrence>,
}

/// The pattern in the name of a `printed` trigger, as released types and stored sweeps have it.
pub fn printed_pattern_in(name: &str) -> Option<&str> {
    name.strip_prefix("printed /")?.strip_suffix('/')
}

impl TriggerSource {
    /// The source that a released type calls `name`: that of one of the scenario's `entries`, or else
    /// one of those that a caller of fc6327ef could spell.
    pub(crate) fn from_released(name: &str, entries: &[FaultEntry]) -> TriggerSource {
        let mut known = entries.iter().filter_map(|entry| entry.timing.source());
        let spelled = || match printed_pattern_in(name) {
            Some(pattern) => TriggerSource::printed(pattern).ok(),
            None => MetricCondition::parse(name).map(TriggerSource::Metric),
        };
        let source = known.find(|source| source.to_string() == name).cloned().or_else(spelled);
        source.unwrap_or_else(|| TriggerSource::event(name))
    }
}

impl Timing {
    pub fn from_released(when: &When, entries: &[FaultEntry]) -> Timing {
        match when.clone() {
            When::At(ns) => Timing::At(ns),
            When::Event { word, on, nth, after } => {
                let source = TriggerSource::from_released(&word, entries);
                Timing::Triggered { source, on, nth, after }
            }
        }
    }

    pub fn to_released(&self) -> When {
        match self.clone() {
            Timing::At(ns) => When::At(ns),
            Timing::Triggered { source, on, nth, after } => {
                When::Event { word: source.to_string(), on, nth, after }
            }
        }
    }
}

impl When {
    /// Formats the trigger for display, such as `booted #3 on n1 + 5.000 ms`.
    pub fn show(&self) -> String {
        Timing::from_released(self, &[]).to_string()
    }
}

impl FaultSpec {
    /// Reads the `[[fault]]` entry at index `i`. Reports errors to `reader` and returns `None` if
    /// it is invalid.
    pub fn read(
        reader: &mut SettingsReader<'_>,
        registry: &Registry,
        i: usize,
        nodes: u64,
        swarm: &Swarm,
    ) -> Option<Self> {
        FaultEntry::read(reader, registry, i, nodes, swarm).map(|entry| entry.to_released())
    }
}

impl FaultEntry {
    pub fn from_released(spec: &FaultSpec, entries: &[FaultEntry]) -> FaultEntry {
        // An entry that the caller has not edited keeps the keys that its view lacks.
        if let Some(unedited) = entries.iter().find(|entry| entry.to_released() == *spec) {
            return unedited.clone();
        }
        let FaultSpec { kind, params, on, when, lasts, chance, times } = spec.clone();
        let timing = match when {
            WhenSpec::At(span) => Timing::At(span),
            WhenSpec::Event { word, on, nth, after } => {
                let source = TriggerSource::from_released(&word, entries);
                Timing::Triggered { source, on, nth, after }
            }
        };
        let alternative_targets = Vec::new();
        let scope = Default::default();
        FaultEntry { kind, params, on, alternative_targets, scope, timing, lasts, chance, times }
    }

    pub fn to_released(&self) -> FaultSpec {
        let FaultEntry { kind, params, on, timing, lasts, chance, times, .. } = self.clone();
        let when = match timing {
            Timing::At(span) => WhenSpec::At(span),
            Timing::Triggered { source, on, nth, after } => {
                WhenSpec::Event { word: source.to_string(), on, nth, after }
            }
        };
        FaultSpec { kind, params, on, when, lasts, chance, times }
    }
}

impl DrawnFault {
    pub fn from_released(fault: &PlannedFault, entries: &[FaultEntry]) -> DrawnFault {
        let PlannedFault { kind, params, on, when, lasts, origin, each } = fault.clone();
        let timing = Timing::from_released(&when, entries);
        let mut of_kind = entries.iter().filter(|entry| entry.kind == kind);
        let entry = match entries.get(origin.0 as usize) {
            Some(entry) => Some(entry).filter(|entry| entry.kind == kind),
            // An aimed fault has no entry of its own.
            None => of_kind.find(|entry| entry.alternative_targets.contains(&on)),
        };
        let exemptions = entry.map(FaultEntry::exemptions).unwrap_or_default();
        DrawnFault { kind, params, on, exemptions, timing, lasts, origin, recurrence: each }
    }

    pub fn to_released(&self) -> PlannedFault {
        let DrawnFault { kind, params, on, timing, lasts, origin, recurrence, .. } = self.clone();
        PlannedFault {
            kind,
            params,
            on,
            when: timing.to_released(),
            lasts,
            origin,
            each: recurrence,
        }
    }
}
