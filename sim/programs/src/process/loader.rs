//! Chooses the real file that the real kernel executes.
//!
//! Linux looks up an ELF interpreter in the caller's file system, but the real kernel sees only the
//! real one. It therefore gets a copy of the executable whose `PT_INTERP` has the real path of the
//! simulated host's interpreter. That path is appended to the file and never mapped, so the program
//! still finds the original one in its memory.
//!
//! A static PIE runs from a copy too. The kernel loads it among the other mappings, at an address that
//! would depend on the real file system.

use std::collections::VecDeque;
use std::ffi::{CStr, OsStr};
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::Mutex;
use object::elf::{ET_DYN, FileHeader64, PT_INTERP, ProgramHeader64};
use object::{LittleEndian as LE, pod};

use super::exec::open_executable;
use crate::abi::{Errno, PAGE_BYTES, SysResult};
use crate::context::Context;
use crate::tracer::maps;
use crate::vfs::path::{self, Entry, Place};
use crate::vfs::{memory_file, path_for_tracees};

const PATH_BYTES_MAX: u64 = libc::PATH_MAX as u64;
/// The limits of the cache of copies. Each takes a descriptor.
const CACHED_COPIES_MAX: usize = 200;
const CACHED_BYTES_MAX: u64 = 1 << 30;

/// What the real kernel executes.
#[derive(Default)]
pub struct Executable {
    /// A copy in memory, unless the file of the real machine serves.
    pub copy: Option<Arc<File>>,
    /// The interpreter that the copy names.
    pub interpreter: Option<Interpreter>,
}

pub struct Interpreter {
    /// The path that programs see.
    pub path: PathBuf,
    pub real_path: PathBuf,
    /// Set if the interpreter is on a mount.
    copy: Option<File>,
    segment: InterpreterSegment,
}

/// A `PT_INTERP` header, and its offset in the file.
struct InterpreterSegment {
    header: ProgramHeader64<LE>,
    header_offset: u64,
}

/// Prepares the ELF file at `place`, for which [`open_executable`] has returned `file`.
pub fn prepare(ctx: &Context, place: &Place, file: File) -> SysResult<Executable> {
    let named = read_interpreter(&file);
    let is_static_pie = named.is_none() && is_position_independent(&file);
    let interpreter = match named {
        Some((segment, path)) => find_interpreter(ctx, segment, &path)?,
        // The real kernel accepts other classes too, whose interpreter would be the real machine's.
        None if ctx.machine.vfs.container.is_some() && !is_64_bit(&file) => {
            return Err(Errno::ENOEXEC);
        }
        None => None,
    };
    let copy = match &interpreter {
        _ if place.entry.node().is_some() => Arc::new(redirect(file, interpreter.as_ref())?),
        None if ctx.machine.vfs.container.is_none() && !is_static_pie => {
            return Ok(Executable::default());
        }
        Some(Interpreter { copy: Some(_), .. }) => {
            Arc::new(redirect(copy_of(&file)?, interpreter.as_ref())?)
        }
        _ => cached_copy(&file, interpreter.as_ref())?,
    };
    Ok(Executable { copy: Some(copy), interpreter })
}

fn read_at(file: &File, offset: u64, len: usize) -> Option<Vec<u8>> {
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, offset).ok().map(|()| bytes)
}

fn is_64_bit(file: &File) -> bool {
    read_at(file, 0, 5).is_some_and(|start| start == b"\x7fELF\x02")
}

fn is_position_independent(file: &File) -> bool {
    let start = read_at(file, 0, size_of::<FileHeader64<LE>>()).unwrap_or_default();
    pod::from_bytes::<FileHeader64<LE>>(&start).is_ok_and(|(elf, _)| elf.e_type.get(LE) == ET_DYN)
}

fn read_interpreter(file: &File) -> Option<(InterpreterSegment, PathBuf)> {
    const ENTRY_BYTES: usize = size_of::<ProgramHeader64<LE>>();
    let start = read_at(file, 0, size_of::<FileHeader64<LE>>())?;
    let (elf, _) = pod::from_bytes::<FileHeader64<LE>>(&start).ok()?;
    let table_offset = elf.e_phoff.get(LE);
    let table = read_at(file, table_offset, usize::from(elf.e_phnum.get(LE)) * ENTRY_BYTES)?;
    let headers = pod::slice_from_all_bytes::<ProgramHeader64<LE>>(&table).ok()?;
    let index = headers.iter().position(|header| header.p_type.get(LE) == PT_INTERP)?;
    let header = headers[index];
    let text = read_at(
        file,
        header.p_offset.get(LE),
        header.p_filesz.get(LE).min(PATH_BYTES_MAX) as usize,
    )?;
    let path = OsStr::from_bytes(CStr::from_bytes_until_nul(&text).ok()?.to_bytes());
    let header_offset = table_offset + (index * ENTRY_BYTES) as u64;
    Some((InterpreterSegment { header, header_offset }, path.into()))
}

/// Returns `None` if the real kernel finds the same interpreter by itself.
fn find_interpreter(
    ctx: &Context,
    segment: InterpreterSegment,
    path: &Path,
) -> SysResult<Option<Interpreter>> {
    let place = path::resolve_from_cwd(ctx, path);
    let is_on_mount = place.as_ref().is_ok_and(|place| place.entry.node().is_some());
    // That includes one in a hidden directory, such as Homebrew's.
    if ctx.machine.vfs.container.is_none() && path.is_absolute() && !is_on_mount {
        return Ok(None);
    }
    let place = place?;
    let file = open_executable(ctx, &place, maps::INTERPRETER_COPY)?;
    let (real_path, copy) = match &place.entry {
        Entry::Real(real) => (real.real_path.clone(), None),
        _ => (path_for_tracees(&file), Some(file)),
    };
    Ok(Some(Interpreter { path: place.path, real_path, copy, segment }))
}

fn copy_of(mut file: &File) -> io::Result<File> {
    let mut copy = memory_file(maps::EXECUTABLE_COPY)?;
    io::copy(&mut file, &mut copy)?;
    Ok(copy)
}

fn redirect(copy: File, interpreter: Option<&Interpreter>) -> io::Result<File> {
    let Some(Interpreter { real_path, segment, .. }) = interpreter else { return Ok(copy) };
    let offset = copy.metadata()?.len().next_multiple_of(PAGE_BYTES);
    // The header is mapped, so it must not depend on the length of the real path.
    copy.set_len(offset + PATH_BYTES_MAX)?;
    copy.write_all_at(real_path.as_os_str().as_bytes(), offset)?;
    let mut header = segment.header;
    header.p_offset.set(LE, offset);
    header.p_filesz.set(LE, PATH_BYTES_MAX);
    copy.write_all_at(pod::bytes_of(&header), segment.header_offset)?;
    Ok(copy)
}

/// Seeds share the copies, which depend only on the two files and are never changed.
fn cached_copy(file: &File, interpreter: Option<&Interpreter>) -> io::Result<Arc<File>> {
    #[derive(PartialEq)]
    struct Key {
        inode: (u64, u64),
        changed: (i64, i64),
        len: u64,
        interpreter: Option<PathBuf>,
    }
    /// The least recently used comes first.
    static CACHE: Mutex<VecDeque<(Key, Arc<File>)>> = Mutex::new(VecDeque::new());

    let metadata = file.metadata()?;
    let key = Key {
        inode: (metadata.dev(), metadata.ino()),
        changed: (metadata.ctime(), metadata.ctime_nsec()),
        len: metadata.len(),
        interpreter: interpreter.map(|it| it.real_path.clone()),
    };
    let mut cache = CACHE.lock();
    let copy =
        match cache.iter().position(|(other, _)| *other == key).and_then(|at| cache.remove(at)) {
            Some((_, copy)) => copy,
            None => Arc::new(redirect(copy_of(file)?, interpreter)?),
        };
    while cache.len() >= CACHED_COPIES_MAX
        || cache.iter().map(|(key, _)| key.len).sum::<u64>() > CACHED_BYTES_MAX
    {
        cache.pop_front();
    }
    cache.push_back((key, copy.clone()));
    Ok(copy)
}
