//! A model of a file system, and of the states that a power loss can leave it in. Programs and Rust
//! nodes share it. It is pure: times and random numbers are arguments, and nothing blocks.
//!
//! A [`FileSystem`] has two [`Tree`]s of inodes. Programs read the *cached* tree. The *durable* tree
//! is what every power loss leaves. Each change is applied to the cached tree, and stays *pending*
//! until an fsync, write-back or a journal commit applies it to the durable tree. A power loss keeps
//! the durable tree, and any subset of the pending operations that the [`PersistenceModel`] allows.
//!
//! | module | job |
//! | --- | --- |
//! | `inode`, `contents`, `tree` | a state of the file system, without any notion of durability |
//! | `operation` | the changes from one state to the next |
//! | `ordering` | the rules of the crash models |
//! | `persistence`, `loss` | the pending operations: which a sync covers, and which a power loss drops |
//! | `file_system` | the operations of the syscalls, with their errors |
//! | [`resolution`] | the walk along a path |
//! | [`flat`] | the operations of `host::Disk` |
//! | `recording`, [`crash`] | a history of operations; enumerating its crash states, and explaining one |
//! | [`device`] | the interface through which a simulated host adds time and faults |
//!
//! This crate is internal to the simulator, and its interface may change in any version.
//!
//! # Example
//!
//! An fsync of a new file persists its name on ext4, but POSIX does not promise that:
//!
//! ```
//! use filesystem::{
//!     CrashModel, Dentry, FileSystem, FileType, Inode, ROOT, SyncScope, Timestamp, Tree,
//! };
//!
//! for (model, survives) in [(CrashModel::Ext4, true), (CrashModel::Posix, false)] {
//!     let now = Timestamp::default();
//!     let mut files = FileSystem::on_disk(Tree::new(now), model, 1 << 20);
//!     let name = Dentry::new(ROOT, "log");
//!     let log = files.create(&name, Inode::new(FileType::Regular, 0o644, now), now)?;
//!     files.write(log, 0, "entry".into(), now)?;
//!     files.complete_sync(&files.begin_sync(SyncScope::fsync(log)));
//!     assert_eq!(files.durable().lookup(&name).is_some(), survives);
//! }
//! # Ok::<(), rustix::io::Errno>(())
//! ```

mod activity;
mod contents;
pub mod crash;
pub mod device;
pub mod extents;
mod file_system;
mod inode;
pub mod latent;
mod loss;
mod operation;
mod ordering;
mod pending_metadata;
mod pending_writes;
mod persistence;
mod ranges;
mod recording;
pub mod resolution;
mod sampling;
mod tears;
#[cfg(test)]
mod tests;
mod tree;

pub use activity::{MetadataChange, PendingWrite};
pub use contents::{Contents, PAGE_BYTES, SECTOR_BYTES};
pub use file_system::{
    ErrorCursor, FILE_BYTES_MAX, FileSystem, RenameMode, SUPERBLOCK, UsageChange, flat,
};
pub use inode::{
    Attributes, Dentry, FileType, Inode, InodeNumber, LowerDirectory, ROOT, Timestamp, USER_ID,
};
pub use loss::Loss;
pub use operation::OperationId;
pub use ordering::{CrashModel, PersistenceModel};
pub use persistence::{Persistence, SyncRequest, SyncScope};
pub use ranges::RangeSet;
pub use sampling::{LossSummary, SectorFate, Share};
pub use tree::Tree;
