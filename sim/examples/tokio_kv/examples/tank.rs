//! Wavetank's command line, with the test as the scenario `kv`.

#[path = "../tests/sim.rs"]
mod test;

fn main() {
    let mut registry = test::sim().into_registry("kv");
    registry.program = "cargo run --release -p tokio-kv --example tank --";
    std::process::exit(cli::main(registry));
}
