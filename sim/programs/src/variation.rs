//! What differs between real Linux hosts, and therefore between seeds. A constant here would hide the
//! bugs that depend on it.
//!
//! Properties of the installation come from the stream `installation`, which is the same in every
//! boot of a host. Those of one power cycle come from the stream `kernel`.

use std::time::Duration;

use host::{Host, Rng};

use crate::abi::Pid;

/// `kernel.pid_max`, as systemd sets it.
pub const PID_MAX: Pid = 1 << 22;
/// Where pids continue after they wrap around. `RESERVED_PIDS` in kernel/pid.c.
pub const PID_AFTER_WRAP: Pid = 300;

/// The order in which a directory lists its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryOrder {
    /// By a hash of the name with this seed, as on ext4.
    Hashed(u64),
    /// As on Btrfs and in small directories of XFS.
    OldestFirst,
    /// As on tmpfs.
    NewestFirst,
}

/// What stays the same for the life of a host.
#[derive(Clone, Copy, Debug)]
pub struct Installation {
    pub machine_id: [u8; 16],
    pub directory_order: DirectoryOrder,
    pub reuses_inode_numbers: bool,
    /// The resolution of the coarse clocks: 1 / `CONFIG_HZ`.
    pub tick: Duration,
    /// Whether file times come from the coarse clock, as they do before Linux 6.13.
    pub has_coarse_file_times: bool,
    /// The pid that a program gets at every start, as it does in a container.
    pub fixed_first_pid: Option<Pid>,
}

impl Installation {
    pub fn of(host: &Host) -> Installation {
        let mut rng = Rng::from_key(host.raw_backend().draw_key_for_all_boots("installation"));
        let hashed = DirectoryOrder::Hashed(rng.bits());
        let orders = [hashed, hashed, DirectoryOrder::OldestFirst, DirectoryOrder::NewestFirst];
        Installation {
            machine_id: sample_id(&mut rng),
            directory_order: choose(&mut rng, &orders),
            reuses_inode_numbers: rng.below(4) != 0,
            tick: Duration::from_millis(choose(&mut rng, &[1, 4, 10])),
            has_coarse_file_times: rng.below(2) == 0,
            fixed_first_pid: {
                let pid = rng.between(2, 100) as Pid;
                (rng.below(4) == 0).then_some(pid)
            },
        }
    }
}

/// The state of the kernel when the first program starts after the host was powered on.
#[derive(Clone, Copy, Debug)]
pub struct PowerCycle {
    pub boot_id: [u8; 16],
    pub uptime: Duration,
    pub next_pid: Pid,
    /// How many ephemeral ports have been handed out.
    pub ephemeral_port_count: u16,
}

impl PowerCycle {
    pub fn sample(host: &Host) -> PowerCycle {
        let mut rng = host.rng("kernel", 0);
        PowerCycle {
            boot_id: sample_id(&mut rng),
            uptime: sample_uptime(&mut rng, host.raw_backend().is_first_boot()),
            next_pid: sample_magnitude(&mut rng, 9, PID_MAX.ilog2()) as Pid,
            ephemeral_port_count: rng.bits() as u16,
        }
    }
}

/// From a second to a minute after a reboot. At the start of a run it may be up to 417 days, or a few
/// seconds before a 32-bit count of milliseconds overflows.
fn sample_uptime(rng: &mut Rng, is_first_boot: bool) -> Duration {
    match rng.below(8) {
        0 if is_first_boot => {
            let overflow = Duration::from_millis(1 << rng.between(31, 32));
            overflow - Duration::from_nanos(sample_magnitude(rng, 30, 33))
        }
        1..=3 if is_first_boot => Duration::from_nanos(sample_magnitude(rng, 36, 55)),
        _ => Duration::from_nanos(sample_magnitude(rng, 30, 36)),
    }
}

/// Samples from 2^`low_bits` to below 2^`high_bits`, so that each doubling is equally likely.
fn sample_magnitude(rng: &mut Rng, low_bits: u32, high_bits: u32) -> u64 {
    let lowest = 1 << rng.between(low_bits.into(), u64::from(high_bits) - 1);
    lowest + rng.below(lowest)
}

fn sample_id(rng: &mut Rng) -> [u8; 16] {
    let mut id = [0; 16];
    rng.fill(&mut id);
    id
}

fn choose<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}
