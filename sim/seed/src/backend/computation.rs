//! The costs of computation that a simulated node offers to the kernel of its Linux programs.

use std::time::Duration;

use host::NoteKind;
use host::simulated::computation::ComputationService;
use record::evidence::RunNote;

use super::SimBackend;
use crate::costs::Stop;

impl ComputationService for SimBackend {
    fn is_charged(&self) -> bool {
        self.with_world(|world| world.computation.is_charged()) == Some(true)
    }

    fn cost_of_stop(
        &self,
        tid: u32,
        clock_read: Option<u64>,
        unpaid: Duration,
    ) -> Option<Duration> {
        self.with_world(|world| {
            let stop = Stop { at: world.now(), host: self.host_index as u32, tid, clock_read };
            world.computation.cost_of_stop(&mut world.env, stop, unpaid)
        })?
    }

    fn planned_clock_read(&self, tid: u32) -> Option<u64> {
        self.with_world(|world| {
            let at = world.now();
            let turn = Stop { at, host: self.host_index as u32, tid, clock_read: None };
            world.computation.planned_clock_read(turn)
        })?
    }

    fn warn_of_ignored(&self, length: Duration, text: &str) {
        self.with_world(|world| {
            let warning = RunNote::new(NoteKind::Warning, world.now(), &self.host_name, text);
            world.computation.warn_of_ignored(length, warning);
        });
    }
}
