//! Checks that no process of a server crashes. Without it, only the crash of a host's first process
//! fails a run, and clients take the crash of a worker for an injected fault.
//!
//! SIGABRT is allowed shortly after an injected error, because servers abort on purpose when an
//! fsync fails.

use std::collections::BTreeSet;

use events::ProgramEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use host::Event;
use libc::{SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP};
use record::evidence::ViolationKind;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "no process of a server crashes, except with SIGABRT after an injected error",
    make_without_argument::<NoProcessCrash>,
);

/// The signals with which a bug ends a process.
pub(super) const CRASH_SIGNALS: [i32; 7] =
    [SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP];

#[derive(Default)]
struct NoProcessCrash {
    /// The hosts on which a server has run.
    servers: BTreeSet<usize>,
    kind: Option<ViolationKind>,
}

impl Check for NoProcessCrash {
    hears!(ProgramEvent);
    compares!(|check| check.servers.len() as u64);
    stored_violation_kind!(|check| check.kind);

    fn observes_whole_run(&self) -> bool {
        true
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        self.servers.extend(Some(observed.host).filter(|host| *host < view.node_count()));
        let Some(death @ ProgramEvent::Died { program, signal }) = observed.get() else {
            return Ok(());
        };
        let is_crash = match *signal as i32 {
            SIGABRT => !view.has_recent_injected_error(observed.host),
            signal => CRASH_SIGNALS.contains(&signal),
        };
        if is_crash && observed.host < view.node_count() {
            let name = program.rsplit('/').next().unwrap_or(program);
            self.kind = Some(ViolationKind::new("crash").at(format!("{name}, signal {signal}")));
            let host = view.host_name(observed.host);
            return Err(Finding::on_host(observed.host, format!("on {host}, {}", death.text())));
        }
        Ok(())
    }
}
