//! Checks of the data grid: checkpoints, partition leases, indexes and the data streamer.

cfg_if! {
    if #[cfg(all())] {
        mod checkpoint_sizes;
        mod grid_health;
        mod grid_leases;
        mod grid_pages;
        mod in_flight_allowed;
        mod index_consistent;
        mod lease_failures_explained;
        mod rows_readable;
        mod streams;
        mod table_loaded;
        mod unavailable_once;
    }
}
