//! A tokio runtime that runs nothing. Entering it seeds the thread's generator, from which `tokio::select!`
//! picks a branch and `tokio::sync::watch` orders its wake-ups. Left alone, tokio seeds that generator from a
//! process-wide counter, so a seed would depend on the seeds that ran before it.
//!
//! tokio can only be seeded under `--cfg tokio_unstable`. The built-in nodes use neither `select!` nor
//! `watch`, so the flag is optional.

use tokio_real::runtime::{Builder, Runtime};

#[cfg_attr(not(tokio_unstable), expect(unused_variables))]
pub(super) fn build(seed: u64) -> Runtime {
    let mut builder = Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio_real::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    builder.build().expect("a runtime without I/O needs no resources")
}
