//! Lists the files of `sim/profiles`, which every program embeds. A new one needs no registration.

use std::path::{Path, PathBuf};
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-changed=../profiles");
    let listing = fs::read_dir("../profiles").expect("sim/profiles is readable");
    let mut paths: Vec<PathBuf> =
        listing.map(|entry| entry.expect("the directory entry is readable").path()).collect();
    paths.sort();
    let entry = |path: &PathBuf| {
        let name = path.file_name()?.to_str()?.strip_suffix(".toml")?;
        let file = format!(r#"concat!(env!("CARGO_MANIFEST_DIR"), "/", {path:?})"#);
        Some(format!("({name:?}, include_str!({file})),\n"))
    };
    let entries: String = paths.iter().filter_map(entry).collect();
    let out = env::var_os("OUT_DIR").expect("set by cargo");
    fs::write(Path::new(&out).join("profiles.rs"), format!("&[{entries}]"))
        .expect("OUT_DIR is writable");
}
