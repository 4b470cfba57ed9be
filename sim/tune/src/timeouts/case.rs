//! What is asked about: a system on a machine under a load, and what it is to live through. It becomes one
//! scenario for each thing that is tried: calm, a crash of the leader, and each trouble. They are short, for
//! writes are what costs: the load begins once there is a leader, and ends by its count soon after the fault.
//!
//! Left out: several troubles at once.

use std::time::Duration;

use host::unit::{Size, show, show_size, show_span};
use kernel::text::toml_string;

use super::trouble::Trouble;
use crate::machine::constants::Constants;
use crate::machine::load::{Clients, Load};
use crate::machine::shape::{ALL, HALF};
use crate::machine::{round_trip, sync};
use crate::systems::{System, Timing};

/// The store's client gives a connection half a second.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(450);
const SYNC_MAX: Duration = Duration::from_secs(1);
const TROUBLES_MAX: usize = 16;
/// Upper election time-outs in which a leader is found, whatever votes are split.
const ROUNDS: u32 = 12;
/// The keys by which cells differ.
pub const KEYS: [&str; 5] = ["heartbeat", "election_timeout", "tick", "boot", "duration"];

/// A cluster.
#[derive(Clone)]
pub struct Case {
    /// Whose code it stands for.
    pub system: &'static System,
    /// Each of its machines.
    pub machine: Constants,
    /// Its members and clients.
    pub load: Load,
    /// The troubles that were named.
    pub survive: Vec<Trouble>,
}

/// What is tried.
#[derive(Clone, Debug)]
pub enum Test {
    /// Nothing but the machine's own tails.
    Calm,
    /// The leader dies.
    Crash,
    /// The trouble at this place.
    Trouble(usize, Trouble),
}

impl Test {
    /// The name of its scenario.
    pub fn name(&self) -> String {
        match self {
            Test::Calm => "calm".to_string(),
            Test::Crash => "crash".to_string(),
            Test::Trouble(at, trouble) => format!("{}_{}", trouble.kind, at + 1),
        }
    }
}

impl Case {
    /// Refuses what cannot be answered.
    pub fn check(&self) -> Result<(), String> {
        let machine = &self.machine.hardware;
        let System { word, value_max, .. } = self.system;
        if self.load.value > *value_max {
            return Err(format!(
                "--value: {word} takes {} at most, as it comes",
                show_size(*value_max)
            ));
        }
        if round_trip(machine, HALF) > ROUND_TRIP_MAX || sync(machine, HALF) > SYNC_MAX {
            let [trip, sync] = [ROUND_TRIP_MAX, SYNC_MAX].map(show);
            return Err(format!(
                "a usual round trip may take {trip} at most, and a usual sync {sync}"
            ));
        }
        if self.survive.len() > TROUBLES_MAX {
            return Err(format!("--survive: {TROUBLES_MAX} at most"));
        }
        Ok(())
    }

    /// Those that were named, and those that are assumed unless one of those covers them.
    pub fn troubles(&self) -> Vec<Trouble> {
        let mut assumed = Trouble::of(&self.machine.hardware);
        assumed.retain(|one| !self.survive.iter().any(|named| named.covers(one)));
        [self.survive.clone(), assumed].concat()
    }

    /// All that is tried: calm, a crash, then the troubles.
    pub fn tests(&self) -> Vec<Test> {
        let troubles =
            self.troubles().into_iter().enumerate().map(|(at, one)| Test::Trouble(at, one));
        [Test::Calm, Test::Crash].into_iter().chain(troubles).collect()
    }

    /// Its clients.
    pub fn clients(&self) -> Clients {
        self.load.clients(&self.machine.hardware)
    }

    /// Cases that differ in one thing: a word for it, what it is, and the case.
    pub fn others(&self) -> Vec<(&'static str, String, Case)> {
        let on = |machine| Case { machine, ..self.clone() };
        let under = |load| Case { load, ..self.clone() };
        let twice = |one: Trouble| Trouble { lasts: 2 * one.lasts, ..one };
        let survive = self.troubles().into_iter().map(twice).collect();
        let disk = self.machine.with_syncs("Four times as long.", |ns| 4 * ns);
        let link = self.machine.with_links("25 ms longer.", |ns| ns + 25_000_000);
        let value = Size(10 * self.load.value.0);
        let members = self.load.members + 2;
        let mut all = vec![
            ("troubles", "troubles twice as long".to_string(), Case { survive, ..self.clone() }),
            ("disk", "syncs 4 times as slow".to_string(), on(disk)),
            ("link", "round trip 50 ms longer".to_string(), on(link)),
            (
                "values",
                format!("values of {}", show_size(value)),
                under(Load { value, ..self.load }),
            ),
            ("members", format!("{members} members"), under(Load { members, ..self.load })),
        ];
        all.retain(|(.., case)| case.check().is_ok());
        all
    }

    /// Names and texts of the profile and the scenarios.
    pub fn files(&self) -> Vec<(String, String)> {
        let scenarios = self.tests().into_iter().map(|test| (test.name(), self.scenario(&test)));
        let profile =
            ("machine".to_string(), self.machine.text("The machine that `tune` was asked about."));
        [profile].into_iter().chain(scenarios).collect()
    }

    /// After this time clients have found the leader, and are at their pace.
    fn lead(&self) -> Duration {
        let machine = &self.machine.hardware;
        let found = 6 * round_trip(machine, HALF) + 3 * sync(machine, HALF);
        Duration::from_millis(50 + (found + self.clients().pace).as_millis() as u64)
    }

    fn writes(&self, test: &Test) -> u64 {
        let Clients { count, rate, .. } = self.clients();
        let during = |time: Duration| rate * time.as_millis() as u64 / 1_000;
        3 * count
            + match test {
                Test::Calm => (10 * rate).clamp(200, 1_000),
                Test::Crash => during(self.lead()),
                Test::Trouble(_, trouble) => during(self.lead() + trouble.lasts),
            }
    }

    /// The values of [`KEYS`] for these settings.
    pub fn cell(&self, test: &Test, timing: Timing) -> [String; 5] {
        let ours = (self.system.ours)(timing);
        let election = ROUNDS * ours.election.max + self.lead();
        let writing = Duration::from_millis(self.writes(test) * 1_000 / self.clients().rate);
        [
            show(ours.heartbeat),
            show_span(ours.election),
            show(ours.tick),
            show(election),
            show(2 * writing + election),
        ]
    }

    fn scenario(&self, test: &Test) -> String {
        let when = show(self.lead());
        let (title, fault) = match test {
            Test::Calm => {
                ("Whether there is an election though nothing fails".to_string(), Vec::new())
            }
            Test::Crash => ("The leader dies".to_string(), vec![("kind", "crash".to_string())]),
            Test::Trouble(_, trouble) => {
                let mut keys = vec![("kind", trouble.kind.clone()), ("lasts", show(trouble.lasts))];
                keys.extend(trouble.keys.iter().map(|(key, value)| (key.as_str(), value.clone())));
                (format!("Whether {trouble} brings an election"), keys)
            }
        };
        let mut text = format!("title = {}\nprofile = \"machine.toml\"\n\n", toml_string(&title));
        text += &self.load.tables(self.clients(), self.writes(test));
        let dial = (2 * round_trip(&self.machine.hardware, ALL)).as_millis().clamp(200, 60_000);
        text += &format!("dial_timeout = \"{dial}ms\"\n");
        text += &self.system.config_lines();
        if !fault.is_empty() {
            text += "\n[[fault]]\n";
            text.extend(
                fault.iter().map(|(key, value)| format!("{key} = {}\n", toml_string(value))),
            );
            text +=
                if fault.iter().any(|(key, _)| *key == "on") { "" } else { "on = \"leader\"\n" };
            text += &format!("when = \"{when}\"\n");
        }
        text += "\n[shows]\nsymptoms = [\"reelections >= 1\"]\n";
        text + "\n[measure]\ncolumns = [\"reelections\", \"no_leader_max\", \"no_ack_max\", \
                \"write_p99\"]\n"
    }
}
