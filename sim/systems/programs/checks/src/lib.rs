//! Checks of unmodified programs and of the commands that act as their clients. A `Sim` uses them too,
//! so they depend on `events` and not on the tracer.

#[macro_use]
extern crate generic_checks;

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
