//! File metadata (type, size and timestamps) and free disk space. A single user owns everything,
//! and file modes are not enforced.
//!
//! Not modelled: access times.

use std::os::unix::fs::MetadataExt;
use std::sync::atomic::Ordering::Relaxed;

use crate::call::{Call, Fields, calls};
use crate::descriptor::{Descriptor, Object};
use crate::disk::Node;
use crate::errno::{Errno, MISSING, Outcome};
use crate::files::Text;
use crate::folders::Listing;
use crate::names::Kind;
use crate::path::{Found, find, own, resolve, resolve_link};
use crate::proc;
use crate::system::USER;

calls! {
    SYS_stat => stat,
    SYS_lstat => lstat,
    SYS_fstat => fstat,
    SYS_newfstatat => fstatat,
    SYS_statx => statx,
    SYS_faccessat | SYS_faccessat2 => faccessat,
    SYS_fchmod => fchmod,
    SYS_fchmodat => fchmodat,
    SYS_fchown | SYS_fchownat | SYS_utime | SYS_utimes => nothing,
    SYS_utimensat => utimensat,
    SYS_umask => umask,
    SYS_statfs | SYS_fstatfs => statfs,
    SYS_getxattr | SYS_lgetxattr | SYS_fgetxattr => no_attributes,
    SYS_listxattr | SYS_llistxattr | SYS_flistxattr => no_attributes,
    SYS_setxattr | SYS_lsetxattr | SYS_fsetxattr => no_attributes,
    SYS_removexattr | SYS_lremovexattr | SYS_fremovexattr => no_attributes,
    SYS_name_to_handle_at => no_attributes;
    SYS_access(Path, Same) => faccessat,
    SYS_chmod(Path, Same) => fchmodat,
    SYS_chown(Path) => faccessat,
    SYS_lchown(Path) => faccessat,
}

/// What there is to say about a file.
struct Facts {
    number: u64,
    mode: u32,
    len: u64,
    /// When it was last written, in nanoseconds since 1970.
    changed: u64,
    device: u64,
    links: u32,
}

const BLOCK: u64 = 4096;

impl Facts {
    fn plain(mode: u32) -> Facts {
        Facts { number: 1, mode, len: 0, changed: 0, device: 2, links: 1 }
    }

    fn blocks(&self) -> u64 {
        self.len.div_ceil(512)
    }

    fn time(&self) -> (u64, u64) {
        (self.changed / 1_000_000_000, self.changed % 1_000_000_000)
    }

    /// `struct stat`.
    fn stat(&self) -> Vec<u8> {
        let (seconds, nanos) = self.time();
        let head = Fields::default().longs(&[self.device, self.number, u64::from(self.links)]);
        let head = head.ints(&[self.mode, USER, USER, 0]);
        let head = head.longs(&[0, self.len, BLOCK, self.blocks()]);
        head.longs(&[seconds, nanos].repeat(3)).to(144).0
    }

    /// `struct statx`.
    fn statx(&self) -> Vec<u8> {
        let (seconds, nanos) = self.time();
        let head = Fields::default().ints(&[libc::STATX_BASIC_STATS, BLOCK as u32, 0, 0]);
        let head = head.ints(&[self.links, USER, USER]).short(self.mode as u16).short(0);
        let head = head.longs(&[self.number, self.len, self.blocks(), 0]);
        let head = head.longs(&[seconds, nanos].repeat(4));
        head.ints(&[0, 0, 0, self.device as u32]).to(256).0
    }
}

/// The same content has the same age on every machine.
fn of_real(data: &std::fs::Metadata) -> Facts {
    let changed = data.mtime().max(0) as u64 * 1_000_000_000;
    Facts { number: data.ino(), len: data.len(), changed, device: 3, ..Facts::plain(data.mode()) }
}

fn of_node(node: &Node, len: u64) -> Facts {
    let mode = node.mode.load(Relaxed);
    let changed = node.changed.load(Relaxed);
    Facts { number: node.number, mode, len, changed, device: node.device(), links: node.links() }
}

async fn of_path(call: &Call, path: &str) -> Outcome<Facts> {
    if let Some(number) = proc::descriptor(call, path) {
        return of_open(&*call.process().table().get(number)?).await;
    }
    Ok(match find(call, path) {
        Found::Disk(node) => {
            let len = match node.kind {
                Kind::File => call.machine.disk.open(path).await?.len().await?,
                _ => BLOCK,
            };
            of_node(&node, len)
        }
        Found::Listed(_) => Facts::plain(libc::S_IFDIR | 0o555),
        Found::Real(real) => of_real(&std::fs::metadata(real)?),
        Found::Made(text) => {
            Facts { len: text.len() as u64, ..Facts::plain(libc::S_IFREG | 0o444) }
        }
        Found::Device(_) => Facts::plain(libc::S_IFCHR | 0o666),
        Found::Nothing => return Err(MISSING),
    })
}

async fn of_open(open: &Descriptor) -> Outcome<Facts> {
    Ok(match &open.object {
        Object::File(file) => of_node(&file.node, file.file.len().await?),
        Object::Text(Text::Real(file, _)) => of_real(&file.metadata()?),
        Object::Text(text) => Facts { len: text.len(), ..Facts::plain(libc::S_IFREG | 0o444) },
        Object::Folder(Listing { node: Some(node), .. }) => of_node(node, BLOCK),
        Object::Folder(folder) => match folder.path() {
            path if path.starts_with("/proc") => Facts::plain(libc::S_IFDIR | 0o555),
            path => of_real(&std::fs::metadata(path)?),
        },
        Object::Socket(_) => Facts::plain(libc::S_IFSOCK | 0o777),
        Object::Reader(_) | Object::Writer(_) | Object::Output(_) => {
            Facts::plain(libc::S_IFIFO | 0o600)
        }
        _ => Facts::plain(libc::S_IFCHR | 0o666),
    })
}

async fn stat(call: Call) -> Outcome {
    let path = resolve(&call, libc::AT_FDCWD, &call.text(call.args[0])?)?;
    call.write(call.args[1], &of_path(&call, &path).await?.stat()).map(|()| 0)
}

async fn lstat(call: Call) -> Outcome {
    let path = resolve_link(&call, libc::AT_FDCWD, &call.text(call.args[0])?)?;
    call.write(call.args[1], &of_link(&call, &path).await?.stat()).map(|()| 0)
}

/// What stands at a path itself, if that is a link.
async fn of_link(call: &Call, path: &str) -> Outcome<Facts> {
    match proc::link(call, path) {
        Some(_) => Ok(Facts::plain(libc::S_IFLNK | 0o777)),
        None => of_path(call, path).await,
    }
}

async fn fstat(call: Call) -> Outcome {
    call.write(call.args[1], &of_open(&*call.open(0)?).await?.stat()).map(|()| 0)
}

/// A path below a folder, or with `AT_EMPTY_PATH` what the descriptor itself stands for.
async fn of_either(call: &Call, flags: i32) -> Outcome<Facts> {
    let text = if call.args[1] == 0 { String::new() } else { call.text(call.args[1])? };
    if text.is_empty() && flags & libc::AT_EMPTY_PATH != 0 && call.int(0) != libc::AT_FDCWD {
        return of_open(&*call.open(0)?).await;
    }
    match flags & libc::AT_SYMLINK_NOFOLLOW {
        0 => of_path(call, &resolve(call, call.int(0), &text)?).await,
        _ => of_link(call, &resolve_link(call, call.int(0), &text)?).await,
    }
}

async fn fstatat(call: Call) -> Outcome {
    call.write(call.args[2], &of_either(&call, call.int(3)).await?.stat()).map(|()| 0)
}

async fn statx(call: Call) -> Outcome {
    call.write(call.args[4], &of_either(&call, call.int(2)).await?.statx()).map(|()| 0)
}

async fn faccessat(call: Call) -> Outcome {
    let path = resolve(&call, call.int(0), &call.text(call.args[1])?)?;
    may(&call, &path, call.int(2))
}

fn may(call: &Call, path: &str, mode: i32) -> Outcome {
    if proc::descriptor(call, path).is_some_and(|n| call.process().table().get(n).is_ok()) {
        return Ok(0);
    }
    let found = match find(call, path) {
        Found::Nothing => return Err(MISSING),
        Found::Real(real) => std::fs::metadata(&real)?.mode(),
        Found::Disk(node) => node.mode.load(Relaxed),
        _ => 0o777,
    };
    if mode & libc::X_OK != 0 && found & 0o111 == 0 { Err(Errno(libc::EACCES)) } else { Ok(0) }
}

async fn fchmodat(call: Call) -> Outcome {
    let path = resolve(&call, call.int(0), &call.text(call.args[1])?)?;
    let node = own(&call, &path)?;
    call.machine.disk.set_mode(&node, call.args[2] as u32).await.map(|()| 0)
}

async fn fchmod(call: Call) -> Outcome {
    if let Some(node) = call.open(0)?.node() {
        call.machine.disk.set_mode(node, call.args[1] as u32).await?;
    }
    Ok(0)
}

async fn nothing(_: Call) -> Outcome {
    Ok(0)
}

/// Sets when a file was last written; when it was read nobody remembers.
async fn utimensat(call: Call) -> Outcome {
    let node = match call.args[1] {
        0 => match call.open(0)?.node() {
            Some(node) => node.clone(),
            None => return Ok(0),
        },
        path => {
            let text = call.text(path)?;
            let path = match call.int(3) & libc::AT_SYMLINK_NOFOLLOW {
                0 => resolve(&call, call.int(0), &text)?,
                _ => resolve_link(&call, call.int(0), &text)?,
            };
            own(&call, &path)?
        }
    };
    let now = call.machine.host.clock().wall().0;
    let changed = match call.args[2] {
        0 => now,
        // The first is the time of reading.
        times => match call.numbers(times + 16)? {
            [_, nanos] if nanos as i64 == libc::UTIME_NOW => now,
            [_, nanos] if nanos as i64 == libc::UTIME_OMIT => return Ok(0),
            [seconds, nanos] => seconds.saturating_mul(1_000_000_000).saturating_add(nanos),
        },
    };
    node.changed.store(changed, Relaxed);
    Ok(0)
}

async fn no_attributes(_: Call) -> Outcome {
    Err(Errno(libc::EOPNOTSUPP))
}

async fn umask(call: Call) -> Outcome {
    Ok(i64::from(call.process().mask.swap(call.args[0] as u32 & 0o777, Relaxed)))
}

async fn statfs(call: Call) -> Outcome {
    match call.number {
        libc::SYS_fstatfs => drop(call.open(0)?),
        _ => {
            let path = resolve(&call, libc::AT_FDCWD, &call.text(call.args[0])?)?;
            may(&call, &path, libc::F_OK)?;
        }
    }
    let free = call.machine.disk.space().await? / BLOCK;
    // What it is, a block, all blocks, free ones, free ones for users, files, free ones, identity, names,
    // block.
    let magic = libc::EXT4_SUPER_MAGIC as u64;
    let head = Fields::default().longs(&[magic, BLOCK, free * 2, free, free]);
    let head = head.longs(&[1 << 20, 1 << 20, 1, 255, BLOCK]);
    call.write(call.args[1], &head.to(120).0).map(|()| 0)
}
