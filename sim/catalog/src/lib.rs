//! Everything built in that has a name: nodes, workloads, faults and checks. Read this first.
//!
//! Nodes are production code and know nothing of the simulator, so each is one entry of `nodes()`. Workloads,
//! faults and checks are declared one per file in `workloads/`, `faults/` and `sim/checks/`, and listed there.
//!
//! The nodes' futures are compiled where they are registered. That happens here, and not in `sim/main.rs`, so
//! that a change to the command line or to a scenario does not compile them again.

use seed::registry::{Boot, Registry, Word, node};

/// A registry of all built-in code, without scenarios, studies or profiles.
pub fn registry() -> Registry {
    Registry {
        nodes: nodes(),
        workloads: workloads::words(),
        faults: faults::words(),
        checks: checks::words(),
        calibrations: broker::CALIBRATIONS.to_vec(),
        measures: checks::measures(),
        ..Registry::default()
    }
}

/// What brokers promise in every scenario, those whose consumers read in groups among them.
const OF_BROKERS: &[&str] = &[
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

fn nodes() -> Vec<Word<Boot>> {
    vec![
        node(
            "broker",
            "Brokers of partitioned, replicated logs, which Kafka's clients talk to.",
            broker::PLANTS,
            broker::EVENTS,
            broker::Config::validate,
            broker::run,
        )
        .promising(OF_BROKERS),
        node(
            "elector",
            "Raft around nothing, without a port for clients: a node that only elects.",
            elector::PLANTS,
            elector::EVENTS,
            elector::Config::validate,
            elector::run,
        )
        .promising(&["election_safety", "one_vote_per_term", "leader_within(10s)"]),
        node(
            "grid",
            "A partitioned table with page memory, checkpoints and leases; it runs in simulation only.",
            grid::PLANTS,
            grid::EVENTS,
            grid::Config::validate,
            grid::run,
        )
        .fitting(grid::Config::fits)
        .promising(&["state_machine_safety", "lease_exclusive", "rows_readable", "index_consistent"])
        // Leases end at a time of day.
        .dated(),
        node(
            "program",
            "Any program, as it is: a command that runs on each host.",
            &[],
            &[programs::ProgramEvent::WORDS, programs::HistoryEvent::WORDS],
            programs::Config::validate,
            programs::node,
        )
        .promising(&["linearizable"])
        .with_duration_jitter("25%")
        // It may print or store what day it is.
        .dated(),
        node(
            "store",
            "A replicated configuration store on one Raft group: put and read values of up to 2 MB.",
            store::PLANTS,
            store::EVENTS,
            store::Config::validate,
            store::run,
        )
        .promising(&[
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
