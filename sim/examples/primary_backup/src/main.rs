//! Plugs a custom system into Wavetank. The registry combines the node, workload and check in this
//! directory with the built-in faults and two generic checks. `cli::main` then
//! provides the command line, including sweeps, timelines and `verify`. See `sim/docs/your-node.md`
//! for a walkthrough.

#[cfg(not(madsim))]
compile_error!(
    "build this inside the project directory, where .cargo/config.toml sets `--cfg madsim`"
);

mod node;
mod one_primary;
mod pair_put;

use std::process::ExitCode;

use kernel::registry::{EmbeddedFile, Registry, define_node};

/// The built-in checks that apply to any key-value store.
const KV_CHECKS: [&str; 2] = ["acked_durable", "latency"];

const BUILTIN_SCENARIOS: &[EmbeddedFile] = &[
    ("partition_splits_pair", include_str!("../scenarios/partition_splits_pair.toml")),
    ("partition_halts_pair", include_str!("../scenarios/partition_halts_pair.toml")),
    ("pair_swarm", include_str!("../scenarios/pair_swarm.toml")),
];

fn main() -> ExitCode {
    let about = "A key-value store with a primary, and a backup that takes over after a timeout.";
    let mut checks = checks::definitions();
    checks.retain(|check| KV_CHECKS.contains(&check.word));
    checks.push(one_primary::registry_entry());
    let registry = Registry {
        nodes: vec![define_node(
            "primary_backup",
            about,
            &[node::NO_FSYNC],
            &[node::PairEvent::WORDS],
            node::PairNodeConfig::validate,
            node::run_node,
        )],
        workloads: vec![pair_put::registry_entry()],
        faults: faults::words(),
        checks,
        scenarios: BUILTIN_SCENARIOS.to_vec(),
        measures: checks::metric_descriptions(),
        home: "sim/examples/primary_backup",
        program: "cargo run --release -p primary-backup --",
        ..Registry::default()
    };
    ExitCode::from(cli::main(registry) as u8)
}
