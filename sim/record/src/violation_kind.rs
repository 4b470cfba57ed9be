//! What the violations of one bug have in common in every seed, build and version.

use serde::{Deserialize, Serialize};
use util::Time;

/// The number of words of a program's or node's own message that identify a place.
const PLACE_WORDS_MAX: usize = 16;

/// How a check was violated. Sweeps group failures by it, and `--known` files store it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ViolationKind {
    /// The rule that was broken, such as `lost_write`. It must never change.
    pub code: String,
    /// Where it was broken, such as an assertion's name or a panic's file. It may be empty.
    pub place: String,
    /// When the run gave up waiting for the system, if that is the violation. The failure is then
    /// one of liveness, whichever check reports it.
    #[serde(skip)]
    pub timed_out_at_ns: Option<Time>,
    /// Whether something was retried until `settle` had passed, so that more time might help.
    #[serde(skip)]
    pub was_retried: bool,
    /// When the rule was broken, if the check reports that only later.
    #[serde(skip)]
    pub occurred_at_ns: Option<Time>,
    /// The name of the acknowledged operation that a read has missed, such as `delete`.
    #[serde(skip)]
    pub lost_operation: Option<String>,
}

impl ViolationKind {
    /// A kind without a place.
    pub fn new(code: &str) -> ViolationKind {
        ViolationKind { code: code.to_string(), ..ViolationKind::default() }
    }

    /// Sets the place.
    pub fn at(self, place: impl Into<String>) -> ViolationKind {
        ViolationKind { place: place.into(), ..self }
    }

    /// Appends the start of a message of the system under test to the place. Words with digits,
    /// such as hosts and offsets, become `#`, and source locations become their files.
    pub fn with_message(self, message: &str) -> ViolationKind {
        // Text after a semicolon is detail.
        let start = message.split([';', '\n']).next().unwrap_or_default();
        let mut words: Vec<String> = start.split_whitespace().map(mask_word).collect();
        words.dedup();
        words.truncate(PLACE_WORDS_MAX);
        let place = format!("{} {}", self.place, words.join(" "));
        self.at(place.trim())
    }

    /// Marks the violation as a wait that was given up at `at_ns`.
    pub fn timed_out_at(self, at_ns: Time) -> ViolationKind {
        ViolationKind { timed_out_at_ns: Some(at_ns), ..self.after_retries() }
    }

    /// Marks the violation as the last of several attempts.
    pub fn after_retries(self) -> ViolationKind {
        ViolationKind { was_retried: true, ..self }
    }

    /// The kind of a panic in the source file `path`.
    pub fn of_panic(path: &str) -> ViolationKind {
        ViolationKind::new("panic").at(file_within_crate(path))
    }
}

fn mask_word(word: &str) -> String {
    let is_digit = |c: char| c.is_ascii_digit();
    let has_extension = |path: &str| {
        let extension = path.rsplit_once('.').map(|(_, extension)| extension);
        extension.is_some_and(|text| !text.is_empty() && text.chars().all(char::is_alphabetic))
    };
    match word.trim_start_matches(['(', '[', '"', '\'']).split_once(':') {
        Some((path, line)) if line.starts_with(is_digit) && has_extension(path) => {
            file_within_crate(path)
        }
        _ if word.contains(is_digit) => "#".to_string(),
        _ => word.to_string(),
    }
}

/// Removes from a source path what depends on the machine that built it, and on its crate's version.
fn file_within_crate(path: &str) -> String {
    if !path.starts_with('/') {
        return path.to_string();
    }
    let parts: Vec<&str> = path.split('/').collect();
    let position = |prefix: &[&str]| parts.windows(prefix.len()).position(|it| it == prefix);
    // Cargo keeps a repository in `git/checkouts/NAME-HASH/COMMIT`, and rustc names the standard
    // library `/rustc/COMMIT`.
    let below_root = position(&["git", "checkouts"]).map(|at| at + 4);
    if let Some(start) = below_root.or(position(&["", "rustc"]).map(|_| 3)) {
        return parts.get(start..).unwrap_or_default().join("/");
    }
    let crate_directory = position(&["registry", "src"])
        .map(|at| at + 3)
        .or_else(|| parts.iter().rposition(|part| *part == "src")?.checked_sub(1));
    match crate_directory.and_then(|at| parts.get(at..)?.split_first()) {
        Some((name, rest)) => format!("{}/{}", without_version(name), rest.join("/")),
        None => parts[parts.len() - 1].to_string(),
    }
}

/// Turns `raft-0.7.0` into `raft`.
fn without_version(directory: &str) -> &str {
    let Some((before_dot, _)) = directory.split_once('.') else { return directory };
    let name_and_major = before_dot.rsplit_once('-');
    name_and_major.filter(|(_, major)| major.parse::<u64>().is_ok()).map_or(directory, |it| it.0)
}

/// The code of the violation kind of a program that exited without being asked to.
pub const PROGRAM_EXIT_KIND: &str = "exit";

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_file_is_named_alike_on_every_machine() {
        for (path, expected) in [
            ("/home/a/.cargo/registry/src/index-1949cf/raft-0.7.0/src/log.rs", "raft/src/log.rs"),
            ("/opt/cargo/registry/src/other-6f17d2/raft-0.8.0-rc.1/src/log.rs", "raft/src/log.rs"),
            ("/c/registry/src/index-1/sha-1-0.10.1/lib.rs", "sha-1/lib.rs"),
            ("/build/vendor/raft/src/log.rs", "raft/src/log.rs"),
            ("/c/git/checkouts/tank-5c43e1/fc6327e/nodes/raft/src/wal.rs", "nodes/raft/src/wal.rs"),
            ("nodes/raft/src/wal.rs", "nodes/raft/src/wal.rs"),
            ("/rustc/59807616e/library/core/src/time.rs", "library/core/src/time.rs"),
            ("/home/a/work/kv.c", "kv.c"),
        ] {
            assert_eq!(file_within_crate(path), expected);
        }
    }

    #[test]
    fn a_message_keeps_its_words_and_files() {
        let place = |message| ViolationKind::new("exit").with_message(message).place;
        assert_eq!(place("wal/00009 is damaged at byte 25; detail"), "# is damaged at byte #");
        assert_eq!(place("lost n1 n2 db.example:5432"), place("lost n3 db.example:5433"));
        assert_eq!(
            place("panicked at /root/.cargo/registry/src/index-1/mio-1.0.2/src/poll.rs:7:1:"),
            "panicked at mio/src/poll.rs"
        );
    }

    proptest! {
        #[test]
        fn any_message_has_a_short_place(words in prop::collection::vec(
            "(/git/checkouts|/registry/src|/rustc|/src|/|[a-c.:0-9é-]{1,3}){1,6}", 0..30
        )) {
            let place = ViolationKind::new("exit").with_message(&words.join(" ")).place;
            prop_assert!(place.split_whitespace().count() <= PLACE_WORDS_MAX);
        }
    }
}
