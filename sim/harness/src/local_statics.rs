//! Finds the statics of a test and of its workspace, with the values that a new process would have.
//!
//! The statics of other crates are excluded. Many belong with a thread-local or with the simulator, and
//! would break if a host had its own.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use object::{Object, ObjectSection, ObjectSymbol, RelocationTarget, SymbolKind};
use serde::Deserialize;

use crate::symbols::{declared_name, path_of};

/// A larger static is excluded, because each turn of a host exchanges its bytes twice.
const BYTES_MAX: u64 = 16 << 10;
const SIMULATOR: &str = "wavetank-tokio";

/// A writable static of the executable.
#[derive(PartialEq)]
pub struct LocalStatic {
    /// Its crate and the name that the source has.
    pub name: String,
    /// The path of its definition.
    pub path: String,
    /// Its address in this process.
    pub address: usize,
    /// Its bytes before `main`.
    pub initial: Vec<u8>,
}

#[derive(Default, Deserialize)]
struct LockFile {
    package: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    source: Option<String>,
    #[serde(default)]
    dependencies: Vec<String>,
}

/// The packages that have a path and no other source, except those that the simulator consists of.
fn local_packages(lock_file: &str) -> BTreeSet<String> {
    let packages = toml::from_str::<LockFile>(lock_file).unwrap_or_default().package;
    let mut simulator = BTreeSet::from([SIMULATOR]);
    let mut unvisited = vec![SIMULATOR];
    while let Some(name) = unvisited.pop() {
        let dependencies =
            packages.iter().filter(|it| it.name == name).flat_map(|it| &it.dependencies);
        // An ambiguous name is followed by a version.
        let names = dependencies.filter_map(|it| it.split(' ').next());
        unvisited.extend(names.filter(|name| simulator.insert(name)));
    }
    let local = packages.iter().filter(|it| it.source.is_none() && !simulator.contains(&*it.name));
    local.map(|it| it.name.clone()).collect()
}

/// The libraries that are not named after their packages, among those that the manifests in `directories`
/// lead to. A lock file has only the names of packages.
fn renamed_libraries(mut directories: Vec<PathBuf>) -> BTreeMap<String, String> {
    let (mut names, mut visited) = (BTreeMap::new(), BTreeSet::new());
    while let Some(directory) = directories.pop() {
        if !directory.canonicalize().is_ok_and(|it| visited.insert(it)) {
            continue;
        }
        let text = std::fs::read_to_string(directory.join("Cargo.toml")).unwrap_or_default();
        let manifest: toml::Table = toml::from_str(&text).unwrap_or_default();
        let name_in = |table: &str| Some(manifest.get(table)?.get("name")?.as_str()?.to_string());
        names.extend(name_in("package").zip(name_in("lib")));
        let mut tables = vec![&manifest];
        while let Some(table) = tables.pop() {
            directories.extend(table.get("path").and_then(|it| Some(directory.join(it.as_str()?))));
            tables.extend(table.values().filter_map(toml::Value::as_table));
        }
    }
    names
}

fn local_crates(package: &Path) -> Option<BTreeSet<String>> {
    let root = package.ancestors().find(|directory| directory.join("Cargo.lock").exists())?;
    let packages = local_packages(&std::fs::read_to_string(root.join("Cargo.lock")).ok()?);
    let renamed = renamed_libraries(vec![package.into(), root.into()]);
    Some(packages.iter().map(|name| renamed.get(name).unwrap_or(name).replace('-', "_")).collect())
}

/// `executable` is the file of this process, and `test_crate` the crate that has its `main`. Without
/// cargo's environment, only that crate is known. A stripped executable has no statics.
pub fn find(executable: &[u8], load_address: usize, test_crate: &str) -> Vec<LocalStatic> {
    let package = std::env::var_os("CARGO_MANIFEST_DIR");
    let mut crates = package.and_then(|it| local_crates(it.as_ref())).unwrap_or_default();
    crates.insert(test_crate.to_string());
    find_in_crates(executable, load_address, &crates, "")
}

/// The statics with a [`LocalStatic::name`], one for each version of their crate.
pub fn find_named(executable: &[u8], load_address: usize, name: &str) -> Vec<LocalStatic> {
    let (crate_name, declared) = name.split_once("::").expect("a name starts with its crate");
    let crates = BTreeSet::from([crate_name.to_string()]);
    find_in_crates(executable, load_address, &crates, declared)
}

/// Whether the mangled name of any symbol contains `part`.
pub fn has_symbol(executable: &[u8], part: &str) -> bool {
    let file = object::File::parse(executable);
    file.is_ok_and(|file| file.symbols().any(|it| it.name().is_ok_and(|name| name.contains(part))))
}

/// Only symbols that contain `part` are demangled.
fn find_in_crates(
    executable: &[u8],
    load_address: usize,
    crates: &BTreeSet<String>,
    part: &str,
) -> Vec<LocalStatic> {
    let Ok(file) = object::File::parse(executable) else { return Vec::new() };
    let describe = |symbol: object::Symbol<'_, '_>| {
        let section = file.section_by_index(symbol.section_index()?).ok()?;
        let initial = match section.name().ok()? {
            ".bss" => vec![0; symbol.size() as usize],
            ".data" => section.data_range(symbol.address(), symbol.size()).ok()??.to_vec(),
            _ => return None,
        };
        let path = path_of(symbol.name().ok()?);
        let crate_name = path.split("::").next().filter(|name| crates.contains(*name))?;
        let name = format!("{crate_name}::{}", declared_name(symbol.name().ok()?)?);
        Some(LocalStatic { name, path, address: load_address + symbol.address() as usize, initial })
    };
    let symbols = file.symbols().filter(|it| it.kind() == SymbolKind::Data);
    let symbols = symbols.filter(|it| (1..=BYTES_MAX).contains(&it.size()));
    let symbols = symbols.filter(|it| it.name().is_ok_and(|name| name.contains(part)));
    let mut statics: Vec<_> = symbols.filter_map(describe).collect();
    statics.sort_by_key(|it| it.address);
    statics.dedup_by_key(|it| it.address);
    if !statics.is_empty() {
        relocate(&file, load_address, &mut statics);
    }
    statics
}

/// Fills in the pointers, as the loader has, and removes the statics that point into a shared library.
fn relocate(file: &object::File<'_>, load_address: usize, statics: &mut Vec<LocalStatic>) {
    for (offset, relocation) in file.dynamic_relocations().into_iter().flatten() {
        let address = load_address + offset as usize;
        let Some(index) = statics.partition_point(|it| it.address <= address).checked_sub(1) else {
            continue;
        };
        let start = address - statics[index].address;
        let Some(word) = statics[index].initial.get_mut(start..start + size_of::<usize>()) else {
            continue;
        };
        if relocation.target() == RelocationTarget::Absolute {
            let pointer = load_address.wrapping_add_signed(relocation.addend() as isize);
            word.copy_from_slice(&pointer.to_ne_bytes());
        } else {
            statics.remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crates_of_a_simulator_that_has_a_path_are_not_local() {
        let lock_file = r#"
            package = [
                { name = "my-store", dependencies = ["my-log", "serde", "wavetank-tokio"] },
                { name = "my-log" },
                { name = "serde", source = "registry+" },
                { name = "wavetank-tokio", dependencies = ["harness 0.2.0"] },
                { name = "harness", dependencies = ["seed"] },
                { name = "seed" },
            ]"#;
        assert_eq!(Vec::from_iter(local_packages(lock_file)), ["my-log", "my-store"]);
    }
}
