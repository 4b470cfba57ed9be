//! What a simulated host tells its Linux programs about their supervision.

use std::time::Duration;

use host::simulated::services::{Deployment, Supervision};
use host::unit::nanos;

use super::SimBackend;
use crate::world::EngineEvent;

impl Supervision for SimBackend {
    fn deployment(&self) -> Deployment {
        self.with_world(|world| world.supervisor.deployment(self.host_index)).unwrap_or_default()
    }

    fn shared_disk_owner(&self) -> Option<String> {
        self.with_world(|world| match world.storage.hosts_on_disk_of(self.host_index)[..] {
            [owner, _, ..] => Some(world.env.hosts[owner].name().to_string()),
            _ => None,
        })?
    }

    fn spared_user(&self) -> Option<usize> {
        self.with_world(|world| {
            let spec = world.supervisor.spec(self.host_index)?;
            let is_shared = world.storage.hosts_on_disk_of(self.host_index).len() > 1;
            (is_shared && (spec.is_fault_free || spec.is_battery_backed)).then_some(self.host_index)
        })?
    }

    fn pause_faults(&self, duration: Duration) {
        self.with_world(|world| {
            let until = world.now().saturating_add(nanos(duration));
            let event = EngineEvent::PauseFaults { host: self.host_index, until };
            world.env.scheduler.schedule_in(0, event);
        });
    }
}
