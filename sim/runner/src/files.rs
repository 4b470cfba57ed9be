//! Writes output files atomically, and guards against overwriting unrelated files.

use std::fs;
use std::io::{BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use crate::error::Error;

/// Writes a file atomically, so that readers never see partial contents. A symlink is followed
/// rather than replaced. A device or pipe is written to directly.
pub fn write_atomically(path: &Path, text: &str) -> Result<(), Error> {
    write_atomically_with(path, |file| file.write_all(text.as_bytes()))
}

/// Like [`write_atomically`], but `write` streams the contents.
pub fn write_atomically_with(
    path: &Path,
    write: impl FnOnce(&mut dyn Write) -> std::io::Result<()>,
) -> Result<(), Error> {
    let path = &fs::canonicalize(path).unwrap_or_else(|_| path.to_path_buf());
    let write_to = |path: &Path| {
        let mut file = BufWriter::new(fs::File::create(path)?);
        write(&mut file).and_then(|()| file.flush())
    };
    if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
        return write_to(path).map_err(|e| Error::io(path, &e));
    }
    let mut name = path.as_os_str().to_os_string();
    name.push(format!(".{}.tmp", std::process::id()));
    let partial = PathBuf::from(name);
    let written = write_to(&partial).and_then(|()| fs::rename(&partial, path));
    written.map_err(|e| {
        let _ = fs::remove_file(&partial);
        Error::io(path, &e)
    })
}

/// Checks that `path` can be written, so that the error comes before a long run rather than after
/// it. Creates missing parent directories.
///
/// Also rejects an existing file whose extension and first bytes both differ from those of `kind`,
/// such as the profile that was just read.
pub fn check_writable(path: &Path, kind: &str) -> Result<(), Error> {
    let starts_with = |magic: &[u8]| {
        let mut first = vec![0; magic.len()];
        fs::File::open(path).is_ok_and(|mut file| file.read_exact(&mut first).is_ok())
            && first == magic
    };
    let signatures =
        [("html", b"<!doctype html>".as_slice()), ("json", b"[\n{"), ("edn", b"{:index")];
    if path.is_file()
        && path.extension().is_some_and(|own| !own.eq_ignore_ascii_case(kind))
        && !signatures.iter().any(|(of, magic)| *of == kind && starts_with(magic))
    {
        let text = format!(
            "{} already exists and is not a .{kind} file; choose another output path",
            path.display()
        );
        return Err(Error::usage(text));
    }
    prepare_output_path(path)
}

/// Creates the missing parent directories of `path`, and checks that a file can be created there.
pub fn prepare_output_path(path: &Path) -> Result<(), Error> {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent).map_err(|e| match e.kind() {
            // A component of the path is a file.
            std::io::ErrorKind::AlreadyExists => {
                Error::io(path, &std::io::ErrorKind::NotADirectory.into())
            }
            _ => Error::io(path, &e),
        })?;
    }
    let probe = match fs::File::create_new(path) {
        Ok(_) => fs::remove_file(path),
        Err(_) if path.is_dir() => Err(std::io::ErrorKind::IsADirectory.into()),
        Err(e) if e.kind() == std::io::ErrorKind::AlreadyExists => Ok(()),
        Err(e) => Err(e),
    };
    probe.map_err(|e| Error::io(path, &e))
}

/// Returns the path relative to the current directory if it is inside it, and unchanged otherwise.
pub fn relative_to_cwd(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(here).unwrap_or(path).display().to_string()
}

/// Makes a name safe for use in a file name: at most 64 lowercase letters, digits and underscores.
pub(crate) fn sanitise_file_name(name: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' };
    name.chars().take(64).map(plain).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn symlinks_and_devices_are_not_replaced() {
        let dir = std::env::temp_dir().join(format!("wavetank-write-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let file = dir.join("file");
        let link = dir.join("link");
        fs::write(&file, "old").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        write_atomically(&link, "new").unwrap();
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        assert_eq!(fs::read_to_string(&file).unwrap(), "new");
        write_atomically(Path::new("/dev/null"), "gone").unwrap();
        assert!(!fs::metadata("/dev/null").unwrap().is_file());
        fs::remove_dir_all(&dir).unwrap();
    }
}
