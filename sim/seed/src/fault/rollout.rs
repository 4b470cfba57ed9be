//! Fault actions that replace a host's program, and wait for the new one.

use host::simulated::services::{ContainerId, Deployment, IncompleteUpgrade};
use record::evidence::NoteKind;

use super::control::FaultControl;

impl FaultControl<'_> {
    pub fn deployment(&self, host: usize) -> Deployment {
        self.world.supervisor.deployment(host)
    }

    /// Gives the host a new container from its next start on.
    pub fn recreate(&mut self, host: usize, upgrades: bool) {
        let before = self.deployment(host);
        let recreation_count = before.recreation_count + 1;
        let env = &self.world.env;
        let mut rng = env.rng_streams.stream(
            "container_id",
            env.hosts.rng_key(host),
            recreation_count.into(),
        );
        let id = loop {
            if let Some(id) = ContainerId::new(rng.below(ContainerId::LIMIT)) {
                break id;
            }
        };
        self.world.names.replace_container_id(host, before.container_id, id);
        let is_upgraded = before.is_upgraded || upgrades;
        let deployment = Deployment { recreation_count, is_upgraded, container_id: Some(id) };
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
    pub fn note_incomplete_upgrade(&mut self, why: IncompleteUpgrade) {
        self.world.run_status.incomplete_upgrade = Some(why);
    }

    /// Records that an upgrade has skipped the host, because it is `fault_free`.
    pub fn note_exempt_from_upgrade(&mut self, host: usize) {
        let name = self.world.env.hosts[host].name().to_string();
        let text =
            format!("the new version of {name}, which is `fault_free` and keeps its previous one");
        self.world.env.add_note(&name, NoteKind::Unchecked, &text, None);
    }

    /// Records that an upgrade has left these hosts at their previous version on purpose.
    pub fn note_mixed_versions(&mut self, hosts: &[usize]) {
        let now = self.world.now();
        self.world.run_status.hosts_left_behind.extend(hosts.iter().map(|host| (*host, now)));
    }

    pub fn is_fault_free(&self, host: usize) -> bool {
        self.world.supervisor.is_fault_free(host)
    }

    /// Whether others wait for the host to complete, as for a migration.
    pub fn is_awaited_job(&self, host: usize) -> bool {
        self.world.supervisor.is_awaited_job(host)
    }
}
