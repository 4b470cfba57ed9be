//! Paths that stay valid in another checkout.

use std::path::{Path, PathBuf};

use util::directories::checkout_containing;

/// Returns `target` relative to `base` if the two move together: one contains the other, or both
/// are in one checkout. Otherwise returns the absolute path.
pub fn path_from(base: &Path, target: &Path) -> PathBuf {
    let common = base.ancestors().enumerate().find(|(_, ancestor)| target.starts_with(ancestor));
    let Some((levels_up, common)) = common else { return target.into() };
    let is_nested = common == base || common == target;
    if is_system_directory(common) || !(is_nested || checkout_containing(common).is_some()) {
        return target.into();
    }
    let start: PathBuf =
        if levels_up == 0 { ".".into() } else { vec![".."; levels_up].iter().collect() };
    start.join(target.strip_prefix(common).unwrap_or(target))
}

pub fn is_system_directory(directory: &Path) -> bool {
    ["/usr/bin", "/usr/local/bin"].iter().any(|system| Path::new(system).starts_with(directory))
}
