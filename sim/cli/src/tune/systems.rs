//! Systems in whose settings `tune` can speak. It is always our store that runs; a system says how that is
//! set up to behave like it, which settings it allows, how they are written, what its makers advise, and what
//! its code does otherwise. Each names the source that this was read from.
//!
//! Left out: running those systems themselves.

mod etcd;
mod hashicorp;
mod kraft;
mod store;
mod tikv;

use std::ops::RangeInclusive;
use std::time::Duration;

use host::unit::{Size, Span, parse_duration, show};
use kernel::profile::Hardware;

use crate::args::setting;
use kernel::error::Error;

pub use self::store::STORE;

const ALL: [&System; 6] =
    [&STORE, &etcd::ETCD, &hashicorp::CONSUL, &hashicorp::NOMAD, &kraft::KRAFT, &tikv::TIKV];

/// Election time-outs that are tried, in ms, as far as a system allows them.
const LADDER_MS: [u64; 20] = [
    50, 100, 150, 200, 300, 400, 500, 750, 1_000, 1_500, 2_000, 3_000, 4_000, 5_000, 7_500, 10_000,
    15_000, 20_000, 30_000, 50_000,
];
/// No time-out that is typed is longer.
const TIMEOUT_MAX_MS: u64 = 120_000;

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
    const fn of(tick: u64, heartbeat: u64, [least, most]: [u64; 2]) -> Timing {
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
    fn at_the_latest(heartbeat: u64, silence: u64) -> Timing {
        Timing::of((silence / 200).max(1), heartbeat, [silence * 4 / 5, silence])
    }

    fn election_ms(self) -> u64 {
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
    pub word: &'static str,
    /// Its defaults.
    pub usual: Timing,
    /// The longest value that it takes by default.
    pub value_max: Size,
    /// Settings that it allows, by their election time-out.
    pub candidates: fn() -> Vec<Timing>,
    /// Reads `--now`; what is not said is as usual.
    read: fn(&mut Given, Timing) -> Result<Timing, String>,
    /// What is set, for a table: names and values.
    pub knobs: fn(Timing) -> Vec<(&'static str, String)>,
    /// As its configuration has it.
    pub settings: fn(Timing) -> String,
    /// The timing with which our store stands for it.
    pub ours: fn(Timing) -> Timing,
    /// And the store's other settings.
    pub config: &'static [(&'static str, &'static str)],
    /// What its makers advise.
    pub advice: fn(&Hardware) -> Advice,
    /// What stands in place of the time without a leader, if ours is not its.
    pub no_leader: Option<&'static str>,
    /// What stands in place of the latency of writes.
    pub writes: Option<&'static str>,
    /// Which source was read, and what else differs.
    pub differs: &'static [&'static str],
}

/// The system of that word.
pub fn named(word: &str) -> Result<&'static System, String> {
    let found = ALL.into_iter().find(|system| system.word.eq_ignore_ascii_case(word));
    found.ok_or_else(|| format!("there are: {}", ALL.map(|system| system.word).join(", ")))
}

impl System {
    /// The store's other settings, as lines of `[cluster.config]`.
    pub fn config_lines(&self) -> String {
        self.config.iter().map(|(key, value)| format!("{key} = \"{value}\"\n")).collect()
    }

    /// Today's settings, by what was typed.
    pub fn today(&self, now: &[(String, String)]) -> Result<Timing, Error> {
        let wrong = |why| Error::usage(format!("--now: {why}"));
        // They may be flags, as etcd's are printed.
        let now: Vec<String> = now.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let left = now.iter().flat_map(|one| one.split(" --")).map(setting);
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
struct Given {
    left: Vec<(String, String)>,
    known: Vec<&'static str>,
}

impl Given {
    /// Key and value of a setting that has these names.
    fn take(&mut self, names: &[&'static str]) -> Option<(String, String)> {
        self.known.extend(names);
        let at =
            self.left.iter().position(|(key, _)| names.contains(&key.trim_start_matches('-')))?;
        let (key, value) = self.left.remove(at);
        Some((key, value.trim_matches('"').to_string()))
    }

    /// A whole number.
    fn number(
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
    fn millis(&mut self, names: &[&'static str], usual: Duration) -> Result<u64, String> {
        let Some((key, value)) = self.take(names) else { return Ok(usual.as_millis() as u64) };
        millis(&value).map_err(|why| format!("{key}: {why}"))
    }
}

fn millis(text: &str) -> Result<u64, String> {
    let time = text.parse().map(Duration::from_millis).or_else(|_| parse_duration(text))?;
    let ms = time.as_millis() as u64;
    match Duration::from_millis(ms) == time && (1..=TIMEOUT_MAX_MS).contains(&ms) {
        true => Ok(ms),
        false => Err(format!(
            "whole milliseconds, from 1ms to {}",
            show(Duration::from_millis(TIMEOUT_MAX_MS))
        )),
    }
}

/// Whole milliseconds that are not less than this time, and one at least.
fn whole_ms(time: Duration) -> u64 {
    (time.as_micros() as u64).div_ceil(1_000).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn today(system: &str, now: &str) -> Result<Timing, String> {
        let now: Vec<_> = now.split_terminator(',').map(|one| setting(one).unwrap()).collect();
        named(system)?.today(&now).map_err(|why| why.text)
    }

    #[test]
    fn every_candidate_is_allowed_and_reads_as_it_is_shown() {
        for system in ALL {
            assert_eq!(today(system.word, ""), Ok(system.usual));
            for timing in (system.candidates)() {
                let now: String =
                    (system.knobs)(timing).iter().map(|(k, v)| format!("{k}={v},")).collect();
                assert_eq!(today(system.word, &now), Ok(timing), "{now}");
                let ours = (system.ours)(timing);
                assert!(
                    ours.tick <= ours.heartbeat && ours.heartbeat + ours.tick <= ours.election.min,
                    "{now}"
                );
            }
        }
    }

    #[test]
    fn what_a_system_refuses_is_refused() {
        for (system, now, why) in [
            ("etcd", "heartbeat=100ms,election=499ms", "5 times"),
            ("etcd", "election-timeout=50001", "50000"),
            ("consul", "raft_multiplier=11", "1 to 10"),
            ("nomad", "heartbeat=1s", "it has raft_multiplier"),
            ("kraft", "fetch.timeout.ms=500", "500 ms"),
            ("tikv", "raft-heartbeat-ticks=10", "fewer"),
            ("store", "heartbeat=1s,election=1s", "shorter"),
        ] {
            let told = today(system, now).unwrap_err();
            assert!(told.contains(why), "{told}");
        }
    }

    #[test]
    fn settings_are_written_as_their_system_reads_them() {
        let written = |system, now| (named(system).unwrap().settings)(today(system, now).unwrap());
        assert_eq!(written("etcd", ""), "--heartbeat-interval=100 --election-timeout=1000");
        assert_eq!(written("consul", ""), "performance { raft_multiplier = 5 }");
        assert_eq!(written("nomad", ""), "server { raft_multiplier = 1 }");
        assert!(
            written("tikv", "raft-base-tick-interval=200ms")
                .contains("max-leader-lease = \"1800ms\"")
        );
        let pasted = "--heartbeat-interval=200 --election-timeout=2000";
        assert_eq!(written("etcd", pasted), pasted);
        let ticked = (etcd::ETCD.ours)(today("etcd", "election=1050").unwrap());
        assert_eq!(ticked, Timing::of(100, 100, [1_000, 1_900]));
    }
}
