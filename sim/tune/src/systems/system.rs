//! What describes a system, and how its settings are read.

use std::ops::RangeInclusive;
use std::time::Duration;

use host::unit::{Size, Span, parse_duration, show};
use kernel::profile::Hardware;

use kernel::changes::parse_setting;
use kernel::error::Error;

/// Election time-outs that are tried, in ms, as far as a system allows them.
pub const LADDER_MS: [u64; 20] = [
    50, 100, 150, 200, 300, 400, 500, 750, 1_000, 1_500, 2_000, 3_000, 4_000, 5_000, 7_500, 10_000,
    15_000, 20_000, 30_000, 50_000,
];
/// No time-out that is typed is longer.
pub const TIMEOUT_MAX_MS: u64 = 120_000;

/// How a Raft keeps time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Its unit of time.
    pub tick: Duration,
    /// Between two heartbeats.
    pub heartbeat: Duration,
    /// How long a follower waits.
    pub election: Span,
}

impl Timing {
    /// Of milliseconds.
    pub const fn of(tick: u64, heartbeat: u64, [least, most]: [u64; 2]) -> Timing {
        let election = Span { min: Duration::from_millis(least), max: Duration::from_millis(most) };
        Timing {
            tick: Duration::from_millis(tick),
            heartbeat: Duration::from_millis(heartbeat),
            election,
        }
    }

    /// Ours for a system in which a leader is lost after a silence of exactly so many ms. Our followers have
    /// to draw their time-outs, or they would all stand at once: from the last fifth, to err on the safe
    /// side.
    pub fn at_the_latest(heartbeat: u64, silence: u64) -> Timing {
        Timing::of((silence / 200).max(1), heartbeat, [silence * 4 / 5, silence])
    }

    pub fn election_ms(self) -> u64 {
        self.election.min.as_millis() as u64
    }
}

/// What a system's makers say of a machine.
pub struct Advice {
    /// Their rule, and where it stands.
    pub text: String,
    /// The least that it allows here, if it gives a number.
    pub timing: Option<Timing>,
}

/// A system.
#[derive(Debug)]
pub struct System {
    /// As `--for` names it.
    pub(crate) word: &'static str,
    /// Its defaults.
    pub(crate) usual: Timing,
    /// The longest value that it takes by default.
    pub(crate) value_max: Size,
    /// Settings that it allows, by their election time-out.
    pub(crate) candidates: fn() -> Vec<Timing>,
    /// Reads `--now`; what is not said is as usual.
    pub(super) read: fn(&mut Given, Timing) -> Result<Timing, String>,
    /// What is set, for a table: names and values.
    pub(crate) knobs: fn(Timing) -> Vec<(&'static str, String)>,
    /// As its configuration has it.
    pub(crate) settings: fn(Timing) -> String,
    /// The timing with which our store stands for it.
    pub(crate) ours: fn(Timing) -> Timing,
    /// And the store's other settings.
    pub(crate) config: &'static [(&'static str, &'static str)],
    /// What its makers advise.
    pub(crate) advice: fn(&Hardware) -> Advice,
    /// What stands in place of the time without a leader, if ours is not its.
    pub(crate) no_leader: Option<&'static str>,
    /// What stands in place of the latency of writes.
    pub(crate) writes: Option<&'static str>,
    /// Which source was read, and what else differs.
    pub(crate) differs: &'static [&'static str],
}

impl System {
    /// The store's other settings, as lines of `[cluster.config]`.
    pub(crate) fn config_lines(&self) -> String {
        self.config.iter().map(|(key, value)| format!("{key} = \"{value}\"\n")).collect()
    }

    /// Today's settings, by what was typed.
    pub(crate) fn today(&self, now: &[(String, String)]) -> Result<Timing, Error> {
        let wrong = |why| Error::usage(format!("--now: {why}"));
        // They may be flags, as etcd's are printed.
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
                "{} has no `{key}`; it has {}",
                self.word,
                given.known.join(", ")
            ))),
        }
    }
}

/// What was typed, as a system takes it.
#[derive(Debug)]
pub struct Given {
    left: Vec<(String, String)>,
    known: Vec<&'static str>,
}

impl Given {
    /// Key and value of a setting that has these names.
    pub fn take(&mut self, names: &[&'static str]) -> Option<(String, String)> {
        self.known.extend(names);
        let at =
            self.left.iter().position(|(key, _)| names.contains(&key.trim_start_matches('-')))?;
        let (key, value) = self.left.remove(at);
        Some((key, value.trim_matches('"').to_string()))
    }

    /// A whole number.
    pub fn number(
        &mut self,
        name: &'static str,
        allowed: RangeInclusive<u64>,
    ) -> Result<Option<u64>, String> {
        let Some((key, value)) = self.take(&[name]) else { return Ok(None) };
        let number = value.parse().ok().filter(|number| allowed.contains(number));
        number.map(Some).ok_or_else(|| {
            format!("{key}: a whole number from {} to {}", allowed.start(), allowed.end())
        })
    }

    /// A time in ms; a bare number is that already, as etcd and Kafka have it.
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
    Err(format!("whole milliseconds, from 1ms to {}", show(Duration::from_millis(TIMEOUT_MAX_MS))))
}

/// Whole milliseconds that are not less than this time, and one at least.
pub fn whole_ms(time: Duration) -> u64 {
    (time.as_micros() as u64).div_ceil(1_000).max(1)
}
