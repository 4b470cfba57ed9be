//! Checks that no process of a server is killed for an invalid memory access or instruction. Without
//! it, only the crash of a host's first process fails a run, and clients take the crash of a worker
//! for an injected fault.
//!
//! SIGABRT is allowed, because servers abort on purpose, for example after a failed fsync.

use host::Event;
use programs::ProgramEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::common::entry::{define_invariant, make_without_argument};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "no process of a server is killed by SIGSEGV, SIGBUS, SIGILL or SIGFPE",
    make_without_argument::<NoSegfault>,
);

const SIGILL: u64 = 4;
const SIGBUS: u64 = 7;
const SIGFPE: u64 = 8;
const SIGSEGV: u64 = 11;

#[derive(Default)]
struct NoSegfault;

impl Check for NoSegfault {
    hears!(ProgramEvent);

    fn observes_whole_run(&self) -> bool {
        true
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        match observed.get() {
            Some(death @ ProgramEvent::Died { signal: SIGILL | SIGBUS | SIGFPE | SIGSEGV, .. })
                if observed.host < view.node_count() =>
            {
                let host = view.host_name(observed.host);
                Err(Finding::on_host(observed.host, format!("on {host}, {}", death.text())))
            }
            _ => Ok(()),
        }
    }
}
