//! The settings `files` and `templates`, which put files of the real machine on a new disk.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// Parses the setting `key` into pairs of a path on the real machine and a path on the simulated
/// disk.
pub fn mappings(key: &str, text: &str, directory: &Path) -> Result<Vec<(PathBuf, String)>, String> {
    let words = shlex::split(text);
    // A directory may be quoted or not.
    let name = match words.as_deref() {
        Some([word]) => word,
        _ => text,
    };
    if !name.is_empty() && directory.join(name).is_dir() {
        return Ok(vec![(directory.join(name), "/".to_string())]);
    }
    let mapping = |word: String| {
        let Some((source, destination)) = word.rsplit_once(":/") else {
            return Err(format!("{key}: `{word}` is neither a directory nor SOURCE:/DESTINATION"));
        };
        if !directory.join(source).exists() {
            return Err(format!("{key}: `{source}` does not exist"));
        }
        Ok((directory.join(source), format!("/{destination}")))
    };
    let words = words.ok_or(format!("{key}: unclosed quotation mark"))?;
    words.into_iter().map(mapping).collect()
}

/// Reads the files that the setting `key` names, by their paths on the simulated disk.
pub fn read(key: &str, text: &str, directory: &Path) -> Result<BTreeMap<String, Vec<u8>>, String> {
    let mut files = BTreeMap::new();
    for (source, destination) in mappings(key, text, directory)? {
        read_below(&source, destination.trim_end_matches('/'), &mut files)
            .map_err(|error| format!("{key}: {}: {error}", source.display()))?;
    }
    Ok(files)
}

/// Reads the files of the setting `templates`, which must be text.
pub fn read_templates(text: &str, directory: &Path) -> Result<BTreeMap<String, String>, String> {
    let decode = |(path, data)| match String::from_utf8(data) {
        Ok(text) => Ok((path, text)),
        Err(_) => Err(format!("templates: `{path}` is not UTF-8; `files` copies it unchanged")),
    };
    read("templates", text, directory)?.into_iter().map(decode).collect()
}

/// Adds the file `source`, or all files below it, to `files` at `destination`.
fn read_below(
    source: &Path,
    destination: &str,
    files: &mut BTreeMap<String, Vec<u8>>,
) -> io::Result<()> {
    if !source.is_dir() {
        files.insert(destination.to_string(), std::fs::read(source)?);
        return Ok(());
    }
    for entry in std::fs::read_dir(source)? {
        let entry = entry?;
        read_below(
            &entry.path(),
            &format!("{destination}/{}", entry.file_name().to_string_lossy()),
            files,
        )?;
    }
    Ok(())
}
