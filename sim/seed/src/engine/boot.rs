//! The boot phase, which ends when every host is ready.
//!
//! Without faults, a host that does not get there is a mistake in the test. After a fault in this
//! phase it is a failure, unless a run without faults does not get there either.

use host::program::ReadinessEvent;
use host::unit::{nanos, show_duration};
use record::evidence::ViolationKind;

use super::{Engine, LIVENESS_POLL_NS};
use crate::Time;
use crate::blocked::record_blocked_threads;
use crate::outcome::{FailureClass, Violation};

/// Why the load phase cannot begin.
pub(super) struct BootFailure {
    pub host: usize,
    /// The rest of a sentence that begins with the host's name.
    pub why: String,
}

impl Engine {
    /// Ends the boot phase once its time has passed, every host is ready and its faults are over.
    pub(super) fn poll_boot_phase(&mut self, now: Time) {
        let last_fault = self.run_handle.world().env.faults.periods.as_slice().last().cloned();
        if last_fault.is_some() {
            // The deadlines that were scheduled no longer apply.
            self.poll_again_after(now, LIVENESS_POLL_NS);
        }
        let is_ready = self.run_handle.history().readiness.awaited().next().is_none();
        if !self.active_faults.is_empty() {
            // A fault without `lasts` ends when the phase would, or when it keeps the phase from ending.
            let began_at = last_fault.map_or(0, |period| period.start);
            if is_ready && now >= self.config.boot_phase_ns
                || self.boot_failure(now - began_at).is_some()
            {
                self.end_faults_without_duration();
            }
            return;
        }
        // The hosts get all of their time again after a fault.
        let waited_ns = now - last_fault.as_ref().map_or(0, |period| period.end);
        let failure = match last_fault {
            None => self.boot_failure(waited_ns).or_else(|| self.unhealthy_dependency()),
            Some(_) => self.boot_failure(waited_ns).inspect(|it| self.report_failed_boot(it)),
        };
        if let Some(BootFailure { host, why }) = failure {
            let event = ReadinessEvent::SetupFailed { why };
            self.run_handle.emit_event(&mut self.run_handle.world(), host, &event);
        } else if is_ready && waited_ns >= self.config.boot_phase_ns && self.finish_startup(now) {
            self.disarm_boot_faults();
            self.run_handle.world().supervisor.is_booting = false;
            self.start_prepare_round(now, 0);
        }
    }

    fn boot_failure(&self, waited_ns: Time) -> Option<BootFailure> {
        let history = self.run_handle.history();
        // A host that has not started is late only because of another.
        let is_late = |host, within| !self.startup.is_waiting(host) && waited_ns >= nanos(within);
        let late = history.readiness.awaited().find(|(host, it)| is_late(*host, it.within)).map(
            |(host, condition)| {
                let why = format!(
                    "was not ready within {} (`ready_within`): `{}` did not hold",
                    show_duration(condition.within),
                    condition.text
                );
                BootFailure { host, why }
            },
        );
        drop(history);
        late.or_else(|| self.overdue_start(waited_ns))
    }

    fn report_failed_boot(&mut self, BootFailure { host, why }: &BootFailure) {
        record_blocked_threads(self.run_handle);
        let world = self.run_handle.world();
        let name = world.env.hosts[*host].name().to_string();
        let mut text = format!("after a fault in the first start, {name} {why}");
        let mut kind = ViolationKind::new("not_ready").at("after a fault in the first start");
        if let Some((failure, count)) = world.supervisor.repeated_failure(*host) {
            text += &format!("; it has failed {count} times, and {}", failure.text);
            kind = kind.with_message(&failure.text);
        }
        let at_ns = world.now();
        self.report.failure_class.get_or_insert(FailureClass::Liveness);
        let violation = Violation { check: "kernel".into(), at_ns, hosts: vec![name], text };
        self.run_handle.history().push_violation(violation, Some(kind.timed_out_at(at_ns)));
    }
}
