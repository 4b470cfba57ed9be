//! Simulation tests for Rust services. A [`sim::Sim`] runs the hosts of a cluster and their clients from
//! a `#[test]`, under faults and in virtual time. The same test runs in two modes.
//!
//! **Each host is a process**, and may use threads, `std::fs` and any library. This needs no compiler
//! flags, and no change to the service or its dependencies:
//!
//! ```toml
//! [dev-dependencies]
//! wavetank-tokio = { git = "URL", features = ["sim"] }
//! ```
//!
//! **All hosts share the test's process** in a build with `--cfg madsim --cfg tokio_unstable`. That is
//! many times faster, but allows no threads. The service depends on this crate under tokio's name:
//!
//! ```toml
//! tokio = { package = "wavetank-tokio", git = "URL", features = ["full"] }
//! ```
//!
//! Without the flags that only re-exports tokio. With them, the modules `net`, `fs` and `signal` act on a
//! simulated host. Tasks, timers and channels are always tokio's own: each host has a real runtime, so
//! dependencies that spawn, sleep and open sockets need no change.
//!
//! # Supported API
//!
//! Everything in these docs. The simulated types have the common methods of their namesakes in tokio,
//! which documents them. A simulated file has no descriptor.
//!
//! # Example
//!
//! ```no_run
//! # use wavetank_tokio as tokio;
//! use tokio::io::{AsyncReadExt, AsyncWriteExt};
//! use tokio::net::{TcpListener, TcpStream};
//! use tokio::sim::Sim;
//!
//! async fn serve() -> std::io::Result<()> {
//!     let listener = TcpListener::bind("0.0.0.0:7000").await?;
//!     loop {
//!         listener.accept().await?.0.write_u8(42).await?;
//!     }
//! }
//!
//! Sim::new()
//!     .host("server", |_| serve())
//!     .script(|cluster| async move {
//!         cluster.crash("server");
//!         assert!(TcpStream::connect("server:7000").await.is_err());
//!         cluster.restart("server").await;
//!         assert_eq!(TcpStream::connect("server:7000").await?.read_u8().await?, 42);
//!         Ok(())
//!     })
//!     .run();
//! ```

pub use ::tokio::*;

#[cfg(all(madsim, not(tokio_unstable)))]
compile_error!(
    "a simulated build also needs `--cfg tokio_unstable`. In .cargo/config.toml, set\n\n    \
     [target.'cfg(all())']\n    rustflags = [\"--cfg\", \"madsim\", \"--cfg\", \"tokio_unstable\"]\n\n\
     RUSTFLAGS in the environment replaces that list."
);

#[cfg(any(feature = "axum", feature = "hyper"))]
pub mod glue;

#[cfg(all(madsim, tokio_unstable))]
pub mod fs;
#[cfg(all(madsim, tokio_unstable))]
mod libc_hooks;
#[cfg(all(madsim, tokio_unstable))]
mod machine;
#[cfg(all(madsim, tokio_unstable))]
pub mod madsim;
#[cfg(all(madsim, tokio_unstable))]
pub mod net;
#[cfg(all(madsim, tokio_unstable))]
pub mod signal;
// The compiler quotes these two lines to a test that is built with neither the feature nor the flags.
#[cfg(any(all(madsim, tokio_unstable), all(feature = "sim", not(madsim))))]
pub mod sim; // This needs the feature `sim`, or a build with RUSTFLAGS='--cfg madsim --cfg tokio_unstable'.
#[cfg(all(madsim, tokio_unstable))]
pub mod task;
