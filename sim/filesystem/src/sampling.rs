//! Chooses what a power loss drops, and summarises that for a saved plan.

use std::collections::BTreeMap;
use std::ops::Range;

use host::Rng;

use crate::inode::InodeNumber;
use crate::loss::{Loss, Remains};
use crate::operation::{Change, Operation, WriteKind};
use crate::persistence::Persistence;
use crate::tears::{tears_of, units_of};

/// How much of something pending survived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Share {
    pub pending: u64,
    pub kept: u64,
}

/// A loss in numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LossSummary {
    /// The directory operations.
    pub names: Share,
    /// The bytes of each file. A change of size counts as one byte.
    pub files: BTreeMap<InodeNumber, Share>,
}

/// What a faulty device leaves in a sector that it was writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum SectorFate {
    Written,
    Missing,
}

/// The file that an operation is counted for, and the number of bytes.
fn counted_bytes(operation: &Operation) -> Option<(InodeNumber, u64)> {
    match &operation.change {
        Change::Write(write) => Some((operation.inode, write.len())),
        Change::Resize { .. } | Change::Allocate(_) | Change::PunchHole(_) => {
            Some((operation.inode, 1))
        }
        _ => None,
    }
}

/// A torn write is chosen among this many of the newest that can be torn.
const TEARABLE_WRITES_MAX: usize = 4;

impl Persistence {
    /// Samples one of the states that [`CrashStates`](crate::crash::CrashStates) enumerates: a recent
    /// write is torn, one operation is lost, or everything is lost from some operation on. Also
    /// samples the two halves of an fsync: all data without the metadata, and the reverse.
    pub fn sample_crash_state(&self, rng: &mut Rng) -> Loss {
        let pending = self.pending();
        if pending.is_empty() {
            return Loss::default();
        }
        let mut pick = |count: usize| rng.below(count as u64) as usize;
        let from = |first: usize| Loss::of(pending[first..].iter().map(|operation| operation.id));
        // An append that is lost as a whole leaves a state that many other power losses leave too.
        let ends_in_append = pending
            .last()
            .and_then(|it| it.as_write())
            .is_some_and(|it| it.kind == WriteKind::Append);
        if pick(100) < if ends_in_append { 70 } else { 35 } {
            let all = pending.iter().enumerate().rev();
            let tears = all.map(|(index, operation)| {
                (index, tears_of(operation, self, self.has_met_commit(operation)))
            });
            let tearable: Vec<_> =
                tears.filter(|(_, tears)| !tears.is_empty()).take(TEARABLE_WRITES_MAX).collect();
            if !tearable.is_empty() {
                let (index, tears) = &tearable[pick(tearable.len())];
                // What follows the torn write is lost as if the power had failed there, or is kept.
                let mut loss = if pick(2) == 0 { from(index + 1) } else { Loss::default() };
                loss.0.extend(tears[pick(tears.len())].0.clone());
                return self.complete(&loss);
            }
        }
        let (writes, others): (Vec<&Operation>, Vec<_>) =
            pending.iter().partition(|operation| operation.as_write().is_some());
        // Many writes must not crowd out one rename.
        let takes_writes = others.is_empty() || !writes.is_empty() && pick(5) < 2;
        let group = if takes_writes { writes } else { others };
        self.complete(&match pick(10) {
            0..3 => self.total_loss(),
            3..5 => from(pick(pending.len())),
            5..7 => Loss::of(group.iter().map(|operation| operation.id)),
            _ => Loss::of([group[pick(group.len())].id]),
        })
    }

    /// Samples a loss that the crash model allows. Each file, and the directory operations, get a
    /// separate pattern. Losing all and losing nothing find more bugs than a uniform choice.
    pub fn sample_loss(&self, rng: &mut Rng) -> Loss {
        let mut streams = BTreeMap::<Option<InodeNumber>, Vec<&Operation>>::new();
        for operation in self.pending() {
            let file = operation.as_write().map(|_| operation.inode);
            streams.entry(file).or_default().push(operation);
        }
        let mut loss = Loss::default();
        for (file, operations) in streams {
            let chosen = rng.below(operations.len() as u64) as usize;
            let whole = |operation: &&Operation| (operation.id, Remains::default());
            // Under ext4, data persists only with the metadata before it, so that is kept more often.
            let percent_lost = if file.is_some() { 45 } else { 35 };
            match rng.below(100) {
                sample if sample < percent_lost => loss.0.extend(operations.iter().map(whole)),
                ..65 => {}
                // Everything from one operation on.
                65..80 => {
                    loss.0.extend(operations[chosen + 1..].iter().map(whole));
                    loss.0.insert(
                        operations[chosen].id,
                        self.sample_remains(operations[chosen], rng),
                    );
                }
                // One operation.
                80..90 => {
                    loss.0.insert(
                        operations[chosen].id,
                        self.sample_remains(operations[chosen], rng),
                    );
                }
                // About half of them.
                _ => {
                    for operation in operations {
                        if rng.below(2) == 0 {
                            loss.0.insert(operation.id, self.sample_remains(operation, rng));
                        }
                    }
                }
            }
        }
        self.complete(&loss)
    }

    /// Drops an operation, or keeps a prefix or scattered units of a write.
    fn sample_remains(&self, operation: &Operation, rng: &mut Rng) -> Remains {
        let Some(write) = operation.as_write() else { return Remains::default() };
        let span = write.span();
        let mut remains = match rng.below(3) {
            0 => Remains::default(),
            1 => Remains::of(std::iter::once(span.start..rng.between(span.start, span.end - 1))),
            _ => {
                let units = units_of(write, self.model.tear_bytes(write.kind));
                Remains::of(units.filter(|_| rng.below(2) == 0))
            }
        };
        let size_can_lead = self.size_can_lead(operation, self.has_met_commit(operation));
        remains.size = (rng.below(2) == 0 && size_can_lead).then_some(span.end);
        remains
    }

    /// Whether a sync or a periodic commit has followed the pending `operation`.
    fn has_met_commit(&self, operation: &Operation) -> bool {
        operation.id < self.last_sync_end
    }

    /// The loss that keeps the first `kept` directory operations, and otherwise is `loss`.
    pub fn with_names_kept(&self, loss: &Loss, kept: u64) -> Loss {
        let mut loss = loss.clone();
        let names = self.pending().into_iter().filter(|it| !it.entry_updates().is_empty());
        loss.0.extend(names.skip(kept as usize).map(|it| (it.id, Remains::default())));
        self.complete(&loss)
    }

    /// Tears what `loss` keeps of the writes, as a faulty device would and regardless of the crash
    /// model. `fate` is called for each of their sectors, with the file and the written bytes.
    pub fn with_torn_sectors(
        &self,
        loss: &Loss,
        sector_bytes: u64,
        mut fate: impl FnMut(InodeNumber, Range<u64>) -> SectorFate,
    ) -> Loss {
        let mut torn = loss.clone();
        for operation in self.pending() {
            let Some(write) = operation.as_write() else { continue };
            let Remains { kept, size } = loss
                .0
                .get(&operation.id)
                .cloned()
                .unwrap_or_else(|| Remains::of(write.ranges().iter()));
            let sectors = units_of(write, sector_bytes).flat_map(|sector| kept.within(sector));
            let written =
                |sector: &Range<u64>| fate(operation.inode, sector.clone()) == SectorFate::Written;
            let mut remains = Remains::of(sectors.filter(written));
            if remains.kept != kept {
                let end = kept.iter().next_back().map(|last| last.end);
                let extends = write.kind == WriteKind::Append || self.model.is_strict();
                remains.size = size.or(end).filter(|_| extends);
                torn.0.insert(operation.id, remains);
            }
        }
        torn
    }

    /// Counts what `loss` keeps.
    pub fn summarise(&self, loss: &Loss) -> LossSummary {
        let mut summary = LossSummary::default();
        for operation in self.pending() {
            let (share, amount) = match counted_bytes(operation) {
                Some((inode, bytes)) => (summary.files.entry(inode).or_default(), bytes),
                None if operation.entry_updates().is_empty() => continue,
                None => (&mut summary.names, 1),
            };
            share.pending += amount;
            share.kept += loss.0.get(&operation.id).map_or(amount, |remains| remains.kept.len());
        }
        summary
    }

    /// The loss that keeps a prefix of the directory operations, and then of the changes to each
    /// file that still has a name, in the order of those names. `kept` gets that name, which is
    /// empty for the directory, and the amount that is pending. It returns the amount to keep.
    pub fn loss_keeping_prefixes(&self, mut kept: impl FnMut(&str, u64) -> u64) -> Loss {
        let mut summary = self.summarise(&Loss::default());
        if summary.names.pending > 0 {
            summary.names.kept = kept("", summary.names.pending);
        }
        let lost_names = self.metadata.iter().filter(|it| !it.entry_updates().is_empty());
        let lost_names = lost_names.skip(summary.names.kept as usize).map(|it| it.id);
        let names = self.names_after(&Loss::of(lost_names));
        for inode in names.files_with_prefix("") {
            if let Some(share) = summary.files.get_mut(&inode) {
                share.kept = kept(&names.name_of(inode).unwrap_or_default(), share.pending);
            }
        }
        self.loss_keeping(summary)
    }

    /// The loss that keeps the oldest operations, up to the numbers in `summary`.
    pub fn loss_keeping(&self, mut summary: LossSummary) -> Loss {
        let mut loss = Loss::default();
        for operation in self.pending() {
            let (budget, amount) = match counted_bytes(operation) {
                Some((inode, bytes)) => (&mut summary.files.entry(inode).or_default().kept, bytes),
                None if operation.entry_updates().is_empty() => continue,
                None => (&mut summary.names.kept, 1),
            };
            if *budget < amount {
                let start = operation.as_write().map_or(0, |write| write.span().start);
                loss.0.insert(operation.id, Remains::of(std::iter::once(start..start + *budget)));
            }
            *budget = budget.saturating_sub(amount);
        }
        self.complete(&loss)
    }
}
