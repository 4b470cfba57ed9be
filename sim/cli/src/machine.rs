//! Which machine is meant: a profile by its name or file, and what somebody knows of their own in place of
//! its constants. The commands that ask about "my cluster" share these flags.
//!
//! The result is a whole profile as a file's text, in which every constant says where it is from. What is
//! known of a round trip or a sync is completed by `shape`.

pub mod constants;
pub mod load;
pub mod shape;

use std::collections::BTreeSet;
use std::time::Duration;

use host::unit::{nanos, show_quantiles};
use kernel::profile::Hardware;

use kernel::error::Error;
use kernel::scenario::Scenario;
use kernel::session::Session;

use constants::Constants;
use shape::{ALL, HALF, Known, P99, Tail};

/// The machine of who says nothing.
const USUAL: &str = "ssd_lan";
/// What a round trip or a sync may take.
const ALLOWED: (Duration, Duration) = (Duration::from_micros(1), Duration::from_secs(60));

/// Which machine is meant.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct MachineArgs {
    /// A profile: a name of `list`, or a file that `probe` wrote.
    #[arg(long, value_name = "NAME|PATH")]
    pub profile: Option<String>,
    /// Round trip between two members: `30ms`, or `p50 10ms, p99 40ms`.
    #[arg(long, value_name = "TIME|QUANTILES")]
    pub rtt: Option<String>,
    /// How long a sync of a file takes: `2ms`, or `p50 2ms, p99 40ms`.
    #[arg(long, value_name = "TIME|QUANTILES")]
    pub fsync: Option<String>,
}

impl MachineArgs {
    /// The profile that everything else is taken from.
    pub fn name(&self) -> &str {
        self.profile.as_deref().unwrap_or(USUAL)
    }

    /// Whether anything was said.
    pub fn is_given(&self) -> bool {
        self.profile.is_some() || self.rtt.is_some() || self.fsync.is_some()
    }

    /// A sentence on tails that nobody has measured or given, if there are any.
    pub fn guessed(&self) -> Option<String> {
        let open = |text: &String| !text.to_lowercase().contains("p100") && !text.contains("..");
        let name = self.name();
        self.rtt.iter().chain(&self.fsync).any(open).then(|| {
            format!(
                "Percentiles that you did not give are guessed from {name}. `p100 TIME` gives the \
                 worst of a few thousand; what is rarer is for `tune --survive`."
            )
        })
    }

    /// The machine in one line.
    pub fn about(&self, machine: &Hardware) -> String {
        match self.rtt.is_some() || self.fsync.is_some() {
            true => format!("as given: {}", about(machine)),
            false => format!("{}: {}", self.name(), about(machine)),
        }
    }

    /// The profile that was named, with what was given in place of its own.
    pub fn constants(&self, session: &Session) -> Result<Constants, Error> {
        let mut constants = Constants::load(session, self.name())?;
        for (name, value, flag) in self.given(&constants.hardware)? {
            let origin = format!("Given as {flag}; the rest of it follows {}.", self.name());
            constants.set(name, &value, &origin);
        }
        Ok(constants)
    }

    /// The settings that move a scenario to this machine.
    pub fn settings(
        &self,
        session: &Session,
        scenario: &str,
    ) -> Result<Vec<(String, String)>, Error> {
        let mut sets: Vec<_> =
            self.profile.iter().map(|p| ("profile".to_string(), p.clone())).collect();
        let own = session.scenario(scenario, &[])?;
        let other = session.scenario(scenario, &sets)?;
        let free: Vec<&str> = priced(&own).difference(&priced(&other)).copied().collect();
        if !free.is_empty() {
            let profile = self.name();
            let free = free.join(", ");
            session.note(&format!(
                "warning: {profile} has no price for {free}: that work takes no time\n"
            ));
        }
        let given = self.given(&other.profile.hardware)?.into_iter();
        sets.extend(given.map(|(constant, value, _)| (format!("profile.{constant}"), value)));
        Ok(sets)
    }

    /// What was given in place of such a machine's constants: name, value, and the flag as it was typed.
    pub fn given(&self, base: &Hardware) -> Result<Vec<(&'static str, String, String)>, Error> {
        let mut given = Vec::new();
        if let Some(text) = &self.rtt {
            let trip =
                self.known("--rtt", text, |p| round_trip(base, p))?.with_median(&base.link_latency);
            let all = trip.one_way().completed(&base.link_latency, Tail::Amount);
            given.push(("link_latency", show_quantiles(&all), format!("--rtt {text}")));
        }
        if let Some(text) = &self.fsync {
            let known = self.known("--fsync", text, |p| sync(base, p))?;
            let all = known.completed(&base.disk_sync, Tail::Factor);
            given.push(("disk_sync", show_quantiles(&all), format!("--fsync {text}")));
        }
        Ok(given)
    }

    /// What a flag says. A longer tail alone leaves the rest of a machine that was named as it is, and the
    /// worst alone says nothing of the rest of any.
    fn known(
        &self,
        flag: &str,
        text: &str,
        base: impl Fn(u32) -> Duration,
    ) -> Result<Known, Error> {
        let known =
            Known::parse(text, ALLOWED).map_err(|why| Error::usage(format!("{flag}: {why}")))?;
        let from = if self.profile.is_some() { HALF + 1 } else { ALL };
        Ok(known.on_top_of(from, |p| nanos(base(p))))
    }
}

/// The kinds of work that take time on a scenario's machine.
fn priced(scenario: &Scenario) -> BTreeSet<&str> {
    scenario.profile.constants.iter().filter_map(|constant| constant.price_of()).collect()
}

/// A quantile of the round trip between two hosts.
pub fn round_trip(machine: &Hardware, p: u32) -> Duration {
    Duration::from_nanos(shape::round_trip_ns(&machine.link_latency, p))
}

/// A quantile of a sync.
pub fn sync(machine: &Hardware, p: u32) -> Duration {
    Duration::from_nanos(machine.disk_sync.at_ppm(u64::from(p)))
}

/// What a machine is, in a few words.
pub fn about(machine: &Hardware) -> String {
    let told = |of: fn(&Hardware, u32) -> Duration| {
        let [p50, p99, worst] = [HALF, P99, ALL].map(|p| time(nanos(of(machine, p))));
        format!("{p50} (p99 {p99}, worst {worst})")
    };
    format!("round trip {}, sync {}", told(round_trip), told(sync))
}

/// Nanoseconds as people say them, to three digits.
pub fn time(ns: u64) -> String {
    let (number, unit) = match ns {
        0..1_000 => return format!("{ns} ns"),
        1_000..1_000_000 => (ns as f64 / 1e3, "us"),
        1_000_000..1_000_000_000 => (ns as f64 / 1e6, "ms"),
        _ => (ns as f64 / 1e9, "s"),
    };
    let places = if number < 10.0 { 2 } else { usize::from(number < 100.0) };
    let text = format!("{number:.places$}");
    let text = if places > 0 { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    format!("{text} {unit}")
}

#[cfg(test)]
mod tests {
    use host::settings::Settings;

    use super::*;

    #[test]
    fn a_longer_tail_leaves_the_rest_of_a_machine_alone() {
        let mut base = Hardware::default();
        base.set("disk_sync", "p0 1ms, p50 2ms, p99 8ms, p100 30ms").unwrap();
        base.set("link_latency", "p0 19ms, p50 20ms, p100 22ms").unwrap();
        let ms = |profile: Option<&str>, text: &str| {
            let profile = profile.map(String::from);
            let given = Some(text.to_string());
            let args = MachineArgs { profile, rtt: given.clone(), fsync: given };
            let mut new = base.clone();
            for (name, value, _) in args.given(&base).unwrap() {
                new.set(name, &value).unwrap();
            }
            [sync, round_trip].map(|of| [HALF, P99].map(|p| of(&new, p).as_millis()))
        };
        assert_eq!(ms(None, "p100 1s"), [[2, 8], [40, 41]]);
        assert_eq!(ms(Some("mine.toml"), "p99 80ms"), [[2, 80], [40, 80]]);
        assert_eq!(ms(None, "p99 80ms")[0], [20, 80], "nothing else is known of that disk");
        assert_eq!(ms(Some("mine.toml"), "p99 4ms")[0], [1, 4], "a quicker one");
    }

    #[test]
    fn times_have_three_digits() {
        let told = [999, 60_000, 1_234_000, 30_040_000, 123_456_789, 100_000_000, 2_000_000_000];
        let said = ["999 ns", "60 us", "1.23 ms", "30 ms", "123 ms", "100 ms", "2 s"];
        assert_eq!(told.map(time), said);
    }
}
