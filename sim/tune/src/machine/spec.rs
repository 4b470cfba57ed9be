//! The user's description of their hardware: `--profile`, `--rtt` and `--fsync`.

use std::collections::BTreeSet;
use std::time::Duration;

use hardware::profile::fitted_range::fitted_range_of;
use hardware::profile::{Constant, Hardware};
use host::unit::{nanos, show_quantiles};
use runner::error::Error;
use runner::session::Session;
use seed::scenario::Scenario;
use study::Study;

use super::constants::ProfileConstants;
use super::latency::{describe_latencies, fsync_latency_at_quantile, round_trip_at_quantile};
use super::shape::{KnownQuantiles, P50_PPM, P100_PPM, TailExtrapolation};

const DEFAULT_HARDWARE_PROFILE: &str = "ssd_lan";
/// The allowed range for a round-trip time or an fsync latency.
const ALLOWED_LATENCY_RANGE: (Duration, Duration) =
    (Duration::from_micros(1), Duration::from_secs(60));

/// A base profile, and optional overrides for its latencies.
#[derive(Clone, Debug, Default)]
pub struct MachineProfileSpec {
    /// A profile's name or path.
    pub profile: Option<String>,
    /// The round-trip time between two members, such as `30ms` or `p50 10ms, p99 40ms`.
    pub rtt: Option<String>,
    /// The latency of an fsync, in the same form.
    pub fsync_latency: Option<String>,
}

impl MachineProfileSpec {
    /// The name or path of the base profile.
    pub(crate) fn base_profile_name_or_path(&self) -> &str {
        self.profile.as_deref().unwrap_or(DEFAULT_HARDWARE_PROFILE)
    }

    /// Whether any of the three options was given.
    pub fn has_any_option(&self) -> bool {
        self.profile.is_some() || self.rtt.is_some() || self.fsync_latency.is_some()
    }

    /// Returns a note for the user if a given latency has no maximum, so that its tail is
    /// estimated.
    pub(crate) fn tail_estimate_note(&self) -> Option<String> {
        let lacks_max =
            |text: &String| !text.to_lowercase().contains("p100") && !text.contains("..");
        let name = self.base_profile_name_or_path();
        self.rtt.iter().chain(&self.fsync_latency).any(lacks_max).then(|| {
            format!(
                "Percentiles that you did not give are estimated from {name}. Add `p100 TIME` to \
                 set the maximum of a few thousand samples. For rarer stalls, use `tune \
                 --survive`."
            )
        })
    }

    /// Describes the latencies and their source in one line.
    pub(crate) fn describe(&self, machine: &Hardware) -> String {
        let is_changed = self.rtt.is_some() || self.fsync_latency.is_some();
        let source = if is_changed { "as given" } else { self.base_profile_name_or_path() };
        format!("{source}: {}", describe_latencies(machine))
    }

    /// Loads the base profile and applies the overrides.
    pub(crate) fn load_constants(&self, session: &Session) -> Result<ProfileConstants, Error> {
        let mut constants = ProfileConstants::load(session, self.base_profile_name_or_path())?;
        for (name, value, flag) in self.latency_overrides(&constants.hardware)? {
            let origin = format!(
                "Given as {flag}; the other percentiles are derived from {}.",
                self.base_profile_name_or_path()
            );
            constants.set(name, &value, &origin);
        }
        Ok(constants)
    }

    /// Returns the overrides, as for `--set`, that make the scenario of `study` run on this
    /// hardware. They follow the keys that the study sets in every cell.
    pub fn study_overrides(
        &self,
        session: &Session,
        study: &Study,
    ) -> Result<Vec<(String, String)>, Error> {
        let mut sets: Vec<_> =
            self.profile.iter().map(|p| ("profile".to_string(), p.clone())).collect();
        let original = session.load_scenario(&study.scenario, &study.sets)?;
        let moved =
            session.load_scenario(&study.scenario, &[study.sets.as_slice(), &sets].concat())?;
        let missing_costs: Vec<&str> = work_kinds_with_cpu_cost(&original)
            .difference(&work_kinds_with_cpu_cost(&moved))
            .copied()
            .collect();
        if !missing_costs.is_empty() {
            let profile = self.base_profile_name_or_path();
            let missing_costs = missing_costs.join(", ");
            session.emit_diagnostic(&format!(
                "warning: {profile} has no CPU cost for {missing_costs}, so that work takes no time\n"
            ));
        }
        let given = self.latency_overrides(&moved.profile.hardware)?.into_iter();
        sets.extend(given.map(|(constant, value, _)| (format!("profile.{constant}"), value)));
        Ok(sets)
    }

    /// Returns the overrides, as for `--set`, that make `scenario` run on this hardware. They follow
    /// `sets`. A profile describes a machine and not the software on it, so the scenario keeps the
    /// CPU costs that the new profile lacks.
    pub(crate) fn scenario_overrides(
        &self,
        session: &Session,
        scenario: &str,
        sets: &[(String, String)],
    ) -> Result<Vec<(String, String)>, Error> {
        let mut overrides: Vec<_> =
            self.profile.iter().map(|p| ("profile".to_string(), p.clone())).collect();
        // `--set profile=NAME` replaces the profile too. The other constants may need the new one.
        let is_profile = |key: &str| key == "profile" || key.starts_with("profile.");
        let replaces_profile = sets.iter().any(|(key, _)| key == "profile");
        let own = sets.iter().filter(|(key, _)| !(replaces_profile && is_profile(key)));
        let original = session.load_scenario(scenario, &own.cloned().collect::<Vec<_>>())?;
        let moved = session.load_scenario(scenario, &[sets, &overrides].concat())?;
        let covered = work_kinds_with_cpu_cost(&moved);
        let kept = original.profile.constants.iter();
        let kept = kept.filter(|it| it.work_kind().is_some_and(|kind| !covered.contains(kind)));
        for Constant { name, value, .. } in kept {
            overrides.push((format!("profile.{name}"), value.clone()));
            let range = fitted_range_of(&original.profile, name);
            overrides.extend(range.map(|it| (format!("profile.{name}.fitted_range"), it.into())));
        }
        let given = self.latency_overrides(&moved.profile.hardware)?.into_iter();
        overrides.extend(given.map(|(constant, value, _)| (format!("profile.{constant}"), value)));
        Ok(overrides)
    }

    /// Returns the constants of `base` that `--rtt` and `--fsync` override, each as its name, its
    /// new value and the flag as it was typed.
    fn latency_overrides(
        &self,
        base: &Hardware,
    ) -> Result<Vec<(&'static str, String, String)>, Error> {
        let mut given = Vec::new();
        if let Some(text) = &self.rtt {
            let round_trip = self
                .parse_latency_flag("--rtt", text, |p| round_trip_at_quantile(base, p))?
                .with_derived_median(&base.link_latency);
            let all = round_trip
                .to_one_way()
                .fill_missing_from(&base.link_latency, TailExtrapolation::KeepDifferences);
            given.push(("link_latency", show_quantiles(&all), format!("--rtt {text}")));
        }
        if let Some(text) = &self.fsync_latency {
            let known =
                self.parse_latency_flag("--fsync", text, |p| fsync_latency_at_quantile(base, p))?;
            let all = known.fill_missing_from(&base.disk_sync, TailExtrapolation::KeepRatios);
            given.push(("disk_sync", show_quantiles(&all), format!("--fsync {text}")));
        }
        Ok(given)
    }

    /// Parses the value of a latency flag. If it gives only a longer tail, the lower percentiles
    /// keep their values from `base`. This applies to any percentile above the median if
    /// `--profile` was given, and otherwise only to `p100`.
    fn parse_latency_flag(
        &self,
        flag: &str,
        text: &str,
        base: impl Fn(u32) -> Duration,
    ) -> Result<KnownQuantiles, Error> {
        let known = KnownQuantiles::parse(text, ALLOWED_LATENCY_RANGE)
            .map_err(|why| Error::usage(format!("{flag}: {why}")))?;
        let from = if self.profile.is_some() { P50_PPM + 1 } else { P100_PPM };
        Ok(known.fill_lower_quantiles(from, |p| nanos(base(p))))
    }
}

/// Returns the kinds of work that have a CPU cost in the scenario's profile.
fn work_kinds_with_cpu_cost(scenario: &Scenario) -> BTreeSet<&str> {
    scenario.profile.constants.iter().filter_map(|constant| constant.work_kind()).collect()
}

#[cfg(test)]
mod tests {
    use host::settings::Settings;

    use super::*;
    use crate::machine::shape::P99_PPM;

    #[test]
    fn longer_tail_leaves_the_lower_percentiles_unchanged() {
        let mut base = Hardware::default();
        base.set("disk_sync", "p0 1ms, p50 2ms, p99 8ms, p100 30ms").unwrap();
        base.set("link_latency", "p0 19ms, p50 20ms, p100 22ms").unwrap();
        let ms = |profile: Option<&str>, text: &str| {
            let profile = profile.map(String::from);
            let given = Some(text.to_string());
            let args = MachineProfileSpec { profile, rtt: given.clone(), fsync_latency: given };
            let mut new = base.clone();
            for (name, value, _) in args.latency_overrides(&base).unwrap() {
                new.set(name, &value).unwrap();
            }
            [fsync_latency_at_quantile, round_trip_at_quantile]
                .map(|of| [P50_PPM, P99_PPM].map(|p| of(&new, p).as_millis()))
        };
        assert_eq!(ms(None, "p100 1s"), [[2, 8], [40, 41]]);
        assert_eq!(ms(Some("mine.toml"), "p99 80ms"), [[2, 80], [40, 80]]);
        assert_eq!(
            ms(None, "p99 80ms")[0],
            [20, 80],
            "without a profile, the whole distribution is scaled"
        );
        assert_eq!(
            ms(Some("mine.toml"), "p99 4ms")[0],
            [1, 4],
            "a faster disk is scaled even with a profile"
        );
    }
}
