//! The service under `Sim`, without faults, on the modelled links and disks of `ssd_lan`.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use runner::session::Session;
use seed::run::{Hooks, Options, leak, run_seed};
use wavetank_tokio as tokio;

use super::{NODE_COUNT, PORT, addresses};

super::service_and_client!();

pub fn prepare() -> crate::SeedRunner {
    static COMPLETED_OPS: AtomicU64 = AtomicU64::new(0);
    let mut sim = tokio::sim::Sim::new().hosts(NODE_COUNT, |_| serve(PORT, addresses()));
    for number in 0..NODE_COUNT {
        sim = sim.script(move |_| async move {
            COMPLETED_OPS.fetch_add(run_client(number).await?, Relaxed);
            Ok(())
        });
    }
    let registry = leak(sim.into_registry("service"));
    let scenario = Session::new(registry).load_scenario("service", &[]).expect("it is valid");
    Box::new(move |seed| {
        run_seed(&scenario, registry, &Options::seed(seed), Hooks::default())
            .expect("the run has a verdict");
        COMPLETED_OPS.swap(0, Relaxed)
    })
}
