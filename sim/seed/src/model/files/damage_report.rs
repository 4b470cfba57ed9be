//! The damage that becomes visible in a host's files when their cached pages are dropped.

use crate::model::inode::RevealedDamage;

/// A summary of the damage that became visible in a host's files when their cached pages were
/// dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DamageReport {
    /// Durable bytes changed in a way that checksums can detect.
    pub damaged: bool,
    /// Durable bytes or directory entries were lost silently.
    pub forgot: bool,
    /// Some of the silent loss left nothing for a read to hit: directory entries, or bytes beyond
    /// the end of a file.
    pub gone: bool,
    /// The plan entries whose damage became visible, once for each damaged range.
    pub lines: Vec<usize>,
}

impl DamageReport {
    pub(super) fn add(&mut self, revealed: RevealedDamage) {
        self.damaged |= revealed.has_detectable_damage;
        self.forgot |= revealed.has_silent_loss;
        self.lines.extend(revealed.causing_plan_entries);
    }
}
