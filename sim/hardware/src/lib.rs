//! The hardware models, one resource per file: scheduling of cores and devices, message arrival
//! times, the cost of writes, the record of a power loss, clock readings, and process memory.
//!
//! Every model is a pure value that receives the time and its random samples as arguments. None
//! blocks, calls a random generator or depends on the executor. Each can therefore be covered by
//! property tests alone, and the simulator only connects the models to the nodes' futures.
//!
//! All arithmetic uses integers (nanoseconds, bytes, parts per million), because floating point
//! differs between machines. Timing and contents are modelled separately: `disk` computes how long
//! an fsync takes, and the crate `filesystem` tracks what it made durable.

pub(crate) mod bursts;
pub mod clock;
pub mod disk;
pub mod draw;
pub mod files;
pub mod latent;
pub mod link;
pub mod memory;
pub mod overlaps;
pub mod profile;
pub mod share;
pub mod tolerance;

#[cfg(test)]
mod tests_clock;
#[cfg(test)]
mod tests_disk;
#[cfg(test)]
mod tests_link;
#[cfg(test)]
mod tests_memory;
#[cfg(test)]
mod tests_share;

/// 100% in parts per million.
pub const PPM_SCALE: u64 = 1_000_000;

/// The time to transfer `bytes` at `rate`, rounded up to the nanosecond. A rate of zero is
/// unlimited.
pub fn transfer_ns(bytes: u64, rate: host::unit::Rate) -> u64 {
    if rate.0 == 0 {
        return 0;
    }
    // A 128-bit division is slow, and only needed beyond 18 GB.
    if let Some(byte_ns) = bytes.checked_mul(1_000_000_000) {
        return byte_ns.div_ceil(rate.0);
    }
    let ns = (u128::from(bytes) * 1_000_000_000).div_ceil(u128::from(rate.0));
    u64::try_from(ns).unwrap_or(u64::MAX)
}
