//! An idle tokio runtime, used only to seed tokio's thread-local generator. `tokio::select!` uses
//! that generator to pick a branch, and `tokio::sync::watch` to order its wake-ups. By default
//! tokio seeds it from a process-wide counter, so a run would depend on the runs before it.
//!
//! tokio can only be seeded under `--cfg tokio_unstable`. The built-in nodes use neither `select!`
//! nor `watch`, so the flag is optional.

use tokio_real::runtime::{Builder, Runtime};

#[cfg_attr(not(tokio_unstable), expect(unused_variables))]
pub(super) fn build_seeded_runtime(seed: u64) -> Runtime {
    let mut builder = Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio_real::runtime::RngSeed::from_bytes(&seed.to_le_bytes())); // If this unstable API of tokio has changed, run `cargo update tokio --precise 1.55.1`.
    builder.build().expect("a runtime without I/O needs no resources")
}
