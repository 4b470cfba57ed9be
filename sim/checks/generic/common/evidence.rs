//! The evidence of a check that counts the items that it has examined.

use record::evidence::CheckEvidence;

/// Returns the evidence for `count` examined `items`. If there were none, the run is vacuous, and
/// `why_none` tells the user what is missing.
pub fn counted_evidence(
    check: &str,
    (count, items): (u64, &'static str),
    why_none: &str,
) -> CheckEvidence {
    let evidence = CheckEvidence::default().with_count(count, items);
    match count {
        0 => evidence.with_vacuity_reason(format!("`{check}` checked nothing: {why_none}")),
        _ => evidence,
    }
}
