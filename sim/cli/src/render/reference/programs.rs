//! Which names apply to unmodified programs. Only faults declare that: a check runs with any
//! node, and merely compares nothing without the events that it needs.
//! `sim/tests/programs/listed.rs` compares these lists with a run of programs under every check.

use seed::fault::properties::Facility;
use seed::registry::Registry;

use super::entry::Topic;

/// The node that runs a command.
pub(crate) const NODE: &str = "program";

const WORKLOADS: &[&str] = &["antithesis", "final_command", "program", "setup", "wire_put"];

#[rustfmt::skip]
const CHECKS: &[&str] = &[
    "acked_durable", "assertion", "command_succeeds", "consistent", "final_command_succeeds",
    "degradation", "goodput_back", "latency", "linearizable", "never_printed", "no_corruption_reported",
    "no_process_crash", "read_fresh", "reads_valid", "requests_succeed", "sanitizer", "service_recovers",
    "service_healthy", "tail_lost", "test_setup", "unanswered", "unchecked", "usage",
];

#[rustfmt::skip]
const METRICS: &[&str] = &[
    "acks", "calls_unanswered", "connections_max", "device_syncs", "disk_used_max", "failures",
    "frame_bytes", "frames", "goodput_calm", "goodput_end", "goodput_ratio", "lost_bytes",
    "no_ack_cut_off", "no_ack_max", "nodes_excused", "nodes_refused", "open_files_max", "read_p50",
    "read_p99", "reads_cut_off", "request_rate",
    "tails_lost", "throughput", "unfinished", "unknowns", "write_max", "write_mean", "write_p50",
    "write_p99", "write_q1_mean", "write_q2_mean", "write_q3_mean", "write_q4_mean",
    "write_slowdown", "writes_cut_off", "writes_failed",
    "calm_read_p50", "calm_read_p99", "calm_timeouts", "calm_write_max", "calm_write_p50",
    "calm_write_p99", "file_written_bytes", "files_max", "outage_after_fault_max", "slowdowns",
];

/// The workloads, checks and metrics that observe the roles which `leader_when` reads from a log.
#[rustfmt::skip]
const NEEDING_ROLES: &[&str] = &[
    "await_leader", "election_safety", "elections", "leader_changed", "leader_changes",
    "leader_within", "needless_elections", "no_leader_cut_off", "no_leader_max", "no_leader_total",
    "no_needless_election", "reelections", "unexplained_elections",
];

/// Whether a name applies to unmodified programs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Support {
    Yes,
    /// Only if the scenario sets `leader_when`.
    WithRoles,
    No,
}

pub(crate) fn support(registry: &Registry, topic: Topic, name: &str) -> Support {
    let applies = match topic {
        Topic::Node => name == NODE,
        Topic::Fault => !matches!(
            registry.fault_properties(name).acts_on,
            Some(Facility::Tasks | Facility::MessageClasses | Facility::BuiltInClients)
        ),
        Topic::Workload | Topic::Check | Topic::Metric if NEEDING_ROLES.contains(&name) => {
            return Support::WithRoles;
        }
        Topic::Workload => WORKLOADS.contains(&name),
        Topic::Check => CHECKS.contains(&name),
        Topic::Metric => METRICS.contains(&name),
        _ => false,
    };
    if applies { Support::Yes } else { Support::No }
}
