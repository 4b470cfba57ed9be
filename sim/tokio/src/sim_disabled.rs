//! The simulator is not part of this build. These names only turn a test that needs it into one
//! compile error, which names the missing flags.

/// No type implements this trait.
#[diagnostic::on_unimplemented(
    message = "`Sim` needs a build with `--cfg madsim --cfg tokio_unstable`",
    label = "the simulator is not part of this build",
    note = "run `RUSTFLAGS='--cfg madsim --cfg tokio_unstable' cargo test`, or put the flags in .cargo/config.toml",
    note = "to leave this test out of ordinary builds, start its file with `#![cfg(madsim)]`"
)]
pub trait SimulatedBuild {
    /// It stays unknown, so that the compiler does not report the rest of the expression.
    type Sim;
}

/// Needs `--cfg madsim --cfg tokio_unstable`.
pub enum Sim {}

impl Sim {
    /// Cannot be called.
    #[expect(clippy::new_ret_no_self)]
    pub fn new<'a>() -> <&'a Sim as SimulatedBuild>::Sim
    where
        &'a Sim: SimulatedBuild,
    {
        unreachable!("no type implements the trait")
    }
}

pub use {Sim as Client, Sim as Cluster, Sim as Fault, Sim as Host, Sim as Operation};

/// The result of a client or a script.
pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;
