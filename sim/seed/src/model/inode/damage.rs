//! Descriptions of damage to one file: torn sectors and corrupt ranges.

/// The outcome of a sector that was in flight at a power loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SectorOutcome {
    /// The sector was written.
    There,
    /// The sector was not written and keeps its old contents.
    Missing,
    /// The sector was written partly or wrongly. It holds pseudo-random bytes generated from this
    /// seed.
    Garbage(u64),
}

/// How a power loss tears one file: the sector size and the outcome of each sector.
pub struct SectorTearing<'a> {
    /// The sector size in bytes.
    pub sector_bytes: u64,
    /// Returns the outcome for a sector number. Called once per sector, in ascending order.
    pub outcome_of: &'a mut dyn FnMut(u64) -> SectorOutcome,
}

/// The damage that became visible in one file when its cached pages were dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RevealedDamage {
    pub has_detectable_damage: bool,
    pub has_silent_loss: bool,
    /// The plan entries that caused the damage, excluding failed fsyncs, which were reported to the
    /// node.
    pub causing_plan_entries: Vec<usize>,
}

/// A range whose contents differ from what was acknowledged as durable. `overwritten_at_change` is
/// the log position just after the change that overwrote it, if any. Until that change is durable,
/// a power loss may bring the corruption back.
#[derive(Clone, Copy, Debug)]
pub(super) struct CorruptRange {
    pub start_offset: u64,
    pub end_offset: u64,
    pub overwritten_at_change: Option<u64>,
}

impl CorruptRange {
    /// Whether a change before `mark` has overwritten this range.
    pub(super) fn is_repaired_by(&self, mark: u64) -> bool {
        self.overwritten_at_change.is_some_and(|repaired_at| repaired_at <= mark)
    }

    /// Splits this range so that its overlap with `from..to` counts as repaired at `mark`.
    pub(super) fn split_repaired(
        self,
        from: u64,
        to: u64,
        mark: u64,
    ) -> impl Iterator<Item = CorruptRange> {
        let (a, b) = match self.overwritten_at_change {
            None => (
                self.start_offset.max(from).min(self.end_offset),
                self.end_offset.min(to).max(self.start_offset),
            ),
            Some(_) => (self.end_offset, self.end_offset),
        };
        let parts = [
            CorruptRange { end_offset: a, ..self },
            CorruptRange { start_offset: a, end_offset: b, overwritten_at_change: Some(mark) },
            CorruptRange { start_offset: a.max(b), ..self },
        ];
        parts.into_iter().filter(|part| part.start_offset < part.end_offset)
    }
}
