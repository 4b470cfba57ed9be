//! TABLE OF CONTENTS. Everything that has a name is registered here; read this first.
//!
//! Nodes are production code and know nothing of the simulator, so each is one entry of `nodes()`; a node
//! of your own is one more. Workloads, faults and checks are declared one per file, in `workloads/`,
//! `faults/` and `sim/checks/`, and listed in their crates. Scenarios, studies and profiles are files: inside
//! the project they are read from disk, elsewhere the copies compiled in here serve.

#[cfg(not(madsim))]
compile_error!(
    "the simulator runs on madsim, which has to be asked for. To install it, type\n\n    \
     RUSTFLAGS='--cfg madsim' cargo install --locked --git URL wavetank\n\n\
     In the project's folder .cargo/config.toml asks for it, unless RUSTFLAGS are set in the environment; \
     the real program is `cargo real`."
);

use kernel::registry::{Boot, Builtin, Registry, Word, node};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let inside = std::env::current_dir()
        .is_ok_and(|here| here.ancestors().any(|dir| dir.join("sim/main.rs").exists()));
    // Outside the project's folder it has been installed, or its place was typed.
    let typed = std::env::args().next().filter(|typed| typed.contains('/'));
    let typed = typed.map_or("wavetank", |typed| cli::quoted(&typed).leak());
    let program = if inside { "" } else { typed };
    std::process::exit(cli::main(Registry { program, ..registry() }));
}

/// Every word there is; benches use it too.
pub fn registry() -> Registry {
    Registry {
        nodes: nodes(),
        workloads: workloads::words(),
        faults: faults::words(),
        checks: checks::words(),
        scenarios: SCENARIOS.to_vec(),
        studies: STUDIES.to_vec(),
        profiles: PROFILES.to_vec(),
        documents: REPORTS.to_vec(),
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

// Every file of `sim/scenarios`, `sim/studies`, `sim/profiles` and `sim/reports`, as `build.rs` finds them.
include!(concat!(env!("OUT_DIR"), "/files.rs"));
