//! tokio, with a simulated network, disk and clock. Depend on this crate under tokio's name:
//!
//! ```toml
//! tokio = { package = "wavetank-tokio", git = "URL", features = ["full"] }
//! ```
//!
//! In an ordinary build it only re-exports tokio. With `--cfg madsim --cfg tokio_unstable`, the
//! modules `net`, `fs` and `signal` act on a simulated host, and a [`sim::Sim`] runs such hosts from
//! a `#[test]`. Tasks, timers and channels are always tokio's own: each host has a real runtime, so
//! dependencies that spawn and sleep need no change.
//!
//! # Supported API
//!
//! Everything in these docs. The simulated types have the common methods of their namesakes in tokio,
//! which documents them. They have no file descriptor.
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
     [build]\n    rustflags = [\"--cfg\", \"madsim\", \"--cfg\", \"tokio_unstable\"]\n\n\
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
pub mod net;
#[cfg(all(madsim, tokio_unstable))]
pub mod signal;
// The compiler quotes these two lines to a test that is built without the flags.
#[cfg(all(madsim, tokio_unstable))]
pub mod sim; // This needs a build with RUSTFLAGS='--cfg madsim --cfg tokio_unstable'.
#[cfg(all(madsim, tokio_unstable))]
pub mod task;
