//! Metrics and checks of a host's memory and disk, as the simulator accounts for them. They apply
//! to any node.

cfg_if! {
    if #[cfg(all())] {
        mod layers;
        mod memory;
        mod tail_lost;
        mod usage;
    }
}
