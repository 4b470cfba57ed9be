//! The tests describe file operations as scripts, such as `create a; write a 0 100; fsync a`.

mod explanations;
mod invariants;
mod litmus;
mod partial_loss;
mod properties;
mod rare_steps;

use std::path::Path;

use host::Rng;
use rustix::io::Errno;

use crate::{
    Dentry, FileSystem, FileType, Inode, InodeNumber, PersistenceModel, RenameMode, SyncScope,
    Timestamp, Tree,
};

/// The byte that fills the files of a `before` script.
const OLD: u8 = b'o';
/// The byte that `write` stores, unless it is given another.
const NEW: u8 = b'n';

fn rng(seed: u8) -> Rng {
    Rng::from_key([seed; 32])
}

/// The contents of the regular file at `path`.
fn read(tree: &Tree, path: &str) -> Option<Vec<u8>> {
    read_inode(tree, tree.find(path.as_ref())?)
}

fn read_inode(tree: &Tree, inode: InodeNumber) -> Option<Vec<u8>> {
    let contents = tree.get(inode)?.contents()?;
    Some(contents.read(0..contents.size()).to_bytes().into())
}

/// Runs `before` and makes it durable, then records `script`.
fn run_script(model: impl Into<PersistenceModel>, before: &str, script: &str) -> FileSystem {
    let mut files = FileSystem::on_disk(Tree::new(Timestamp::default()), model, 1 << 20);
    let mut run = |script: &str, byte, starts_recording| {
        for command in script.split(';').map(str::trim).filter(|command| !command.is_empty()) {
            run_command(&mut files, command, byte)
                .unwrap_or_else(|error| panic!("{command}: {error}"));
        }
        if starts_recording {
            files.complete_sync(&files.begin_sync(SyncScope::Everything));
            files.start_recording();
        }
    };
    run(before, OLD, true);
    run(script, NEW, false);
    files
}

/// Runs one command of a script. A write stores `byte`.
fn run_command(files: &mut FileSystem, command: &str, byte: u8) -> Result<(), Errno> {
    let words: Vec<&str> = command.split(' ').collect();
    let now = Timestamp { seconds: files.next_operation() as i64, nanos: 0 };
    let tree = files.tree().clone();
    let inode = |index: usize| tree.find(words[index].as_ref()).ok_or(Errno::NOENT);
    let file = || inode(1).and_then(|it| tree[it].contents().map(|_| it).ok_or(Errno::ISDIR));
    let dentry = |index: usize| {
        let path = Path::new(words[index]);
        let directory = tree.find(path.parent().unwrap()).filter(|it| tree[*it].is_directory());
        directory.map(|it| Dentry::new(it, path.file_name().unwrap())).ok_or(Errno::NOENT)
    };
    let number = |index: usize| words[index].parse::<u64>().unwrap();
    let range = || number(2)..number(2) + number(3);
    let mut sync = |scope| files.complete_sync(&files.begin_sync(scope));
    match words[0] {
        "fsync" if words[1] == "/" || tree[inode(1)?].is_directory() => {
            sync(SyncScope::Directory(inode(1)?))
        }
        "fsync" => sync(SyncScope::fsync(file()?)),
        "fdatasync" => sync(SyncScope::fdatasync(file()?)),
        "msync" => sync(SyncScope::Data { inode: file()?, range: range(), with_attributes: false }),
        "commit" => sync(SyncScope::Metadata),
        "sync" => sync(SyncScope::Everything),
        "failed_fsync" => _ = files.fail_sync(&files.begin_sync(SyncScope::fsync(file()?)), false),
        "create" => {
            _ = files.create(&dentry(1)?, Inode::new(FileType::Regular, 0o644, now), now)?
        }
        "mkdir" => {
            _ = files.create(&dentry(1)?, Inode::new(FileType::Directory, 0o755, now), now)?
        }
        "write" => {
            _ = files.write(file()?, number(2), vec![byte; number(3) as usize].into(), now)?
        }
        "truncate" => files.truncate(file()?, number(2), now)?,
        "allocate" => files.allocate(file()?, range(), false, now)?,
        "punch" => files.punch_hole(file()?, range(), now),
        "close" => files.close(file()?),
        "chmod" => {
            let mut attributes = tree[inode(1)?].attributes;
            attributes.permissions = 0o700;
            files.set_attributes(inode(1)?, attributes, now);
        }
        "link" => files.link(inode(1)?, &dentry(2)?, now)?,
        "remove" => files.remove(&dentry(1)?, now)?,
        "rename" => files.rename(&dentry(1)?, &dentry(2)?, RenameMode::Replace, now)?,
        "exchange" => files.rename(&dentry(1)?, &dentry(2)?, RenameMode::Exchange, now)?,
        "print" => files.recording_mut().unwrap().add_output(true, words[1].as_bytes()),
        other => panic!("unknown command {other}"),
    }
    Ok(())
}
