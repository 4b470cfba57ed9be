//! The service on turmoil, with its cheapest settings: messages and files have no latency.

use std::cell::Cell;
use std::rc::Rc;

use super::{NODE_COUNT, PORT, addresses};

mod tokio {
    pub use ::tokio::{io, spawn, sync, time};
    pub use turmoil::fs::shim::tokio::fs;
    pub use turmoil::net;
}

super::service_and_client!();

pub fn run(seed: u64) -> u64 {
    let mut builder = turmoil::Builder::new();
    builder.rng_seed(seed).simulation_duration(Duration::from_secs(600));
    let mut sim = builder.max_message_latency(Duration::ZERO).build();
    let completed_ops = Rc::new(Cell::new(0));
    for number in 0..NODE_COUNT {
        sim.host(format!("n{}", number + 1), || async { Ok(serve(PORT, addresses()).await?) });
        let completed_ops = completed_ops.clone();
        sim.client(format!("c{number}"), async move {
            let count = run_client(number).await?;
            completed_ops.update(|total| total + count);
            Ok(())
        });
    }
    sim.run().expect("the simulation finishes");
    completed_ops.get()
}
