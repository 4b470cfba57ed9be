//! Fault actions that replace a host's program, and wait for the new one.

use host::internal::services::Deployment;

use super::control::FaultControl;

#[doc(hidden)]
impl FaultControl<'_> {
    pub fn deployment(&self, host: usize) -> Deployment {
        self.world.supervisor.deployment(host)
    }

    /// Changes what the host runs from its next start on.
    pub fn deploy(&mut self, host: usize, deployment: Deployment) {
        self.world.supervisor.deploy(host, deployment);
    }

    /// Returns the clients to their usual pace, because something is about to happen.
    pub fn rouse_clients(&mut self) {
        let now = self.world.now();
        self.world.env.faults.unchanged_since.iter_mut().for_each(|since| *since = now);
    }

    pub fn is_running(&self, host: usize) -> bool {
        self.world.env.hosts[host].has_process()
    }

    /// Whether the host is ready or, if it is a job, has completed.
    pub fn has_started_up(&self, host: usize) -> bool {
        self.world.supervisor.has_started_up(&self.world.env, host)
    }

    /// Ends the fault after this action, whatever its `lasts`.
    pub fn finish(&mut self) {
        self.has_finished = true;
    }

    /// Makes the run vacuous, unless it fails.
    pub fn leave_untested(&mut self, why: &str) {
        self.world.run_status.untested_reasons.push(why.into());
    }

    /// Records that an upgrade has left these hosts at their previous version on purpose.
    pub fn note_mixed_versions(&mut self, hosts: &[usize]) {
        let now = self.world.now();
        self.world.run_status.hosts_left_behind.extend(hosts.iter().map(|host| (*host, now)));
    }

    pub fn is_fault_free(&self, host: usize) -> bool {
        self.world.supervisor.is_fault_free(host)
    }
}
