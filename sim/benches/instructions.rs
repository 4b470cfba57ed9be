//! Counts instructions with valgrind. For a given build, the count does not depend on the host's
//! load. The bench runs itself twice under valgrind, once only to load a row's scenario and once to
//! load and run it, and takes the difference.
//!
//! Not counted: work in the operating system, cache misses and branch mispredictions.

use std::process::Command;

/// The flag for the process under valgrind. It is followed by a row's index and a number of seeds
/// to run.
pub const VALGRIND_CHILD_FLAG: &str = "--only-run";

/// Returns the total instructions of `seeds` seeds of the row at index `row`.
pub fn count_instructions(row: usize, seeds: u64, scenarios: &[String]) -> Result<u64, String> {
    Ok(count_with_valgrind(row, seeds, scenarios)?
        .saturating_sub(count_with_valgrind(row, 0, scenarios)?))
}

fn count_with_valgrind(row: usize, seeds: u64, scenarios: &[String]) -> Result<u64, String> {
    let output = Command::new("valgrind")
        .args(["--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null"])
        .arg(std::env::current_exe().map_err(|e| e.to_string())?)
        .args([VALGRIND_CHILD_FLAG, &row.to_string(), &seeds.to_string()])
        .args(scenarios)
        .output()
        .map_err(|e| format!("cannot start valgrind, which counts instructions: {e}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    let refs = stderr.lines().find_map(|line| line.split_once(" refs:"));
    let refs = refs.and_then(|(_, number)| number.trim().replace(',', "").parse().ok());
    refs.filter(|_| output.status.success()).ok_or_else(|| format!("valgrind: {}", stderr.trim()))
}
