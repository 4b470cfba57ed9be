//! The `when` key of a `[[fault]]`: a time after the load phase starts, the n-th occurrence of a
//! trigger, or a condition on a metric. Waiting for the trigger is in `history`.

use std::fmt;
use std::time::Duration;

use config::doc::{EffectiveSetting, SettingsReader};
use host::Rng;
use host::settings::Setting;
use host::unit::{DurationRange, nanos, parse_duration_range, show_millis};

use super::names::{is_host_name, parse_count_range};
use crate::Time;
use crate::condition::MetricCondition;
use crate::registry::Registry;
use crate::trigger::{SOURCE_KEYS, TriggerSource};
use crate::world::EACH_OCCURRENCE;

/// The delay from a condition becoming true to its fault. It gives the fault a separate wake-up of
/// the engine, as in a replay.
const CONDITION_TO_FAULT_DELAY: Duration = Duration::from_millis(1);

/// When a fault fires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Timing<Count = u64, Delay = Time> {
    /// This long after the load phase starts.
    At(Delay),
    /// After an occurrence during the load phase.
    Triggered {
        /// What occurs.
        source: TriggerSource,
        /// The host whose occurrences count, or `None` for any host.
        on: Option<String>,
        /// Which occurrence fires the fault (1 = first), or [`EACH_OCCURRENCE`].
        nth: Count,
        /// The delay between the occurrence and the fault.
        after: Delay,
    },
}

/// A timing whose ranges have not been sampled.
pub type TimingRanges = Timing<(u64, u64), DurationRange>;

impl<Count, Delay> Timing<Count, Delay> {
    /// What the fault waits for, unless it has a fixed time.
    pub fn source(&self) -> Option<&TriggerSource> {
        if let Timing::Triggered { source, .. } = self { Some(source) } else { None }
    }
}

impl TimingRanges {
    /// Whether the fault fires at every occurrence.
    pub(super) fn fires_every_occurrence(&self) -> bool {
        matches!(self, Timing::Triggered { nth: (EACH_OCCURRENCE, _), .. })
    }

    pub(super) fn sample(&self, rng: &mut Rng) -> Timing {
        let sample_ns =
            |rng: &mut Rng, span: &DurationRange| rng.between(nanos(span.min), nanos(span.max));
        match self {
            Timing::At(span) => Timing::At(sample_ns(rng, span)),
            Timing::Triggered { source, on, nth, after } => Timing::Triggered {
                source: source.clone(),
                on: on.clone(),
                nth: rng.between(nth.0, nth.1),
                after: sample_ns(rng, after),
            },
        }
    }

    pub(super) fn read(
        reader: &mut SettingsReader<'_>,
        registry: &Registry,
        section: &str,
        nodes: u64,
    ) -> Option<TimingRanges> {
        let path = format!("{section}.when");
        if reader.doc.has_table(&path) {
            reader.declare_key(section, "when");
            return read_table(reader, registry, &path, nodes);
        }
        let text = reader.read_scalar(section, "when").unwrap_or("0ns".into());
        reader.record_effective(&path);
        let timing = match MetricCondition::parse(&text) {
            None => parse_duration_range(&text).map(Timing::At),
            Some(condition) => TriggerSource::metric(condition, &registry.measures).map(|source| {
                let after =
                    DurationRange { min: CONDITION_TO_FAULT_DELAY, max: CONDITION_TO_FAULT_DELAY };
                Timing::Triggered { source, on: None, nth: (1, 1), after }
            }),
        };
        timing.map_err(|why| reader.add_problem(&path, why)).ok()
    }
}

fn read_table(
    reader: &mut SettingsReader<'_>,
    registry: &Registry,
    path: &str,
    nodes: u64,
) -> Option<TimingRanges> {
    let mut read = |name: &str, default: Option<&str>| {
        let key = format!("{path}.{name}");
        let value = reader.read_scalar(path, name);
        match default.filter(|_| reader.doc.get(&key).is_none()) {
            Some(default) => {
                let origin = "default".to_string();
                reader.effective.push(EffectiveSetting { key, value: default.into(), origin });
            }
            None => reader.record_effective(&key),
        }
        value.or(default.map(String::from))
    };
    let sources: Vec<_> =
        SOURCE_KEYS.iter().filter_map(|key| Some((key, read(key.field.name, None)?))).collect();
    let on = read("on", None);
    let nth = read("nth", Some("1")).unwrap_or_default();
    let after = read("after", Some("0ns")).unwrap_or_default();

    let nth = match nth.as_str() {
        "each" => Ok((EACH_OCCURRENCE, EACH_OCCURRENCE)),
        _ => parse_count_range(&nth, 1, 1_000_000)
            .map_err(|why| format!("{why} (`each` is also allowed)")),
    };
    let nth = nth.map_err(|why| reader.add_problem(&format!("{path}.nth"), why));
    let after = <DurationRange as Setting>::parse(&after, "0ns..24h")
        .map_err(|why| reader.add_problem(&format!("{path}.after"), why));
    let source = match &sources[..] {
        [(key, text)] => (key.parse)(text, &registry.event_words())
            .map_err(|why| reader.add_problem(&format!("{path}.{}", key.field.name), why)),
        [(first, _), (second, _), ..] => {
            let text =
                format!("set either `{}` or `{}`, not both", first.field.name, second.field.name);
            reader.add_problem(path, text);
            Err(())
        }
        [] => {
            let others: Vec<_> =
                SOURCE_KEYS[1..].iter().map(|key| format!("`{}`", key.field.name)).collect();
            let text = "missing key `event`: name the event that triggers the fault, or set";
            reader.add_problem(path, format!("{text} {}", others.join(" or ")));
            Err(())
        }
    };
    if let Some(host) = on.as_ref().filter(|host| !is_host_name(host, nodes)) {
        let text = format!("unknown host `{host}`; the hosts are n1 to n{nodes}");
        reader.add_problem(&format!("{path}.on"), text);
    }
    Some(Timing::Triggered { source: source.ok()?, on, nth: nth.ok()?, after: after.ok()? })
}

/// Such as `booted #3 on n1 + 5.000 ms`.
impl fmt::Display for Timing {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Timing::At(ns) => write!(formatter, "load + {} ms", show_millis(*ns)),
            Timing::Triggered { source: source @ TriggerSource::Metric(_), .. } => {
                source.fmt(formatter)
            }
            Timing::Triggered { source, on, nth, after } => {
                let on = on.as_ref().map_or(String::new(), |host| format!(" on {host}"));
                match *nth {
                    EACH_OCCURRENCE => write!(formatter, "each {source}{on}"),
                    nth => write!(formatter, "{source} #{nth}{on} + {} ms", show_millis(*after)),
                }
            }
        }
    }
}
