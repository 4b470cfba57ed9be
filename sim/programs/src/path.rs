//! Path resolution. A program sees its simulated disk overlaid on a read-only view of the real
//! machine, which supplies its executable and libraries. Directories in which programs keep state
//! exist only on the simulated disk, so files left on the real machine cannot affect a run.
//!
//! Files whose real contents vary between machines or runs are synthesised: host and user names,
//! and the CPU and memory information in `/proc` and `/sys`.

use std::path::PathBuf;
use std::sync::Arc;

use crate::bell::lock;
use crate::call::Call;
use crate::descriptor::Object;
use crate::disk::Node;
use crate::errno::{Errno, MISSING, Outcome};
use crate::names::Kind;
use crate::proc;

/// Where nothing of the real machine is seen, unless the program was started from there.
const OWN: &[&str] = &["/data", "/dev", "/home", "/proc", "/run", "/sys", "/tmp", "/var"];
/// The longest name. Source: ext4(5).
const NAME: usize = 255;
/// Links that lead to links are followed so far.
const LINKS: usize = 40;

/// What a path leads to.
pub enum Found {
    Disk(Arc<Node>),
    /// A file or folder of the real machine.
    Real(PathBuf),
    /// A file whose content is made when it is opened.
    Made(Vec<u8>),
    /// A folder of such files: their names, and whether they are folders.
    Listed(Vec<(String, bool)>),
    Device(Object),
    Nothing,
}

/// The path as one without `.`, `..` and links, from the root.
pub fn resolve(call: &Call, folder: i32, path: &str) -> Outcome<String> {
    walk(call, folder, path, true)
}

/// The same, but the last part may stay a link.
pub fn resolve_link(call: &Call, folder: i32, path: &str) -> Outcome<String> {
    walk(call, folder, path, false)
}

fn walk(call: &Call, folder: i32, path: &str, follow: bool) -> Outcome<String> {
    if path.is_empty() {
        return Err(MISSING);
    }
    let mut at = match path.starts_with('/') {
        true => String::new(),
        false => start(call, folder)?.trim_end_matches('/').to_string(),
    };
    let mut rest: Vec<String> = parts(path);
    let mut links = 0;
    while let Some(part) = rest.pop() {
        if part.len() > NAME {
            return Err(Errno(libc::ENAMETOOLONG));
        }
        match part.as_str() {
            "." => continue,
            ".." => {
                at.truncate(at.rfind('/').unwrap_or(0));
                continue;
            }
            _ => {}
        }
        let next = format!("{at}/{part}");
        let target = match call.machine.disk.find(&next).map(|node| node.kind.clone()) {
            Some(Kind::Link(target)) => Some(target),
            Some(Kind::File | Kind::Socket | Kind::Pipe) if !rest.is_empty() => {
                return Err(Errno(libc::ENOTDIR));
            }
            // A descriptor is no name; but what lies in its folder has one.
            None if !rest.is_empty() || proc::descriptor(call, &next).is_none() => {
                proc::link(call, &next)
            }
            _ => None,
        };
        match target {
            Some(target) if follow || !rest.is_empty() => {
                links += 1;
                if links > LINKS {
                    return Err(Errno(libc::ELOOP));
                }
                if target.starts_with('/') {
                    at.clear();
                }
                rest.extend(parts(&target));
            }
            _ => at = next,
        }
    }
    Ok(if at.is_empty() { "/".into() } else { at })
}

/// The parts of a path, the last one first.
fn parts(path: &str) -> Vec<String> {
    path.split('/').filter(|part| !part.is_empty()).rev().map(str::to_string).collect()
}

/// Where a path without a slash in front begins.
fn start(call: &Call, folder: i32) -> Outcome<String> {
    if folder == libc::AT_FDCWD {
        return Ok(lock(&call.process().folder).path());
    }
    match &call.process().table().get(folder)?.object {
        Object::Folder(listing) => Ok(listing.path()),
        _ => Err(Errno(libc::ENOTDIR)),
    }
}

/// Whether a program sees what the real machine has there.
fn is_shown(call: &Call, path: &str) -> bool {
    let below = |folder: &str| path == folder || path.starts_with(&format!("{folder}/"));
    !OWN.iter().any(|own| below(own)) || call.machine.program.shown.iter().any(|shown| below(shown))
}

/// What there is at a path that was resolved.
pub fn find(call: &Call, path: &str) -> Found {
    if let Some(node) = call.machine.disk.find(path) {
        return Found::Disk(node);
    }
    if let Some(entries) = proc::folder(call, path) {
        return Found::Listed(entries);
    }
    if let Some(device) = device(path) {
        return Found::Device(device);
    }
    if let Some(text) = proc::text(call, path) {
        return Found::Made(text);
    }
    // Devices and pipes of the real machine are never opened.
    let real = std::fs::metadata(path).is_ok_and(|data| data.is_file() || data.is_dir());
    if is_shown(call, path)
        && (real || std::fs::symlink_metadata(path).is_ok_and(|data| data.is_symlink()))
    {
        return Found::Real(path.into());
    }
    // Packages make folders for their programs, which do not make them themselves; they are empty here. And
    // what is shown lies in folders that are there.
    let of_packages = ["/var/", "/run/"].iter().any(|own| path.starts_with(own));
    let leads =
        call.machine.program.shown.iter().any(|shown| shown.starts_with(&format!("{path}/")));
    if (of_packages || leads)
        && std::fs::metadata(path).is_ok_and(|data| data.is_dir())
        && let Some(folder) = call.machine.disk.adopt(path)
    {
        return Found::Disk(folder);
    }
    Found::Nothing
}

/// Something of the host's disk, which alone can be changed.
pub fn own(call: &Call, path: &str) -> Outcome<Arc<Node>> {
    match find(call, path) {
        Found::Disk(node) => Ok(node),
        Found::Nothing => Err(MISSING),
        _ => Err(Errno(libc::EROFS)),
    }
}

fn device(path: &str) -> Option<Object> {
    Some(match path {
        "/dev/null" => Object::Null,
        "/dev/zero" => Object::Zero,
        "/dev/random" | "/dev/urandom" => Object::Random,
        _ => return None,
    })
}

/// Whether a folder of that name exists.
pub fn is_folder(call: &Call, path: &str) -> bool {
    match find(call, path) {
        Found::Disk(node) => node.kind == Kind::Folder,
        Found::Real(real) => real.is_dir(),
        Found::Listed(_) => true,
        _ => false,
    }
}

/// The folder in which a path lies; an error if there is none.
pub fn parent(call: &Call, path: &str) -> Outcome<()> {
    let folder = match path.rfind('/') {
        Some(0) | None => "/",
        Some(at) => &path[..at],
    };
    if is_folder(call, folder) { Ok(()) } else { Err(MISSING) }
}

/// A program that can be executed. It lies on the real machine: what a program has written itself is not run.
pub fn program(call: &Call, path: &str) -> Outcome<String> {
    match find(call, path) {
        Found::Real(real) if real.is_dir() => Err(Errno(libc::EACCES)),
        Found::Real(_) => Ok(path.to_string()),
        Found::Nothing => Err(MISSING),
        _ => Err(Errno(libc::ENOEXEC)),
    }
}
