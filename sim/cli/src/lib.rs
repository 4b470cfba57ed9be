//! The command line: arguments and dispatch.
//!
//! Each command is one file in `commands`, with its clap arguments and a function that returns an
//! exit code. The function passes the arguments to a library, such as `sweep`, and renders the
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
//! use seed::registry::Registry;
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
mod breakpoint;
mod commands;
mod dispatch;
mod help;
pub mod reference;
pub mod render;

use runner::session::Session;
use seed::outcome::exit;
use seed::registry::Registry;

pub use programs::declare_only_builtin_code;

/// Runs the command line with the components in `registry`, and returns the exit code.
pub fn main(registry: Registry) -> i32 {
    // `storm` and `crash` start programs whatever the registry has.
    program_inputs::install();
    let session = Session::new(seed::run::leak(registry))
        .with_diagnostic_sink(report::progress::print_diagnostic);
    let child_result = sweep::worker::serve_if_worker(&session)
        .or_else(|| study::worker::serve_if_worker(&session))
        .or_else(|| tune::compare::run_if_child_process(&session));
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
