//! File syscalls. Files on the simulated disk have the latency and faults of the disk model. Files
//! of the real machine are read-only.
//!
//! Not supported: `O_TMPFILE`, and sparse files (`SEEK_DATA` finds data at every offset).

use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use host::File;

use crate::call::{Call, calls};
use crate::descriptor::{Descriptor, Object};
use crate::disk::{CLASS, Node, chunks};
use crate::errno::{Errno, INVALID, MISSING, Outcome};
use crate::folders::Listing;
use crate::machine::Machine;
use crate::names::Kind;
use crate::path::{Found, find, parent, resolve, resolve_link};
use crate::proc::descriptor;

calls! {
    SYS_openat => openat,
    SYS_creat => creat,
    SYS_memfd_create => memfd_create,
    SYS_mknodat => mknodat,
    SYS_lseek => lseek,
    SYS_fsync => fsync,
    SYS_fdatasync => fdatasync,
    SYS_sync | SYS_syncfs => sync,
    SYS_sync_file_range | SYS_fadvise64 | SYS_readahead => nothing,
    SYS_ftruncate => ftruncate,
    SYS_truncate => truncate,
    SYS_fallocate => fallocate;
    SYS_open(Path, Same, Same) => openat,
    SYS_mknod(Path, Same, Same) => mknodat,
}

/// An open file of the host's disk.
pub struct Open {
    pub file: File,
    pub node: Arc<Node>,
    machine: std::sync::Weak<Machine>,
}

impl Open {
    fn machine(&self) -> Outcome<Arc<Machine>> {
        self.machine.upgrade().ok_or(Errno(libc::EIO))
    }

    pub async fn read(&self, from: u64, len: u64) -> Outcome<Vec<u8>> {
        self.machine()?.twins.collect(self.node.number).await?;
        Ok(self.file.read_at(from, len).await?.to_bytes().to_vec())
    }

    /// Writes there, or at the end; returns where the next byte would go.
    pub async fn write(&self, to: Option<u64>, data: &[u8]) -> Outcome<u64> {
        let before = self.file.len().await?;
        let at = match to {
            None => self.file.append(CLASS, chunks(data)).await?,
            Some(at) => {
                self.file.write_at(CLASS, vec![(at, chunks(data))]).await?;
                at
            }
        };
        let machine = self.machine()?;
        let end = at + data.len() as u64;
        machine.disk.wrote(&self.node, end > before);
        machine.twins.wrote(self.node.number, at, data);
        Ok(end)
    }

    pub async fn cut(&self, len: u64) -> Outcome<()> {
        self.file.truncate(len).await?;
        let machine = self.machine()?;
        machine.disk.wrote(&self.node, true);
        machine.twins.cut(self.node.number, len);
        Ok(())
    }
}

/// Content that does not change while it is open.
pub enum Text {
    Made(Vec<u8>),
    Real(std::fs::File, String),
}

impl Text {
    pub fn read(&self, from: u64, most: usize) -> Outcome<Vec<u8>> {
        match self {
            Text::Made(bytes) => {
                let from = bytes.len().min(from as usize);
                Ok(bytes[from..bytes.len().min(from + most)].to_vec())
            }
            Text::Real(file, _) => {
                let mut out = vec![0; most.min(1 << 20)];
                let len = file.read_at(&mut out, from)?;
                out.truncate(len);
                Ok(out)
            }
        }
    }

    pub fn len(&self) -> u64 {
        match self {
            Text::Made(bytes) => bytes.len() as u64,
            Text::Real(file, _) => file.metadata().map_or(0, |data| data.len()),
        }
    }
}

async fn creat(call: Call) -> Outcome {
    let flags = libc::O_CREAT | libc::O_WRONLY | libc::O_TRUNC;
    let args = [libc::AT_FDCWD as u64, call.args[0], flags as u64, call.args[1], 0, 0];
    openat(Call { args, ..call }).await
}

/// Makes a pipe or a file; devices are an administrator's.
async fn mknodat(call: Call) -> Outcome {
    let path = resolve_link(&call, call.int(0), &call.text(call.args[1])?)?;
    let mode = call.args[2] as u32;
    let kind = match mode & libc::S_IFMT {
        libc::S_IFIFO => Kind::Pipe,
        libc::S_IFREG | 0 => Kind::File,
        _ => return Err(Errno(libc::EPERM)),
    };
    if !matches!(find(&call, &path), Found::Nothing) {
        return Err(Errno(libc::EEXIST));
    }
    parent(&call, &path)?;
    let mode = mode & 0o7777 & !call.process().mask.load(Relaxed);
    call.machine.disk.create(&path, kind, mode).await?;
    Ok(0)
}

/// A file without a name, in memory. Here it lies where memory has files.
async fn memfd_create(call: Call) -> Outcome {
    let path = format!("/dev/shm/memfd:{}", call.machine.number());
    let node = call.machine.disk.create(&path, Kind::File, 0o600).await?;
    let object = open_file(&call, &path, node, false).await?;
    call.machine.disk.remove(&path).await?;
    let flags = if call.args[1] as u32 & libc::MFD_CLOEXEC != 0 { libc::O_CLOEXEC } else { 0 };
    call.give(object, flags | libc::O_RDWR)
}

async fn openat(call: Call) -> Outcome {
    let folder = call.int(0);
    let text = call.text(call.args[1])?;
    let flags = call.int(2);
    let mode = call.args[3] as u32;
    let is = |flag: i32| flags & flag == flag;
    if let Some(number) = descriptor(&call, &text) {
        let table = call.process().table();
        return Ok(i64::from(table.put_open(table.get(number)?, is(libc::O_CLOEXEC))));
    }
    if is(libc::O_TMPFILE) {
        return Err(Errno(libc::EOPNOTSUPP));
    }
    let path = match is(libc::O_NOFOLLOW) || is(libc::O_CREAT | libc::O_EXCL) {
        true => resolve_link(&call, folder, &text)?,
        false => resolve(&call, folder, &text)?,
    };
    let found = find(&call, &path);
    let writes = flags & libc::O_ACCMODE != libc::O_RDONLY;
    if is(libc::O_CREAT | libc::O_EXCL) && !matches!(found, Found::Nothing) {
        return Err(Errno(libc::EEXIST));
    }
    let object = match found {
        Found::Disk(node) => match &node.kind {
            Kind::Folder if writes => return Err(Errno(libc::EISDIR)),
            Kind::Folder => Object::Folder(Listing::of(&call.machine, &path)),
            // The link itself, to look at.
            Kind::Link(_) if is(libc::O_PATH) => Object::Folder(Listing::of(&call.machine, &path)),
            Kind::Link(_) => return Err(Errno(libc::ELOOP)),
            Kind::Socket => return Err(Errno(libc::ENXIO)),
            Kind::Pipe => crate::fifos::open(&call, &node, flags).await?,
            Kind::File if is(libc::O_DIRECTORY) => return Err(Errno(libc::ENOTDIR)),
            Kind::File => open_file(&call, &path, node, writes && is(libc::O_TRUNC)).await?,
        },
        Found::Listed(_) => Object::Folder(Listing::of(&call.machine, &path)),
        Found::Real(real) if real.is_dir() => Object::Folder(Listing::of(&call.machine, &path)),
        Found::Real(_) | Found::Made(_) | Found::Device(_) if is(libc::O_DIRECTORY) => {
            return Err(Errno(libc::ENOTDIR));
        }
        Found::Real(real) if writes => {
            // The host gets a copy of its own.
            let content = if is(libc::O_TRUNC) { Vec::new() } else { std::fs::read(real)? };
            let node = call.machine.disk.create(&path, Kind::File, 0o644).await?;
            let file = open_file(&call, &path, node, false).await?;
            if let Object::File(open) = &file {
                open.write(None, &content).await?;
            }
            file
        }
        Found::Real(real) => Object::Text(Text::Real(std::fs::File::open(&real)?, path)),
        Found::Made(text) => Object::Text(Text::Made(text)),
        Found::Device(device) => device,
        Found::Nothing if is(libc::O_CREAT) => {
            parent(&call, &path)?;
            let mode = mode & 0o7777 & !call.process().mask.load(Relaxed);
            let node = call.machine.disk.create(&path, Kind::File, mode).await?;
            open_file(&call, &path, node, false).await?
        }
        Found::Nothing => return Err(MISSING),
    };
    call.give(object, flags)
}

async fn open_file(call: &Call, path: &str, node: Arc<Node>, empty: bool) -> Outcome<Object> {
    let file = call.machine.disk.open(path).await?;
    let open = Open { file, node, machine: Arc::downgrade(&call.machine) };
    if empty {
        open.cut(0).await?;
    }
    Ok(Object::File(open))
}

/// The file that a descriptor stands for.
fn file(open: &Descriptor) -> Outcome<&Open> {
    match &open.object {
        Object::File(file) => Ok(file),
        _ => Err(INVALID),
    }
}

async fn lseek(call: Call) -> Outcome {
    let open = call.open(0)?;
    let len = match &open.object {
        Object::File(file) => file.file.len().await?,
        Object::Text(text) => text.len(),
        Object::Folder(listing) => {
            listing.rewind(call.args[1]);
            return Ok(call.args[1] as i64);
        }
        Object::Null | Object::Zero | Object::Random => return Ok(0),
        _ => return Err(Errno(libc::ESPIPE)),
    };
    let by = call.args[1] as i64;
    let here = open.position.load(Relaxed) as i64;
    let to = match call.int(2) {
        libc::SEEK_SET => by,
        libc::SEEK_CUR => here.checked_add(by).ok_or(Errno(libc::EOVERFLOW))?,
        libc::SEEK_END => (len as i64).checked_add(by).ok_or(Errno(libc::EOVERFLOW))?,
        libc::SEEK_DATA if by < len as i64 => by,
        libc::SEEK_HOLE if by < len as i64 => len as i64,
        libc::SEEK_DATA | libc::SEEK_HOLE => return Err(Errno(libc::ENXIO)),
        _ => return Err(INVALID),
    };
    if to < 0 {
        return Err(INVALID);
    }
    open.position.store(to as u64, Relaxed);
    Ok(to)
}

async fn sync_one(call: &Call, data: bool) -> Outcome {
    let open = call.open(0)?;
    let disk = &call.machine.disk;
    match &open.object {
        Object::File(file) => {
            call.machine.twins.collect(file.node.number).await?;
            disk.sync(&file.file, &file.node, data).await?;
        }
        Object::Folder(_) => disk.sync_names().await?,
        Object::Text(_) => {}
        _ => return Err(INVALID),
    }
    Ok(0)
}

async fn fsync(call: Call) -> Outcome {
    sync_one(&call, false).await
}

async fn fdatasync(call: Call) -> Outcome {
    sync_one(&call, true).await
}

async fn sync(call: Call) -> Outcome {
    let disk = &call.machine.disk;
    call.machine.twins.collect_all().await?;
    for path in disk.files() {
        disk.open(&path).await?.sync(CLASS).await?;
    }
    disk.sync_names().await?;
    Ok(0)
}

async fn nothing(call: Call) -> Outcome {
    call.open(0).map(|_| 0)
}

async fn ftruncate(call: Call) -> Outcome {
    if (call.args[1] as i64) < 0 {
        return Err(INVALID);
    }
    let open = call.open(0)?;
    if open.flags() & libc::O_ACCMODE == libc::O_RDONLY {
        return Err(INVALID);
    }
    file(&open)?.cut(call.args[1]).await?;
    Ok(0)
}

async fn truncate(call: Call) -> Outcome {
    let path = resolve(&call, libc::AT_FDCWD, &call.text(call.args[0])?)?;
    let Found::Disk(node) = find(&call, &path) else { return Err(MISSING) };
    if node.kind != Kind::File {
        return Err(Errno(libc::EISDIR));
    }
    let Object::File(open) = open_file(&call, &path, node, false).await? else {
        return Err(INVALID);
    };
    if (call.args[1] as i64) < 0 {
        return Err(INVALID);
    }
    open.cut(call.args[1]).await?;
    Ok(0)
}

async fn fallocate(call: Call) -> Outcome {
    let open = call.open(0)?;
    let file = file(&open)?;
    let at = call.args[2] as i64;
    let len = call.args[3] as i64;
    if at < 0 || len <= 0 {
        return Err(INVALID);
    }
    let mode = call.int(1);
    let end = at.checked_add(len).ok_or(Errno(libc::EFBIG))? as u64;
    match mode {
        0 if end > file.file.len().await? => file.cut(end).await?,
        0 | libc::FALLOC_FL_KEEP_SIZE => {}
        _ => return Err(Errno(libc::EOPNOTSUPP)),
    }
    Ok(0)
}
