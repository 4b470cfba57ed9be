//! A node written for madsim-tokio, and the registry that plugs it into Wavetank. Tasks, timers,
//! channels and random numbers are tokio's and madsim's; only the network and the disk come from
//! `host::Host`. See `sim/docs/madsim.md`.

#[cfg(not(all(madsim, tokio_unstable)))]
compile_error!("build this with `--cfg madsim --cfg tokio_unstable`, as .cargo/config.toml does");

// A standalone package would write `tokio = { package = "madsim-tokio" }` in its Cargo.toml.
extern crate madsim_tokio as tokio;

mod client;
mod message;
mod node;

use std::process::ExitCode;

use kernel::registry::{NoParams, Registry, define_node};

/// The built-in checks that apply to any key-value store.
const KV_CHECKS: [&str; 2] = ["acked_durable", "latency"];

fn main() -> ExitCode {
    let about = "One shard of a key-value store with group commit, written for madsim-tokio.";
    let run = |host, _: NoParams, members| node::run_shard_node(host, members);
    let mut checks = checks::definitions();
    checks.retain(|check| KV_CHECKS.contains(&check.word));
    let registry = Registry {
        nodes: vec![define_node("shard", about, node::INJECTED_BUGS, &[], |_| Ok(()), run)],
        workloads: vec![client::registry_entry()],
        faults: faults::words(),
        checks,
        scenarios: vec![("shard_swarm", include_str!("../scenarios/shard_swarm.toml"))],
        measures: checks::metric_descriptions(),
        home: "sim/examples/madsim_kv",
        program: "cargo run --release -p madsim-kv --",
        ..Registry::default()
    };
    ExitCode::from(cli::main(registry) as u8)
}
