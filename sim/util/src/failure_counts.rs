//! Counts how a client's requests have failed. The last one is seldom typical: it is in flight when the
//! client gives up, or has a longer timeout than the others.

/// Further kinds are not counted, which bounds the cost of messages that never repeat.
const KINDS_MAX: usize = 16;

#[derive(Clone, Debug)]
struct Kind {
    shape: String,
    latest: String,
    count: u64,
}

/// The failures of a series of requests, by kind.
#[derive(Clone, Debug, Default)]
pub struct FailureCounts {
    kinds: Vec<Kind>,
    last: Option<String>,
}

impl FailureCounts {
    /// Counts a failure.
    pub fn add(&mut self, text: String) {
        let shape = shape_of(&text);
        self.last = Some(text.clone());
        if let Some(kind) = self.kinds.iter_mut().find(|kind| kind.shape == shape) {
            kind.count += 1;
            kind.latest = text;
        } else if self.kinds.len() < KINDS_MAX {
            self.kinds.push(Kind { shape, latest: text, count: 1 });
        }
    }

    /// Describes the failures, if there were any.
    pub fn summary(&self) -> Option<String> {
        self.last.clone().map(|last| self.summary_ending_with(last))
    }

    /// Returns `last`, after the most common failure if that is of another kind.
    pub fn summary_ending_with(&self, last: String) -> String {
        let shape = shape_of(&last);
        let last_count = self.kinds.iter().find(|it| it.shape == shape).map_or(0, |it| it.count);
        match self.kinds.iter().max_by_key(|kind| kind.count).filter(|it| it.count > last_count) {
            Some(Kind { latest, count: 1, .. }) => format!("{latest}, and finally {last}"),
            Some(Kind { latest, count, .. }) => {
                format!("{latest} ({count} times), and finally {last}")
            }
            None => last,
        }
    }
}

/// Masks the words with digits, such as keys and values, but not a status or an exit code.
fn shape_of(text: &str) -> String {
    let mut shape = String::new();
    for word in text.split_whitespace() {
        let is_code = shape.ends_with("HTTP ") || shape.ends_with("exits with ");
        let is_masked = !is_code && word.contains(|c: char| c.is_ascii_digit());
        shape += if is_masked { "#" } else { word };
        shape.push(' ');
    }
    shape
}

#[test]
fn the_most_common_failure_comes_before_a_different_last_one() {
    let summary = |texts: &[&str]| {
        let mut counts = FailureCounts::default();
        texts.iter().for_each(|text| counts.add(text.to_string()));
        counts.summary().unwrap_or_default()
    };
    assert_eq!(summary(&[]), "");
    assert_eq!(summary(&["put k1 failed", "put k2 failed"]), "put k2 failed");
    assert_eq!(summary(&["refused", "no reply"]), "no reply");
    assert_eq!(
        summary(&["k1: `HTTP 500`", "k2: `HTTP 500`", "k3: `HTTP 503`"]),
        "k2: `HTTP 500` (2 times), and finally k3: `HTTP 503`"
    );
}
