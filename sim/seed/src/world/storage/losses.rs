//! What faults have done to the durable data of one disk. Checks use it to excuse a host.

use crate::event::KernelEvent;
use crate::model::files::Files;
use crate::world::env::Env;

/// The ways in which a disk has lost durable data.
#[derive(Default)]
pub(crate) struct Losses {
    damaged: bool,
    forgot: bool,
    /// Some of what it lost cannot be found by any read: directory entries, ends of files, or the whole disk.
    gone: bool,
    /// The current boot has read corrupt data.
    read_corrupt: bool,
}

impl Losses {
    /// Whether durable bytes are gone or changed.
    pub fn is_damaged(&self) -> bool {
        self.damaged
    }

    /// Whether durable bytes or directory entries are lost without a trace.
    pub fn has_forgotten(&self) -> bool {
        self.forgot
    }

    /// Whether the node may refuse to serve from this disk.
    pub fn justify_refusal(&self) -> bool {
        self.read_corrupt || self.gone
    }

    pub(super) fn note_corrupt_read(&mut self) {
        self.read_corrupt = true;
    }

    pub(super) fn start_process(&mut self) {
        self.read_corrupt = false;
    }

    /// The whole disk was replaced, with what was damaged on it.
    pub(super) fn note_replacement(&mut self) {
        self.damaged = false;
        self.forgot = true;
        self.gone = true;
    }

    /// Takes over the damage that has surfaced in the host's files, counts it, and records it.
    pub(super) fn collect(&mut self, env: &mut Env, host: usize, files: &mut Files) {
        let toll = files.take_toll();
        self.damaged |= toll.damaged;
        self.forgot |= toll.forgot;
        self.gone |= toll.gone;
        for line in &toll.lines {
            env.faults.add_effects(*line, 1);
        }
        if toll.damaged || toll.forgot {
            let ranges = toll.lines.len() as u64;
            env.outbox.push(host, KernelEvent::DiskHarmed { ranges, damaged: toll.damaged });
        }
    }
}
