//! Quotes words for a shell, and for settings that are split like its command lines.

/// Quotes `word` for use as a shell argument, if it needs quoting.
pub fn shell_quote(word: &str) -> String {
    if is_plain_word(word) {
        return word.to_string();
    }
    shlex::Quoter::new().allow_nul(true).quote(word).expect("only NUL is refused").into_owned()
}

/// Whether `word` needs no quotes as an argument. shlex would quote `key=1,2` and `40%`.
fn is_plain_word(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./=:,%+@".contains(c))
}

/// Quotes a word of a setting that is split like a command line. Variables and `{hosts|TEXT}` expand
/// before the split, so all of the word must be in single quotes; shlex changes quotes within a word.
pub fn quote_in_setting(word: &str) -> String {
    if is_plain_word(word) { word.into() } else { format!("'{}'", word.replace('\'', "'\\''")) }
}
