//! Quotes what `{here}` has expanded to in the settings that are split like a shell's command line, so
//! that a scenario works in a directory with a space, a quote or `{id}` in its name.

use config::doc::{RawValue, TomlDoc};
use util::shell::quote_in_setting;

/// The last parts of the keys that hold a command line or a list of words.
const SPLIT_KEYS: [&str; 12] = [
    "run",
    "entrypoint",
    "final_command",
    "others",
    "init",
    "pre_start",
    "sidecars",
    "env",
    "files",
    "templates",
    "volumes",
    "set",
];

/// Those of [`SPLIT_KEYS`] in which programs do not expand placeholders.
const PATH_KEYS: [&str; 3] = ["files", "templates", "volumes"];

/// Returns `doc` with each of `directories` quoted where its characters would be special.
pub(super) fn quote_directories(doc: &TomlDoc, directories: &[String]) -> TomlDoc {
    let mut doc = doc.clone();
    let mut directories: Vec<&str> = directories.iter().map(String::as_str).collect();
    directories
        .retain(|it| it.contains(|c: char| c.is_whitespace() || "'\"\\$`&;()|<>*?{".contains(c)));
    if directories.is_empty() {
        return doc;
    }
    // The right quoting depends on where a variable is used.
    for name in doc.children("vars") {
        if let Some(RawValue::One(value)) =
            doc.get(&format!("vars.{name}")).map(|it| it.value.clone())
            && directories.iter().any(|directory| value.contains(directory))
        {
            doc.replace_in_values(&format!("{{{name}}}"), &value);
        }
    }
    let items = doc.keys().filter_map(|key| Some((key.to_string(), doc.get(key)?.clone())));
    for (key, mut item) in items.collect::<Vec<_>>() {
        let name = key.rsplit('.').next().unwrap_or_default();
        let is_split = SPLIT_KEYS.contains(&name);
        let lines = match &mut item.value {
            // A seed picks one of a variable's values, and only programs can use it.
            RawValue::Many(lines) if is_split || key.starts_with("vars.") => &mut lines[..],
            RawValue::One(_) if key.starts_with("vars.") => continue,
            RawValue::One(line) if is_split || name == "ready" && line.starts_with("command:") => {
                std::slice::from_mut(line)
            }
            _ => continue,
        };
        let is_expanded = !PATH_KEYS.contains(&name);
        lines.iter_mut().for_each(|line| *line = quote_in_line(line, &directories, is_expanded));
        doc.remove(&key);
        doc.set_if_absent(&key, item);
    }
    doc
}

/// Writes each built-in placeholder as `{=NAME}`, which a program receives as `{NAME}`.
fn escape_placeholders(directory: &str) -> String {
    let mut parts = directory.split('{');
    let start = parts.next().unwrap_or_default().to_string();
    parts.fold(start, |text, part| {
        let name = part.split_once('}').map_or("", |(name, _)| name.trim_start_matches('='));
        let (list, _port) = name.split_once(':').unwrap_or((name, ""));
        let is_placeholder = ["id", "host"].contains(&name) || ["hosts", "peers"].contains(&list);
        text + if is_placeholder { "{=" } else { "{" } + part
    })
}

fn quote_in_line(mut rest: &str, directories: &[&str], is_expanded: bool) -> String {
    let mut line = String::new();
    while let Some(first) = rest.chars().next() {
        let longest =
            directories.iter().filter(|it| rest.starts_with(**it)).max_by_key(|it| it.len());
        match longest {
            Some(directory) if is_expanded => {
                line += &quote_after(&line, &escape_placeholders(directory))
            }
            Some(directory) => line += &quote_after(&line, directory),
            None => line.push(first),
        }
        rest = &rest[longest.map_or(first.len_utf8(), |directory| directory.len())..];
    }
    line
}

/// Quotes `text` so that it keeps its meaning when it follows `prefix` in a command line.
fn quote_after(prefix: &str, text: &str) -> String {
    // Whichever ending completes the line shows the open quotes. The `_` stands for the text.
    let complete = |quote| Some((quote, shlex::split(&format!("{prefix}_{quote}"))?));
    let Some((open_quote, words)) = ["", "'", "\""].into_iter().find_map(complete) else {
        return text.into();
    };
    // The script of `sh -c` and the command in an upgrade are split a second time.
    let inner_prefix = match &words[..] {
        [.., shell, flags, script]
            if shell.ends_with("sh") && flags.starts_with('-') && flags.ends_with('c') =>
        {
            Some(&**script)
        }
        [.., last] => last.strip_prefix("run="),
        [] => None,
    };
    let text = inner_prefix
        .and_then(|it| it.strip_suffix('_'))
        .map_or(text.into(), |inner| quote_after(inner, text));
    match open_quote {
        "" => quote_in_setting(&text),
        "'" => text.replace('\'', "'\\''"),
        _ => ["\\", "\"", "$", "`"]
            .iter()
            .fold(text, |text, it| text.replace(it, &format!("\\{it}"))),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_directory_stays_one_word_in_any_quotes(directory in r#"/d[ '"$\\é]{1,4}d"#) {
            let split = |line: &str| shlex::split(&quote_in_line(&line.replace("HERE", &directory), &[&directory], true)).unwrap();
            let path = format!("{directory}/x");
            prop_assert_eq!(split(r#"HERE/x 'HERE/x' "HERE"/x"#), [&*path; 3]);
            let script = split(r#"sh -ec 'HERE/x "HERE/x"'"#).remove(2);
            prop_assert_eq!(shlex::split(&script).unwrap(), [&*path; 2]);
        }
    }
}
