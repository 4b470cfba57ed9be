//! The systems whose settings `tune` can recommend. Wavetank's store is always what is simulated.
//! Each [`TunableSystem`] describes how to configure the store to resemble it, which settings it
//! allows, how they are written, what its developers advise, and how its code differs from the
//! store. Each module names the source that it is based on.
//!
//! Not supported: running those systems themselves.

use util::{Invalid, invalid};

mod etcd;
mod hashicorp;
mod kraft;
mod store;
mod system;
mod tikv;

pub(crate) use store::WAVETANK_STORE;
pub use system::TunableSystem;
pub(crate) use system::{RaftTiming, VendorAdvice};

const ALL_SYSTEMS: [&TunableSystem; 6] = [
    &WAVETANK_STORE,
    &etcd::ETCD,
    &hashicorp::CONSUL,
    &hashicorp::NOMAD,
    &kraft::KRAFT,
    &tikv::TIKV,
];

/// Looks up a system by its `--for` name, ignoring case.
pub fn system_by_name(name: &str) -> Result<&'static TunableSystem, Invalid> {
    let found = ALL_SYSTEMS.into_iter().find(|system| system.name.eq_ignore_ascii_case(name));
    found.ok_or_else(|| {
        invalid!(
            "unknown system; expected one of: {}",
            ALL_SYSTEMS.map(|system| system.name).join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use runner::changes::parse_setting;

    use super::*;

    fn parse_current_timing(system: &str, now: &str) -> Result<RaftTiming, String> {
        let now: Vec<_> =
            now.split_terminator(',').map(|one| parse_setting(one).unwrap()).collect();
        system_by_name(system)?.parse_current_timing(&now).map_err(|why| why.message)
    }

    #[test]
    fn every_candidate_is_valid_and_parses_from_its_displayed_form() {
        for system in ALL_SYSTEMS {
            assert_eq!(parse_current_timing(system.name, ""), Ok(system.default_timing));
            for timing in (system.timings_to_try)() {
                let now: String = (system.setting_columns)(timing)
                    .iter()
                    .map(|(k, v)| format!("{k}={v},"))
                    .collect();
                assert_eq!(parse_current_timing(system.name, &now), Ok(timing), "{now}");
                let store_timing = (system.to_store_timing)(timing);
                assert!(
                    store_timing.tick <= store_timing.heartbeat
                        && store_timing.heartbeat + store_timing.tick
                            <= store_timing.election_timeout.min,
                    "{now}"
                );
            }
        }
    }

    #[test]
    fn settings_that_a_system_forbids_are_rejected() {
        for (system, now, why) in [
            ("etcd", "heartbeat=100ms,election=499ms", "5 times"),
            ("etcd", "election-timeout=50001", "50000"),
            ("consul", "raft_multiplier=11", "1 to 10"),
            ("nomad", "heartbeat=1s", "its settings are raft_multiplier"),
            ("kraft", "fetch.timeout.ms=500", "500 ms"),
            ("tikv", "raft-heartbeat-ticks=10", "fewer"),
            ("store", "heartbeat=1s,election=1s", "shorter"),
        ] {
            let error = parse_current_timing(system, now).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn settings_are_formatted_in_each_systems_syntax() {
        let written = |system, now| {
            (system_by_name(system).unwrap().format_settings)(
                parse_current_timing(system, now).unwrap(),
            )
        };
        assert_eq!(written("etcd", ""), "--heartbeat-interval=100 --election-timeout=1000");
        assert_eq!(written("consul", ""), "performance { raft_multiplier = 5 }");
        assert_eq!(written("nomad", ""), "server { raft_multiplier = 1 }");
        assert!(
            written("tikv", "raft-base-tick-interval=200ms")
                .contains("max-leader-lease = \"1800ms\"")
        );
        let pasted = "--heartbeat-interval=200 --election-timeout=2000";
        assert_eq!(written("etcd", pasted), pasted);
        let ticked =
            (etcd::ETCD.to_store_timing)(parse_current_timing("etcd", "election=1050").unwrap());
        assert_eq!(ticked, RaftTiming::from_ms(100, 100, [1_000, 1_900]));
    }
}
