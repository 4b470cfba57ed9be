//! The registry of built-in nodes, workloads, faults and checks. Start reading here.
//!
//! Each system in `sim/systems/` defines its node, and lists its checks and workloads. The faults are in
//! `faults/`.
//!
//! # Example
//!
//! A program starts from the built-in code, and adds its own scenarios and profiles:
//!
//! ```no_run
//! # const SCENARIO: &str = "";
//! # const PROFILE: &str = "";
//! let mut registry = catalog::registry();
//! assert!(registry.node("store").is_some());
//!
//! // Each entry is a name and the text of a TOML file, usually from `include_str!`.
//! registry.scenarios.push(("my_outage", SCENARIO));
//! registry.profiles.push(("my_hardware", PROFILE));
//! ```

use seed::registry::Registry;

/// Returns a registry of all built-in code, without scenarios, studies or profiles.
pub fn registry() -> Registry {
    Registry {
        nodes: vec![
            broker_system::node(),
            raft_system::node(),
            grid_system::node(),
            program_system::node(),
            store_system::node(),
        ],
        workloads: workloads::definitions(),
        faults: faults::words(),
        checks: checks::definitions(),
        calibrations: broker_system::CALIBRATIONS.to_vec(),
        measures: checks::metric_descriptions(),
        ..Registry::default()
    }
}
