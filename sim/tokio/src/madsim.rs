//! madsim, whose tests run as a [`Sim`]. One line moves a file of such tests to Wavetank:
//!
//! ```no_run
//! use wavetank_tokio::madsim;
//!
//! #[madsim::test]
//! async fn server_survives_a_restart() {
//!     let handle = madsim::runtime::Handle::current();
//!     let server = handle.create_node().ip([10, 0, 0, 1].into()).init(|| async {}).build();
//!     handle.restart(server.id());
//! }
//! ```
//!
//! The test kills, pauses and restarts its nodes itself, and gets no other faults. It runs with 20 seeds,
//! some of them twice, and a failure gets a report.
//!
//! [`Sim`]: crate::sim::Sim

use std::fmt::Debug;
use std::time::Duration;

pub use ::madsim::*;
pub use wavetank_tokio_macros::test;

use crate::sim::{HostResult, Sim};

/// The virtual time that a test may take, unless `MADSIM_TEST_TIME_LIMIT` says otherwise.
const TIME_LIMIT: Duration = Duration::from_secs(3_600);

/// What `#[madsim::test]` expands to. It reads madsim's variables, except `MADSIM_TEST_JOBS` and
/// `MADSIM_ALLOW_SYSTEM_THREAD`.
#[doc(hidden)]
#[track_caller]
pub fn run_as_sim<F: Future<Output: TestOutput> + 'static>(test: fn() -> F) -> F::Output {
    let settings = runtime::Builder::from_env();
    let (network, limit) = (settings.config.net, settings.time_limit.unwrap_or(TIME_LIMIT));
    let script = move |_| {
        net::NetSim::current().update_config(|config| config.clone_from(&network));
        async move {
            let output = time::timeout(limit, test()).await;
            output.unwrap_or_else(|_| panic!("time limit exceeded: {limit:?}")).into_result()
        }
    };
    Sim::new().script(script).duration(limit).run();
    TestOutput::passed()
}

/// What a test may return: `()` or `Result<(), E>`.
pub trait TestOutput: HostResult {
    #[doc(hidden)]
    fn passed() -> Self;
}

impl TestOutput for () {
    fn passed() {}
}

impl<E: Debug> TestOutput for Result<(), E> {
    fn passed() -> Self {
        Ok(())
    }
}
