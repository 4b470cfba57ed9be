//! Descriptions of damage to one file: torn sectors and corrupt ranges.

/// The outcome of a sector that was in flight at a power loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sector {
    /// The sector was written.
    There,
    /// The sector was not written and keeps its old contents.
    Missing,
    /// The sector was written partly or wrongly. It holds pseudo-random bytes generated from this
    /// seed.
    Garbage(u64),
}

/// How a power loss tears one file: the sector size and the outcome of each sector.
pub struct Tear<'a> {
    /// The sector size in bytes.
    pub sector: u64,
    /// Returns the outcome for a sector number. Called once per sector, in ascending order.
    pub fate: &'a mut dyn FnMut(u64) -> Sector,
}

/// The damage that became visible in one file when its cached pages were dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RevealedDamage {
    pub damaged: bool,
    pub lost_silently: bool,
    /// The plan entries that caused the damage, excluding failed fsyncs, which were reported to the
    /// node.
    pub plan_entries: Vec<usize>,
}

/// A range whose contents differ from what was acknowledged as durable. `repaired_at` is the log
/// position just after the change that overwrote it, if any. Until that change is durable, a power
/// loss may bring the corruption back.
#[derive(Clone, Copy, Debug)]
pub(super) struct CorruptRange {
    pub from: u64,
    pub to: u64,
    pub repaired_at: Option<u64>,
}

impl CorruptRange {
    /// Whether a change before `mark` has overwritten this range.
    pub(super) fn is_repaired_by(&self, mark: u64) -> bool {
        self.repaired_at.is_some_and(|repaired_at| repaired_at <= mark)
    }

    /// Splits this range so that its overlap with `from..to` counts as repaired at `mark`.
    pub(super) fn split_repaired(
        self,
        from: u64,
        to: u64,
        mark: u64,
    ) -> impl Iterator<Item = CorruptRange> {
        let (a, b) = match self.repaired_at {
            None => (self.from.max(from).min(self.to), self.to.min(to).max(self.from)),
            Some(_) => (self.to, self.to),
        };
        let parts = [
            CorruptRange { to: a, ..self },
            CorruptRange { from: a, to: b, repaired_at: Some(mark) },
            CorruptRange { from: a.max(b), ..self },
        ];
        parts.into_iter().filter(|part| part.from < part.to)
    }
}
