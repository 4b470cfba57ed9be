//! Tracks the durable data that faults have destroyed on one disk. Checks use this to excuse a
//! host.

use hardware::files::DamageReport;
use record::event::KernelEvent;

use crate::world::env::Env;

/// The ways in which a disk has lost durable data.
#[derive(Default)]
pub(crate) struct DiskLosses {
    has_damage: bool,
    lost_silently: bool,
    /// Some of the loss cannot be detected by any read: directory entries, file tails or the whole
    /// disk are missing.
    has_missing_data: bool,
    /// The current boot has read corrupt data.
    has_read_corrupt_data: bool,
}

impl DiskLosses {
    /// Whether durable bytes are missing or changed.
    pub fn is_damaged(&self) -> bool {
        self.has_damage
    }

    /// Whether durable bytes or directory entries are lost without a trace.
    pub(crate) fn has_silent_loss(&self) -> bool {
        self.lost_silently
    }

    /// Whether the node may refuse to serve from this disk.
    pub(crate) fn may_refuse_to_serve(&self) -> bool {
        self.has_read_corrupt_data || self.has_missing_data
    }

    pub(super) fn note_corrupt_read(&mut self) {
        self.has_read_corrupt_data = true;
    }

    pub(super) fn clear_corrupt_read(&mut self) {
        self.has_read_corrupt_data = false;
    }

    /// Records that the whole disk was replaced, which also removes its damaged data.
    pub(super) fn note_disk_replaced(&mut self) {
        self.has_damage = false;
        self.lost_silently = true;
        self.has_missing_data = true;
    }

    /// Records newly exposed damage, counts it as fault effects, and emits an event.
    pub(super) fn add_damage(&mut self, env: &mut Env, host: usize, damage: DamageReport) {
        self.has_damage |= damage.damaged;
        self.lost_silently |= damage.forgot;
        self.has_missing_data |= damage.gone;
        for plan_entry in &damage.lines {
            env.faults.add_effects(*plan_entry, 1);
        }
        if damage.damaged || damage.forgot {
            let ranges = damage.lines.len() as u64;
            env.event_outbox
                .push(host, KernelEvent::DiskHarmed { ranges, damaged: damage.damaged });
        }
    }
}
