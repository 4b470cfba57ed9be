//! A human-readable line diff. It has no line numbers and cannot be applied as a patch.

use similar::ChangeTag;
use similar::algorithms::{Capture, Replace, myers};

/// The number of unchanged lines to show on each side of a change.
const DIFF_CONTEXT_LINES: usize = 2;

/// Marks the lines only in `before` with `-`, and those only in `after` with `+`. Returns `None` if
/// the texts are equal.
pub(super) fn diff_lines(before: &str, after: &str) -> Option<String> {
    if before == after {
        return None;
    }
    let old: Vec<&str> = before.lines().collect();
    let new: Vec<&str> = after.lines().collect();
    // `similar::capture_diff_slices` would compile every algorithm of the crate.
    let mut hook = Replace::new(Capture::new());
    let Ok(()) = myers::diff(&mut hook, &old, 0..old.len(), &new, 0..new.len());
    let mut marked = Vec::new();
    for operation in hook.into_inner().ops() {
        for change in operation.iter_changes(&old, &new) {
            let mark = match change.tag() {
                ChangeTag::Equal => ' ',
                ChangeTag::Delete => '-',
                ChangeTag::Insert => '+',
            };
            marked.push((mark, change.value()));
        }
    }
    Some(render_diff_with_context(&marked))
}

fn render_diff_with_context(marked: &[(char, &str)]) -> String {
    let near = |at: usize| {
        let window = &marked[at.saturating_sub(DIFF_CONTEXT_LINES)
            ..(at + DIFF_CONTEXT_LINES + 1).min(marked.len())];
        window.iter().any(|(mark, _)| *mark != ' ')
    };
    let mut out = String::new();
    let mut skipped = false;
    for (at, (mark, line)) in marked.iter().enumerate() {
        if near(at) {
            out.push_str(&format!("{mark} {line}\n"));
            skipped = false;
        } else if !skipped {
            out.push_str("  ..\n");
            skipped = true;
        }
    }
    // The texts differ, but no line does, so only the line endings differ.
    if marked.iter().all(|(mark, _)| *mark == ' ') {
        out.push_str("  (only the line endings differ)\n");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn diff_shows_only_changes_and_their_context() {
        assert_eq!(diff_lines("a\nb\n", "a\nb\n"), None);
        let text = diff_lines("1\n2\n3\n4\n5\n6\n", "1\n2\n3\n4\nfive\n6\n").unwrap();
        assert_eq!(text, "  ..\n  3\n  4\n- 5\n+ five\n  6\n");
        assert_eq!(diff_lines("a\nb\n", "c\nd\n").unwrap(), "- a\n- b\n+ c\n+ d\n");
        assert_eq!(diff_lines("", "a\n").unwrap(), "+ a\n");
        assert!(diff_lines("a\n", "a").unwrap().contains("line endings differ"));
    }
}
