//! The `[[fault]]` entries of a scenario, and the faults that a seed draws from them.

use config::doc::SettingsReader;
use hardware::draw::RandomStreams;
use host::Rng;
use host::settings::{Setting, SettingField, Settings, Text};
use host::unit::{Ratio, nanos};

use super::between::HostGroups;
use super::names::parse_count_range;
use super::params;
use super::selector::Selector;
use super::swarm::{FaultDurationSpec, Swarm};
use super::timing::{Timing, TimingRanges};
use crate::Time;
use crate::registry::{Params, Registry};
use crate::spelling::unknown_name_hint;
use crate::trigger::TriggerSource;
use crate::world::{EACH_OCCURRENCE, FaultRecurrence};

host::settings! {
    /// The keys common to every `[[fault]]`.
    pub struct FaultHead {
        /// The name of the fault to inject.
        kind: Text = "";
        /// The hosts to target: leader, follower, one (a random host), minority, majority, each,
        /// there (the host of the triggering event), or names such as n1,n3 or the client c1. Each
        /// firing picks one of several alternatives, such as `n1|n2,n3`, and then spares `fault_free`
        /// hosts.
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

    /// The keys of a `[[fault]]` that relate it to the phases of a run, and to the kinds of hosts.
    pub struct FaultScope {
        /// With `boot`, the fault fires while the hosts start for the first time, and `when` counts
        /// from the start of the run. They must then become ready despite the fault.
        during: FaultPhase = "load";
        /// Whether the time for which the fault is active is added to `duration`. After it, the hosts
        /// get as long again to recover, because a backoff can have grown that far. The clients slow
        /// down in a long one.
        extends_load: bool = "off";
        /// The share of its firings in which `one`, `each` and `there` may select a `third_party` host. With
        /// 0%, a choice such as `a|b` does not either.
        third_party: Ratio = "100%";
        /// Whether `one`, `each` and `there` select only hosts to which another node has connected, if
        /// there are any.
        only_callees: bool = "off";
        /// Whether it fires when the load phase would end, whatever its `when`, and only in the seeds
        /// that `check.final_fault_chance` leaves without a final fault. Add `extends_load`.
        replaces_final_fault: bool = "off";
    }

    /// The phase in which a fault can begin.
    pub enum FaultPhase { Boot = "boot", Load = "load" }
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
    /// If `on` has alternatives, all of them.
    pub(crate) alternative_targets: Vec<Selector>,
    pub(crate) scope: FaultScope,
    /// When the fault fires.
    pub timing: TimingRanges,
    /// How long the fault lasts. Zero means until the heal phase.
    pub lasts: FaultDurationSpec,
    /// The probability that a seed includes this fault.
    pub chance: Ratio,
    /// The inclusive range from which the number of firings is sampled.
    pub times: (u64, u64),
}

/// A fault whose ranges have been sampled but which has not fired yet.
#[derive(Clone, Debug)]
pub struct PlannedFault {
    /// The name of the fault.
    pub kind: String,
    /// The sampled parameters.
    pub params: Params,
    /// The hosts to target.
    pub on: Selector,
    pub(crate) exemptions: Exemptions,
    /// The time or event that triggers the fault.
    pub timing: Timing,
    /// The duration in nanoseconds. Zero means until the heal phase.
    pub lasts: Time,
    /// The index of the scenario's `[[fault]]` entry and the repetition number. They key the
    /// fault's random streams.
    pub origin: (u64, u64),
    /// The limit and delay range, if the fault fires at every occurrence of its event.
    pub(crate) recurrence: Option<FaultRecurrence>,
}

/// The kinds of hosts that a fault spares even if its target names them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Exemptions {
    pub fault_free: bool,
    pub third_party: bool,
}

impl FaultSpec {
    /// Reads the `[[fault]]` entry at index `i`. Reports errors to `reader` and returns `None` if
    /// it is invalid.
    pub(crate) fn read(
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
            let hint = unknown_name_hint(&head.kind.0, registry.faults.iter().map(|w| w.word));
            reader.add_problem(
                &format!("{section}.kind"),
                format!("unknown fault `{}`{hint}", head.kind.0),
            );
            reader.accept_below(&section);
            return None;
        };
        let default_target =
            definition.make(&Params::new()).ok().and_then(|fault| fault.usually_on());
        if let Some(target) = default_target
            && reader.replace_default(&format!("{section}.on"), target, "default")
        {
            head.on.0 = target.to_string();
        }
        let targets = head.on.0.split('|').map(|text| Selector::parse(text.trim(), nodes));
        let mut targets = targets
            .collect::<Result<Vec<_>, _>>()
            .map_err(|why| reader.add_problem(&format!("{section}.on"), why));
        let scope: FaultScope =
            config::doc::read_if_present(reader, &section, "", FaultScope::fields());
        let times = parse_count_range(&head.times.0, 1, 1000)
            .map_err(|why| reader.add_problem(&format!("{section}.times"), why));
        let duration = FaultDurationSpec::parse(&head.lasts.0, swarm)
            .map_err(|why| reader.add_problem(&format!("{section}.lasts"), why));
        let timing = TimingRanges::read(reader, registry, &section, nodes);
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
                targets = Ok(vec![Selector::Named(groups.0.concat())]);
            }
        }
        if scope.extends_load && duration.as_ref().is_ok_and(FaultDurationSpec::may_be_zero) {
            let text =
                "`extends_load` needs a `lasts` that is not zero, or the load would never end";
            reader.add_problem(&format!("{section}.lasts"), text);
        }
        if scope.during == FaultPhase::Boot
            && let Some(TriggerSource::Metric(_)) = timing.as_ref().and_then(Timing::source)
        {
            reader.add_problem(&format!("{section}.during"), "metrics begin with the load phase");
        }
        if reader.problems.len() > problems_before {
            return None;
        }
        let timing = timing?;
        let mut times = times.ok()?;
        // A fault with `nth = "each"` has no limit unless `times` is set.
        if timing.fires_every_occurrence()
            && reader.replace_default(&format!("{section}.times"), "each", "default")
        {
            times = (EACH_OCCURRENCE, EACH_OCCURRENCE);
            if scope.extends_load || scope.during == FaultPhase::Boot {
                let text = "this fault needs a limit, or its phase would never end";
                reader.add_problem(&format!("{section}.times"), text);
                return None;
            }
        }
        let targets = targets.ok()?;
        Some(FaultSpec {
            kind: head.kind.0,
            params: given,
            on: targets.first()?.clone(),
            alternative_targets: if targets.len() > 1 { targets } else { Vec::new() },
            scope,
            timing,
            lasts: duration.ok()?,
            chance: head.chance,
            times,
        })
    }

    /// Whether the fault fires in the load phase, and leaves its length as it is.
    pub(crate) fn is_ordinary(&self) -> bool {
        self.scope.during == FaultPhase::Load && !self.scope.extends_load
    }

    /// Picks one of the alternatives of `on`. Without any, it draws nothing.
    pub(crate) fn sample_target(&self, rng: &mut Rng) -> Selector {
        match self.alternative_targets.len() as u64 {
            0 => self.on.clone(),
            count => self.alternative_targets[rng.below(count) as usize].clone(),
        }
    }

    /// A random choice among names is no wish to hit an exempt host.
    pub(crate) fn exemptions(&self) -> Exemptions {
        let is_random = !self.alternative_targets.is_empty();
        Exemptions {
            // A rollout skips them itself, and reports that.
            fault_free: is_random && self.kind != super::ROLLOUT_KIND,
            third_party: is_random && self.scope.third_party.0 == 0,
        }
    }

    /// Picks one value for each parameter.
    pub(crate) fn sample_params(&self, rng: &mut Rng) -> Params {
        let sample =
            |(key, text): (&String, &String)| (key.clone(), params::sample_param_value(rng, text));
        self.params.iter().map(sample).collect()
    }

    /// Samples the faults of this entry and appends them to `out`. `index` is the entry's position
    /// in the scenario.
    fn draw(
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
        let recurrence = match &self.timing {
            Timing::Triggered { nth: (EACH_OCCURRENCE, _), after, .. } => {
                Some(FaultRecurrence { times, after: (nanos(after.min), nanos(after.max)) })
            }
            _ => None,
        };
        for n in 1..=recurrence.map_or(times, |_| 1) {
            let mut rng = streams.stream("plan", index, n);
            // The order of the fields is the order of the samples.
            out.push(PlannedFault {
                kind: self.kind.clone(),
                params: self.sample_params(&mut rng),
                on: self.sample_target(&mut rng),
                exemptions: self.exemptions(),
                timing: self.timing.sample(&mut rng),
                lasts: self.lasts.draw(&mut rng, swarm),
                origin: (index, n),
                recurrence,
            });
        }
    }
}

/// Samples the faults of a seed.
pub(crate) fn draw_faults(
    entries: &[FaultSpec],
    swarm: &Swarm,
    streams: &RandomStreams,
) -> Vec<PlannedFault> {
    let mut drawn = Vec::new();
    for (entry, index) in entries.iter().zip(0..) {
        entry.draw(streams, swarm, index, &mut drawn);
    }
    drawn
}

impl PlannedFault {
    /// A power loss that no entry of the scenario has.
    pub fn power_loss(on: Selector, timing: Timing, lasts: Time, origin: (u64, u64)) -> Self {
        PlannedFault {
            kind: "power_loss".into(),
            params: Params::new(),
            on,
            exemptions: Exemptions::default(),
            timing,
            lasts,
            origin,
            recurrence: None,
        }
    }

    /// Returns the single fault for occurrence `n` of an `nth = "each"` trigger.
    pub(crate) fn at_occurrence(&self, n: u64, delay: Time) -> PlannedFault {
        let mut fault =
            PlannedFault { origin: (self.origin.0, n), recurrence: None, ..self.clone() };
        if let Timing::Triggered { nth, after, .. } = &mut fault.timing {
            *nth = n;
            *after = delay;
        }
        fault
    }
}
