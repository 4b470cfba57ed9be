//! Finds the directory in which a test keeps its files.

use std::path::{Path, PathBuf};

/// Cargo's target directory, or the temporary directory if `executable` is not in one.
pub fn target_directory(executable: &Path) -> PathBuf {
    // Cargo leaves out the tag if the directory already existed, as a mounted volume does.
    let is_target = |directory: &&Path| {
        ["CACHEDIR.TAG", ".rustc_info.json"].iter().any(|name| directory.join(name).exists())
    };
    executable.ancestors().find(is_target).map_or_else(std::env::temp_dir, Path::to_path_buf)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_that_cargo_did_not_create_is_found() {
        let target = std::env::temp_dir().join(format!("untagged-{}", std::process::id()));
        std::fs::create_dir_all(&target).unwrap();
        std::fs::write(target.join(".rustc_info.json"), "{}").unwrap();
        let found = target_directory(&target.join("debug/build/store/0123/out/test"));
        std::fs::remove_dir_all(&target).unwrap();
        assert_eq!(found, target);
    }
}
