//! Wavetank's command line, with the test as the scenario `kv`, and a study of election timeouts.

#[path = "../tests/cluster/mod.rs"]
mod cluster;

use std::time::Duration;

use tokio::sim::Fault;

fn main() {
    let ms = Duration::from_millis;
    let failover = cluster::sim(None)
        .without_default_faults()
        .duration(ms(6000))
        .fault(Fault::pause().on("leader").at(ms(2000)).lasts(ms(700)))
        .fault(Fault::crash().on("leader").at(ms(4000)).lasts(Duration::ZERO));
    let mut registry = cluster::sim(None).into_registry("kv");
    // Both tests have the same hosts and clients, so one registry can run either scenario.
    registry.scenarios.extend(failover.into_registry("failover").scenarios);
    registry.studies.push(("election_timeout", include_str!("election_timeout.toml")));
    registry.program = "cargo run --example tank --";
    std::process::exit(cli::main(registry));
}
