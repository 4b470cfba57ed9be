//! The plan of a run: which faults it injects. A plan has three forms.
//!
//! - *Drawn*: ranges and probabilities have been sampled from random streams keyed by the
//!   `[[fault]]` entry. Selectors such as `leader` and triggers such as `snapshot_started #2` are
//!   still symbolic.
//! - *Fired*: the faults as they happened, with hosts, time, trigger and the data that survived
//!   each power loss.
//! - *Plan file* (artifact): the fired faults and the skipped client operations, as TOML. When it
//!   is replayed with its seed, the target and time of each fault and the surviving data are fixed.
//!   A shrunk plan file may also turn off jitter, end the load phase early, and trigger faults by
//!   events again.

mod artifact;
mod between;
mod expect;
mod names;
mod params;
mod swarm;
mod when;

pub use between::HostGroups;
pub use expect::ExpectedOutcome;
pub(crate) use names::is_node_name;
pub use params::shrink_candidates;
pub use swarm::{FaultDurationSpec, Swarm};

use host::Rng;
use host::settings::{Setting, SettingField, Text};
use host::unit::{DurationRange, Ratio, nanos};

use crate::Time;
use crate::branch::Branch;
use crate::condition::MetricCondition;
use crate::doc::SettingsReader;
use crate::draw::RandomStreams;
pub use crate::mask::{ClientOpId, SkippedOps};
use crate::model::files::Survivor;
use crate::registry::{Params, Registry};
pub use crate::world::{EACH_OCCURRENCE, FaultRecurrence};

/// Selects the hosts that a fault targets (the `on` key).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selector {
    /// The host that most recently reported being the leader. For brokers, the controller.
    Leader,
    /// A random live host other than the leader. It may be a candidate.
    Follower,
    /// A random live host.
    One,
    /// A random set of hosts of the largest size that is less than half of the cluster.
    Minority,
    /// A random set of hosts of the smallest size that is more than half of the cluster.
    Majority,
    /// All live hosts simultaneously, as a single fault.
    Each,
    /// The host on which the triggering event occurred.
    There,
    /// The named hosts, in this order. If they come from `between`, a name may be `leader` or
    /// `follower`.
    Named(Vec<String>),
}

impl Selector {
    /// Parses a selector for a cluster of `nodes` hosts.
    pub fn parse(text: &str, nodes: u64) -> Result<Selector, String> {
        Ok(match text {
            "leader" => Selector::Leader,
            "follower" => Selector::Follower,
            "one" => Selector::One,
            "minority" => Selector::Minority,
            "majority" => Selector::Majority,
            "each" => Selector::Each,
            "there" => Selector::There,
            _ => {
                let names: Vec<String> = text.split(',').map(|s| s.trim().to_string()).collect();
                if names.iter().any(|s| !is_node_name(s, nodes)) {
                    return Err(format!(
                        "unknown target `{text}`; expected leader, follower, one, minority, \
                         majority, each, there, or a host from n1 to n{nodes}"
                    ));
                }
                Selector::Named(names)
            }
        })
    }

    /// Formats the selector as it is written in a scenario.
    pub fn show(&self) -> String {
        match self {
            Selector::Leader => "leader".into(),
            Selector::Follower => "follower".into(),
            Selector::One => "one".into(),
            Selector::Minority => "minority".into(),
            Selector::Majority => "majority".into(),
            Selector::Each => "each".into(),
            Selector::There => "there".into(),
            Selector::Named(names) => names.join(","),
        }
    }
}

/// A `[[fault]]` entry of a scenario.
#[derive(Clone, Debug)]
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
#[derive(Clone, Debug)]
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

host::settings! {
    /// The keys common to every `[[fault]]`.
    pub struct FaultHead {
        /// The name of the fault to inject.
        kind: Text = "";
        /// The hosts to target: leader, follower, one (a random host), minority, majority, each,
        /// there (the host of the triggering event), or names such as n1,n3.
        on: Text = "one";
        /// How long the fault lasts: a duration, a range, `around` (near one of the timeouts in
        /// `swarm.around`), or alternatives separated by `|`. The default, zero, lasts until the
        /// heal phase.
        lasts: Text = "0ns";
        /// The probability that a seed includes this fault.
        chance: Ratio = "100%";
        /// How many times the fault fires: a number, or a range to sample from. With `nth = "each"`
        /// it is an upper limit, and there is no limit by default.
        times: Text = "1";
    }
}

fn parse_count_range(text: &str, low: u64, high: u64) -> Result<(u64, u64), String> {
    let parse_count = |s: &str| {
        let n: u64 =
            s.trim().parse().map_err(|_| format!("`{}` is not a whole number", s.trim()))?;
        if n < low || n > high {
            return Err(format!("`{}` is out of range; allowed: {low} to {high}", s.trim()));
        }
        Ok(n)
    };
    let (a, b) = match text.split_once("..") {
        Some((a, b)) => (parse_count(a)?, parse_count(b)?),
        None => (parse_count(text)?, parse_count(text)?),
    };
    if a > b {
        Err(format!("range `{text}` starts after it ends; write LOW..HIGH"))
    } else {
        Ok((a, b))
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
        let section = format!("fault.{i}");
        let problems_before = reader.problems.len();
        let mut head: FaultHead = reader.read_settings(&section, "");
        let Some(definition) = registry.fault(&head.kind.0) else {
            let hint =
                params::unknown_name_hint(&head.kind.0, registry.faults.iter().map(|w| w.word));
            reader.add_problem(
                &format!("{section}.kind"),
                format!("unknown fault `{}`{hint}", head.kind.0),
            );
            reader.accept_below(&section);
            return None;
        };
        let key = format!("{section}.on");
        let defaulted =
            reader.effective.iter_mut().rfind(|e| e.key == key && e.origin == "default");
        let default_target =
            definition.make(&Params::new()).ok().and_then(|fault| fault.usually_on());
        if let Some((defaulted, default_target)) = defaulted.zip(default_target) {
            (defaulted.value, head.on.0) = (default_target.to_string(), default_target.to_string());
        }
        let mut on = Selector::parse(&head.on.0, nodes)
            .map_err(|why| reader.add_problem(&format!("{section}.on"), why));
        let times = parse_count_range(&head.times.0, 1, 1000)
            .map_err(|why| reader.add_problem(&format!("{section}.times"), why));
        let duration = FaultDurationSpec::parse(&head.lasts.0, swarm)
            .map_err(|why| reader.add_problem(&format!("{section}.lasts"), why));
        let when = WhenSpec::read(reader, registry, &section, nodes);
        let mut given = Params::new();
        let (group_fields, plain_fields): (Vec<SettingField>, Vec<SettingField>) =
            definition.fields.iter().cloned().partition(|field| field.kind == HostGroups::KIND);
        reader.read_fields(&section, "", &plain_fields, &mut |name, text| {
            given.insert(name.to_string(), text.to_string());
            params::validate_param_spec(definition, name, text)
        });
        for field in group_fields {
            if let Some(groups) = HostGroups::read(reader, &section, field.name, nodes) {
                given.insert(field.name.to_string(), groups.show());
                on = Ok(Selector::Named(groups.0.concat()));
            }
        }
        if reader.problems.len() > problems_before {
            return None;
        }
        let when = when?;
        let mut times = times.ok()?;
        // A fault with `nth = "each"` has no limit unless `times` is set.
        let key = format!("{section}.times");
        let bound = reader.effective.iter_mut().rfind(|e| e.key == key && e.origin == "default");
        if let Some(bound) = bound.filter(|_| when.fires_every_occurrence()) {
            (bound.value, times) = ("each".to_string(), (EACH_OCCURRENCE, EACH_OCCURRENCE));
        }
        Some(FaultSpec {
            kind: head.kind.0,
            params: given,
            on: on.ok()?,
            when,
            lasts: duration.ok()?,
            chance: head.chance,
            times,
        })
    }

    /// Samples the planned faults of this entry and appends them to `out`. `index` is the entry's
    /// position in the scenario.
    fn sample_faults(
        &self,
        streams: &RandomStreams,
        swarm: &Swarm,
        index: u64,
        out: &mut Vec<PlannedFault>,
    ) {
        let mut rng = streams.stream("plan", index, 0);
        if swarm.disables_fault(streams, &self.kind) || !rng.chance(self.chance.0) {
            return;
        }
        let times = rng.between(self.times.0, self.times.1);
        let count = if self.when.fires_every_occurrence() { 1 } else { times };
        for n in 1..=count {
            let mut rng = streams.stream("plan", index, n);
            let params = &self.params;
            let params = params
                .iter()
                .map(|(k, v)| (k.clone(), params::sample_param_value(&mut rng, v)))
                .collect();
            let when = match &self.when {
                WhenSpec::At(span) => When::At(sample_duration_ns(&mut rng, *span)),
                WhenSpec::Event { word, on, nth, after } => When::Event {
                    word: word.clone(),
                    on: on.clone(),
                    nth: rng.between(nth.0, nth.1),
                    after: sample_duration_ns(&mut rng, *after),
                },
            };
            let kind = self.kind.clone();
            let on = self.on.clone();
            let lasts = self.lasts.draw(&mut rng, swarm);
            let recurrence = match &self.when {
                WhenSpec::Event { nth: (EACH_OCCURRENCE, _), after, .. } => {
                    Some(FaultRecurrence { times, after: (nanos(after.min), nanos(after.max)) })
                }
                _ => None,
            };
            out.push(PlannedFault {
                kind,
                params,
                on,
                when,
                lasts,
                origin: (index, n),
                each: recurrence,
            });
        }
    }
}

fn sample_duration_ns(rng: &mut Rng, span: DurationRange) -> Time {
    rng.between(nanos(span.min), nanos(span.max))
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

impl When {
    /// Formats the trigger for display, such as `booted #3 on n1 + 5.000 ms`.
    pub fn show(&self) -> String {
        let time = |ns: Time| format!("{} ms", host::unit::show_millis(ns));
        match self {
            When::At(ns) => format!("load + {}", time(*ns)),
            When::Event { word, .. } if MetricCondition::parse(word).is_some() => word.clone(),
            When::Event { word, on, nth, after } => {
                let on = on.as_ref().map_or(String::new(), |host| format!(" on {host}"));
                match *nth {
                    EACH_OCCURRENCE => format!("each {word}{on}"),
                    nth => format!("{word} #{nth}{on} + {}", time(*after)),
                }
            }
        }
    }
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

impl PlannedFault {
    /// Returns the single planned fault for occurrence `n` of an `nth = "each"` trigger.
    pub(crate) fn at_occurrence(&self, n: u64, delay: Time) -> PlannedFault {
        let mut fault = PlannedFault { origin: (self.origin.0, n), each: None, ..self.clone() };
        if let When::Event { nth, after, .. } = &mut fault.when {
            (*nth, *after) = (n, delay);
        }
        fault
    }
}

/// A fault as it actually fired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FiredFault {
    /// The name of the fault.
    pub kind: String,
    /// The parameters that it fired with.
    pub params: Params,
    /// The hosts that it targeted.
    pub hosts: Vec<String>,
    /// The time at which it fired, in nanoseconds since the start of the run.
    pub at: Time,
    /// A human-readable description of its trigger.
    pub trigger: String,
    /// The duration in nanoseconds. Zero means until the heal phase.
    pub lasts: Time,
    /// The unsynced data that survived each power loss, by host.
    pub survivors: Vec<(String, Vec<Survivor>)>,
    /// The key of the fault's random streams. It does not depend on the fault's position in the
    /// plan.
    pub origin: (u64, u64),
    /// In a plan file, an event that triggers the fault instead of the time `at`.
    pub when: Option<When>,
}

/// Whether link and disk latencies are random or constant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LatencyJitterMode {
    /// Each latency is sampled from the profile's distribution.
    #[default]
    Drawn,
    /// Each latency is the median of the profile's distribution.
    Calm,
}

/// The faults of a run, and any restrictions on its workload.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// Planned faults whose targets and triggers are resolved during the run.
    pub drawn: Vec<PlannedFault>,
    /// Faults to replay exactly.
    pub exact: Vec<FiredFault>,
    /// The client operations to skip.
    pub mask: SkippedOps,
    /// Whether link and disk latencies are random or constant.
    pub sky: LatencyJitterMode,
    /// The maximum duration of the load phase, in nanoseconds. The scenario may end it sooner.
    pub load: Option<Time>,
    /// The scenario that a plan file belongs to.
    pub scenario: Option<String>,
    /// The seed with which a plan file was recorded.
    pub seed: Option<u64>,
    /// The point at which a plan file's run branched from that seed.
    pub branch: Option<Branch>,
    /// The expected result of a saved plan, and the settings that produced it.
    pub expect: Option<ExpectedOutcome>,
}

impl Plan {
    /// Samples the plan of a seed.
    pub fn draw(specs: &[FaultSpec], swarm: &Swarm, streams: &RandomStreams) -> Plan {
        let mut sampled = Vec::new();
        for (index, spec) in specs.iter().enumerate() {
            spec.sample_faults(streams, swarm, index as u64, &mut sampled);
        }
        Plan { drawn: sampled, ..Plan::default() }
    }

    /// Returns the number of acknowledged operations below which the run is vacuous, given the
    /// scenario's `min_acks`. A plan that deliberately reduces the workload needs at most one.
    pub fn min_acks(&self, required: u64) -> u64 {
        if self.runs_full_workload() { required } else { required.min(1) }
    }

    /// Whether the plan runs the scenario's full workload, without skipping operations or ending
    /// early.
    pub fn runs_full_workload(&self) -> bool {
        self.load.is_none() && self.mask == SkippedOps::default()
    }
}

#[cfg(not(without_compat))]
#[doc(hidden)]
pub use crate::compat::plan::*;
