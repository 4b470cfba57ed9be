//! The user's project. Programs see it at [`PROJECT_MOUNT`] wherever it is checked out, because
//! the length of a path changes their memory layout and their number of syscalls.

use std::path::{Path, PathBuf};

use util::directories::checkout_containing;

pub const PROJECT_MOUNT: &str = "/project";

/// Directories with installed software, or that the simulated disk has. Neither they nor their
/// ancestors are a project.
const NOT_PROJECTS: &[&str] = &[
    "/data",
    "/dev/shm",
    "/etc",
    "/home",
    "/opt",
    "/proc",
    "/run",
    "/sys",
    "/tmp",
    "/usr/bin",
    "/usr/lib",
    "/usr/local/bin",
    "/usr/local/lib",
    "/usr/sbin",
    "/usr/share",
    "/var/lib",
    "/var/log",
    "/var/tmp",
];

#[derive(Clone, Debug)]
pub struct Project {
    /// The directory in which the user would run the command.
    pub directory: PathBuf,
    /// The real directory that is mounted: the checkout that contains `directory`, or else
    /// `directory` itself. `None` if that is a system directory.
    root: Option<String>,
}

impl Project {
    pub fn at(directory: &Path) -> Project {
        let root = checkout_containing(directory).unwrap_or(directory);
        let is_project = !NOT_PROJECTS.iter().any(|other| Path::new(other).starts_with(root));
        Project {
            directory: directory.into(),
            root: root.to_str().filter(|_| is_project).map(String::from),
        }
    }

    /// A project that programs do not see, because they run in an image.
    pub fn unmounted(directory: PathBuf) -> Project {
        Project { directory, root: None }
    }

    /// The project of a command that names `files`. It is that of `directory`, unless the command
    /// names files of the user only elsewhere, as when a scenario is run from another directory.
    pub fn around(directory: &Path, files: &[PathBuf]) -> Project {
        let here = Project::at(directory);
        let users_files = || files.iter().filter(|file| !is_installed(file));
        let is_inside = |file: &PathBuf| here.root().is_some_and(|root| file.starts_with(root));
        if files.iter().any(is_inside) {
            return here;
        }
        let elsewhere = users_files().find_map(|file| file.parent()?.canonicalize().ok());
        elsewhere.map_or(here, |directory| Project::at(&directory))
    }

    pub fn root(&self) -> Option<&str> {
        self.root.as_deref()
    }

    /// Replaces the root in every path that occurs in `text`, unless the path leaves the project
    /// through `..`.
    pub fn to_simulated(&self, text: &str) -> String {
        self.root()
            .map_or_else(|| text.to_string(), |root| replace_directory(text, root, PROJECT_MOUNT))
    }

    /// The path below the mount point, if `path` is in the project: empty or starting with `/`.
    pub fn strip_mount<'a>(&self, path: &'a str) -> Option<&'a str> {
        self.root()?;
        path.strip_prefix(PROJECT_MOUNT).filter(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// The real path for one that programs see.
    pub fn to_real(&self, path: &str) -> PathBuf {
        match self.root().zip(self.strip_mount(path)) {
            Some((root, rest)) => format!("{root}{rest}").into(),
            None => path.into(),
        }
    }
}

/// Replaces `directory` in every path that occurs in `text` and stays inside it.
pub(super) fn replace_directory(text: &str, directory: &str, replacement: &str) -> String {
    let is_path_char = |c: char| !c.is_whitespace() && !"\"'`:;,=<>|&()".contains(c);
    let mut result = String::new();
    let mut copied = 0;
    for (start, _) in text.match_indices(directory) {
        let before = text[..start].rsplit(|c| !is_path_char(c)).next().unwrap_or_default();
        let after =
            text[start + directory.len()..].split(|c| !is_path_char(c)).next().unwrap_or_default();
        // An option such as `-I` may precede the path.
        let starts_path = !before.contains(['/', '.']);
        if starts_path && (after.is_empty() || after.starts_with('/')) && stays_inside(after) {
            result += &text[copied..start];
            result += replacement;
            copied = start + directory.len();
        }
    }
    result + &text[copied..]
}

/// Whether a path below a directory never leaves that directory.
fn stays_inside(path: &str) -> bool {
    let step = |depth: u32, component| match component {
        "" | "." => Some(depth),
        ".." => depth.checked_sub(1),
        _ => Some(depth + 1),
    };
    path.split('/').try_fold(0, step).is_some()
}

/// Whether a file belongs to the system or to an installed tool, and not to a project.
fn is_installed(file: &Path) -> bool {
    ["/bin", "/etc", "/lib", "/opt", "/sbin", "/usr"]
        .iter()
        .any(|directory| file.starts_with(directory))
        || file.parent().is_some_and(|parent| parent.ends_with("bin") || parent.ends_with("sbin"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_inside_the_project_are_replaced() {
        let project = Project { directory: "/a/app".into(), root: Some("/a/app".into()) };
        for (real, simulated) in [
            ("/a/app", "/project"),
            ("--conf=/a/app/x/../y:/a/app/z", "--conf=/project/x/../y:/project/z"),
            ("cd '/a/app' && ls", "cd '/project' && ls"),
            ("/a/app2/x /b/a/app/x", "/a/app2/x /b/a/app/x"),
            ("/a/app/../servers/etcd", "/a/app/../servers/etcd"),
        ] {
            assert_eq!(project.to_simulated(real), simulated);
        }
        assert_eq!(project.to_real("/project/x"), Path::new("/a/app/x"));
        assert_eq!(project.to_real("/projects"), Path::new("/projects"));
    }

    #[test]
    fn system_directory_is_not_mounted() {
        for directory in ["/", "/usr", "/usr/bin", "/var"] {
            assert_eq!(Project::at(Path::new(directory)).root(), None);
        }
    }
}
