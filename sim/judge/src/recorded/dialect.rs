//! Which program wrote a file, told by its first lines and never by its name, and the lines of Jepsen's
//! logs: `process type f value`, alone as in `history.txt` or behind whatever a logger puts before them.
//! A log may begin with anything, so lines are looked at until one decides.
//!
//! Left out: Fressian and the `.jepsen` files of newer versions, which are binary.

use super::json::has_key;

/// How a history is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    /// This program's own: a whole history in each line.
    Jsonl,
    /// A map for each event.
    Edn,
    /// A line for each event, among others that say nothing.
    Log,
    /// A JSON object for each event, one after another or in an array.
    Json,
}

/// Looks at the first lines of a file.
#[derive(Debug, Default)]
pub struct Sniffer {
    /// Whether a line was seen with which neither EDN nor JSON begins.
    prose: bool,
    /// Whether a JSON object has begun whose keys so far fit both an event and a whole history.
    in_object: bool,
}

impl Sniffer {
    /// The dialect, if the next line decides it.
    pub fn line(&mut self, line: &str) -> Option<Dialect> {
        let line = line.trim();
        let rest = line.trim_start_matches(|c: char| c.is_whitespace() || "[(,".contains(c));
        let rest = match rest.strip_prefix('#') {
            Some(tagged) => tagged.find('{').map_or(rest, |at| &tagged[at..]),
            None => rest,
        };
        let inside = rest.strip_prefix('{').unwrap_or(rest).trim_start();
        if self.in_object || inside.starts_with('"') && !self.prose {
            return self.json(line);
        }
        if inside.starts_with('"') && line.contains("\"ops\"") {
            return Some(Dialect::Jsonl);
        }
        if logged(line).is_some() {
            return Some(Dialect::Log);
        }
        if inside.starts_with(':') && !self.prose {
            return Some(Dialect::Edn);
        }
        self.prose |= !inside.is_empty() && !inside.starts_with(';');
        None
    }

    /// Tells JSON events from whole histories by the keys of the first object.
    fn json(&mut self, line: &str) -> Option<Dialect> {
        if has_key(line, &["ops", "model"]) {
            return Some(Dialect::Jsonl);
        }
        if has_key(line, &["type", "f", "process"]) {
            return Some(Dialect::Json);
        }
        self.in_object |= line.starts_with('"') || line.ends_with(',');
        (!self.in_object).then_some(Dialect::Jsonl)
    }
}

/// The event of a line of a log.
pub(crate) struct Logged<'a> {
    pub process: &'a str,
    pub kind: &'a str,
    pub f: &'a str,
    /// The value, and perhaps an error behind it.
    pub rest: &'a str,
}

fn next(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    text.split_once(char::is_whitespace).unwrap_or((text, ""))
}

/// The event that a line tells of, if it does.
pub(crate) fn logged(line: &str) -> Option<Logged<'_>> {
    let number = |word: &str| word.parse::<i64>().is_ok();
    let mut before = ["", "", ""];
    let mut rest = line;
    // No logger puts more words before it.
    for _ in 0..16 {
        let (word, after) = next(rest);
        if let ":invoke" | ":ok" | ":fail" | ":info" = word {
            let led = match before {
                [logger, "-", _] => logger.starts_with("jepsen."),
                ["", index, _] if index.is_empty() || number(index) => true,
                [_, logger, _] => logger.starts_with("jepsen."),
            };
            let process = before[2];
            let (f, rest) = next(after);
            let event = Logged { process, kind: &word[1..], f: f.trim_start_matches(':'), rest };
            return (led && (number(process) || process == ":nemesis")).then_some(event);
        }
        (before, rest) = ([before[1], before[2], word], after);
    }
    None
}
