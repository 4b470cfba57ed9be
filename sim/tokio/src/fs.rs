//! Files on the disk of a simulated host. The working directory is `/data`.
//!
//! As in tokio, each operation is a job of the blocking pool, which continues if its future is
//! dropped. Not modelled: permission checks.

#![expect(missing_docs, reason = "tokio documents these items")]

mod description;
mod directory;
mod file;
mod job;
mod paths;

pub use directory::{
    DirBuilder, DirEntry, ReadDir, create_dir, create_dir_all, read_dir, remove_dir, remove_dir_all,
};
pub use file::{File, OpenOptions};
pub use paths::{
    canonicalize, copy, hard_link, metadata, read, read_link, read_to_string, remove_file, rename,
    set_permissions, symlink, symlink_metadata, try_exists, write,
};
