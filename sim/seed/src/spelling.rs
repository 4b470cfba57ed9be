//! Messages about unknown names, with suggestions.

use host::settings::{candidates_containing, suggest_spelling};

/// Returns `; did you mean ...?` if one of `words` is a close match for `word`, or an empty string.
pub fn did_you_mean<'a>(word: &str, words: impl IntoIterator<Item = &'a str>) -> String {
    suggest_spelling(word, words).map_or(String::new(), |near| format!("; did you mean `{near}`?"))
}

/// Formats the error for an unknown name, with a suggestion if there is a close match. `what` is
/// the category, such as `check`.
pub fn unknown_name_error<'a>(
    what: &str,
    word: &str,
    words: impl IntoIterator<Item = &'a str>,
) -> String {
    format!("unknown {what} `{word}`{}", did_you_mean(word, words))
}

/// Returns a hint to append to an error about an unknown name: `; did you mean ...?` for a close
/// match, otherwise a list of the names that contain it, if any.
pub(crate) fn unknown_name_hint<'a>(
    name: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> String {
    let candidates: Vec<&str> = candidates.into_iter().collect();
    match (
        did_you_mean(name, candidates.iter().copied()),
        &candidates_containing(name, candidates)[..],
    ) {
        (near, containing) if !near.is_empty() || containing.is_empty() => near,
        (_, containing) => format!("; possible matches: {}", containing.join(", ")),
    }
}
