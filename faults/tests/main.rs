//! The effect of each fault on small test nodes.

// Shared by the tests below.
mod bench;
mod chatter;

mod clocks;
mod crash_points;
mod disks;
mod excuses;
mod hosts;
mod links;
mod memory;
mod moments;
mod stalls;
mod toy;
