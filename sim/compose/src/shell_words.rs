//! Splits a command into an argv as compose does.
//!
//! This is not POSIX, so `shlex` does not fit: `#` starts no comment, a backslash escapes anything
//! inside double quotes, `\n` and `\t` are expanded, and a shell operator ends the command.

/// Returns the words and the discarded rest, or `None` if a quote or parenthesis is unbalanced.
pub(crate) fn split(text: &str) -> Option<(Vec<String>, &str)> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    // The character that closes the current quote or command substitution.
    let mut closer = None;
    let mut discarded = "";
    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        match (character, closer) {
            ('\\', _) if closer != Some('\'') => {
                word.get_or_insert_default().push(match characters.next()?.1 {
                    'n' => '\n',
                    't' => '\t',
                    other => other,
                })
            }
            (' ' | '\t' | '\r' | '\n', None) => words.extend(word.take()),
            ('\'' | '"', None) => {
                closer = Some(character);
                word.get_or_insert_default();
            }
            ('\'' | '"', Some(quote)) if quote == character => closer = None,
            (';' | '&' | '|' | '<' | '>', None) => {
                // The fd of a redirection is not an argument.
                word.take_if(|word| {
                    character == '>' && word.starts_with(|it: char| it.is_ascii_digit())
                });
                discarded = &text[at..];
                break;
            }
            _ => {
                let word = word.get_or_insert_default();
                closer = match (character, closer) {
                    ('`', None) => Some('`'),
                    ('(', None) if word.ends_with('$') => Some(')'),
                    ('(' | ')', None) => return None,
                    _ => closer.filter(|&closer| closer != character),
                };
                word.push(character);
            }
        }
    }
    words.extend(word);
    closer.is_none().then_some((words, discarded))
}
