//! Clients of the data grid.

cfg_if! {
    if #[cfg(all())] {
        mod data_streamer;
    }
}
