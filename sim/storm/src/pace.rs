//! The times of a storm. A cluster with a timeout of 1 s does in 4 s what one with 250 ms does in 1 s,
//! and an idle second costs little. So the load, its requests and the faults all slow down with the
//! failover, and a run has as many elections and as many requests with either timeout.

use std::time::Duration;

use host::unit::{DurationRange, parse_duration, show_duration};
use runner::builder::{Table, Value};
use runner::default_faults::{CLIENT_START_DELAY, FaultTimes, USUAL_FAILOVER};

/// The longest load of a cluster, unless the user gives its length.
const FAILOVERS_PER_LOAD: u32 = 64;
/// Such a load ends after this many requests of the built-in clients, because they are what costs.
const REQUESTS_PER_LOAD: u64 = 900;
/// A user's client sends at its own pace, so it gets the length of a typical load.
const FAILOVERS_PER_TYPICAL_LOAD: u32 = 24;
/// A load of this length has the usual number of requests.
const USUAL_LOAD: Duration = Duration::from_secs(5);
const USUAL_THINK: DurationRange =
    DurationRange { min: Duration::from_millis(10), max: Duration::from_millis(50) };
const USUAL_TIMEOUT: Duration = Duration::from_secs(2);
const USUAL_SETTLE: Duration = Duration::from_secs(20);
/// The time that a cluster gets to recover, if that is more than usual. Elections can fail repeatedly.
const FAILOVERS_PER_SETTLE: u32 = 20;

pub(super) struct Pace {
    pub faults: FaultTimes,
    /// How much longer the load is than the one that the storm was given.
    added_load: Duration,
    is_failover_measured: bool,
    ends_after_requests: bool,
}

/// How the length of the load may differ from the one that a storm was given.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LoadLength {
    Fixed,
    FollowsFailover,
    FollowsRequests,
}

impl Pace {
    pub fn new(given: Duration, length: LoadLength, failover: Option<Duration>) -> Pace {
        let length = if failover.is_some() { length } else { LoadLength::Fixed };
        let time = failover.unwrap_or(USUAL_FAILOVER);
        let load = match length {
            LoadLength::Fixed => given,
            LoadLength::FollowsFailover => given.max(time * FAILOVERS_PER_TYPICAL_LOAD),
            LoadLength::FollowsRequests => given.max(time * FAILOVERS_PER_LOAD),
        };
        Pace {
            faults: FaultTimes {
                load: CLIENT_START_DELAY..CLIENT_START_DELAY + load,
                failover: time,
            },
            added_load: load - given,
            is_failover_measured: failover.is_some(),
            ends_after_requests: length == LoadLength::FollowsRequests,
        }
    }

    /// The time that most seeds reach. A fault that fires only once or twice should come before it.
    pub(crate) fn typical_end(&self) -> Duration {
        let typical = CLIENT_START_DELAY + self.faults.failover * FAILOVERS_PER_TYPICAL_LOAD;
        if self.ends_after_requests { typical } else { self.faults.load.end }
    }

    fn load_length(&self) -> Duration {
        self.faults.load.end - self.faults.load.start
    }

    /// A backoff that doubles, as TCP's do, can become as long as the faults have lasted.
    pub fn settle(&self) -> Duration {
        USUAL_SETTLE.max(self.faults.failover * FAILOVERS_PER_SETTLE) + self.added_load
    }

    /// The keys of `wire_put`. A short load that the user has chosen keeps its number of requests.
    pub(crate) fn built_in_client_keys(&self) -> Vec<(&'static str, Value)> {
        let stretch = self.faults.failover.div_duration_f64(USUAL_FAILOVER) as u32;
        let slowdown = stretch.min(self.load_length().div_duration_f64(USUAL_LOAD) as u32).max(1);
        let think =
            DurationRange { min: USUAL_THINK.min * slowdown, max: USUAL_THINK.max * slowdown };
        let within = (slowdown > 1).then(|| ("within", (USUAL_TIMEOUT * slowdown).into()));
        let ends_after = self.ends_after_requests.then(|| ("ends_after", REQUESTS_PER_LOAD.into()));
        [("think", think.into())].into_iter().chain(within).chain(ends_after).collect()
    }

    /// Lengthens `boot` if the first start would take a large part of the load. No fault then hits it.
    pub(crate) fn await_slow_start(&self, scenario: Table, first_ack: Option<Duration>) -> Table {
        let tolerated = ((CLIENT_START_DELAY + self.typical_end()) / 2).max(2 * CLIENT_START_DELAY);
        let Some(first_ack) = first_ack.filter(|it| *it > tolerated) else { return scenario };
        let boot = scenario.get("boot").and_then(|text| parse_duration(&text).ok());
        let text = format!(
            "The first request succeeded within {}, so `boot` waits for that.",
            show_duration(first_ack)
        );
        scenario.set("boot", boot.unwrap_or_default() + first_ack).note(&text)
    }

    pub fn describe(&self) -> String {
        let source =
            if self.is_failover_measured { "which a probe has measured" } else { "an assumption" };
        format!(
            "The times follow a failover of about {}, {source}.",
            show_duration(self.faults.failover)
        )
    }
}

#[test]
fn a_longer_load_gets_time_for_its_backoffs() {
    let settle = |length| Pace::new(USUAL_LOAD, length, Some(Duration::from_secs(1))).settle();
    assert_eq!(settle(LoadLength::Fixed), USUAL_SETTLE);
    assert_eq!(settle(LoadLength::FollowsRequests), Duration::from_secs(79));
}
