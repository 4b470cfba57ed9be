//! A conformance test for simulated hosts. It makes common syscalls and prints their results,
//! omitting times, pids and anything else that differs between runs. A test runs it natively and on
//! a simulated host, and the outputs must be identical. When you add support for a syscall to the
//! simulated host, add a case here.

mod files;
mod network;
mod processes;
mod threads;

use std::fmt::Debug;

/// Prints a labelled result. An error is printed as its kind and errno only, because its text comes
/// from the library.
fn print_result<T: Debug>(label: &str, outcome: std::io::Result<T>) {
    match outcome {
        Ok(value) => println!("{label}: {value:?}"),
        Err(error) => println!("{label}: {:?} {:?}", error.kind(), error.raw_os_error()),
    }
}

fn main() {
    match std::env::args().nth(1).as_deref() {
        Some("spins") => return threads::exercise_spin_wait(),
        // The program was started by itself, as a child process.
        Some(role) => return processes::child_main(role),
        None => {}
    }
    files::exercise_files();
    threads::exercise_threads();
    network::exercise_network();
    processes::exercise_processes();
}
