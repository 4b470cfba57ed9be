//! The description of a system, and the parsing of its settings.

use std::ops::RangeInclusive;
use std::time::Duration;

use hardware::profile::Hardware;
use host::unit::{DurationRange, Size, parse_duration, show_duration};
use runner::changes::parse_setting;
use runner::error::Error;
use util::{Invalid, invalid};

/// The election timeouts to try, in milliseconds. Each system uses those that it allows.
pub(crate) const TIMEOUTS_TO_TRY_MS: [u64; 20] = [
    50, 100, 150, 200, 300, 400, 500, 750, 1_000, 1_500, 2_000, 3_000, 4_000, 5_000, 7_500, 10_000,
    15_000, 20_000, 30_000, 50_000,
];
/// The longest timeout that `--now` accepts.
pub(crate) const CURRENT_TIMEOUT_MAX_MS: u64 = 120_000;

/// The timing settings of a Raft implementation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftTiming {
    /// The interval of the logical clock.
    pub tick: Duration,
    /// The interval between heartbeats.
    pub heartbeat: Duration,
    /// The range of the election timeout.
    pub election_timeout: DurationRange,
}

impl RaftTiming {
    /// Creates a timing from values in milliseconds.
    pub(crate) const fn from_ms(tick: u64, heartbeat: u64, [min, max]: [u64; 2]) -> RaftTiming {
        let election_timeout =
            DurationRange { min: Duration::from_millis(min), max: Duration::from_millis(max) };
        RaftTiming {
            tick: Duration::from_millis(tick),
            heartbeat: Duration::from_millis(heartbeat),
            election_timeout,
        }
    }

    /// Returns the store's timing for a system that loses its leader after exactly `timeout_ms`
    /// without contact. The store's followers must randomise their timeouts, or they would all
    /// start elections together. The range is 80% to 100% of `timeout_ms`, which errs on the safe
    /// side.
    pub(crate) fn for_fixed_timeout(heartbeat: u64, timeout_ms: u64) -> RaftTiming {
        RaftTiming::from_ms((timeout_ms / 200).max(1), heartbeat, [timeout_ms * 4 / 5, timeout_ms])
    }

    pub(crate) fn min_election_timeout_ms(self) -> u64 {
        self.election_timeout.min.as_millis() as u64
    }
}

/// Returns `timing(heartbeat_ms, timeout_ms)` for each timeout to try, with 10 and with 5 heartbeats
/// per timeout.
pub(crate) fn timing_grid(timing: fn(u64, u64) -> RaftTiming) -> Vec<RaftTiming> {
    TIMEOUTS_TO_TRY_MS
        .into_iter()
        .flat_map(|ms| [timing(ms / 10, ms), timing(ms / 5, ms)])
        .collect()
}

/// The recommendation of a system's developers for the given hardware.
pub struct VendorAdvice {
    /// Their rule, and its source.
    pub text: String,
    /// The shortest timing that the rule allows, if the rule gives a number.
    pub shortest_timing: Option<RaftTiming>,
}

/// A system that `tune` can recommend settings for, such as etcd.
#[derive(Debug)]
pub struct TunableSystem {
    /// The name that `--for` accepts.
    pub(crate) name: &'static str,
    /// The system's default timing.
    pub(crate) default_timing: RaftTiming,
    /// The largest value that the system accepts by default.
    pub(crate) value_size_max: Size,
    /// Returns the settings to try, in ascending order of election timeout.
    pub(crate) timings_to_try: fn() -> Vec<RaftTiming>,
    /// Parses `--now`. Its second argument has the defaults for settings that are not given.
    pub(super) parse_timing:
        fn(&mut CurrentSettingsReader, RaftTiming) -> Result<RaftTiming, Invalid>,
    /// Returns the settings' names and values, for table columns.
    pub(crate) setting_columns: fn(RaftTiming) -> Vec<(&'static str, String)>,
    /// Formats the settings in the syntax of the system's configuration.
    pub(crate) format_settings: fn(RaftTiming) -> String,
    /// Converts the system's timing to the store's equivalent.
    pub(crate) to_store_timing: fn(RaftTiming) -> RaftTiming,
    /// The other store settings that make it resemble the system.
    pub(crate) store_config: &'static [(&'static str, &'static str)],
    /// Returns the recommendation of the system's developers.
    pub(crate) vendor_advice: fn(&Hardware) -> VendorAdvice,
    /// If the store's time without a leader does not apply to the system, the explanation to print
    /// instead.
    pub(crate) no_leader_caveat: Option<&'static str>,
    /// If the store's write latency does not apply to the system, the explanation to print instead.
    pub(crate) write_latency_caveat: Option<&'static str>,
    /// Notes on the source that the configuration is based on, and on the remaining differences.
    pub(crate) fidelity_notes: &'static [&'static str],
}

impl TunableSystem {
    /// Parses the current settings from `--now`.
    pub(crate) fn parse_current_timing(
        &self,
        now: &[(String, String)],
    ) -> Result<RaftTiming, Error> {
        let usage_error = |why| Error::usage(format!("--now: {why}"));
        // Also accept space-separated flags, which is how etcd's settings are printed.
        let now: Vec<String> = now.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let remaining = now.iter().flat_map(|one| one.split(" --")).map(parse_setting);
        let remaining = remaining.collect::<Result<_, _>>().map_err(usage_error)?;
        let mut overrides = CurrentSettingsReader { remaining, known_names: Vec::new() };
        let timing =
            (self.parse_timing)(&mut overrides, self.default_timing).map_err(usage_error)?;
        match overrides.remaining.first() {
            None => Ok(timing),
            Some((key, _)) if overrides.known_names.contains(&key.as_str()) => {
                Err(usage_error(invalid!("`{key}` is given twice")))
            }
            Some((key, _)) => Err(usage_error(invalid!(
                "{} has no setting `{key}`; its settings are {}",
                self.name,
                overrides.known_names.join(", ")
            ))),
        }
    }
}

/// The settings from `--now`, which a system's parser takes one by one.
#[derive(Debug)]
pub struct CurrentSettingsReader {
    remaining: Vec<(String, String)>,
    known_names: Vec<&'static str>,
}

impl CurrentSettingsReader {
    /// Removes the setting that has one of `names`, and returns its key and value.
    pub(crate) fn take_setting(&mut self, names: &[&'static str]) -> Option<(String, String)> {
        self.known_names.extend(names);
        let index = self
            .remaining
            .iter()
            .position(|(key, _)| names.contains(&key.trim_start_matches('-')))?;
        let (key, value) = self.remaining.remove(index);
        Some((key, value.trim_matches('"').to_string()))
    }

    /// Takes an integer setting, which must be in the range `allowed`.
    pub(crate) fn take_integer(
        &mut self,
        name: &'static str,
        allowed: RangeInclusive<u64>,
    ) -> Result<Option<u64>, Invalid> {
        let Some((key, value)) = self.take_setting(&[name]) else { return Ok(None) };
        let number = value.parse().ok().filter(|number| allowed.contains(number));
        number.map(Some).ok_or_else(|| {
            invalid!("{key}: expected an integer from {} to {}", allowed.start(), allowed.end())
        })
    }

    /// Takes a duration setting, and returns it in milliseconds. A bare number means milliseconds,
    /// as in etcd and Kafka.
    pub(crate) fn take_millis(
        &mut self,
        names: &[&'static str],
        default: Duration,
    ) -> Result<u64, Invalid> {
        let Some((key, value)) = self.take_setting(names) else {
            return Ok(default.as_millis() as u64);
        };
        parse_timeout_ms(&value).map_err(|why| invalid!("{key}: {why}"))
    }
}

pub(crate) fn parse_timeout_ms(text: &str) -> Result<u64, Invalid> {
    let time = text.parse().map(Duration::from_millis).or_else(|_| parse_duration(text))?;
    let ms = time.as_millis() as u64;
    if Duration::from_millis(ms) == time && (1..=CURRENT_TIMEOUT_MAX_MS).contains(&ms) {
        return Ok(ms);
    }
    Err(invalid!(
        "expected a whole number of milliseconds from 1ms to {}",
        show_duration(Duration::from_millis(CURRENT_TIMEOUT_MAX_MS))
    ))
}

/// Rounds `time` up to whole milliseconds, and to at least 1.
pub(crate) fn ceil_ms(time: Duration) -> u64 {
    (time.as_micros() as u64).div_ceil(1_000).max(1)
}
