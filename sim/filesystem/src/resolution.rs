//! Path resolution, for anything that has directories and symbolic links: the mounts of a program, the
//! disk of a tokio test, a container image. Source: path_resolution(7).

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

/// `NAME_MAX`.
pub const NAME_BYTES_MAX: usize = 255;
/// The most symbolic links that one resolution follows.
pub const SYMLINKS_MAX: usize = 40;

/// The directories in which a [`Walk`] looks up names.
pub trait Namespace {
    /// Where a path leads. The file may be missing.
    type Place: Clone;
    /// An error number.
    type Error: From<Errno>;

    /// Where an absolute path starts.
    fn root(&self) -> Self::Place;
    /// Looks up `name`, without following a link.
    fn child(&self, directory: &Self::Place, name: &OsStr) -> Result<Self::Place, Self::Error>;
    /// Where `..` leads.
    fn parent(&self, directory: &Self::Place) -> Self::Place;
    /// `None` if the file is missing.
    fn is_directory(&self, place: &Self::Place) -> Option<bool>;
    /// The target, if the file is a symbolic link.
    fn link_target(&self, place: &Self::Place) -> Option<PathBuf>;

    /// The file of a magic link, which leads there whatever its target says. Source: symlink(7).
    fn follow_magic_link(&self, _link: &Self::Place) -> Option<Self::Place> {
        None
    }

    /// Fails unless names can be looked up in `place`.
    fn check_searchable(&self, place: &Self::Place) -> Result<(), Self::Error> {
        let is_directory = self.is_directory(place).ok_or(Errno::NOENT)?;
        if is_directory { Ok(()) } else { Err(Errno::NOTDIR.into()) }
    }
}

/// The last component of a path.
#[derive(Clone, PartialEq, Eq)]
pub enum Last {
    /// The name of a directory entry.
    Name(OsString),
    /// `.`
    Dot,
    /// `..`
    DotDot,
    /// The path consists of slashes.
    Root,
}

/// A path that is resolved except for its last component.
pub struct Parent<Place> {
    /// The directory in which `last` is looked up.
    pub directory: Place,
    /// The last component.
    pub last: Last,
    /// Whether the path must lead to a directory.
    pub has_trailing_slash: bool,
}

/// What to do if the last component of a path is a symbolic link.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LastLink {
    /// As `stat` does.
    Follow,
    /// As `lstat` does. A trailing slash still follows the link.
    Keep,
}

impl LastLink {
    /// For a flag such as `O_NOFOLLOW`.
    pub fn keep_if(condition: bool) -> LastLink {
        if condition { LastLink::Keep } else { LastLink::Follow }
    }
}

/// One resolution, which may follow links recursively.
pub struct Walk<'a, N> {
    namespace: &'a N,
    link_count: usize,
}

/// The parent and the place of a path.
pub type Resolved<N> = (Parent<<N as Namespace>::Place>, <N as Namespace>::Place);

impl<'a, N: Namespace> Walk<'a, N> {
    /// A resolution that has followed no link yet.
    pub fn new(namespace: &'a N) -> Walk<'a, N> {
        Walk { namespace, link_count: 0 }
    }

    /// Resolves all but the last component. A relative path begins at `start`.
    pub fn find_parent(
        &mut self,
        start: N::Place,
        path: &Path,
    ) -> Result<Parent<N::Place>, N::Error> {
        let bytes = path.as_os_str().as_bytes();
        let is_absolute = *bytes.first().ok_or(Errno::NOENT)? == b'/';
        let directory = if is_absolute { self.namespace.root() } else { start };
        let mut parent = Parent { directory, last: Last::Root, has_trailing_slash: false };
        // `Path::components` would drop `.`, which fails after a file.
        for name in bytes.split(|byte| *byte == b'/').filter(|name| !name.is_empty()) {
            let directory = match parent.last {
                Last::Root => parent.directory,
                _ => self.finish(parent, LastLink::Follow, false)?.1,
            };
            self.namespace.check_searchable(&directory)?;
            let last = match name {
                b"." => Last::Dot,
                b".." => Last::DotDot,
                _ => Last::Name(OsStr::from_bytes(name).into()),
            };
            parent = Parent { directory, last, has_trailing_slash: false };
        }
        Ok(Parent { has_trailing_slash: bytes.ends_with(b"/"), ..parent })
    }

    /// Looks up the last component, which is never followed, as in `unlink` and `rename`.
    pub fn lookup(&self, parent: &Parent<N::Place>) -> Result<N::Place, N::Error> {
        match &parent.last {
            Last::Name(name) => self.namespace.child(&parent.directory, name),
            Last::DotDot => Ok(self.namespace.parent(&parent.directory)),
            Last::Dot | Last::Root => Ok(parent.directory.clone()),
        }
    }

    /// Resolves the last component. `may_create` is `O_CREAT`.
    pub fn finish(
        &mut self,
        parent: Parent<N::Place>,
        link: LastLink,
        may_create: bool,
    ) -> Result<Resolved<N>, N::Error> {
        if may_create && parent.has_trailing_slash && matches!(parent.last, Last::Name(_)) {
            return Err(Errno::ISDIR.into());
        }
        let mut place = self.lookup(&parent)?;
        let follows = link == LastLink::Follow || parent.has_trailing_slash;
        if let Some(target) = follows.then(|| self.namespace.link_target(&place)).flatten() {
            self.link_count += 1;
            if self.link_count > SYMLINKS_MAX {
                return Err(Errno::LOOP.into());
            }
            let Some(file) = self.namespace.follow_magic_link(&place) else {
                let mut next = self.find_parent(parent.directory, &target)?;
                next.has_trailing_slash |= parent.has_trailing_slash;
                return self.finish(next, LastLink::Follow, may_create);
            };
            place = file;
        }
        if parent.has_trailing_slash && self.namespace.is_directory(&place) == Some(false) {
            return Err(Errno::NOTDIR.into());
        }
        Ok((parent, place))
    }
}
