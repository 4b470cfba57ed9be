//! Measures the real memory of a run's programs, without privileges.
//!
//! A process gains memory by computing or by receiving data, so both count as *ticks* that drive the
//! measurements. These depend on the real machine, and may therefore abort a run but never change it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use super::HostPid;
use crate::abi::PAGE_BYTES;

/// There is at most one measurement in this many ticks, or in one tick per process.
const TICKS_PER_MEASUREMENT_MIN: usize = 4;
/// An exact measurement walks the page tables, which takes about a tenth of a tick for this much.
const EXACT_BYTES_PER_TICK: u64 = 64 << 20;

static WORKER_BYTES_MAX: AtomicU64 = AtomicU64::new(u64::MAX);

thread_local! {
    /// One thread traces all hosts of a run.
    static PROCESSES: RefCell<BTreeSet<HostPid>> = const { RefCell::new(BTreeSet::new()) };
    static TICKS_UNTIL_MEASUREMENT: Cell<usize> = const { Cell::new(0) };
}

/// Applies a worker's `--memory` to the programs of every run in this process.
pub fn limit_memory_of_programs(bytes: u64) {
    WORKER_BYTES_MAX.store(bytes, Ordering::Relaxed);
}

pub fn worker_bytes_max() -> u64 {
    WORKER_BYTES_MAX.load(Ordering::Relaxed)
}

/// Counts a process that does not share its parent's address space.
pub fn add(process: HostPid) {
    PROCESSES.with_borrow_mut(|processes| processes.insert(process));
}

pub fn remove(process: HostPid) {
    PROCESSES.with_borrow_mut(|processes| processes.remove(&process));
    if PROCESSES.with_borrow(BTreeSet::is_empty) {
        TICKS_UNTIL_MEASUREMENT.set(0);
    }
}

/// Counts ticks. Returns whether a measurement was due, and found more than `bytes_max`.
pub fn is_over_limit_after(ticks: usize, bytes_max: u64) -> bool {
    TICKS_UNTIL_MEASUREMENT.set(TICKS_UNTIL_MEASUREMENT.get().saturating_sub(ticks));
    if TICKS_UNTIL_MEASUREMENT.get() > 0 {
        return false;
    }
    PROCESSES.with_borrow(|processes| {
        let total = |bytes_of: fn(HostPid) -> Option<u64>| {
            processes.iter().copied().filter_map(bytes_of).sum::<u64>()
        };
        let upper_bound = total(resident_bytes);
        let exact_ticks =
            if upper_bound > bytes_max { upper_bound / EXACT_BYTES_PER_TICK } else { 0 };
        TICKS_UNTIL_MEASUREMENT
            .set(processes.len().max(TICKS_PER_MEASUREMENT_MIN) + exact_ticks as usize);
        upper_bound > bytes_max && total(own_bytes) > bytes_max
    })
}

/// Includes code, and all pages that the process shares with others.
fn resident_bytes(process: HostPid) -> Option<u64> {
    let statm = std::fs::read_to_string(format!("/proc/{process}/statm")).ok()?;
    Some(statm.split(' ').nth(1)?.parse::<u64>().ok()? * PAGE_BYTES)
}

/// The resident pages that are neither from a file nor shared memory. Source: proc_pid_statm(5).
pub fn anonymous_bytes(process: HostPid) -> Option<u64> {
    let statm = std::fs::read_to_string(format!("/proc/{process}/statm")).ok()?;
    let pages = |field| statm.split(' ').nth(field)?.parse::<u64>().ok();
    Some(pages(1)?.saturating_sub(pages(2)?) * PAGE_BYTES)
}

/// The process's share of the pages that the real kernel cannot drop. Source: proc_pid_smaps(5).
fn own_bytes(process: HostPid) -> Option<u64> {
    let Ok(rollup) = std::fs::read_to_string(format!("/proc/{process}/smaps_rollup")) else {
        return resident_bytes(process);
    };
    let kib = |line: &str| {
        let rest = ["Pss_Anon:", "Pss_Shmem:", "SwapPss:"]
            .iter()
            .find_map(|name| line.strip_prefix(name))?;
        rest.split_whitespace().next()?.parse::<u64>().ok()
    };
    Some(rollup.lines().filter_map(kib).sum::<u64>() << 10)
}
