//! Measures how long the first start and a failover take, so that a storm's load begins when the
//! service is up, and its faults last as long as the cluster needs to react to them.

use std::sync::Arc;
use std::time::Duration;

use runner::default_faults::USUAL_FAILOVER;
use runner::error::Error;
use runner::session::Session;
use seed::outcome::ServiceTimes;
use seed::plan::{Plan, PlannedFault, Selector, Timing};
use seed::run::{Hooks, Options, run_seed};
use seed::trigger::TriggerSource;

/// The time from the first acknowledgement to the fault, in which the guess of the leader settles.
const FAULT_DELAY_NS: u64 = 500_000_000;
/// A split vote doubles a failover, and would double the cost of every run. The shortest one counts.
const FAILOVER_SAMPLES_MAX: u64 = 3;

/// How fast a service is. The times are coarse, so that a small change of the code seldom changes the
/// scenario.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ServiceTiming {
    /// The first acknowledgement comes no later than this into the load phase.
    pub first_ack: Option<Duration>,
    /// About how long another host takes to replace a leader that has lost power, if one does.
    pub failover: Option<Duration>,
}

impl From<ServiceTimes> for ServiceTiming {
    fn from(times: ServiceTimes) -> ServiceTiming {
        let doubling = |ns: u64, round: fn(f64) -> f64| {
            let doublings = round(Duration::from_nanos(ns).div_duration_f64(USUAL_FAILOVER).log2());
            USUAL_FAILOVER * 2_u32.pow(doublings.max(0.0) as u32)
        };
        ServiceTiming {
            first_ack: times.first_ack_ns.map(|ns| doubling(ns, f64::ceil)),
            failover: times.failover_ns.map(|ns| doubling(ns, f64::round)),
        }
    }
}

/// A power loss sends no resets, so the other hosts must wait for their timeout.
fn leader_failure() -> PlannedFault {
    let source = TriggerSource::Event("op_ok".into());
    let timing = Timing::Triggered { source, on: None, nth: 1, after: FAULT_DELAY_NS };
    PlannedFault::power_loss(Selector::Leader, timing, 0, (0, 1))
}

/// Runs a storm's scenario. Its failures are left to the storm itself.
pub(super) fn measure(
    session: &Session,
    scenario: &str,
    user_settings: &[(String, String)],
    is_cluster: bool,
) -> Result<ServiceTiming, Error> {
    // Each attempt of a client command starts a process, and a wrong one fails for all of that time.
    let slow_load =
        [("duration", "60s"), ("workload.0.think", "500ms..1s"), ("workload.0.delay", "0s")];
    let slow_load = slow_load.map(|(key, value)| (key.into(), value.into()));
    let scenario = session.load_scenario(scenario, &[user_settings, &slow_load].concat())?;
    let probe = Arc::new(scenario.to_timing_probe());
    let options = |seed| Options {
        plan: Some(Plan {
            drawn: Vec::from_iter(is_cluster.then(leader_failure)),
            ..Plan::default()
        }),
        mute: scenario.checks.iter().map(|check| check.word.clone()).collect(),
        ..Options::seed(seed)
    };
    let sample = |seed| -> Result<ServiceTiming, Error> {
        Ok(run_seed(&probe, session.registry, &options(seed), Hooks::default())?
            .service_times
            .into())
    };
    let mut timing = sample(0)?;
    for seed in 1..FAILOVER_SAMPLES_MAX {
        let Some(shortest) = timing.failover.filter(|it| *it > USUAL_FAILOVER) else { break };
        timing.failover = Some(sample(seed)?.failover.map_or(shortest, |it| it.min(shortest)));
    }
    Ok(timing)
}

#[test]
fn times_are_rounded_to_doublings() {
    let rounded = |ms: u64| {
        let ns = Some(ms * 1_000_000);
        let timing = ServiceTiming::from(ServiceTimes { first_ack_ns: ns, failover_ns: ns });
        [timing.first_ack, timing.failover].map(|time| time.unwrap().as_millis())
    };
    assert_eq!(
        [0, 340, 370, 1_300].map(rounded),
        [[250, 250], [500, 250], [500, 500], [2_000, 1_000]]
    );
}
