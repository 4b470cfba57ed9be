//! The part of a violation's text that is the same in every seed that has the same bug.

/// The number of words of a violation's text that identify its kind.
const SIGNATURE_WORD_COUNT: usize = 16;

/// Normalises a violation's text into the `place` of its kind.
pub(crate) fn violation_signature(text: &str) -> String {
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
    words.join(" ")
}
