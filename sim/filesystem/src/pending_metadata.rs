//! The pending operations other than writes. They are indexed by [`Group`], so that a sync costs in
//! proportion to what it covers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::inode::InodeNumber;
use crate::operation::{Operation, OperationId};
use crate::ordering::{Group, PersistenceModel, groups_of};
use crate::tree::Tree;

#[derive(Clone, Debug, Default)]
pub(crate) struct PendingMetadata {
    operations: BTreeMap<OperationId, (Operation, Vec<Group>)>,
    index: BTreeSet<(Group, OperationId)>,
    /// The number of operations in a [`Group::Layout`].
    layout_count: usize,
}

fn changes_layout(groups: &[Group]) -> bool {
    groups.iter().any(|group| matches!(group, Group::Layout(_)))
}

impl PendingMetadata {
    pub fn len(&self) -> usize {
        self.operations.len()
    }

    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }

    /// Whether any operation changes the size or the blocks of a file.
    pub(crate) fn has_layout_changes(&self) -> bool {
        self.layout_count > 0
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Operation> {
        self.operations.values().map(|(operation, _)| operation)
    }

    pub fn get(&self, id: OperationId) -> Option<&Operation> {
        self.operations.get(&id).map(|(operation, _)| operation)
    }

    /// `tree` has the inodes of `operation`.
    pub fn insert(&mut self, operation: Operation, tree: &Tree, model: PersistenceModel) {
        let mut groups = groups_of(&operation, tree);
        if model.is_strict() {
            // It orders all names, so it never asks for these, and they are costly to index.
            groups.retain(|group| !matches!(group, Group::Entry(_) | Group::EntriesKeptIn(_)));
        }
        self.layout_count += usize::from(changes_layout(&groups));
        self.index.extend(groups.iter().map(|group| (group.clone(), operation.id)));
        self.operations.insert(operation.id, (operation, groups));
    }

    pub fn remove(&mut self, id: OperationId) -> Operation {
        let (operation, groups) = self.operations.remove(&id).expect("the operation is pending");
        self.layout_count -= usize::from(changes_layout(&groups));
        for group in groups {
            self.index.remove(&(group, id));
        }
        operation
    }

    /// The operations of `group` that have one of `ids`.
    pub fn members<'a>(
        &'a self,
        group: &Group,
        ids: Range<OperationId>,
    ) -> impl Iterator<Item = &'a Operation> + use<'a> {
        let entries = self.index.range((group.clone(), ids.start)..(group.clone(), ids.end));
        entries.map(|(_, id)| &self.operations[id].0)
    }

    /// The operations before `end` that change an inode or its names.
    pub(crate) fn changes_to(
        &self,
        inode: InodeNumber,
        end: OperationId,
    ) -> impl Iterator<Item = &Operation> {
        let groups = [Group::Layout(inode), Group::Attributes(inode), Group::NamesOf(inode)];
        groups.into_iter().flat_map(move |group| self.members(&group, 0..end))
    }
}
