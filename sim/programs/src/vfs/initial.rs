//! What a host's file systems contain before its first program starts.

use std::io;
use std::path::Path;

use filesystem::{FileType, Inode, Timestamp, Tree};

use super::{TMPFS_MOUNT_POINTS, image_root};
use crate::assertions;
use crate::launch::Launch;

/// The directories that every host has.
const DIRECTORIES: &[&str] =
    &["/data", "/dev/shm", "/home", "/run", "/tmp", "/var/lib", "/var/log", "/var/tmp"];

/// The files on a new disk. All of them are durable.
pub fn disk_tree(launch: &Launch, now: Timestamp) -> io::Result<Tree> {
    if let Some(tree) = &launch.disk_image {
        return Ok(tree.clone());
    }
    if let Some(container) = &launch.container {
        return image_root::root_tree(container, launch, now);
    }
    let mut tree = Tree::new(now);
    let working_directory = launch.to_simulated(&launch.program.folder);
    for path in DIRECTORIES.iter().copied().chain([working_directory.as_str()]) {
        tree.install(Path::new(path), Inode::new(FileType::Directory, 0o755, now));
    }
    tree.install(Path::new("/var/run"), Inode::symlink("/run", now));
    for (path, inode) in launch.initial_files(now)? {
        if !TMPFS_MOUNT_POINTS.iter().any(|point| through_var_run(&path).starts_with(point)) {
            install(&mut tree, &path, inode);
        }
    }
    Ok(tree)
}

/// The files on a new tmpfs that is mounted at `point`.
pub fn tmpfs_tree(launch: &Launch, point: &Path, now: Timestamp) -> io::Result<Tree> {
    let mut tree = Tree::new(now);
    let directories = [launch.program.folder.as_str(), assertions::DIRECTORY]
        .map(|path| (path.into(), Inode::new(FileType::Directory, 0o755, now)));
    for (path, inode) in directories.into_iter().chain(launch.named_files(now)?) {
        if let Ok(inside) = through_var_run(&path).strip_prefix(point) {
            install(&mut tree, &Path::new("/").join(inside), inode);
        }
    }
    Ok(tree)
}

/// Like [`Tree::install`], but a directory that is there already takes the permissions of `inode`.
fn install(tree: &mut Tree, path: &Path, inode: Inode) {
    let permissions = inode.attributes.permissions;
    let number = tree.install(path, inode);
    if number != filesystem::ROOT {
        tree.modify(number, |inode| inode.attributes.permissions = permissions);
    }
}

/// Follows the link `/var/run`.
fn through_var_run(path: &Path) -> std::path::PathBuf {
    path.strip_prefix("/var/run").map_or(path.into(), |rest| Path::new("/run").join(rest))
}
