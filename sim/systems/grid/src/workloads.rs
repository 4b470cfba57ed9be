//! Clients of the data grid.

use generic_workloads::cfg_if;

cfg_if! {
    if #[cfg(all())] {
        mod data_streamer;
    }
}
