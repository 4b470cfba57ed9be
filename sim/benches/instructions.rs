//! Instructions, as valgrind counts them: the same for the same build, whatever else the machine does. The
//! bench starts itself twice under it, to read a row's scenario and to read and run it, and takes the
//! difference. Left out: what the operating system does, and what caches and branches cost.

use std::process::Command;

/// Before the number of a row and of its seeds: run them and end.
pub const ONLY_RUN: &str = "--only-run";

/// What so many seeds of that row take together, or why that is not known.
pub fn of(row: usize, seeds: u64, words: &[String]) -> Result<u64, String> {
    Ok(count(row, seeds, words)?.saturating_sub(count(row, 0, words)?))
}

fn count(row: usize, seeds: u64, words: &[String]) -> Result<u64, String> {
    let output = Command::new("valgrind")
        .args(["--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null"])
        .arg(std::env::current_exe().map_err(|e| e.to_string())?)
        .args([ONLY_RUN, &row.to_string(), &seeds.to_string()])
        .args(words)
        .output()
        .map_err(|e| format!("valgrind, which counts instructions, cannot be started: {e}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    let refs = said.lines().find_map(|line| line.split_once(" refs:"));
    let refs = refs.and_then(|(_, number)| number.trim().replace(',', "").parse().ok());
    refs.filter(|_| output.status.success()).ok_or_else(|| format!("valgrind: {}", said.trim()))
}
