//! A mounted file system. Paths, permissions and descriptors are the caller's business; the
//! operations here take inode numbers and directory entries.

mod damage;
mod data;
mod directories;
mod durability;
pub mod flat;
mod invariants;
mod names;
mod partial_loss;
mod reused_numbers;
mod usage;

use std::collections::{BTreeMap, BTreeSet};

use rustix::io::Errno;

pub use damage::{ErrorCursor, SUPERBLOCK};
pub use data::FILE_BYTES_MAX;
pub use names::RenameMode;
pub use usage::UsageChange;

use crate::inode::{Attributes, Dentry, Inode, InodeNumber, ROOT, Timestamp};
use crate::loss::Loss;
use crate::operation::{Change, Operation, OperationId};
use crate::ordering::PersistenceModel;
use crate::persistence::{Persistence, SyncRequest, SyncScope};
use crate::recording::{Label, Recording, Step};
use crate::tree::Tree;
use damage::FileDamage;
use durability::{FakedSync, SyncedSizes};
use partial_loss::Sparing;
use reused_numbers::ReusedNumbers;

type Result<T = ()> = std::result::Result<T, Errno>;

/// The first number that a program's file gets. Source: `EXT4_GOOD_OLD_FIRST_INO`, and `lost+found`.
const FIRST_INODE_NUMBER: InodeNumber = 12;

/// A file system on a disk, or in memory.
#[derive(Clone, Debug)]
pub struct FileSystem {
    cached: Tree,
    /// `None` in memory.
    persistence: Option<Persistence>,
    capacity_bytes: u64,
    next_inode: InodeNumber,
    next_operation: OperationId,
    /// The number of descriptions, mappings and working directories that refer to each inode.
    reference_counts: BTreeMap<InodeNumber, u32>,
    /// Their sum.
    reference_count: u64,
    /// The files that were truncated to 0 and have not been closed since.
    truncated: BTreeSet<InodeNumber>,
    /// The files that have never had a name, and may get one.
    linkable: BTreeSet<InodeNumber>,
    damage: BTreeMap<InodeNumber, FileDamage>,
    damage_count: u64,
    /// `None` if every file shows its own number.
    reused_numbers: Option<ReusedNumbers>,
    faked_syncs: Vec<FakedSync>,
    synced_sizes: BTreeMap<InodeNumber, SyncedSizes>,
    sparing: Sparing,
    recording: Option<Recording>,
    /// `None` unless a disk accounts for the space of the files.
    usage_changes: Option<Vec<UsageChange>>,
}

impl FileSystem {
    /// Mounts a disk on which all of `tree` is durable.
    pub fn on_disk(
        tree: Tree,
        model: impl Into<PersistenceModel>,
        capacity_bytes: u64,
    ) -> FileSystem {
        let persistence = Some(Persistence::new(tree.clone(), model.into()));
        FileSystem { persistence, ..FileSystem::in_memory(tree, capacity_bytes) }
    }

    /// Mounts a tmpfs.
    pub fn in_memory(tree: Tree, capacity_bytes: u64) -> FileSystem {
        FileSystem {
            next_inode: FIRST_INODE_NUMBER.max(tree.last_created_number() + 1),
            cached: tree,
            persistence: None,
            capacity_bytes,
            next_operation: 1,
            reference_counts: BTreeMap::new(),
            reference_count: 0,
            truncated: BTreeSet::new(),
            linkable: BTreeSet::new(),
            damage: BTreeMap::new(),
            damage_count: 0,
            reused_numbers: None,
            faked_syncs: Vec::new(),
            synced_sizes: BTreeMap::new(),
            sparing: Sparing::default(),
            recording: None,
            usage_changes: None,
        }
    }

    /// The state that programs see.
    #[inline]
    pub fn tree(&self) -> &Tree {
        &self.cached
    }

    /// The state that every power loss leaves. A tmpfs has none, and returns the cached state.
    pub fn durable(&self) -> &Tree {
        self.persistence.as_ref().map_or(&self.cached, |persistence| &persistence.durable)
    }

    /// The pending operations. `None` for a tmpfs.
    #[inline]
    pub fn persistence(&self) -> Option<&Persistence> {
        self.persistence.as_ref()
    }

    /// The rules of the disk. A tmpfs counts as `posix`.
    #[inline]
    pub fn model(&self) -> PersistenceModel {
        self.persistence.as_ref().map_or(PersistenceModel::Posix, |it| it.model)
    }

    /// Makes new files get numbers that `other` has not used either.
    pub fn skip_inode_numbers_of(&mut self, other: &FileSystem) {
        self.next_inode = self.next_inode.max(other.next_inode);
    }

    /// The id that the next operation will get.
    pub fn next_operation(&self) -> OperationId {
        self.next_operation
    }

    /// The size of the disk.
    pub fn capacity_bytes(&self) -> u64 {
        self.capacity_bytes
    }

    /// Changes the size of the disk. Existing data stays.
    pub fn set_capacity(&mut self, bytes: u64) {
        self.capacity_bytes = bytes;
    }

    /// The space that the data takes: whole pages, except under the strict model.
    pub fn used_bytes(&self) -> u64 {
        if self.model().is_strict() {
            self.cached.stored_bytes()
        } else {
            self.cached.allocated_bytes()
        }
    }

    /// The space that is left for data.
    pub fn free_bytes(&self) -> u64 {
        self.capacity_bytes.saturating_sub(self.used_bytes())
    }

    /// An estimate of the memory that the data takes. Most pending data is also in the cache.
    pub fn memory_bytes(&self) -> u64 {
        let pending = self.persistence.as_ref().map_or(0, |it| it.writes.bytes());
        self.cached.stored_bytes().max(self.durable().stored_bytes() + pending)
    }

    /// Keeps an inode alive after it has lost its last name.
    pub fn acquire(&mut self, inode: InodeNumber) {
        *self.reference_counts.entry(inode).or_default() += 1;
        self.reference_count += 1;
    }

    /// Undoes [`FileSystem::acquire`].
    pub fn release(&mut self, inode: InodeNumber) {
        let count = self.reference_counts.get_mut(&inode).expect("the inode was acquired");
        *count -= 1;
        self.reference_count -= 1;
        if *count == 0 {
            self.reference_counts.remove(&inode);
            self.delete_if_unused(inode);
        }
    }

    /// Releases every inode, as the end of the only process does.
    pub fn release_all(&mut self) {
        self.reference_count = 0;
        for inode in std::mem::take(&mut self.reference_counts).into_keys() {
            self.delete_if_unused(inode);
        }
    }

    fn delete_if_unused(&mut self, inode: InodeNumber) {
        let has_name = inode == ROOT || !self.cached[inode].links().is_empty();
        if has_name || self.reference_counts.contains_key(&inode) {
            return;
        }
        self.cached.delete(inode);
        self.log_usage(UsageChange::Resized(inode));
        self.reused_numbers.iter_mut().for_each(|numbers| numbers.on_deleted(inode));
        self.truncated.remove(&inode);
        self.linkable.remove(&inode);
        self.synced_sizes.remove(&inode);
        self.sparing.on_deleted(inode);
        if let Some(persistence) = &mut self.persistence {
            persistence.on_deleted(inode);
        }
    }

    /// Adds an inode without a name, as `O_TMPFILE` does. The caller must acquire it.
    pub fn create_unnamed(&mut self, inode: Inode, is_linkable: bool) -> InodeNumber {
        let number = self.next_inode;
        self.next_inode += 1;
        self.reused_numbers.iter_mut().for_each(|numbers| numbers.on_created(number));
        self.linkable.extend(is_linkable.then_some(number));
        self.record(|_| Step::NewInode { number, inode: inode.clone(), name: None });
        if let Some(persistence) = &mut self.persistence {
            persistence.durable.insert(number, inode.clone());
        }
        self.cached.insert(number, inode);
        number
    }

    /// Adds a file that is taken to have been on the disk all along. `dentry` must be free.
    pub fn install(&mut self, dentry: &Dentry, inode: Inode) -> InodeNumber {
        // The durable tree has every inode of the cached one.
        let number = self.durable().number_to_install(dentry);
        self.record(|_| Step::NewInode {
            number,
            inode: inode.clone(),
            name: Some(dentry.clone()),
        });
        if let Some(persistence) = &mut self.persistence {
            persistence.durable.install_entry(dentry, number, inode.clone());
        }
        self.cached.install_entry(dentry, number, inode);
        self.log_usage(UsageChange::Resized(number));
        number
    }

    /// Sets the owner, the permissions and the times.
    pub fn set_attributes(
        &mut self,
        inode: InodeNumber,
        mut attributes: Attributes,
        now: Timestamp,
    ) {
        attributes.is_mtime_explicit |=
            attributes.modified != self.cached[inode].attributes.modified;
        self.perform(inode, Change::SetAttributes(attributes), now);
    }

    /// Applies a change to the cached tree, and makes it pending.
    fn perform(&mut self, inode: InodeNumber, change: Change, time: Timestamp) {
        let spared_user = self.sparing.acting_user;
        let operation = Operation { id: self.next_operation, inode, time, change, spared_user };
        self.next_operation += 1;
        self.record(|tree| Step::Operation(operation.clone(), Label::of(&operation, tree)));
        self.cached.apply(&operation);
        self.log_usage_of(&operation);
        self.sparing.on_operation(&operation);
        if let Some(persistence) = &mut self.persistence {
            persistence.push(operation);
        }
    }

    /// Begins a sync.
    pub fn begin_sync(&self, scope: SyncScope) -> SyncRequest {
        // A recording can be replayed under any model.
        let needs_path = self.model() == PersistenceModel::Btrfs || self.recording.is_some();
        let inode = scope.inode().filter(|_| needs_path);
        let ancestry = inode.into_iter().flat_map(|inode| self.cached.ancestry(inode));
        let ancestors = ancestry.map(|dentry| dentry.directory).collect();
        SyncRequest {
            scope,
            end: self.next_operation,
            ancestors,
            omits_names: false,
            only_entry: None,
        }
    }

    /// Completes a sync successfully.
    pub fn complete_sync(&mut self, request: &SyncRequest) {
        self.record(|_| Step::Synced(request.clone()));
        if let Some(persistence) = &mut self.persistence {
            persistence.sync(request);
        }
    }

    /// The file system as the next boot finds it, if the power fails now with `loss`. Latent damage
    /// is not yet revealed.
    pub fn after_power_loss(&self, loss: &Loss) -> FileSystem {
        let persistence = self.persistence.as_ref().expect("a tmpfs does not survive");
        let tree = persistence.state_after(loss);
        let surviving = self.damage.iter().filter(|(inode, _)| tree.get(**inode).is_some());
        let damage = surviving.map(|(inode, damage)| {
            (*inode, damage.after_power_loss(persistence.first_pending_change(*inode)))
        });
        let synced_sizes = self.synced_sizes.iter().filter_map(|(inode, sizes)| {
            Some((*inode, sizes.limited_to(tree.get(*inode)?.size())))
        });
        let after = FileSystem {
            next_inode: self.next_inode,
            next_operation: self.next_operation,
            damage: damage.collect(),
            damage_count: self.damage_count,
            reused_numbers: self.reused_numbers.as_ref().map(|it| it.after_power_loss(&tree)),
            synced_sizes: synced_sizes.collect(),
            ..FileSystem::on_disk(tree, persistence.model, self.capacity_bytes)
        };
        self.check_power_loss(&after.cached);
        after
    }

    /// The file system as a power loss that drops everything pending would leave it.
    pub fn durable_copy(&self) -> FileSystem {
        self.after_power_loss(&self.persistence().map(Persistence::total_loss).unwrap_or_default())
    }

    /// Records everything from now on. Nothing may be pending.
    pub fn start_recording(&mut self) {
        self.recording = Some(Recording::new(self.cached.clone()));
    }

    /// The recording, if one was started.
    pub fn recording_mut(&mut self) -> Option<&mut Recording> {
        self.recording.as_mut()
    }

    fn record(&mut self, step: impl FnOnce(&Tree) -> Step) {
        if let Some(recording) = &mut self.recording {
            recording.steps.push(step(&self.cached));
        }
    }
}
