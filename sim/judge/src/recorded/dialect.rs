//! Detects a history's format from the file's first lines, never from its name. Also parses Jepsen
//! log lines: `process type f value`, either bare as in `history.txt` or after a logger's prefix. A
//! log may start with arbitrary text, so lines are examined until one determines the format.
//!
//! Not supported: the binary Fressian format and the `.jepsen` files of newer versions.

use super::json::has_top_level_key;

/// The file format of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Wavetank's own format: one whole history per line.
    Jsonl,
    /// One EDN map per event.
    Edn,
    /// One log line per event, mixed with unrelated lines.
    Log,
    /// A JSON object for each event, one after another or in an array.
    Json,
}

/// Detects the format of a file from its first lines.
#[derive(Debug, Default)]
pub struct Sniffer {
    /// Whether a line was seen that cannot start EDN or JSON.
    saw_plain_text: bool,
    /// Whether a JSON object has begun whose keys so far fit both an event and a whole history.
    in_ambiguous_object: bool,
}

impl Sniffer {
    /// Examines the next line, and returns the format once it is determined.
    pub fn feed_line(&mut self, line: &str) -> Option<Dialect> {
        let line = line.trim();
        let rest = line.trim_start_matches(|c: char| c.is_whitespace() || "[(,".contains(c));
        let rest = match rest.strip_prefix('#') {
            Some(tagged) => tagged.find('{').map_or(rest, |at| &tagged[at..]),
            None => rest,
        };
        let inside = rest.strip_prefix('{').unwrap_or(rest).trim_start();
        if self.in_ambiguous_object || inside.starts_with('"') && !self.saw_plain_text {
            return self.classify_json_line(line);
        }
        if inside.starts_with('"') && line.contains("\"ops\"") {
            return Some(Dialect::Jsonl);
        }
        if parse_log_event(line).is_some() {
            return Some(Dialect::Log);
        }
        if inside.starts_with(':') && !self.saw_plain_text {
            return Some(Dialect::Edn);
        }
        self.saw_plain_text |= !inside.is_empty() && !inside.starts_with(';');
        None
    }

    /// Distinguishes JSON events from whole histories by the keys of the first object.
    fn classify_json_line(&mut self, line: &str) -> Option<Dialect> {
        if has_top_level_key(line, &["ops", "model"]) {
            return Some(Dialect::Jsonl);
        }
        if has_top_level_key(line, &["type", "f", "process"]) {
            return Some(Dialect::Json);
        }
        self.in_ambiguous_object |= line.starts_with('"') || line.ends_with(',');
        (!self.in_ambiguous_object).then_some(Dialect::Jsonl)
    }
}

/// An event parsed from a log line.
pub(crate) struct LogLineEvent<'a> {
    pub process: &'a str,
    pub kind: &'a str,
    pub f: &'a str,
    /// The value, optionally followed by an error.
    pub value_text: &'a str,
}

fn split_first_word(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    text.split_once(char::is_whitespace).unwrap_or((text, ""))
}

/// Parses the event in a log line, if there is one.
pub(crate) fn parse_log_event(line: &str) -> Option<LogLineEvent<'_>> {
    let number = |word: &str| word.parse::<i64>().is_ok();
    let mut before = ["", "", ""];
    let mut rest = line;
    // No logger's prefix is longer than this many words.
    for _ in 0..16 {
        let (word, after) = split_first_word(rest);
        if let ":invoke" | ":ok" | ":fail" | ":info" = word {
            let valid_prefix = match before {
                [logger, "-", _] => logger.starts_with("jepsen."),
                ["", index, _] if index.is_empty() || number(index) => true,
                [_, logger, _] => logger.starts_with("jepsen."),
            };
            let process = before[2];
            let (f, value_text) = split_first_word(after);
            let event = LogLineEvent {
                process,
                kind: &word[1..],
                f: f.trim_start_matches(':'),
                value_text,
            };
            return (valid_prefix && (number(process) || process == ":nemesis")).then_some(event);
        }
        (before, rest) = ([before[1], before[2], word], after);
    }
    None
}
