//! Encodes file type and mode in file names, because the simulated disk stores only a name and data
//! for each file. A directory's name ends in `/`, a symlink's name includes its target, and a
//! non-default mode follows a semicolon. This metadata is thus as durable as the name, and faults
//! can refer to a file by its ordinary name. A directory's entries and its own mode are prefixed
//! with its name and `/`, so one rename moves them all.

/// What has a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    File,
    Folder,
    Link(String),
    Socket,
    /// A pipe with a name.
    Pipe,
}

/// What separates a link from its target.
const LINK: char = '\u{1}';
/// What a socket's stored name has in place of a mode.
const SOCKET: &str = "socket";
/// What a pipe's stored name has in place of a mode.
const PIPE: &str = "pipe";

impl Kind {
    /// The mode that things of this kind have if nobody says otherwise.
    pub fn usual_mode(&self) -> u32 {
        match self {
            Kind::File | Kind::Pipe => 0o644,
            Kind::Folder | Kind::Socket => 0o755,
            Kind::Link(_) => 0o777,
        }
    }

    /// As `stat` says it.
    pub fn bits(&self) -> u32 {
        match self {
            Kind::File => libc::S_IFREG,
            Kind::Folder => libc::S_IFDIR,
            Kind::Link(_) => libc::S_IFLNK,
            Kind::Socket => libc::S_IFSOCK,
            Kind::Pipe => libc::S_IFIFO,
        }
    }
}

/// The part behind the last semicolon, if it says something.
fn said(name: &str) -> Option<(&str, &str)> {
    let (name, said) = name.rsplit_once(';')?;
    (is_mode(said) || said == SOCKET || said == PIPE).then_some((name, said))
}

fn is_mode(said: &str) -> bool {
    !said.is_empty() && said.len() <= 4 && said.bytes().all(|b| (b'0'..=b'7').contains(&b))
}

/// The name under which a host keeps something.
pub fn stored(path: &str, kind: &Kind, mode: u32) -> String {
    let name = path.trim_start_matches('/');
    let said = match kind {
        Kind::Folder if mode == kind.usual_mode() => String::new(),
        Kind::Folder => format!(";{mode:o}"),
        Kind::Socket => format!(";{SOCKET}"),
        Kind::Pipe => format!(";{PIPE}"),
        _ if mode != kind.usual_mode() || said(name).is_some() => format!(";{mode:o}"),
        _ => String::new(),
    };
    match kind {
        Kind::File | Kind::Socket | Kind::Pipe => format!("{name}{said}"),
        Kind::Folder => format!("{name}/{said}"),
        Kind::Link(target) => format!("{name}{said}{LINK}{target}"),
    }
}

/// What a host's name stands for: path, kind and mode.
pub fn read(stored: &str) -> (String, Kind, u32) {
    let (name, kind) = match stored.split_once(LINK) {
        Some((name, target)) => (name, Kind::Link(target.to_string())),
        None => match stored.rsplit_once('/') {
            Some((name, "")) => return (format!("/{name}"), Kind::Folder, 0o755),
            Some((name, mode)) if mode.strip_prefix(';').is_some_and(is_mode) => {
                let mode = u32::from_str_radix(&mode[1..], 8).expect("octal");
                return (format!("/{name}"), Kind::Folder, mode);
            }
            _ => (stored, Kind::File),
        },
    };
    match said(name) {
        Some((name, SOCKET)) => (format!("/{name}"), Kind::Socket, Kind::Socket.usual_mode()),
        Some((name, PIPE)) => (format!("/{name}"), Kind::Pipe, Kind::Pipe.usual_mode()),
        Some((name, mode)) => {
            (format!("/{name}"), kind, u32::from_str_radix(mode, 8).expect("octal"))
        }
        None => (format!("/{name}"), kind.clone(), kind.usual_mode()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn every_name_reads_as_what_was_stored(
            path in "/[a-z;0-9.]{1,12}(/[a-z;0-7 ]{1,6})?",
            mode in 0u32..0o10000,
            which in 0usize..5,
        ) {
            let link = Kind::Link("../x;600".into());
            let kind = [Kind::File, Kind::Folder, link, Kind::Socket, Kind::Pipe][which].clone();
            let mode = if [Kind::Socket, Kind::Pipe].contains(&kind) { kind.usual_mode() } else { mode };
            prop_assert_eq!(read(&stored(&path, &kind, mode)), (path, kind, mode));
        }
    }

    #[test]
    fn usual_names_stay_as_they_are() {
        assert_eq!(stored("/data/appendonly.aof", &Kind::File, 0o644), "data/appendonly.aof");
        assert_eq!(stored("/data/key", &Kind::File, 0o600), "data/key;600");
        assert_eq!(stored("/data/base", &Kind::Folder, 0o755), "data/base/");
        assert_eq!(stored("/data/base", &Kind::Folder, 0o700), "data/base/;700");
        assert_eq!(read("data/;700;644"), ("/data/;700".into(), Kind::File, 0o644));
    }
}
