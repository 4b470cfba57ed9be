//! The command line: arguments and dispatch.
//!
//! Each command is one file in `commands`, with its clap arguments and a function that returns an
//! exit code. The function passes the arguments to a library, usually `kernel`, and renders the
//! typed result with `report`. Results go to stdout and diagnostics to stderr.
//!
//! # Supported API
//!
//! [`main`], and the command line that it implements: commands, flags, exit codes and JSON fields.
//!
//! # Example
//!
//! A program gets the whole command line by passing its registry to [`main`].
//! `sim/examples/primary_backup` is a complete example.
//!
//! ```no_run
//! use kernel::registry::Registry;
//!
//! let registry = Registry {
//!     // Add your nodes, workloads, faults, checks, scenarios and profiles here.
//!     home: "simulation",
//!     program: "cargo run --release --",
//!     ..Registry::default()
//! };
//! std::process::exit(cli::main(registry));
//! ```

#[cfg(not(madsim))]
compile_error!(
    "the simulator must be built with `--cfg madsim`; build it inside the repository, where \
     .cargo/config.toml sets this flag, and unset RUSTFLAGS"
);

mod args;
mod commands;
mod dispatch;
mod help;
mod reference;

/// For this repository's tests. It may change in any version.
#[doc(hidden)]
pub mod internal {
    use clap::CommandFactory;
    pub use report::reference::markdown::render_pages;
    pub use report::reference::{Entry, Topic};

    /// Returns every entry of the reference.
    pub fn reference_entries(registry: &kernel::registry::Registry) -> Vec<Entry> {
        let root = crate::dispatch::CommandLine::command();
        report::reference::entries(registry, crate::reference::command_entries(root, "wavetank"))
    }
}

use kernel::outcome::exit;
use kernel::registry::Registry;
use kernel::session::Session;

#[doc(hidden)]
pub use programs::internal::declare_only_builtin_code;

/// Runs the command line with the components in `registry`, and returns the exit code.
pub fn main(registry: Registry) -> i32 {
    let session = Session::new(kernel::run::leak(registry))
        .with_diagnostic_sink(report::progress::print_diagnostic);
    let child_result =
        kernel::serve_if_worker(&session).or_else(|| tune::compare::run_if_child_process(&session));
    let result = match child_result {
        Some(child_result) => child_result.map(|()| exit::OK),
        None => dispatch::main(&session),
    };
    let code = result.unwrap_or_else(|error| {
        report::terminal::print_stderr(&format!("error: {error}\n"));
        error.exit_code
    });
    report::terminal::final_exit_code(code)
}
