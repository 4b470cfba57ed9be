//! Reports the upgrades that `docker compose up` would give up on, or never finish.

use record::evidence::ViolationKind;

use super::Engine;
use crate::blocked::record_blocked_threads;
use crate::outcome::{FailureClass, Violation};

impl Engine {
    /// Fails the run if a dependency has become unhealthy with its new version.
    pub(super) fn report_unhealthy_upgrade(&mut self, host: usize) {
        let why = self.run_handle.history().readiness.unhealthy_reason(host).map(String::from);
        if let Some(why) = why {
            self.report_failed_upgrade(host, &format!("became unhealthy: its check {why}"));
        }
    }

    /// The first job that an upgrade has started again, and that is still running.
    pub(super) fn migrating_host(&self) -> Option<usize> {
        let world = self.run_handle.world();
        world.env.hosts.node_indices().find(|host| {
            world.supervisor.is_migrating(*host) && world.env.hosts[*host].has_process()
        })
    }

    pub(super) fn report_failed_upgrade(&mut self, host: usize, what: &str) {
        record_blocked_threads(self.run_handle);
        let world = self.run_handle.world();
        let name = world.env.hosts[host].name().to_string();
        let text = format!("in the upgrade, {name} {what}");
        let kind = ViolationKind::new("not_ready").at("in the upgrade").timed_out_at(world.now());
        let violation =
            Violation { check: "kernel".into(), at_ns: world.now(), hosts: vec![name], text };
        self.report.failure_class.get_or_insert(FailureClass::Liveness);
        self.run_handle.history().push_violation(violation, Some(kind));
    }
}
