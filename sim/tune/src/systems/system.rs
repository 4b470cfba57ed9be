//! The description of a system, and the parsing of its settings.

use std::ops::RangeInclusive;
use std::time::Duration;

use host::unit::{Size, Span, parse_duration, show};
use kernel::profile::Hardware;

use kernel::changes::parse_setting;
use kernel::error::Error;

/// The election timeouts to try, in milliseconds. Each system uses those that it allows.
pub const LADDER_MS: [u64; 20] = [
    50, 100, 150, 200, 300, 400, 500, 750, 1_000, 1_500, 2_000, 3_000, 4_000, 5_000, 7_500, 10_000,
    15_000, 20_000, 30_000, 50_000,
];
/// The longest timeout that `--now` accepts.
pub const TIMEOUT_MAX_MS: u64 = 120_000;

/// The timing settings of a Raft implementation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The interval of the logical clock.
    pub tick: Duration,
    /// The interval between heartbeats.
    pub heartbeat: Duration,
    /// The range of the election timeout.
    pub election: Span,
}

impl Timing {
    /// Creates a timing from values in milliseconds.
    pub const fn of(tick: u64, heartbeat: u64, [least, most]: [u64; 2]) -> Timing {
        let election = Span { min: Duration::from_millis(least), max: Duration::from_millis(most) };
        Timing {
            tick: Duration::from_millis(tick),
            heartbeat: Duration::from_millis(heartbeat),
            election,
        }
    }

    /// Returns the store's timing for a system that loses its leader after exactly `timeout_ms`
    /// without contact. The store's followers must randomise their timeouts, or they would all
    /// start elections together. The range is 80% to 100% of `timeout_ms`, which errs on the safe
    /// side.
    pub fn at_the_latest(heartbeat: u64, silence: u64) -> Timing {
        Timing::of((silence / 200).max(1), heartbeat, [silence * 4 / 5, silence])
    }

    pub fn election_ms(self) -> u64 {
        self.election.min.as_millis() as u64
    }
}

/// The recommendation of a system's developers for the given hardware.
pub struct Advice {
    /// Their rule, and its source.
    pub text: String,
    /// The shortest timing that the rule allows, if the rule gives a number.
    pub timing: Option<Timing>,
}

/// A system that `tune` can recommend settings for, such as etcd.
#[derive(Debug)]
pub struct System {
    /// The name that `--for` accepts.
    pub(crate) word: &'static str,
    /// The system's default timing.
    pub(crate) usual: Timing,
    /// The largest value that the system accepts by default.
    pub(crate) value_max: Size,
    /// Returns the settings to try, in ascending order of election timeout.
    pub(crate) candidates: fn() -> Vec<Timing>,
    /// Parses `--now`. Its second argument has the defaults for settings that are not given.
    pub(super) read: fn(&mut Given, Timing) -> Result<Timing, String>,
    /// Returns the settings' names and values, for table columns.
    pub(crate) knobs: fn(Timing) -> Vec<(&'static str, String)>,
    /// Formats the settings in the syntax of the system's configuration.
    pub(crate) settings: fn(Timing) -> String,
    /// Converts the system's timing to the store's equivalent.
    pub(crate) ours: fn(Timing) -> Timing,
    /// The other store settings that make it resemble the system.
    pub(crate) config: &'static [(&'static str, &'static str)],
    /// Returns the recommendation of the system's developers.
    pub(crate) advice: fn(&Hardware) -> Advice,
    /// If the store's time without a leader does not apply to the system, the explanation to print
    /// instead.
    pub(crate) no_leader: Option<&'static str>,
    /// If the store's write latency does not apply to the system, the explanation to print instead.
    pub(crate) writes: Option<&'static str>,
    /// Notes on the source that the configuration is based on, and on the remaining differences.
    pub(crate) differs: &'static [&'static str],
}

impl System {
    /// Formats `store_config` as lines of `[cluster.config]`.
    pub(crate) fn config_lines(&self) -> String {
        self.config.iter().map(|(key, value)| format!("{key} = \"{value}\"\n")).collect()
    }

    /// Parses the current settings from `--now`.
    pub(crate) fn today(&self, now: &[(String, String)]) -> Result<Timing, Error> {
        let wrong = |why| Error::usage(format!("--now: {why}"));
        // Also accept space-separated flags, which is how etcd's settings are printed.
        let now: Vec<String> = now.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let left = now.iter().flat_map(|one| one.split(" --")).map(parse_setting);
        let left = left.collect::<Result<_, _>>().map_err(wrong)?;
        let mut given = Given { left, known: Vec::new() };
        let timing = (self.read)(&mut given, self.usual).map_err(wrong)?;
        match given.left.first() {
            None => Ok(timing),
            Some((key, _)) if given.known.contains(&key.as_str()) => {
                Err(wrong(format!("`{key}` is given twice")))
            }
            Some((key, _)) => Err(wrong(format!(
                "{} has no setting `{key}`; its settings are {}",
                self.word,
                given.known.join(", ")
            ))),
        }
    }
}

/// The settings from `--now`, which a system's parser takes one by one.
#[derive(Debug)]
pub struct Given {
    left: Vec<(String, String)>,
    known: Vec<&'static str>,
}

impl Given {
    /// Removes the setting that has one of `names`, and returns its key and value.
    pub fn take(&mut self, names: &[&'static str]) -> Option<(String, String)> {
        self.known.extend(names);
        let at =
            self.left.iter().position(|(key, _)| names.contains(&key.trim_start_matches('-')))?;
        let (key, value) = self.left.remove(at);
        Some((key, value.trim_matches('"').to_string()))
    }

    /// Takes an integer setting, which must be in the range `allowed`.
    pub fn number(
        &mut self,
        name: &'static str,
        allowed: RangeInclusive<u64>,
    ) -> Result<Option<u64>, String> {
        let Some((key, value)) = self.take(&[name]) else { return Ok(None) };
        let number = value.parse().ok().filter(|number| allowed.contains(number));
        number.map(Some).ok_or_else(|| {
            format!("{key}: expected an integer from {} to {}", allowed.start(), allowed.end())
        })
    }

    /// Takes a duration setting, and returns it in milliseconds. A bare number means milliseconds,
    /// as in etcd and Kafka.
    pub fn millis(&mut self, names: &[&'static str], usual: Duration) -> Result<u64, String> {
        let Some((key, value)) = self.take(names) else { return Ok(usual.as_millis() as u64) };
        millis(&value).map_err(|why| format!("{key}: {why}"))
    }
}

pub fn millis(text: &str) -> Result<u64, String> {
    let time = text.parse().map(Duration::from_millis).or_else(|_| parse_duration(text))?;
    let ms = time.as_millis() as u64;
    if Duration::from_millis(ms) == time && (1..=TIMEOUT_MAX_MS).contains(&ms) {
        return Ok(ms);
    }
    Err(format!(
        "expected a whole number of milliseconds from 1ms to {}",
        show(Duration::from_millis(TIMEOUT_MAX_MS))
    ))
}

/// Rounds `time` up to whole milliseconds, and to at least 1.
pub fn whole_ms(time: Duration) -> u64 {
    (time.as_micros() as u64).div_ceil(1_000).max(1)
}
