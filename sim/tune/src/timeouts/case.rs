//! The input of a search: a system, its hardware, its load, and the disruptions that it must
//! survive. Each test becomes one scenario: no faults (`calm`), a leader crash, and each
//! disruption. The scenarios are short, because writes dominate the cost of a run. The workload
//! starts once there is a leader, and its number of writes ends it soon after the fault.
//!
//! Not modelled: several disruptions at the same time.

use std::time::Duration;

use host::unit::{Size, show, show_size, show_span};
use kernel::text::toml_string;

use super::disruption::Disruption;
use crate::machine::constants::Constants;
use crate::machine::load::{Clients, Load};
use crate::machine::shape::{P50, P100};
use crate::machine::{fsync_latency, round_trip};
use crate::systems::{System, Timing};

/// The limit on the median round trip, because the store's client has a connect timeout of 500 ms.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(450);
const SYNC_MAX: Duration = Duration::from_secs(1);
const DISRUPTIONS_MAX: usize = 16;
/// The time allowed for electing a leader despite split votes, in maximum election timeouts.
const ELECTION_ROUNDS: u32 = 12;
/// The scenario keys that differ between a study's cells.
pub const CELL_KEYS: [&str; 5] = ["heartbeat", "election_timeout", "tick", "boot", "duration"];

/// The cluster to find timeouts for.
#[derive(Clone)]
pub struct Case {
    /// The system that the store is configured to resemble.
    pub system: &'static System,
    /// The profile of every host.
    pub machine: Constants,
    /// The cluster size and write load.
    pub load: Load,
    /// The disruptions given with `--survive`.
    pub survive: Vec<Disruption>,
}

/// A condition under which settings are tested. Each has its own scenario.
#[derive(Clone, Debug)]
pub enum Test {
    /// No faults, only the hosts' own tail latencies.
    NoFaults,
    /// The leader crashes.
    Crash,
    /// A disruption, with its index in [`Case::disruptions`].
    Disruption(usize, Disruption),
}

impl Test {
    /// The name of the test's scenario.
    pub fn name(&self) -> String {
        match self {
            Test::NoFaults => "calm".to_string(),
            Test::Crash => "crash".to_string(),
            Test::Disruption(index, disruption) => format!("{}_{}", disruption.kind, index + 1),
        }
    }
}

impl Case {
    /// Rejects inputs that are outside the limits of the system or of the search.
    pub fn validate(&self) -> Result<(), String> {
        let machine = &self.machine.hardware;
        let System { name: word, value_max, .. } = self.system;
        if self.load.value > *value_max {
            return Err(format!(
                "--value: by default, {word} accepts values of at most {}",
                show_size(*value_max)
            ));
        }
        if round_trip(machine, P50) > ROUND_TRIP_MAX || fsync_latency(machine, P50) > SYNC_MAX {
            let [trip, sync] = [ROUND_TRIP_MAX, SYNC_MAX].map(show);
            return Err(format!(
                "the median round trip must be at most {trip}, and the median fsync at most {sync}"
            ));
        }
        if self.survive.len() > DISRUPTIONS_MAX {
            return Err(format!("--survive: at most {DISRUPTIONS_MAX} disruptions are allowed"));
        }
        Ok(())
    }

    /// Returns the disruptions from `--survive`, followed by the default ones that none of those
    /// covers.
    pub fn disruptions(&self) -> Vec<Disruption> {
        let mut assumed = Disruption::defaults(&self.machine.hardware);
        assumed.retain(|one| !self.survive.iter().any(|named| named.covers(one)));
        [self.survive.clone(), assumed].concat()
    }

    /// Returns all tests, in this order: no faults, a leader crash, then each disruption.
    pub fn tests(&self) -> Vec<Test> {
        let disruptions = self
            .disruptions()
            .into_iter()
            .enumerate()
            .map(|(index, one)| Test::Disruption(index, one));
        [Test::NoFaults, Test::Crash].into_iter().chain(disruptions).collect()
    }

    /// The clients that produce the load on this hardware.
    pub fn clients(&self) -> Clients {
        self.load.clients(&self.machine.hardware)
    }

    /// Returns the variants for the sensitivity checks, each with one input changed, as
    /// `(directory suffix, description, case)`.
    pub fn variants(&self) -> Vec<(&'static str, String, Case)> {
        let with_profile = |machine| Case { machine, ..self.clone() };
        let with_load = |load| Case { load, ..self.clone() };
        let doubled =
            |disruption: Disruption| Disruption { lasts: 2 * disruption.lasts, ..disruption };
        let survive = self.disruptions().into_iter().map(doubled).collect();
        let disk = self.machine.map_fsync_latency("Four times the original latency.", |ns| 4 * ns);
        let link =
            self.machine.map_link_latency("The original latency plus 25 ms.", |ns| ns + 25_000_000);
        let value = Size(10 * self.load.value.0);
        let members = self.load.members + 2;
        let mut all = vec![
            ("troubles", "disruptions twice as long".to_string(), Case { survive, ..self.clone() }),
            ("disk", "fsyncs 4 times as slow".to_string(), with_profile(disk)),
            ("link", "round trip 50 ms longer".to_string(), with_profile(link)),
            (
                "values",
                format!("values of {}", show_size(value)),
                with_load(Load { value, ..self.load }),
            ),
            ("members", format!("{members} members"), with_load(Load { members, ..self.load })),
        ];
        all.retain(|(.., case)| case.validate().is_ok());
        all
    }

    /// Returns the name and text of the profile and of each scenario.
    pub fn files(&self) -> Vec<(String, String)> {
        let scenarios = self.tests().into_iter().map(|test| (test.name(), self.scenario(&test)));
        let profile = (
            "machine".to_string(),
            self.machine.to_toml("The hardware that `tune` chose timeouts for."),
        );
        [profile].into_iter().chain(scenarios).collect()
    }

    /// The time that clients need to find the leader and reach their steady rate.
    fn warm_up(&self) -> Duration {
        let machine = &self.machine.hardware;
        let find_leader = 6 * round_trip(machine, P50) + 3 * fsync_latency(machine, P50);
        Duration::from_millis(50 + (find_leader + self.clients().interval).as_millis() as u64)
    }

    fn writes(&self, test: &Test) -> u64 {
        let Clients { count, rate, .. } = self.clients();
        let during = |time: Duration| rate * time.as_millis() as u64 / 1_000;
        3 * count
            + match test {
                Test::NoFaults => (10 * rate).clamp(200, 1_000),
                Test::Crash => during(self.warm_up()),
                Test::Disruption(_, disruption) => during(self.warm_up() + disruption.lasts),
            }
    }

    /// Returns the values of [`CELL_KEYS`] that run `test` with `timing`.
    pub fn cell(&self, test: &Test, timing: Timing) -> [String; 5] {
        let store_timing = (self.system.store_timing)(timing);
        let election = ELECTION_ROUNDS * store_timing.election.max + self.warm_up();
        let writing = Duration::from_millis(self.writes(test) * 1_000 / self.clients().rate);
        [
            show(store_timing.heartbeat),
            show_span(store_timing.election),
            show(store_timing.tick),
            show(election),
            show(2 * writing + election),
        ]
    }

    fn scenario(&self, test: &Test) -> String {
        let when = show(self.warm_up());
        let (title, fault) = match test {
            Test::NoFaults => ("Checks for elections when nothing fails".to_string(), Vec::new()),
            Test::Crash => ("The leader crashes".to_string(), vec![("kind", "crash".to_string())]),
            Test::Disruption(_, disruption) => {
                let mut keys =
                    vec![("kind", disruption.kind.clone()), ("lasts", show(disruption.lasts))];
                keys.extend(
                    disruption.keys.iter().map(|(key, value)| (key.as_str(), value.clone())),
                );
                (format!("Checks whether {disruption} causes an election"), keys)
            }
        };
        let mut text = format!("title = {}\nprofile = \"machine.toml\"\n\n", toml_string(&title));
        text += &self.load.scenario_tables(self.clients(), self.writes(test));
        let connect_timeout_ms =
            (2 * round_trip(&self.machine.hardware, P100)).as_millis().clamp(200, 60_000);
        text += &format!("dial_timeout = \"{connect_timeout_ms}ms\"\n");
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
