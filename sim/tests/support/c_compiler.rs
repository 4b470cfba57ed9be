//! Compiles the tests' C programs. Warnings are left to `.ci/lint`, because each new compiler has more.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, OnceLock};

use crate::program::{project_root, scratch_dir};

/// Runs the C compiler in `directory`.
pub fn cc(directory: &Path, arguments: &[&str]) {
    let mut command = Command::new("cc");
    command.args(["-std=gnu23", "-pthread", "-w"]).args(arguments).current_dir(directory);
    let output = command.output().expect("the tests need a C compiler, as `cc`");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Returns the executable of `source`, which is relative to the project's root. It is named after the
/// source, and is compiled once for all tests with the same `flags`.
pub fn compile_c(source: &str, flags: &[&str]) -> PathBuf {
    static EXECUTABLES: Mutex<BTreeMap<u64, Arc<OnceLock<PathBuf>>>> = Mutex::new(BTreeMap::new());
    let key = BuildHasherDefault::<DefaultHasher>::new().hash_one((source, flags));
    let executable = Arc::clone(EXECUTABLES.lock().unwrap().entry(key).or_default());
    let compile = || {
        let source = project_root().join(source);
        let name = source.file_stem().unwrap().to_str().unwrap();
        let directory = scratch_dir(&format!("c_{key:016x}"));
        cc(&directory, &[&["-o", name, source.to_str().unwrap()], flags].concat());
        directory.join(name)
    };
    executable.get_or_init(compile).clone()
}
