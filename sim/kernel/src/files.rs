//! Writing output files: atomically, and only where the user can have meant them to go.

use std::fs;
use std::io::{BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use crate::error::Error;

/// Writes a file so that nobody ever sees half of it. What a link stands for is written and not the link,
/// and what is no file, a device or a pipe, is written to and not replaced.
pub fn write_atomically(path: &Path, text: &str) -> Result<(), Error> {
    write_atomically_by(path, |file| file.write_all(text.as_bytes()))
}

/// The same for what is written piece by piece.
pub fn write_atomically_by(
    path: &Path,
    write: impl FnOnce(&mut dyn Write) -> std::io::Result<()>,
) -> Result<(), Error> {
    let path = &fs::canonicalize(path).unwrap_or_else(|_| path.to_path_buf());
    let write_to = |path: &Path| {
        let mut file = BufWriter::new(fs::File::create(path)?);
        write(&mut file).and_then(|()| file.flush())
    };
    if fs::metadata(path).is_ok_and(|there| !there.is_file()) {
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

/// Refuses a place where no file can be written, before the work is done that is to fill it; and a file that
/// is there and of another kind by its ending and its first bytes, as the profile that was just read.
pub fn writable(path: &Path, kind: &str) -> Result<(), Error> {
    let begins = |head: &[u8]| {
        let mut first = vec![0; head.len()];
        fs::File::open(path).is_ok_and(|mut file| file.read_exact(&mut first).is_ok())
            && first == head
    };
    let heads = [("html", b"<!doctype html>".as_slice()), ("json", b"[\n{"), ("edn", b"{:index")];
    if path.is_file()
        && path.extension().is_some_and(|own| !own.eq_ignore_ascii_case(kind))
        && !heads.iter().any(|(of, head)| *of == kind && begins(head))
    {
        let text = format!("{} is there, and is no .{kind} file: name another", path.display());
        return Err(Error::usage(text));
    }
    let tried = match fs::File::create_new(path) {
        Ok(_) => fs::remove_file(path),
        Err(_) if path.is_dir() => Err(std::io::ErrorKind::IsADirectory.into()),
        Err(e) if e.kind() == std::io::ErrorKind::AlreadyExists => Ok(()),
        Err(e) => Err(e),
    };
    tried.map_err(|e| Error::io(path, &e))
}

/// The path relative to the current directory, if it is below it.
pub fn relative(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(here).unwrap_or(path).display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_devices_stay_what_they_are() {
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
