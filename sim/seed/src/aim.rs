//! The faults that a search adds to a seed, each at a visit of a [site](record::site).
//!
//! An aim is a list of steps. The first fault of a step counts visits from the start of the load, so
//! the run is the same as without that step until the fault fires. The step's other faults count from
//! then on.
//!
//! An aimed fault takes its parameters from one of the scenario's own entries of that kind. It draws
//! them from the stream `aim`, keyed by its step's key and its position in the aim.

use std::fmt;

use hardware::draw::{RandomStreams, hash_pair};
use host::Rng;
use host::settings::Setting;
use host::unit::{Ratio, parse_ratio};
use record::site::SiteId;
use util::{Invalid, invalid};

use crate::Time;
use crate::fault::properties::Onset;
use crate::plan::{FaultSpec, PlannedFault, Selector, Swarm, Timing};
use crate::registry::Registry;
use crate::trigger::TriggerSource;

/// The most faults in an aim.
pub(crate) const AIMED_FAULTS_MAX: usize = 64;
/// In the origin of an aimed fault, this stands for the index of its entry.
const AIMED_ORIGIN: u64 = 1_000_000;
/// The shortest delay between a visit and a fault that does not fire immediately.
const DELAY_MIN_NS: Time = 25_000;
/// That delay is doubled up to this many times.
const DELAY_DOUBLINGS_MAX: u64 = 11;
/// How long an aimed `sync_error` lasts. It must outlast an ordinary fsync.
const SYNC_ERROR_NS: Time = 30_000_000;

/// The faults that a search has added to a seed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aim {
    /// In the order in which they were added.
    pub steps: Vec<AimStep>,
}

/// The faults that were added together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AimStep {
    /// Keys the random choices of these faults.
    pub key: u64,
    /// Never empty.
    pub faults: Vec<AimedFault>,
}

/// One fault at one visit of a site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AimedFault {
    /// The name of the fault.
    pub kind: String,
    /// Where it fires.
    pub site: SiteId,
    /// At which visit, from 1.
    pub nth: u64,
}

impl Aim {
    /// The faults of all steps.
    pub fn faults(&self) -> impl Iterator<Item = &AimedFault> {
        self.steps.iter().flat_map(|step| &step.faults)
    }

    /// Samples the faults from the [aimable](aimable_entries) `entries`. The first of them has the index
    /// `first_entry` in the run's plan.
    pub(crate) fn draw(
        &self,
        registry: &Registry,
        entries: &[&FaultSpec],
        swarm: &Swarm,
        streams: &RandomStreams,
        first_entry: usize,
    ) -> Result<Vec<PlannedFault>, Invalid> {
        let mut drawn = Vec::new();
        for step in &self.steps {
            let leading_entry = first_entry + drawn.len();
            for (index, fault) in step.faults.iter().enumerate() {
                let position = drawn.len() as u64;
                let mut rng = streams.stream("aim", step.key, position);
                let entry = choose_entry(entries, &fault.kind, &mut rng)?;
                let origin = (AIMED_ORIGIN + position, hash_pair(step.key, 0) >> 32);
                let follows = (index > 0).then_some(leading_entry);
                drawn.push(fault.draw(registry, entry, swarm, follows, origin, &mut rng));
            }
        }
        Ok(drawn)
    }
}

/// The entries from which faults can be aimed: all that a seed may draw, and whose possible targets
/// are known.
pub(crate) fn aimable_entries(
    entries: &[FaultSpec],
    host_count: u64,
    has_groups: bool,
) -> Vec<&FaultSpec> {
    let enabled = || entries.iter().filter(|entry| is_enabled(entry));
    let has_known_targets = |entry: &&FaultSpec| match (&entry.on, &entry.timing) {
        (Selector::There, Timing::At(_)) => false,
        (Selector::There, Timing::Triggered { source, on: None, .. }) if host_count > 1 => {
            // Perhaps only one service or one role can produce the trigger.
            let may_select = has_groups
                || matches!(source, TriggerSource::Printed(_) | TriggerSource::Request(_));
            !may_select || enabled().any(|it| it.kind == entry.kind && it.on == Selector::One)
        }
        _ => true,
    };
    enabled().filter(has_known_targets).collect()
}

fn is_enabled(entry: &FaultSpec) -> bool {
    let has_no_share = entry.params.get("share").is_some_and(|it| parse_ratio(it) == Ok(Ratio(0)));
    entry.chance.0 > 0 && entry.times.1 > 0 && !has_no_share && entry.is_ordinary()
}

/// The host of the visit if the entry may target any host, and otherwise the entry's own target.
fn aimed_target(entry: &FaultSpec) -> Selector {
    match (&entry.on, &entry.timing) {
        (Selector::There, Timing::Triggered { on: Some(host), .. }) => {
            Selector::Named(vec![host.clone()])
        }
        (Selector::One, _) => Selector::There,
        (selector, _) => selector.clone(),
    }
}

fn targets_any_one_host(entry: &FaultSpec) -> bool {
    aimed_target(entry) == Selector::There
}

/// Prefers the entries that may target the host of the visit.
fn choose_entry<'a>(
    entries: &[&'a FaultSpec],
    kind: &str,
    rng: &mut Rng,
) -> Result<&'a FaultSpec, Invalid> {
    let mut candidates: Vec<_> = entries.iter().copied().filter(|it| it.kind == kind).collect();
    if candidates.iter().any(|entry| targets_any_one_host(entry)) {
        candidates.retain(|entry| targets_any_one_host(entry));
    }
    if candidates.is_empty() {
        return Err(invalid!(
            "`aim` has the fault `{kind}`, which a search of this scenario never adds"
        ));
    }
    Ok(candidates[rng.below(candidates.len() as u64) as usize])
}

impl AimedFault {
    fn draw(
        &self,
        registry: &Registry,
        entry: &FaultSpec,
        swarm: &Swarm,
        follows: Option<usize>,
        origin: (u64, u64),
        rng: &mut Rng,
    ) -> PlannedFault {
        let mut params = entry.sample_params(rng);
        // Short faults leave time for more of them.
        let mut lasts = entry.lasts.draw(rng, swarm).min(entry.lasts.draw(rng, swarm));
        let longest_delay_ns = DELAY_MIN_NS << rng.between(1, DELAY_DOUBLINGS_MAX);
        let delay_ns = rng.between(longest_delay_ns / 2, longest_delay_ns);
        let mut after = if rng.below(4) == 0 { delay_ns } else { 0 };
        if registry.fault_properties(&self.kind).onset == Onset::FailedFsync {
            // The entry's share of many fsyncs becomes this one fsync.
            params.insert("share".into(), "100%".into());
            lasts = SYNC_ERROR_NS;
            after = 0;
        }
        let source = TriggerSource::Site { site: self.site, follows };
        PlannedFault {
            kind: self.kind.clone(),
            params,
            on: if entry.alternative_targets.is_empty() {
                aimed_target(entry)
            } else {
                entry.sample_target(rng)
            },
            exemptions: entry.exemptions(),
            timing: Timing::Triggered { source, on: None, nth: self.nth, after },
            lasts,
            origin,
            recurrence: None,
        }
    }

    fn parse(text: &str) -> Option<AimedFault> {
        let (kind, visit) = text.split_once('@')?;
        let (site, nth) = visit.split_once('.')?;
        let nth = nth.parse::<u32>().ok().filter(|nth| *nth > 0)?;
        Some(AimedFault { kind: kind.into(), site: SiteId::parse(site)?, nth: nth.into() })
    }
}

impl AimStep {
    /// A step without a key has `last_key`.
    fn parse(text: &str, last_key: &mut Option<u64>) -> Option<AimStep> {
        let mut faults = text;
        if let Some((key, rest)) = text.split_once(':') {
            *last_key = key.parse().ok();
            faults = rest;
        }
        let faults = faults.split('+').map(AimedFault::parse).collect::<Option<_>>()?;
        Some(AimStep { key: (*last_key)?, faults })
    }
}

/// Such as `41:power_loss@5e1f09c2.3+crash@0b77d1aa.1,58:pause@77c0e3d4.12`.
impl fmt::Display for Aim {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, step) in self.steps.iter().enumerate() {
            formatter.write_str(if index > 0 { "," } else { "" })?;
            if index == 0 || self.steps[index - 1].key != step.key {
                write!(formatter, "{}:", step.key)?;
            }
            for (position, AimedFault { kind, site, nth }) in step.faults.iter().enumerate() {
                write!(formatter, "{}{kind}@{site}.{nth}", if position > 0 { "+" } else { "" })?;
            }
        }
        Ok(())
    }
}

impl Setting for Aim {
    const KIND: &'static str = "aim";

    fn parse(text: &str, _: &'static str) -> Result<Aim, Invalid> {
        let mut last_key = None;
        let steps = text.split_terminator(',').map(|step| AimStep::parse(step, &mut last_key));
        let steps = steps.collect::<Option<_>>();
        let aim = steps.map(|steps| Aim { steps });
        aim.filter(|aim| aim.faults().count() <= AIMED_FAULTS_MAX).ok_or_else(|| {
            invalid!("`{text}` is not an aim; copy the whole value from the command that a search printed")
        })
    }

    fn show(&self) -> String {
        self.to_string()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn aim_round_trips_through_text() {
        for text in
            ["", "41:power_loss@5e1f09c2.3+crash@0b77d1aa.1,58:pause@77c0e3d4.12,stop@77c0e3d4.1"]
        {
            assert_eq!(Aim::parse(text, "").unwrap().to_string(), text);
        }
        for text in
            ["41", "41:", "41:crash@5e1f09c2", "41:crash@5e1f09c2.0", "x:crash@1.1", "crash@1.1"]
        {
            assert!(Aim::parse(text, "").is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn whatever_parses_is_printed_so_that_it_parses_again(text in "[0-9a-c:@.+,]{0,30}") {
            if let Ok(aim) = Aim::parse(&text, "") {
                prop_assert_eq!(Aim::parse(&aim.to_string(), ""), Ok(aim));
            }
        }
    }
}
