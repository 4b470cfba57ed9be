//! Sites: the kinds of moment in a node's life at which a search aims faults.
//!
//! A site is an operation on a file with the kinds of change that are pending, a connection or message
//! on a port, a message that is sent while a change is pending, a template of a log line, or an event of
//! a Rust node. Its name leaves out numbers, so it is the same in every seed and, as long as the node
//! does the same things, in every build.
//!
//! Source: CrashTuner (SOSP 2019) and Rainmaker (NSDI 2023) inject one fault at each such place.

use std::fmt;

use serde::{Deserialize, Serialize};
use util::Time;
use xxhash_rust::xxh3::xxh3_64;

/// The most words of a log line that its template has.
const TEMPLATE_WORDS_MAX: usize = 10;
/// The most components of a path that a site has.
const PATH_COMPONENTS_MAX: usize = 4;
/// Log lines often start with a date.
const DATE_WORDS: &str =
    "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec Mon Tue Wed Thu Fri Sat Sun";

/// What a node does at a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SiteKind {
    /// It has written to a file.
    Write,
    /// It has begun an fsync.
    Fsync,
    /// An fsync has completed, and the node does not know that yet.
    Fsynced,
    /// It has changed a name or a size.
    Metadata,
    /// It has sent a message while a write or a rename is not durable.
    Send,
    /// Another node has connected.
    Accept,
    /// A client's message has arrived.
    Request,
    /// Another node's message has arrived, or the node's request has arrived at another.
    Receive,
    /// It has sent a request to another service, where that has not arrived yet.
    Call,
    /// Another service's request has arrived, and the node has not replied.
    Serve,
    /// One of the first messages has arrived from a node that was silent, as in a catch-up or an election.
    Resume,
    /// A program has printed a line.
    Log,
    /// It has emitted an event.
    Event,
}

/// How far a node is in its current boot. It serves from its first message on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BootStage {
    /// It starts for the first time.
    FirstBoot,
    /// It starts again.
    Recovery,
    /// It has sent a message.
    Serving,
}

/// A hash of a site's name, which is short enough for a command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SiteId(u32);

impl SiteId {
    /// The id of the site with this name.
    pub fn of(name: &str) -> SiteId {
        SiteId(xxh3_64(name.as_bytes()) as u32)
    }

    pub fn parse(text: &str) -> Option<SiteId> {
        u32::from_str_radix(text, 16).ok().filter(|_| text.len() == 8).map(SiteId)
    }
}

impl fmt::Display for SiteId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:08x}", self.0)
    }
}

/// A site that the nodes reached in the load phase of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReachedSite {
    /// Such as `fsync wal/#.log (append) in recovery`.
    pub name: String,
    /// What the node does there.
    pub kind: SiteKind,
    /// How far the node is in its boot.
    pub stage: BootStage,
    /// Whether a power loss there could lose anything.
    pub has_unsynced: bool,
    /// Whether a power loss there could tear the newest append.
    pub can_tear: bool,
    /// The number of visits, by all nodes together.
    pub visits: u64,
    /// The virtual time of the first visit.
    pub first_ns: Time,
    /// The virtual time of the last visit.
    pub last_ns: Time,
    /// The kinds of the faults that were aimed at the site and fired.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<String>,
    /// The time and the node's index of each visit, if the run records visits.
    #[serde(skip)]
    pub timeline: Vec<(Time, usize)>,
}

/// A site's name without the pending changes in its parentheses. Those depend on the bug: a fix that
/// adds an fsync changes them, while the node still performs the operation.
pub fn site_stem(name: &str) -> String {
    match name.split_once(" (").zip(name.rsplit_once(')')) {
        Some(((before, _), (_, after))) => format!("{before}{after}"),
        None => name.to_string(),
    }
}

/// `path` as a site has it.
pub fn path_pattern(path: &str) -> String {
    let mut pattern = String::new();
    push_path(&mut pattern, path);
    pattern
}

/// Appends `path` with `#` for every part that may differ between files of one kind.
pub fn push_path(name: &mut String, path: &str) {
    let path = path.strip_prefix("data/").unwrap_or(path);
    let components = path.split_inclusive('/').collect::<Vec<_>>();
    let kept = &components[components.len().saturating_sub(PATH_COMPONENTS_MAX)..];
    for part in kept.iter().flat_map(|it| it.split_inclusive(|c: char| !c.is_alphanumeric())) {
        let word = part.trim_end_matches(|c: char| !c.is_alphanumeric());
        let stem = stem_of(word);
        name.push_str(stem);
        if stem.len() < word.len() {
            name.push('#');
        }
        name.extend(part[word.len()..].chars().filter(|c| !c.is_control()));
    }
}

/// The start of a word of a file name that is neither a counter nor random.
fn stem_of(word: &str) -> &str {
    let has_digit = word.contains(|c: char| c.is_ascii_digit());
    let is_hex = word.chars().all(|c| c.is_ascii_hexdigit());
    if is_hex && (has_digit || word.len() > 4) {
        return "";
    }
    if let Some(prefix) = ["tmp", "temp"].into_iter().find(|prefix| word.starts_with(prefix)) {
        return prefix;
    }
    let letters = word.trim_end_matches(|c: char| c.is_ascii_digit());
    let capitals = letters.chars().skip(1).filter(|c| c.is_uppercase()).count();
    let is_random = letters.contains(|c: char| c.is_ascii_digit())
        || capitals > 1 && letters.contains(char::is_lowercase);
    if is_random { "" } else { letters }
}

/// Appends the template of a log line.
pub fn push_log_template(name: &mut String, line: &str) {
    push_template(name, line, TEMPLATE_WORDS_MAX);
}

/// Appends the first words of `line` that consist of letters, each after a space.
pub fn push_template(name: &mut String, line: &str, words_max: usize) {
    let is_constant = |word: &&str| {
        word.len() > 1
            && word.chars().all(char::is_alphabetic)
            && !DATE_WORDS.split(' ').any(|date| date == *word)
            && stem_of(word) == *word
    };
    let words = line.split(|c: char| !c.is_alphanumeric()).filter(is_constant);
    for word in words.take(words_max) {
        name.push(' ');
        name.push_str(word);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(push: fn(&mut String, &str), text: &str) -> String {
        let mut name = String::new();
        push(&mut name, text);
        name
    }

    #[test]
    fn paths_lose_their_counters_and_random_parts() {
        for (path, expected) in [
            ("data/member/wal/0000000000000000-00000000000000a3.wal", "member/wal/#-#.wal"),
            ("data/appendonly.aof.12.incr.aof", "appendonly.aof.#.incr.aof"),
            ("data/snap/db", "snap/db"),
            ("data/.tmpXyzAbc", ".tmp#"),
            ("data/state.qW3rTy", "state.#"),
            ("data/S-ufSUgqv1/MANIFEST", "S-#/MANIFEST"),
            ("data/segment17/acceptedEpoch", "segment#/acceptedEpoch"),
            ("a/b/c/d/e/données", "c/d/e/données"),
        ] {
            assert_eq!(with(push_path, path), expected);
        }
    }

    #[test]
    fn a_stem_keeps_the_operation_and_the_stage() {
        assert_eq!(site_stem("fsync wal (append, rename) in recovery"), "fsync wal in recovery");
        assert_eq!(site_stem("rename snap/db"), "rename snap/db");
    }

    #[test]
    fn lines_that_differ_in_numbers_and_dates_have_one_template() {
        let first =
            with(push_log_template, "101:M 01 Jan 2026 00:00:01.5 * Rewrite 3 started by n1");
        let second =
            with(push_log_template, "7:M 28 Feb 2026 10:00:00.0 * Rewrite 8e1f started by n2");
        assert_eq!(first, " Rewrite started by");
        assert_eq!(first, second);
    }
}
