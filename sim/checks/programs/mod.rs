//! Checks of unmodified programs and of the commands that act as their clients.

cfg_if! {
    if #[cfg(all())] {
        mod assertion;
        mod command_succeeds;
        mod no_process_crash;
        mod sanitizer;
        mod test_setup;
        mod unanswered;
    }
}
