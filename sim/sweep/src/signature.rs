//! The part of a violation's text that is the same in every seed that has the same bug. It is the
//! `place` of format known 1, so it must not change.

/// The number of words of a violation's text that identify its kind.
const SIGNATURE_WORD_COUNT: usize = 16;

/// Normalises a violation's text into the `place` of its kind.
pub(crate) fn violation_signature(text: &str) -> String {
    if let Some(name) = assertion_name(text) {
        return format!("violates {name}");
    }
    let has_digit = |part: &str| part.contains(|c: char| c.is_ascii_digit());
    // Reduce a source location such as `src/log.rs:12:5` to its file.
    let normalise_word = |word| match str::split_once(word, ".rs:") {
        Some((file, _)) => file,
        None if has_digit(word) || word == "absent" => "#",
        None => word,
    };
    // Text after a semicolon is detail, and is ignored.
    let mut words: Vec<&str> =
        text.split(';').next().unwrap_or(text).split_whitespace().map(normalise_word).collect();
    words.dedup();
    words.truncate(SIGNATURE_WORD_COUNT);
    words.extend(undefined_behaviour_location(text));
    words.join(" ")
}

/// The kind and the quoted message of a violated assertion, which identify it as they are.
fn assertion_name(text: &str) -> Option<&str> {
    let rest = text.split_once(' ')?.1.strip_prefix("violates ")?;
    let name = rest.find("\"; ").map_or(rest, |end| &rest[..=end]);
    name.ends_with('"').then_some(name)
}

/// The source location that ends a report of UBSan. Other sanitizers name a function instead.
fn undefined_behaviour_location(text: &str) -> Option<&str> {
    let (_, summary) = text.lines().next()?.split_once("UndefinedBehaviorSanitizer: ")?;
    summary.rsplit_once(" at ").map(|(_, location)| location)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_of_an_assertion_is_kept_whole() {
        let signature = violation_signature(r#"n2 violates always "shard1; ok"; at a.c:3"#);
        assert_eq!(signature, r#"violates always "shard1; ok""#);
        assert_eq!(signature, violation_signature(r#"c1 violates always "shard1; ok""#));
    }

    #[test]
    fn undefined_behaviour_is_grouped_by_its_location() {
        let signature = |host: &str, sum: &str, location: &str| {
            violation_signature(&format!(
                "{host}: UndefinedBehaviorSanitizer: signed integer overflow: {sum} cannot be \
                 represented in type 'int' at {location}"
            ))
        };
        let first = signature("n1", "2147483647 + 1", "server.c:2:7");
        assert_eq!(first, signature("n3", "2147483640 + 9", "server.c:2:7"));
        assert_ne!(first, signature("n1", "2147483647 + 1", "server.c:40:7"));
    }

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
