//! Checks of the key-value store's sessions and tables.

cfg_if! {
    if #[cfg(all())] {
        mod command_repeated;
        mod exactly_once;
        mod table_matches_log;
        mod tables;
    }
}
