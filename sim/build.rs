//! Generates the list of scenario, study and report files that are compiled into the
//! binary, so that they are available wherever it is installed. A new file needs no registration.
//!
//! The files are not parsed here. Errors in them are caught by tests, and reported when a file is
//! used.

use std::path::{Path, PathBuf};
use std::{env, fs};

fn main() {
    let sim_dir =
        PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("set by cargo")).join("sim");
    let mut text = String::new();
    for kind in ["scenarios", "studies", "reports"] {
        let dir = sim_dir.join(kind);
        println!("cargo::rerun-if-changed={}", dir.display());
        // The name of a file in a subdirectory starts with that directory: `incidents/NAME`.
        let mut files = list_files(&dir, &["toml"]);
        files.extend(list_files(&dir.join("incidents"), &["toml"]));
        files.extend(list_files(&dir.join("suites"), &["toml", "py", "conf"]));
        let entry = |path: &PathBuf| {
            let name = path.strip_prefix(&dir).expect("the file is under its directory");
            let name = name.to_str().expect("the name is UTF-8").trim_end_matches(".toml");
            format!("    (\"{name}\", include_str!({path:?})),\n")
        };
        let list: String = files.iter().map(entry).collect();
        text += &format!("const {}: &[EmbeddedFile] = &[\n{list}];\n", kind.to_uppercase());
    }
    let out = env::var_os("OUT_DIR").expect("set by cargo");
    fs::write(Path::new(&out).join("files.rs"), text).expect("OUT_DIR is writable");
}

/// Returns the files in a directory that have one of the extensions, sorted. Other files, such as
/// editor backups, are ignored.
fn list_files(dir: &Path, extensions: &[&str]) -> Vec<PathBuf> {
    let all = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .map(|entry| entry.expect("the directory entry is readable").path());
    let mut files: Vec<PathBuf> = all
        .filter(|path| path.extension().is_some_and(|end| extensions.iter().any(|it| end == *it)))
        .collect();
    files.sort();
    files
}
