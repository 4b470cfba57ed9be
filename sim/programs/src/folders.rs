//! Directory syscalls: listing, creating, renaming and removing entries. Directories of the real
//! machine can be listed and read, but changes are rejected as on a read-only mount.
//!
//! Not modelled: permissions. A single user owns everything.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use crate::bell::lock;
use crate::call::{Call, calls};
use crate::descriptor::Object;
use crate::disk::{Node, device_of};
use crate::errno::{Errno, INVALID, MISSING, Outcome};
use crate::machine::Machine;
use crate::names::Kind;
use crate::path::{Found, find, is_folder, own, parent, resolve, resolve_link};
use crate::proc;

calls! {
    SYS_getdents64 => getdents,
    SYS_mkdirat => mkdirat,
    SYS_rmdir => rmdir,
    SYS_unlinkat => unlinkat,
    SYS_renameat2 => renameat2,
    SYS_linkat => linkat,
    SYS_symlinkat => symlinkat,
    SYS_readlinkat => readlinkat,
    SYS_getcwd => getcwd,
    SYS_chdir => chdir,
    SYS_fchdir => fchdir;
    SYS_mkdir(Path, Same) => mkdirat,
    SYS_unlink(Path) => unlinkat,
    SYS_rename(Path, Path) => renameat2,
    SYS_renameat(Same, Same, Same, Same) => renameat2,
    SYS_link(Path, Path) => linkat,
    SYS_symlink(Same, Path) => symlinkat,
    SYS_readlink(Path, Same, Same) => readlinkat,
}

/// Number, type as `d_type` has it, and name.
type Entry = (u64, u8, String);

/// An open folder, and how far it has been read.
#[derive(Default)]
pub struct Listing {
    /// `None`: it is no folder of the host's disk.
    pub node: Option<Arc<Node>>,
    /// Where it was when it was opened.
    opened: String,
    /// Its entries as they were when somebody began to read them, and how many of them are told.
    read: Mutex<(Option<Vec<Entry>>, usize)>,
}

impl Listing {
    pub fn of(machine: &Machine, path: &str) -> Listing {
        let node = machine.disk.find(path);
        Listing { node, opened: path.to_string(), read: Mutex::default() }
    }

    /// Where it is.
    pub fn path(&self) -> String {
        self.node.as_ref().map_or_else(|| self.opened.clone(), |node| node.place())
    }

    /// Goes on behind that many entries; from the beginning it looks anew.
    pub fn rewind(&self, to: u64) {
        let mut read = lock(&self.read);
        let before = read.0.take();
        *read = (before.filter(|_| to > 0), to as usize);
    }

    /// The next entries, as many as have room.
    fn next(&self, call: &Call, room: usize) -> Outcome<Vec<u8>> {
        let mut read = lock(&self.read);
        let mut out = Vec::new();
        let (entries, done) = &mut *read;
        let entries = entries.get_or_insert_with(|| look(call, &self.path()));
        while let Some((number, kind, name)) = entries.get(*done) {
            let len = (19 + name.len() + 1).next_multiple_of(8);
            if out.len() + len > room {
                return if out.is_empty() { Err(INVALID) } else { Ok(out) };
            }
            *done += 1;
            let end = out.len() + len;
            out.extend_from_slice(&number.to_le_bytes());
            out.extend_from_slice(&(*done as u64).to_le_bytes());
            out.extend_from_slice(&(len as u16).to_le_bytes());
            out.push(*kind);
            out.extend_from_slice(name.as_bytes());
            out.resize(end, 0);
        }
        Ok(out)
    }
}

/// What lies in a folder, the real machine's files first.
fn look(call: &Call, path: &str) -> Vec<Entry> {
    let mut entries = vec![(1, libc::DT_DIR, ".".to_string()), (1, libc::DT_DIR, "..".to_string())];
    let own = call.machine.disk.list(path);
    let mut others = match find(call, path) {
        Found::Listed(names) => names,
        _ => std::fs::read_dir(path).map_or(Vec::new(), |real| {
            let name = |entry: std::io::Result<std::fs::DirEntry>| {
                let name = entry.ok()?.file_name().into_string().ok()?;
                let whole = format!("{}/{name}", path.trim_end_matches('/'));
                match find(call, &whole) {
                    Found::Real(real) => Some((name, real.is_dir())),
                    _ => None,
                }
            };
            real.filter_map(name).collect()
        }),
    };
    others.retain(|(name, _)| !own.contains_key(name));
    others.sort();
    let kind = |is_folder| if is_folder { libc::DT_DIR } else { libc::DT_REG };
    entries.extend(others.into_iter().map(|(name, is_folder)| (1, kind(is_folder), name)));
    // Source: dirent.h, IFTODT.
    let kind = |node: &Node| (node.kind.bits() >> 12) as u8;
    entries.extend(own.into_iter().map(|(name, node)| (node.number, kind(&node), name)));
    entries
}

async fn getdents(call: Call) -> Outcome {
    let open = call.open(0)?;
    let Object::Folder(listing) = &open.object else { return Err(Errno(libc::ENOTDIR)) };
    let entries = listing.next(&call, call.args[2] as u32 as usize)?;
    call.write(call.args[1], &entries)?;
    Ok(entries.len() as i64)
}

/// What a call names by a folder and a path, at that place among its arguments; a link is itself.
fn named(call: &Call, index: usize) -> Outcome<String> {
    resolve_link(call, call.int(index), &call.text(call.args[index + 1])?)
}

/// The same where something is to be made, and nothing is yet.
fn free(call: &Call, index: usize) -> Outcome<String> {
    let path = named(call, index)?;
    if !matches!(find(call, &path), Found::Nothing) {
        return Err(Errno(libc::EEXIST));
    }
    parent(call, &path)?;
    Ok(path)
}

async fn mkdirat(call: Call) -> Outcome {
    let path = free(&call, 0)?;
    let mode = call.args[2] as u32 & 0o7777 & !call.process().mask.load(Relaxed);
    call.machine.disk.create(&path, Kind::Folder, mode).await?;
    Ok(0)
}

async fn rmdir(call: Call) -> Outcome {
    let args = [libc::AT_FDCWD as u64, call.args[0], libc::AT_REMOVEDIR as u64, 0, 0, 0];
    unlinkat(Call { args, ..call }).await
}

async fn unlinkat(call: Call) -> Outcome {
    let path = named(&call, 0)?;
    let a_folder = call.int(2) & libc::AT_REMOVEDIR != 0;
    if a_folder != (own(&call, &path)?.kind == Kind::Folder) {
        return Err(Errno(if a_folder { libc::ENOTDIR } else { libc::EISDIR }));
    }
    call.machine.disk.remove(&path).await.map(|()| 0)
}

async fn renameat2(call: Call) -> Outcome {
    let from = named(&call, 0)?;
    let to = named(&call, 2)?;
    let flags = call.args[4] as u32;
    if flags & !libc::RENAME_NOREPLACE != 0 {
        return Err(INVALID);
    }
    if flags != 0 && !matches!(find(&call, &to), Found::Nothing) {
        return Err(Errno(libc::EEXIST));
    }
    if to.starts_with(&format!("{from}/")) {
        return Err(INVALID);
    }
    own(&call, &from)?;
    if from == to {
        return Ok(0);
    }
    parent(&call, &to)?;
    same_device(&from, &to)?;
    call.machine.disk.rename(&from, &to).await.map(|()| 0)
}

/// Names do not lead from the disk into memory.
fn same_device(from: &str, to: &str) -> Outcome<()> {
    match device_of(from) == device_of(to) {
        true => Ok(()),
        false => Err(Errno(libc::EXDEV)),
    }
}

async fn linkat(call: Call) -> Outcome {
    let from = named(&call, 0)?;
    let to = free(&call, 2)?;
    same_device(&from, &to)?;
    match find(&call, &from) {
        Found::Disk(_) => call.machine.disk.link(&from, &to).map(|()| 0),
        Found::Nothing => Err(MISSING),
        _ => Err(Errno(libc::EXDEV)),
    }
}

async fn symlinkat(call: Call) -> Outcome {
    let path = free(&call, 1)?;
    let target = Kind::Link(call.text(call.args[0])?);
    call.machine.disk.create(&path, target, 0o777).await?;
    Ok(0)
}

async fn readlinkat(call: Call) -> Outcome {
    let path = named(&call, 0)?;
    let target = match find(&call, &path) {
        Found::Nothing if let Some(target) = proc::link(&call, &path) => target,
        Found::Disk(node) => match &node.kind {
            Kind::Link(target) => target.clone(),
            _ => return Err(INVALID),
        },
        Found::Real(real) => std::fs::read_link(real)?.to_string_lossy().into_owned(),
        Found::Nothing => return Err(MISSING),
        _ => return Err(INVALID),
    };
    let len = target.len().min(call.args[3] as usize);
    call.write(call.args[2], &target.as_bytes()[..len])?;
    Ok(len as i64)
}

async fn getcwd(call: Call) -> Outcome {
    let folder = lock(&call.process().folder).path();
    if (call.args[1] as usize) < folder.len() + 1 {
        return Err(Errno(libc::ERANGE));
    }
    call.write(call.args[0], &[folder.as_bytes(), &[0]].concat())?;
    Ok(folder.len() as i64 + 1)
}

async fn chdir(call: Call) -> Outcome {
    let path = resolve(&call, libc::AT_FDCWD, &call.text(call.args[0])?)?;
    go_to(&call, path)
}

async fn fchdir(call: Call) -> Outcome {
    match &call.open(0)?.object {
        Object::Folder(listing) => go_to(&call, listing.path()),
        _ => Err(Errno(libc::ENOTDIR)),
    }
}

fn go_to(call: &Call, path: String) -> Outcome {
    match find(call, &path) {
        Found::Nothing => Err(MISSING),
        _ if !is_folder(call, &path) => Err(Errno(libc::ENOTDIR)),
        _ => {
            *lock(&call.process().folder) = Arc::new(Listing::of(&call.machine, &path));
            Ok(0)
        }
    }
}
