//! Checks of unmodified programs and of the commands that act as their clients.

cfg_if! {
    if #[cfg(all())] {
        mod assertion;
        mod command_succeeds;
        mod final_command_succeeds;
        mod never_printed;
        mod no_corruption_reported;
        mod no_process_crash;
        mod sanitizer;
        mod service_healthy;
        mod service_recovers;
        mod test_setup;
        mod unanswered;
        mod unchecked;
    }
}
