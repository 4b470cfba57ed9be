//! Runs the step of [`Storm::setup`](crate::Storm::setup) in a re-executed test.

use std::time::Duration;

/// The time that the program gets to start listening, as it does before the clients.
const START_DELAY: Duration = Duration::from_secs(1);

/// Runs `step`, which returns the cause of its failure, and returns the exit code.
pub(crate) fn run(step: impl FnOnce() -> Option<String>) -> i32 {
    // The default hook ends with a note about backtraces.
    std::panic::set_hook(Box::new(|panic| print_cause(&panic.to_string())));
    std::thread::sleep(START_DELAY);
    step().inspect(|cause| print_cause(cause)).map_or(0, |_| 1)
}

/// Prints `cause` as one line, because the simulator quotes only the end of the output.
fn print_cause(cause: &str) {
    println!("{}", cause.split_whitespace().collect::<Vec<_>>().join(" "));
}
