//! The `kind` file, which records the node type and format of a data directory. Without it, a node
//! would treat another type's directory as empty, and write files there that the other type must
//! reject. An old version also cannot interpret a newer format. So the program writes the file
//! before a node first opens the directory, and checks it before every later start. It contains
//! `store` for format 1, and `store 2` for format 2.
//!
//! One format number covers the whole directory. A version that opens an older format first writes
//! its own number, because it may then write data that older versions cannot read. A non-empty
//! directory without a `kind` file is rejected: either no node created it, or it has lost files.
//! The member id and the cluster are recorded in the node's log, not here.

use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::path::Path;

use rustix::fs::{Access, access};

/// The file's name, and its temporary name while it is being written.
const KIND: &str = "kind";
const UNFINISHED: &str = "kind.new";
/// The only entry in the root of a newly created file system.
const LOST: &str = "lost+found";

/// Marks `dir` as belonging to `node_type`, in the last of `formats`. The directory must be empty,
/// or already of that type and in one of `formats`. Otherwise, or if it is not writable, returns an
/// error and writes nothing.
pub fn claim(folder: &Path, word: &str, formats: RangeInclusive<u32>) -> io::Result<()> {
    access(folder, Access::WRITE_OK | Access::EXEC_OK)
        .map_err(|why| saying("the directory is not writable", &why.into()))?;
    match fs::read_to_string(folder.join(KIND)) {
        Ok(text) if compare(&text, word, &formats)? == *formats.end() => return Ok(()),
        Ok(_) => {}
        Err(why) if why.kind() == io::ErrorKind::NotFound => empty(folder)?,
        Err(why) => return Err(saying(&format!("cannot read `{KIND}`"), &why)),
    }
    write(folder, word, *formats.end())
        .map_err(|why| saying(&format!("cannot write `{KIND}`"), &why))
}

/// Returns the format in the `kind` file's `text`, or an error unless it names `node_type` and one
/// of `formats`.
fn compare(text: &str, word: &str, formats: &RangeInclusive<u32>) -> io::Result<u32> {
    let (kind, number) = text.trim_end().split_once(' ').unwrap_or((text.trim_end(), "1"));
    if kind.is_empty() {
        let text = format!(
            "the file `{KIND}` is empty; it should name the type of node that created this \
                 directory"
        );
        return Err(refused(text));
    }
    if kind != word {
        let kind = kind.escape_debug();
        return Err(refused(format!(
            "this directory belongs to a {kind}, but this node is a {word}"
        )));
    }
    let mut known = formats.clone();
    known.find(|format| number == format.to_string()).ok_or_else(|| {
        let number = number.escape_debug();
        let read = match (formats.start(), formats.end()) {
            (first, last) if first == last => format!("format {last}"),
            (first, last) => format!("formats {first} to {last}"),
        };
        refused(format!(
            "this directory was written by a {word} in format {number}, but this version only \
             reads {read}; run the version that wrote it"
        ))
    })
}

fn empty(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        if name != UNFINISHED && name != LOST {
            let name = name.display();
            let text = format!("this directory contains `{name}` but no `{KIND}` file");
            return Err(refused(format!("{text}; a new node needs an empty directory")));
        }
    }
    Ok(())
}

/// Writes the `kind` file atomically and durably.
fn write(folder: &Path, word: &str, format: u32) -> io::Result<()> {
    let unfinished = folder.join(UNFINISHED);
    let mut file = File::create(&unfinished)?;
    match format {
        // Omit the number, so that versions from before format numbers can read the file.
        1 => writeln!(file, "{word}")?,
        _ => writeln!(file, "{word} {format}")?,
    }
    file.sync_all()?;
    fs::rename(unfinished, folder.join(KIND))?;
    File::open(folder)?.sync_all()
}

fn refused(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text)
}

fn saying(what: &str, why: &io::Error) -> io::Error {
    io::Error::new(why.kind(), format!("{what}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder(name: &str) -> std::path::PathBuf {
        let name = format!("wavetank-{}-{name}", std::process::id());
        let folder = std::env::temp_dir().join(name);
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(folder.join(LOST)).unwrap();
        folder
    }

    #[test]
    fn directory_is_bound_to_the_node_type_that_created_it() {
        let folder = folder("kind");
        // Left behind by an interrupted start.
        fs::write(folder.join(UNFINISHED), "bro").unwrap();
        claim(&folder, "store", 1..=1).unwrap();
        fs::write(folder.join("data"), "").unwrap();
        claim(&folder, "store", 1..=1).unwrap();
        let says = |word| claim(&folder, word, 1..=1).unwrap_err().to_string();
        assert_eq!(says("broker"), "this directory belongs to a store, but this node is a broker");
        fs::write(folder.join(KIND), "").unwrap();
        assert!(says("store").starts_with("the file `kind` is empty"));
        fs::remove_file(folder.join(KIND)).unwrap();
        assert!(says("store").starts_with("this directory contains `data` but no `kind` file"));
        assert!(!folder.join(KIND).exists());
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn older_format_is_upgraded_and_unknown_format_is_rejected() {
        let folder = folder("format");
        let file = folder.join(KIND);
        claim(&folder, "store", 1..=1).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "store\n");
        for known in ["store", "store 1\n", "store 1"] {
            fs::write(&file, known).unwrap();
            claim(&folder, "store", 1..=1).unwrap();
        }
        for (text, number) in [("store 2", "2"), ("store 0", "0"), ("store x\u{7}", "x\\u{7}")] {
            fs::write(&file, text).unwrap();
            let why = claim(&folder, "store", 1..=1).unwrap_err().to_string();
            let said = format!(
                "this directory was written by a store in format {number}, but this version only \
                 reads format 1; run the version that wrote it"
            );
            assert_eq!((why, fs::read_to_string(&file).unwrap()), (said, text.to_string()));
        }
        fs::write(&file, "store\n").unwrap();
        // Open a directory in an older format, and then again in the current one.
        claim(&folder, "store", 1..=2).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "store 2\n");
        claim(&folder, "store", 1..=2).unwrap();
        assert!(claim(&folder, "store", 1..=1).is_err());
        let why = claim(&folder, "store", 3..=4).unwrap_err().to_string();
        assert!(why.contains("in format 2, but this version only reads formats 3 to 4"), "{why}");
        fs::remove_dir_all(folder).unwrap();
    }
}
