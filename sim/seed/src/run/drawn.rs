//! Lists the settings in which a seed differs from others of its scenario, for its report.

use std::time::Duration;

use hardware::draw::RandomStreams;
use host::unit::{Ratio, show_duration};

use super::setup::{final_fault_of, health_check_of, sample_cut_off_nodes, soak_ns};
use crate::check::FinalFault;
use crate::registry::Registry;
use crate::scenario::Scenario;

/// The values that `seed` picks from `[cluster.draw]` and `[vars]`, and how its run ends where that varies.
pub fn drawn_settings(
    scenario: &Scenario,
    registry: &Registry,
    seed: u64,
) -> Vec<(String, String)> {
    let streams = RandomStreams::new(seed);
    let mut settings = Vec::from_iter(scenario.drawn_node_settings(&streams));
    settings.extend(scenario.drawn_variables(&streams));
    if scenario.check.final_fault_chance != Ratio(1_000_000) {
        let name = match final_fault_of(scenario, seed) {
            FinalFault::PowerLoss => "power_loss",
            FinalFault::Crash => "crash",
            FinalFault::None => "none",
        };
        settings.push(("final_fault".into(), name.into()));
    }
    let cut_off = sample_cut_off_nodes(scenario, seed);
    if !cut_off.is_empty() {
        let hosts: Vec<String> = cut_off.iter().map(|node| format!("n{}", node + 1)).collect();
        settings.push(("cut_off".into(), hosts.join(",")));
    }
    let soak = Duration::from_nanos(soak_ns(scenario, seed));
    if !soak.is_zero() && health_check_of(scenario, registry).is_ok_and(|check| check.is_some()) {
        settings.push(("soak".into(), show_duration(soak)));
    }
    settings
}

/// Whether `seed` has a phase in which a minority is cut off.
pub fn cuts_off_minority(scenario: &Scenario, seed: u64) -> bool {
    !sample_cut_off_nodes(scenario, seed).is_empty()
}
