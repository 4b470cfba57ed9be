//! Groups failures into kinds that are stable across seeds, commits and machines. A kind consists
//! of the class, the check, and the code and place that the check reports. For a check that reports
//! none, the start of the violation's text stands in, as it did for all checks in format known 1.
//!
//! Two bugs that break the same rule in the same place are one kind; `tally::causes` tells them apart.

use std::collections::BTreeSet;
use std::path::Path;

use runner::error::Error;

pub use super::known::FailureKindKey;
use super::known::KnownFailures;

/// Reads a file of known kinds. A missing file counts as empty.
pub fn read_known_failures(path: &Path) -> Result<BTreeSet<FailureKindKey>, Error> {
    Ok(KnownFailures::read(path)?.kinds())
}

#[cfg(test)]
mod tests {
    use crate::signature::violation_signature;

    #[test]
    fn signature_ignores_numbers_but_not_words() {
        let voted =
            violation_signature("n5 voted for n4 and, after its power loss, for n5 (term 2)");
        assert_eq!(voted, "# voted for # and, after its power loss, for # (term #");
        assert_eq!(
            voted,
            violation_signature("n1 voted for n12 and, after its power loss, for n3 (term 40)")
        );
        assert_ne!(voted, violation_signature("n1 voted for n2 and then for n3 (term 4)"));
        assert_eq!(
            violation_signature("n1, n2, n3 lag; n4 is down"),
            violation_signature("n2 lag")
        );
        assert_eq!(
            violation_signature("n1: panic at src/log.rs:12:5"),
            violation_signature("n2: panic at src/log.rs:99:1")
        );
        assert_ne!(
            violation_signature("n1: panic at src/log.rs:12:5"),
            violation_signature("n1: panic at src/wal.rs:12:5")
        );
    }
}
