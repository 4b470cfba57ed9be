//! Encodes file type and permissions in file names, because the simulated disk stores only a name
//! and data for each file. A directory's name ends in `/`, a symlink's name includes its target, and
//! non-default permissions follow a semicolon. This metadata is thus as durable as the name, and
//! faults can refer to a file by its ordinary name. A directory's entries and its own permissions
//! are prefixed with its name and `/`, so one rename moves them all.

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InodeKind {
    File,
    Directory,
    /// A symbolic link, with its target.
    Link(String),
    Socket,
    Fifo,
}

/// Separates a link's name from its target.
const LINK_SEPARATOR: char = '\u{1}';
/// The suffixes that sockets and FIFOs have in place of permissions.
const SOCKET_SUFFIX: &str = "socket";
const FIFO_SUFFIX: &str = "pipe";

impl InodeKind {
    /// The permissions that a name without a suffix stands for.
    pub fn default_permissions(&self) -> u32 {
        match self {
            InodeKind::File | InodeKind::Fifo => 0o644,
            InodeKind::Directory | InodeKind::Socket => 0o755,
            InodeKind::Link(_) => 0o777,
        }
    }

    /// The `S_IFMT` bits.
    pub fn file_type(&self) -> u32 {
        match self {
            InodeKind::File => libc::S_IFREG,
            InodeKind::Directory => libc::S_IFDIR,
            InodeKind::Link(_) => libc::S_IFLNK,
            InodeKind::Socket => libc::S_IFSOCK,
            InodeKind::Fifo => libc::S_IFIFO,
        }
    }
}

/// Splits off the part after the last semicolon, if it is a valid suffix.
fn split_suffix(name: &str) -> Option<(&str, &str)> {
    name.rsplit_once(';').filter(|(_, suffix)| {
        parse_permissions(suffix).is_some() || [SOCKET_SUFFIX, FIFO_SUFFIX].contains(suffix)
    })
}

fn parse_permissions(suffix: &str) -> Option<u32> {
    let is_digits = suffix.len() <= 4 && suffix.bytes().all(|byte| byte.is_ascii_digit());
    u32::from_str_radix(suffix, 8).ok().filter(|_| is_digits)
}

/// The name under which the simulated disk stores a file.
pub fn encode(path: &str, kind: &InodeKind, permissions: u32) -> String {
    let name = path.trim_start_matches('/');
    let is_ambiguous = *kind != InodeKind::Directory && split_suffix(name).is_some();
    let suffix = match kind {
        InodeKind::Socket => format!(";{SOCKET_SUFFIX}"),
        InodeKind::Fifo => format!(";{FIFO_SUFFIX}"),
        _ if permissions != kind.default_permissions() || is_ambiguous => {
            format!(";{permissions:o}")
        }
        _ => String::new(),
    };
    match kind {
        InodeKind::File | InodeKind::Socket | InodeKind::Fifo => format!("{name}{suffix}"),
        InodeKind::Directory => format!("{name}/{suffix}"),
        InodeKind::Link(target) => format!("{name}{suffix}{LINK_SEPARATOR}{target}"),
    }
}

/// The path, kind and permissions that a stored name stands for.
pub fn decode(stored: &str) -> (String, InodeKind, u32) {
    let (name, mut kind) = match stored.split_once(LINK_SEPARATOR) {
        Some((name, target)) => (name, InodeKind::Link(target.to_string())),
        None => (stored, InodeKind::File),
    };
    let (mut name, suffix) = split_suffix(name).unwrap_or((name, ""));
    if let Some(directory) = name.strip_suffix('/') {
        name = directory;
        kind = InodeKind::Directory;
    }
    let kind = match suffix {
        SOCKET_SUFFIX => InodeKind::Socket,
        FIFO_SUFFIX => InodeKind::Fifo,
        _ => kind,
    };
    let permissions = parse_permissions(suffix).unwrap_or(kind.default_permissions());
    (format!("/{name}"), kind, permissions)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::InodeKind::{Directory, Fifo, File, Link, Socket};
    use super::*;

    proptest! {
        #[test]
        fn every_name_round_trips(
            path in "/[a-z;0-9.]{1,12}(/[a-z;0-7 ]{1,6})?",
            permissions in 0u32..0o10000,
            kind in prop::sample::select(vec![File, Directory, Link("../x;600".into()), Socket, Fifo]),
        ) {
            let permissions = if [Socket, Fifo].contains(&kind) { kind.default_permissions() } else { permissions };
            prop_assert_eq!(decode(&encode(&path, &kind, permissions)), (path, kind, permissions));
        }
    }

    #[test]
    fn ordinary_names_are_unchanged() {
        assert_eq!(encode("/data/appendonly.aof", &File, 0o644), "data/appendonly.aof");
        assert_eq!(encode("/data/key", &File, 0o600), "data/key;600");
        assert_eq!(encode("/data/base", &Directory, 0o755), "data/base/");
        assert_eq!(encode("/data/base", &Directory, 0o700), "data/base/;700");
        assert_eq!(decode("data/;700;644"), ("/data/;700".into(), File, 0o644));
    }
}
