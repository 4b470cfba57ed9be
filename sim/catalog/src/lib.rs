//! The registry of built-in nodes, workloads, faults and checks. Start reading here.
//!
//! Nodes are production code and do not depend on the simulator, so each is registered by an entry
//! in `builtin_node_types()`. Workloads, faults and checks are declared one per file in
//! `workloads/`, `faults/` and `sim/checks/`, and are listed in those crates.
//!
//! A node's futures are compiled in the crate that registers it. Registering them here instead of
//! in `sim/main.rs` means that a change to the command line or to a scenario does not recompile
//! them.
//!
//! # Supported API
//!
//! None. This crate is internal to the binary, and its interface may change in any version.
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

use host::program::ReadinessEvent;
use host::settings::Setting;
use programs::Readiness;
use seed::readiness::ReadinessCondition;
use seed::registry::{BootFn, Definition, Registry, define_node};

/// Returns a registry of all built-in code, without scenarios, studies or profiles.
pub fn registry() -> Registry {
    Registry {
        nodes: builtin_node_types(),
        workloads: workloads::definitions(),
        faults: faults::words(),
        checks: checks::definitions(),
        calibrations: broker::CALIBRATIONS.to_vec(),
        measures: checks::metric_descriptions(),
        ..Registry::default()
    }
}

/// The checks that apply to every broker scenario, including the consumer group checks.
const BROKER_CHECKS: &[&str] = &[
    "acked_never_lost",
    "offsets_unique_and_gapless",
    "high_watermark_monotonic",
    "consumer_below_high_watermark",
    "replicas_equal_below_high_watermark",
    "epoch_monotonic",
    "one_owner_per_generation",
    "old_generation_fenced",
    "commits_never_lost",
    "none_skipped",
    "election_safety",
    "leader_within(10s)",
];

fn program_readiness(settings: &programs::NodeSettings) -> Option<ReadinessCondition> {
    let service = &settings.service;
    let is_cluster_wide = match service.ready {
        Readiness::Unreported => return None,
        Readiness::SetupComplete => true,
        _ => false,
    };
    Some(ReadinessCondition::new(service.ready.show(), service.ready_within, is_cluster_wide))
}

fn builtin_node_types() -> Vec<Definition<BootFn>> {
    vec![
        define_node(
            "broker",
            "A Kafka-compatible broker with partitioned, replicated logs.",
            broker::PLANTS,
            broker::EVENT_NAMES,
            broker::Config::validate,
            broker::run,
        )
        .with_default_checks(BROKER_CHECKS),
        define_node(
            "elector",
            "A Raft node that only elects a leader; it has no state machine and no client port.",
            elector::INJECTED_BUGS,
            elector::EVENT_NAMES,
            elector::Config::validate,
            elector::run,
        )
        .with_default_checks(&[
            "election_safety",
            "one_vote_per_term",
            "leader_within(10s)",
        ]),
        define_node(
            "grid",
            "A partitioned table with page memory, checkpoints and leases (simulation only).",
            grid::INJECTED_BUGS,
            grid::EVENT_NAMES,
            grid::Config::validate,
            grid::run,
        )
        .with_host_count_validator(grid::Config::validate_host_count)
        .with_default_checks(&[
            "state_machine_safety",
            "lease_exclusive",
            "rows_readable",
            "index_consistent",
        ])
        // Lease expiry is a wall-clock time.
        .with_wall_clock_events(),
        define_node(
            "program",
            "Any unmodified program: runs a command on each host.",
            &[],
            &[
                programs::ProgramEvent::WORDS,
                programs::HistoryEvent::WORDS,
                programs::SanitizerEvent::WORDS,
                programs::RoleEvent::WORDS,
                programs::AssertionEvent::WORDS,
                ReadinessEvent::WORDS,
            ],
            programs::validate_node_settings,
            programs::node_in_project,
        )
        .with_default_checks(&["linearizable"])
        .with_default_duration_jitter("25%")
        .with_readiness(program_readiness)
        .with_services(programs::NodeSettings::service_spec)
        // A program may print or store the date.
        .with_wall_clock_events(),
        define_node(
            "store",
            "A configuration store replicated by one Raft group; it stores values of up to 2 MB.",
            store::INJECTED_BUGS,
            store::EVENT_NAMES,
            store::Config::validate,
            store::run,
        )
        .with_default_checks(&[
            "election_safety",
            "log_matching",
            "leader_completeness",
            "state_machine_safety",
            "acked_durable",
            "leader_within(10s)",
            "converged",
        ]),
    ]
}
