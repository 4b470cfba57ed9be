//! Unmodified programs in the simulator: their node and workloads.

pub mod workloads;

use host::program::ReadinessEvent;
use host::settings::Setting;
use programs::Readiness;
use seed::readiness::ReadinessCondition;
use seed::registry::{BootFn, Definition, define_node};

/// The workloads that run programs, or speak to them.
pub fn workloads() -> Vec<Definition<std::sync::Arc<dyn seed::workload::Workload>>> {
    program_inputs::install();
    workloads::definitions()
}

fn program_readiness(settings: &programs::NodeSettings) -> Option<ReadinessCondition> {
    let service = &settings.service;
    let is_cluster_wide = match service.ready {
        Readiness::Unreported => return None,
        Readiness::SetupComplete => true,
        _ => false,
    };
    Some(ReadinessCondition::new(service.ready.show(), service.ready_within, is_cluster_wide))
}

/// The definition of the node `program`. Its futures are compiled here, and so only after an edit of this system.
pub fn node() -> Definition<BootFn> {
    program_inputs::install();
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
        programs::node,
    )
    .with_default_checks(&["linearizable"])
    .with_default_duration_jitter("25%")
    .with_readiness(program_readiness)
    .with_services(programs::NodeSettings::service_spec)
    // A program may print or store the date.
    .with_wall_clock_events()
}
