//! Microbenchmarks that a node provides for its own code, so that the CPU costs in a profile can be
//! measured instead of guessed. The node defines the work and its sizes. The caller provides a real
//! host, repeats the work and times it.
//!
//! Not modelled: contention with other work, especially for CPU caches. Each benchmark runs alone.

use std::future::Future;
use std::pin::Pin;

use crate::Host;

/// Runs a benchmark for the given number of iterations. The result depends on every iteration, so
/// that none can be optimised away. Await it in a task on the `calibrate` thread of the host that
/// prepared it.
pub type BenchmarkFn = Box<dyn FnMut(u64) -> Pin<Box<dyn Future<Output = u64> + Send>> + Send>;

/// A microbenchmark for one kind of work.
#[derive(Clone, Copy)]
pub struct Microbenchmark {
    /// The name under which a profile lists the cost of this work.
    pub kind: &'static str,
    /// A description of the work and its input.
    pub about: &'static str,
    /// The unit of input that the cost scales with: "task", "line", "byte".
    pub unit: &'static str,
    /// The size of one unit in bytes, or 0 if the cost does not depend on size.
    pub unit_bytes: u64,
    /// The input sizes to measure, in bytes, in increasing order.
    pub sizes: &'static [u64],
    /// Prepares a benchmark for an input of the given size in bytes.
    pub prepare: fn(&Host, u64) -> BenchmarkFn,
}
