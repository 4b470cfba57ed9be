//! The input of a search: a system, its hardware, its load, and the disruptions that it must
//! survive. Each test becomes one scenario: no faults (`calm`), a leader crash, and each
//! disruption. The scenarios are short, because writes dominate the cost of a run. The workload
//! starts once there is a leader, and its number of writes ends it soon after the fault.
//!
//! Not modelled: several disruptions at the same time.

use std::time::Duration;

use host::unit::{Size, show_duration, show_duration_range, show_size};
use runner::builder::{Table, Value};
use util::{Invalid, invalid};

use super::disruption::TolerableFault;
use crate::machine::constants::ProfileConstants;
use crate::machine::load::{ClientPacing, ClusterAndWriteLoad};
use crate::machine::shape::{P50_PPM, P100_PPM};
use crate::machine::{fsync_latency_at_quantile, round_trip_at_quantile};
use crate::systems::{RaftTiming, TunableSystem};

/// The limit on the median round trip, because the store's client has a connect timeout of 500 ms.
const MEDIAN_ROUND_TRIP_MAX: Duration = Duration::from_millis(450);
const MEDIAN_FSYNC_MAX: Duration = Duration::from_secs(1);
const DISRUPTIONS_MAX: usize = 16;
/// The time allowed for electing a leader despite split votes, in maximum election timeouts.
const ELECTION_ROUNDS_ALLOWED: u32 = 12;
/// The scenario keys that differ between a study's cells.
pub(crate) const STUDY_CELL_KEYS: [&str; 5] =
    ["heartbeat", "election_timeout", "tick", "boot", "duration"];

/// The cluster to find timeouts for.
#[derive(Clone)]
pub struct ClusterToTune {
    /// The system that the store is configured to resemble.
    pub system: &'static TunableSystem,
    /// The profile of every host.
    pub host_profile: ProfileConstants,
    /// The cluster size and write load.
    pub load: ClusterAndWriteLoad,
    /// The disruptions given with `--survive`.
    pub user_disruptions: Vec<TolerableFault>,
}

/// A condition under which settings are tested. Each has its own scenario.
#[derive(Clone, Debug)]
pub enum TestCondition {
    /// No faults, only the hosts' own tail latencies.
    NoFaults,
    /// The leader crashes.
    LeaderCrash,
    /// A disruption, with its index in [`ClusterToTune::all_disruptions`].
    Disruption(usize, TolerableFault),
}

impl TestCondition {
    /// The name of the test's scenario.
    pub fn scenario_name(&self) -> String {
        match self {
            TestCondition::NoFaults => "calm".to_string(),
            TestCondition::LeaderCrash => "crash".to_string(),
            TestCondition::Disruption(index, disruption) => {
                format!("{}_{}", disruption.fault_name, index + 1)
            }
        }
    }
}

impl ClusterToTune {
    /// Rejects inputs that are outside the limits of the system or of the search.
    pub fn validate(&self) -> Result<(), Invalid> {
        let machine = &self.host_profile.hardware;
        let TunableSystem { name: word, value_size_max, .. } = self.system;
        if self.load.value_size > *value_size_max {
            return Err(invalid!(
                "--value: by default, {word} accepts values of at most {}",
                show_size(*value_size_max)
            ));
        }
        if round_trip_at_quantile(machine, P50_PPM) > MEDIAN_ROUND_TRIP_MAX
            || fsync_latency_at_quantile(machine, P50_PPM) > MEDIAN_FSYNC_MAX
        {
            let [round_trip, sync] = [MEDIAN_ROUND_TRIP_MAX, MEDIAN_FSYNC_MAX].map(show_duration);
            return Err(invalid!(
                "the median round trip must be at most {round_trip}, and the median fsync at most {sync}"
            ));
        }
        if self.user_disruptions.len() > DISRUPTIONS_MAX {
            return Err(invalid!("--survive: at most {DISRUPTIONS_MAX} disruptions are allowed"));
        }
        Ok(())
    }

    /// Returns the disruptions from `--survive`, followed by the default ones that none of those
    /// covers.
    pub(crate) fn all_disruptions(&self) -> Vec<TolerableFault> {
        let mut assumed = TolerableFault::defaults(&self.host_profile.hardware);
        assumed.retain(|one| {
            !self.user_disruptions.iter().any(|named| named.is_at_least_as_severe(one))
        });
        [self.user_disruptions.clone(), assumed].concat()
    }

    /// Returns all tests, in this order: no faults, a leader crash, then each disruption.
    pub(crate) fn conditions_to_test(&self) -> Vec<TestCondition> {
        let disruptions = self
            .all_disruptions()
            .into_iter()
            .enumerate()
            .map(|(index, one)| TestCondition::Disruption(index, one));
        [TestCondition::NoFaults, TestCondition::LeaderCrash]
            .into_iter()
            .chain(disruptions)
            .collect()
    }

    /// The clients that produce the load on this hardware.
    pub(crate) fn client_pacing(&self) -> ClientPacing {
        self.load.client_pacing(&self.host_profile.hardware)
    }

    /// Returns the variants for the sensitivity checks, each with one input changed, as
    /// `(directory suffix, description, case)`.
    pub(crate) fn sensitivity_variants(&self) -> Vec<(&'static str, String, ClusterToTune)> {
        let with_profile = |host_profile| ClusterToTune { host_profile, ..self.clone() };
        let with_load = |load| ClusterToTune { load, ..self.clone() };
        let doubled = |disruption: TolerableFault| TolerableFault {
            duration: 2 * disruption.duration,
            ..disruption
        };
        let user_disruptions = self.all_disruptions().into_iter().map(doubled).collect();
        let disk =
            self.host_profile.map_fsync_latency("Four times the original latency.", |ns| 4 * ns);
        let link = self
            .host_profile
            .map_link_latency("The original latency plus 25 ms.", |ns| ns + 25_000_000);
        let value_size = Size(10 * self.load.value_size.0);
        let members = self.load.member_count + 2;
        let mut all = vec![
            (
                "troubles",
                "disruptions twice as long".to_string(),
                ClusterToTune { user_disruptions, ..self.clone() },
            ),
            ("disk", "fsyncs 4 times as slow".to_string(), with_profile(disk)),
            ("link", "round trip 50 ms longer".to_string(), with_profile(link)),
            (
                "values",
                format!("values of {}", show_size(value_size)),
                with_load(ClusterAndWriteLoad { value_size, ..self.load }),
            ),
            (
                "members",
                format!("{members} members"),
                with_load(ClusterAndWriteLoad { member_count: members, ..self.load }),
            ),
        ];
        all.retain(|(.., cluster)| cluster.validate().is_ok());
        all
    }

    /// Returns the name and text of the profile and of each scenario.
    pub(crate) fn generate_files(&self) -> Vec<(String, String)> {
        let scenarios = self
            .conditions_to_test()
            .into_iter()
            .map(|test| (test.scenario_name(), self.scenario_toml(&test)));
        let profile = (
            "machine".to_string(),
            self.host_profile.to_toml("The hardware that `tune` chose timeouts for."),
        );
        [profile].into_iter().chain(scenarios).collect()
    }

    /// The time that clients need to find the leader and reach their steady rate.
    fn warm_up_time(&self) -> Duration {
        let machine = &self.host_profile.hardware;
        let find_leader = 6 * round_trip_at_quantile(machine, P50_PPM)
            + 3 * fsync_latency_at_quantile(machine, P50_PPM);
        Duration::from_millis(
            50 + (find_leader + self.client_pacing().write_interval).as_millis() as u64,
        )
    }

    fn writes_to_issue(&self, test: &TestCondition) -> u64 {
        let ClientPacing { client_count, total_writes_per_sec, .. } = self.client_pacing();
        let during = |time: Duration| total_writes_per_sec * time.as_millis() as u64 / 1_000;
        3 * client_count
            + match test {
                TestCondition::NoFaults => (10 * total_writes_per_sec).clamp(200, 1_000),
                TestCondition::LeaderCrash => during(self.warm_up_time()),
                TestCondition::Disruption(_, disruption) => {
                    during(self.warm_up_time() + disruption.duration)
                }
            }
    }

    /// Returns the values of [`STUDY_CELL_KEYS`] that run `test` with `timing`.
    pub(crate) fn study_cell_values(
        &self,
        test: &TestCondition,
        timing: RaftTiming,
    ) -> [String; 5] {
        let store_timing = (self.system.to_store_timing)(timing);
        let election =
            ELECTION_ROUNDS_ALLOWED * store_timing.election_timeout.max + self.warm_up_time();
        let writing = Duration::from_millis(
            self.writes_to_issue(test) * 1_000 / self.client_pacing().total_writes_per_sec,
        );
        [
            show_duration(store_timing.heartbeat),
            show_duration_range(store_timing.election_timeout),
            show_duration(store_timing.tick),
            show_duration(election),
            show_duration(2 * writing + election),
        ]
    }

    fn scenario_toml(&self, test: &TestCondition) -> String {
        let fault =
            |kind| Table::of_kind(kind).set("on", "leader").set("when", self.warm_up_time());
        let (title, fault) = match test {
            TestCondition::NoFaults => ("Checks for elections when nothing fails".into(), None),
            TestCondition::LeaderCrash => ("The leader crashes".into(), Some(fault("crash"))),
            TestCondition::Disruption(_, disruption) => {
                let params =
                    disruption.fault_params.iter().map(|(key, value)| (key, value.as_str()));
                let fault = fault(&disruption.fault_name).set("lasts", disruption.duration);
                (
                    format!("Checks whether {disruption} causes an election"),
                    Some(fault.set_all(params)),
                )
            }
        };
        let connect_timeout_ms =
            (2 * round_trip_at_quantile(&self.host_profile.hardware, P100_PPM))
                .as_millis()
                .clamp(200, 60_000);
        let config = self.system.store_config.iter();
        let columns = ["reelections", "no_leader_max", "no_ack_max", "write_p99"];
        self.load
            .scenario(&title, self.client_pacing(), self.writes_to_issue(test))
            .set("cluster.config.dial_timeout", format!("{connect_timeout_ms}ms"))
            .set_all(config.map(|(key, value)| (format!("cluster.config.{key}"), *value)))
            .append("fault", fault)
            .set("shows.symptoms", Value::list(["reelections >= 1"]))
            .set("measure.columns", Value::list(columns))
            .to_toml()
    }
}
