//! What one power loss drops of the pending operations, and the state that it leaves.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use util::model_bug;

use crate::inode::InodeNumber;
use crate::latent::clip_extents;
use crate::operation::{Change, Operation, OperationId, Write, WriteKind};
use crate::ordering::{PersistenceModel, groups_of};
use crate::persistence::Persistence;
use crate::ranges::{RangeSet, round_out};
use crate::tree::Tree;

/// What remains of an operation that did not persist as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Remains {
    /// The bytes of a torn write that persisted.
    pub kept: RangeSet,
    /// The size to which a torn append extended the file, if that is beyond the kept bytes.
    pub size: Option<u64>,
}

impl Remains {
    pub fn of(kept: impl IntoIterator<Item = Range<u64>>) -> Remains {
        Remains { kept: kept.into_iter().collect(), size: None }
    }

    pub(crate) fn is_torn(&self) -> bool {
        !self.kept.is_empty() || self.size.is_some()
    }
}

/// The pending operations that a power loss drops or tears. All others persist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loss(pub(crate) BTreeMap<OperationId, Remains>);

impl Loss {
    /// Whether every operation persists.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The loss of `operations`, each as a whole.
    pub(crate) fn of(operations: impl IntoIterator<Item = OperationId>) -> Loss {
        Loss(operations.into_iter().map(|id| (id, Remains::default())).collect())
    }
}

/// The bytes of a file whose earlier writes were lost.
#[derive(Default)]
struct LostBytes {
    all: RangeSet,
    /// Those that were not appended. A page can be on the disk although the new size is not, so
    /// an overwrite can persist in the same sector as a lost append.
    inside_file: RangeSet,
}

impl Persistence {
    /// The loss of everything that is pending.
    pub(crate) fn total_loss(&self) -> Loss {
        Loss::of(self.pending().iter().map(|operation| operation.id))
    }

    /// The smallest loss that includes `loss` and that the crash model allows.
    pub fn complete(&self, loss: &Loss) -> Loss {
        let mut complete = Loss::default();
        let mut incomplete_groups = BTreeSet::new();
        let mut lost_bytes = BTreeMap::<InodeNumber, LostBytes>::new();
        let first = loss.0.keys().next().copied().unwrap_or(OperationId::MAX);
        for operation in self.pending().into_iter().skip_while(|operation| operation.id < first) {
            let required = self.model.requirements(operation, &self.durable);
            let is_blocked = required.iter().any(|group| incomplete_groups.contains(group));
            let mut remains = loss.0.get(&operation.id).cloned();
            if is_blocked {
                remains = Some(Remains::default());
            }
            if let Some(write) = operation.as_write() {
                let lost = lost_bytes.entry(operation.inode).or_default();
                remains = tear(self.model, write, remains, lost);
                if let Some(remains) = &mut remains {
                    remains.size = remains.size.filter(|_| self.size_can_lead(operation, true));
                }
            }
            if let Some(remains) = remains {
                incomplete_groups.extend(groups_of(operation, &self.durable));
                complete.0.insert(operation.id, remains);
            }
        }
        complete
    }

    /// The directory entries that `loss` leaves. The files have only their durable data.
    pub fn names_after(&self, loss: &Loss) -> Tree {
        let mut tree = self.durable.clone();
        let kept = self.metadata.iter().filter(|it| !loss.0.contains_key(&it.id));
        kept.filter(|it| !it.entry_updates().is_empty()).for_each(|it| tree.apply(it));
        tree
    }

    /// The state that `loss` leaves.
    pub(crate) fn state_after(&self, loss: &Loss) -> Tree {
        let mut tree = self.durable.clone();
        for operation in self.pending() {
            match (loss.0.get(&operation.id), operation.as_write()) {
                (None, _) => tree.apply(operation),
                (Some(remains), Some(write)) if remains.is_torn() => {
                    apply_torn(&mut tree, operation, write, remains);
                }
                (Some(_), _) => {}
            }
        }
        tree.delete_unreachable();
        tree
    }
}

/// Reduces what remains of a write to what `model` allows, and adds the rest to `lost`. `None`
/// stands for the whole write.
fn tear(
    model: PersistenceModel,
    write: &Write,
    remains: Option<Remains>,
    lost: &mut LostBytes,
) -> Option<Remains> {
    let written = write.ranges();
    let span = write.span();
    let unit = model.tear_bytes(write.kind);
    let Remains { kept, size } = remains.unwrap_or_else(|| Remains::of(written.iter()));
    let earlier = if write.kind == WriteKind::Overwrite { &lost.inside_file } else { &lost.all };
    // A unit reaches the disk with all of this write and of the earlier ones, or with none of it.
    let mut missing_units: RangeSet =
        earlier.within(round_out(&span, unit)).map(|part| round_out(&part, unit)).collect();
    for range in written.iter() {
        missing_units.extend(kept.gaps(range).iter().map(|part| round_out(&part, unit)));
    }
    if model.keeps_a_prefix(write.kind) {
        let first_missing = missing_units.iter().next();
        missing_units.extend(first_missing.map(|first| first.start..span.end));
    }
    let missing: RangeSet = written.iter().flat_map(|range| missing_units.within(range)).collect();
    if missing.is_empty() {
        return None;
    }
    lost.all.extend(missing.iter());
    if write.kind != WriteKind::Append {
        // No later write can persist in a new block without the block.
        lost.inside_file.extend(missing.iter().map(|range| round_out(&range, unit)));
    }
    let mut kept = written;
    missing.iter().for_each(|range| kept.remove(range));
    Some(Remains { kept, size })
}

fn apply_torn(tree: &mut Tree, operation: &Operation, write: &Write, remains: &Remains) {
    let data = remains.kept.iter().flat_map(|kept| clip_extents(&write.data, kept.start, kept.end));
    let change = Change::Write(Write { kind: write.kind, data: data.collect() });
    tree.apply(&Operation { change, ..*operation });
    if model_bug!("tear_zeroes_its_whole_page") {
        let change = Change::PunchHole(round_out(&write.span(), crate::PAGE_BYTES));
        tree.apply(&Operation { change, ..*operation });
    }
    let from = tree.get(operation.inode).map_or(0, |file| file.size());
    if let Some(to) = remains.size.filter(|size| *size > from) {
        tree.apply(&Operation { change: Change::Resize { from, to }, ..*operation });
    }
}
