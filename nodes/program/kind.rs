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

/// The name of the file that records a data directory's node type and format.
const KIND_FILE: &str = "kind";
/// The temporary name of `KIND_FILE` while it is being written.
const KIND_FILE_TEMP_NAME: &str = "kind.new";
/// The only entry in the root of a newly created file system.
const LOST_AND_FOUND: &str = "lost+found";

/// Marks `dir` as belonging to `node_type`, in the last of `formats`. The directory must be empty,
/// or already of that type and in one of `formats`. Otherwise, or if it is not writable, returns an
/// error and writes nothing.
pub fn check_or_stamp_data_dir(
    dir: &Path,
    node_type: &str,
    formats: RangeInclusive<u32>,
) -> io::Result<()> {
    access(dir, Access::WRITE_OK | Access::EXEC_OK)
        .map_err(|errno| error_with_context("the directory is not writable", &errno.into()))?;
    match fs::read_to_string(dir.join(KIND_FILE)) {
        Ok(text) if parse_kind_file(&text, node_type, &formats)? == *formats.end() => return Ok(()),
        Ok(_) => {}
        Err(why) if why.kind() == io::ErrorKind::NotFound => check_dir_empty(dir)?,
        Err(why) => return Err(error_with_context(&format!("cannot read `{KIND_FILE}`"), &why)),
    }
    write_kind_file(dir, node_type, *formats.end())
        .map_err(|why| error_with_context(&format!("cannot write `{KIND_FILE}`"), &why))
}

/// Returns the format in the `kind` file's `text`, or an error unless it names `node_type` and one
/// of `formats`.
fn parse_kind_file(text: &str, node_type: &str, formats: &RangeInclusive<u32>) -> io::Result<u32> {
    let (kind, number) = text.trim_end().split_once(' ').unwrap_or((text.trim_end(), "1"));
    if kind.is_empty() {
        let text = format!(
            "the file `{KIND_FILE}` is empty; it should name the type of node that created this \
             directory"
        );
        return Err(invalid_input_error(text));
    }
    if kind != node_type {
        let kind = kind.escape_debug();
        return Err(invalid_input_error(format!(
            "this directory belongs to a {kind}, but this node is a {node_type}"
        )));
    }
    let mut known = formats.clone();
    known.find(|format| number == format.to_string()).ok_or_else(|| {
        let number = number.escape_debug();
        let supported = match (formats.start(), formats.end()) {
            (first, last) if first == last => format!("format {last}"),
            (first, last) => format!("formats {first} to {last}"),
        };
        invalid_input_error(format!(
            "this directory was written by a {node_type} in format {number}, but this version only \
             reads {supported}; run the version that wrote it"
        ))
    })
}

fn check_dir_empty(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        if name != KIND_FILE_TEMP_NAME && name != LOST_AND_FOUND {
            let name = name.display();
            let text = format!("this directory contains `{name}` but no `{KIND_FILE}` file");
            return Err(invalid_input_error(format!(
                "{text}; a new node needs an empty directory"
            )));
        }
    }
    Ok(())
}

/// Writes the `kind` file atomically and durably.
fn write_kind_file(dir: &Path, node_type: &str, format: u32) -> io::Result<()> {
    let temp = dir.join(KIND_FILE_TEMP_NAME);
    let mut file = File::create(&temp)?;
    match format {
        // Omit the number, so that versions from before format numbers can read the file.
        1 => writeln!(file, "{node_type}")?,
        _ => writeln!(file, "{node_type} {format}")?,
    }
    file.sync_all()?;
    fs::rename(temp, dir.join(KIND_FILE))?;
    File::open(dir)?.sync_all()
}

fn invalid_input_error(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text)
}

fn error_with_context(context: &str, why: &io::Error) -> io::Error {
    io::Error::new(why.kind(), format!("{context}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn temp_dir(name: &str) -> std::path::PathBuf {
        let name = format!("wavetank-{}-{name}", std::process::id());
        let dir = std::env::temp_dir().join(name);
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(dir.join(LOST_AND_FOUND)).unwrap();
        dir
    }

    #[test]
    fn directory_is_bound_to_the_node_type_that_created_it() {
        let dir = temp_dir("kind");
        // Left behind by an interrupted start.
        fs::write(dir.join(KIND_FILE_TEMP_NAME), "bro").unwrap();
        check_or_stamp_data_dir(&dir, "store", 1..=1).unwrap();
        fs::write(dir.join("data"), "").unwrap();
        check_or_stamp_data_dir(&dir, "store", 1..=1).unwrap();
        let error_for =
            |node_type| check_or_stamp_data_dir(&dir, node_type, 1..=1).unwrap_err().to_string();
        assert_eq!(
            error_for("broker"),
            "this directory belongs to a store, but this node is a broker"
        );
        fs::write(dir.join(KIND_FILE), "").unwrap();
        assert!(error_for("store").starts_with("the file `kind` is empty"));
        fs::remove_file(dir.join(KIND_FILE)).unwrap();
        assert!(
            error_for("store").starts_with("this directory contains `data` but no `kind` file")
        );
        assert!(!dir.join(KIND_FILE).exists());
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn older_format_is_upgraded_and_unknown_format_is_rejected() {
        let dir = temp_dir("format");
        let file = dir.join(KIND_FILE);
        check_or_stamp_data_dir(&dir, "store", 1..=1).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "store\n");
        for known in ["store", "store 1\n", "store 1"] {
            fs::write(&file, known).unwrap();
            check_or_stamp_data_dir(&dir, "store", 1..=1).unwrap();
        }
        for (text, number) in [("store 2", "2"), ("store 0", "0"), ("store x\u{7}", "x\\u{7}")] {
            fs::write(&file, text).unwrap();
            let why = check_or_stamp_data_dir(&dir, "store", 1..=1).unwrap_err().to_string();
            let expected = format!(
                "this directory was written by a store in format {number}, but this version only \
                 reads format 1; run the version that wrote it"
            );
            assert_eq!((why, fs::read_to_string(&file).unwrap()), (expected, text.to_string()));
        }
        fs::write(&file, "store\n").unwrap();
        // Open a directory in an older format, and then again in the current one.
        check_or_stamp_data_dir(&dir, "store", 1..=2).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "store 2\n");
        check_or_stamp_data_dir(&dir, "store", 1..=2).unwrap();
        assert!(check_or_stamp_data_dir(&dir, "store", 1..=1).is_err());
        let why = check_or_stamp_data_dir(&dir, "store", 3..=4).unwrap_err().to_string();
        assert!(why.contains("in format 2, but this version only reads formats 3 to 4"), "{why}");
        fs::remove_dir_all(dir).unwrap();
    }
}
