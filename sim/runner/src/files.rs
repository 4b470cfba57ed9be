//! Writes output files atomically, and guards against overwriting unrelated files.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Mode, OFlags};

use crate::error::Error;

/// Writes a file atomically, so that readers never see partial contents. A symlink is followed
/// rather than replaced. A device or pipe is written to directly.
pub fn write_atomically(path: &Path, text: &str) -> Result<(), Error> {
    write_atomically_with(path, |file| file.write_all(text.as_bytes()))
}

/// Like [`write_atomically`], but `write` streams the contents.
pub fn write_atomically_with(
    path: &Path,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<(), Error> {
    let path = &fs::canonicalize(path).unwrap_or_else(|_| path.to_path_buf());
    let write_to = |file: File| {
        let mut file = BufWriter::new(file);
        write(&mut file)?;
        Ok(file.into_inner()?)
    };
    if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
        return File::create(path).and_then(write_to).map(drop).map_err(|e| Error::io(path, &e));
    }
    let temporary = temporary_path(path);
    let directory = path.with_file_name(".");
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    // The file has no name until it is complete, so not even SIGKILL leaves a part of it.
    let written = match rustix::fs::open(directory, flags, Mode::from(0o666)) {
        Ok(unnamed) => write_to(unnamed.into()).and_then(|file| {
            let source = format!("/proc/self/fd/{}", file.as_raw_fd());
            let link =
                |name: &Path| rustix::fs::linkat(CWD, &source, CWD, name, AtFlags::SYMLINK_FOLLOW);
            // linkat(2) replaces nothing.
            link(path).or_else(|_| {
                _ = fs::remove_file(&temporary);
                link(&temporary)?;
                fs::rename(&temporary, path)
            })
        }),
        // NFS has no O_TMPFILE.
        Err(_) => {
            File::create(&temporary).and_then(write_to).and_then(|_| fs::rename(&temporary, path))
        }
    };
    written.map_err(|e| {
        _ = fs::remove_file(&temporary);
        Error::io(path, &e)
    })
}

fn temporary_path(path: &Path) -> PathBuf {
    path.with_added_extension(format!("{}.tmp", std::process::id()))
}

/// Removes what killed writers of `path` have left beside it. The caller must exclude other writers.
pub(crate) fn remove_temporary_files(path: &Path) {
    let entries = fs::read_dir(path.with_file_name(".")).into_iter().flatten().flatten();
    for other in entries.map(|entry| path.with_file_name(entry.file_name())) {
        let is_temporary = other.extension().is_some_and(|it| it == "tmp");
        if is_temporary && other.with_extension("").with_extension("") == path {
            _ = fs::remove_file(other);
        }
    }
}

/// Replaces a file that other processes update too by the text that `update` returns. `update` reads
/// the file, which is locked meanwhile, and is empty if it did not exist.
pub fn update_locked(
    path: &Path,
    update: impl FnOnce() -> Result<String, Error>,
) -> Result<(), Error> {
    let lock = || loop {
        // NFS locks only a file that is open for writing, but another user's may be read-only.
        let file = OpenOptions::new().create(true).append(true).open(path);
        let file = file.or_else(|error| File::open(path).map_err(|_| error))?;
        file.lock()?;
        // The previous holder has replaced the file that this process was waiting for.
        if file.metadata()?.ino() == fs::metadata(path)?.ino() {
            return io::Result::Ok(file);
        }
    };
    let _lock = lock().map_err(|e| Error::io(path, &e))?;
    write_atomically(path, &update()?)
}

/// Checks that `path` can be written, so that the error comes before a long run rather than after
/// it. Creates missing parent directories.
///
/// Also rejects an existing file whose extension and first bytes both differ from those of `kind`,
/// such as the profile that was just read.
pub fn check_writable(path: &Path, kind: &str) -> Result<(), Error> {
    let starts_with = |magic: &[u8]| {
        let mut first = vec![0; magic.len()];
        File::open(path).is_ok_and(|mut file| file.read_exact(&mut first).is_ok()) && first == magic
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
            ErrorKind::AlreadyExists => Error::io(path, &ErrorKind::NotADirectory.into()),
            _ => Error::io(path, &e),
        })?;
    }
    let probe = match fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() => Err(ErrorKind::IsADirectory.into()),
        Ok(_) => Ok(()),
        // Not `path` itself, which another process may be about to write.
        Err(e) if e.kind() == ErrorKind::NotFound => {
            let temporary = temporary_path(path);
            File::create(&temporary).map(|_| _ = fs::remove_file(temporary))
        }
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
pub fn sanitise_file_name(name: &str) -> String {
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

    #[test]
    fn no_update_is_lost_and_no_other_file_remains() {
        let dir = std::env::temp_dir().join(format!("wavetank-update-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let path = &dir.join("counts.txt");
        let add = || update_locked(path, || Ok(fs::read_to_string(path).unwrap() + "x")).unwrap();
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| (0..20).for_each(|_| add()));
            }
        });
        assert_eq!(fs::read(path).unwrap().len(), 160);

        let names = || fs::read_dir(&dir).unwrap().count();
        let failed = write_atomically_with(path, |out| {
            out.write_all(&[0; 1 << 16])?;
            assert_eq!(names(), 1, "a signal now would leave a partial file");
            Err(ErrorKind::StorageFull.into())
        });
        assert!(failed.is_err() && fs::read(path).unwrap().len() == 160);

        for name in ["counts.txt.12.tmp", "other.txt.12.tmp"] {
            fs::write(dir.join(name), "").unwrap();
        }
        remove_temporary_files(path);
        assert!(names() == 2 && dir.join("other.txt.12.tmp").exists());
        fs::remove_dir_all(&dir).unwrap();
    }
}
