//! Moments that a trigger can wait for and that are no facts: a sync of a file or of the folder has
//! completed, a file was renamed. There are thousands of them in a run and no check wants them, so they are
//! counted here and only while a trigger listens; to everybody else they cost a branch. A run with a whole
//! trace writes them down beside it, for `shrink` looks there for an event that says when a fault acts.
//!
//! A line that waits for a sync with no delay acts after the disk has done it and before the node learns of
//! it. Replayed from an artifact it is due at that time, and what completes then comes before it: acts of
//! the plan are the last of their instant. A rename is the node's own doing, so a nanosecond lies between.
//!
//! Source: CrashMonkey and ALICE; nearly all crash bugs of file systems strike right after such a call.

use crate::Time;

/// A trigger of the plan that waits for an event.
#[derive(Debug)]
pub struct Trigger {
    /// The line of the plan.
    pub line: usize,
    /// The event's word.
    pub word: String,
    /// On which host; any if nothing is said.
    pub on: Option<usize>,
    /// How many of them still have to happen; `EACH` stays.
    pub left: u64,
    /// How long after it the line acts.
    pub after: Time,
}

/// In place of a number: every occurrence.
pub const EACH: u64 = u64::MAX;

impl Trigger {
    /// Whether the line acts on such an event of that host, which counts if it is one of those.
    pub(crate) fn hears(&mut self, host: usize, word: &str) -> bool {
        if self.left == 0 || self.on.is_some_and(|on| on != host) || self.word != word {
            return false;
        }
        if self.left != EACH {
            self.left -= 1;
        }
        self.left == 0 || self.left == EACH
    }
}

/// What has just happened on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    /// The sync of a file.
    Synced,
    /// The sync of the folder.
    DirSynced,
    /// A file has another name.
    Renamed,
}

impl Moment {
    /// The words that a trigger can wait for.
    pub const WORDS: &'static [&'static str] = &["synced", "dir_synced", "renamed"];

    /// How long after the moment the delays of its triggers start.
    pub fn delay_ns(self) -> Time {
        u64::from(self == Moment::Renamed)
    }

    fn word(self) -> &'static str {
        Moment::WORDS[self as usize]
    }
}

/// Triggers that listen for moments: the plan's own, so they are there during the load only. And moments
/// that are written down, if the run has a whole trace.
#[derive(Debug, Default)]
pub(super) struct Moments {
    listening: Vec<Trigger>,
    /// Those that listened in vain.
    past: Vec<Trigger>,
    /// From when delays count, host, moment.
    seen: Option<Vec<(Time, usize, Moment)>>,
}

impl Moments {
    /// Writes moments down from now on.
    pub fn record(&mut self) {
        self.seen = Some(Vec::new());
    }

    /// Records a moment, if moments are recorded.
    pub fn note(&mut self, moment: Moment, host: usize, from: Time) {
        if let Some(seen) = &mut self.seen {
            seen.push((from, host, moment));
        }
    }

    /// What was written down: from when delays count, host, word.
    pub fn seen(&self) -> impl Iterator<Item = (Time, usize, &'static str)> {
        self.seen.iter().flatten().map(|(at, host, moment)| (*at, *host, moment.word()))
    }

    /// A line of the plan listens.
    pub fn listen(&mut self, trigger: Trigger) {
        self.listening.push(trigger);
    }

    /// Nobody listens any more.
    pub fn clear(&mut self) {
        self.past.append(&mut self.listening);
    }

    /// Those whose moment has not come.
    pub fn waiting(&self) -> impl Iterator<Item = &Trigger> {
        self.past.iter().chain(&self.listening)
    }

    /// Who acts on that moment: (line, delay). They listen no more.
    pub fn due(&mut self, moment: Moment, host: usize) -> Vec<(usize, Time)> {
        let mut due = Vec::new();
        self.listening.retain_mut(|trigger| {
            if trigger.hears(host, moment.word()) {
                due.push((trigger.line, trigger.after));
            }
            trigger.left > 0
        });
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trigger(line: usize, word: &str, on: Option<usize>, left: u64) -> Trigger {
        Trigger { line, word: word.into(), on, left, after: 7 }
    }

    #[test]
    fn words_name_their_moments() {
        let all = [Moment::Synced, Moment::DirSynced, Moment::Renamed];
        assert_eq!(all.map(Moment::word), *Moment::WORDS);
    }

    #[test]
    fn the_right_moment_on_the_right_host_is_counted_and_acts_once() {
        let mut moments = Moments::default();
        moments.listen(trigger(0, "synced", None, 2));
        moments.listen(trigger(1, "synced", Some(1), 1));
        moments.listen(trigger(2, "renamed", None, 1));
        assert_eq!(moments.due(Moment::DirSynced, 0), []);
        assert_eq!(moments.due(Moment::Synced, 0), []);
        assert_eq!(moments.due(Moment::Synced, 1), [(0, 7), (1, 7)]);
        assert_eq!(moments.due(Moment::Synced, 1), []);
        assert_eq!(moments.due(Moment::Renamed, 0), [(2, 7)]);
        assert!(moments.listening.is_empty());
    }
}
