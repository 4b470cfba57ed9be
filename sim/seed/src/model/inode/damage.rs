//! Descriptions of damage to one file: torn sectors, and ranges that read wrong.

/// What became of a sector that was on its way when the power failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sector {
    /// It arrived.
    There,
    /// It did not: what was there before is there still.
    Missing,
    /// Half of it did, or something else: bytes made from this number.
    Garbage(u64),
}

/// How a power loss tears one file: the size of its sectors, and what became of each by number.
pub struct Tear<'a> {
    /// Bytes of a sector.
    pub sector: u64,
    /// The fate of each; asked once for each sector, in ascending order.
    pub fate: &'a mut dyn FnMut(u64) -> Sector,
}

/// What came out of a file when its pages were gone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Emerged {
    pub damaged: bool,
    pub forgot: bool,
    /// The lines of the plan whose marks these were, but for those of which the node was told.
    pub lines: Vec<usize>,
}

/// A range that reads as something else than was promised, and the mark behind the change that mended
/// it: until that change is durable a power loss may bring the harm back.
#[derive(Clone, Copy, Debug)]
pub(super) struct Harmed {
    pub from: u64,
    pub to: u64,
    pub mended: Option<u64>,
}

impl Harmed {
    /// Whether the changes before the mark have mended it.
    pub(super) fn mended_by(&self, mark: u64) -> bool {
        self.mended.is_some_and(|mended| mended <= mark)
    }

    /// What is left of it when `from..to` is mended by the changes before the mark.
    pub(super) fn parts(self, from: u64, to: u64, mark: u64) -> impl Iterator<Item = Harmed> {
        let (a, b) = match self.mended {
            None => (self.from.max(from).min(self.to), self.to.min(to).max(self.from)),
            Some(_) => (self.to, self.to),
        };
        let parts = [
            Harmed { to: a, ..self },
            Harmed { from: a, to: b, mended: Some(mark) },
            Harmed { from: a.max(b), ..self },
        ];
        parts.into_iter().filter(|part| part.from < part.to)
    }
}
