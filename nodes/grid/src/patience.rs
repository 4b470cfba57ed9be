//! How long one attempt at a Raft command waits for its answer. It begins with the response time-out,
//! doubles when an attempt was given up or when half of all answers take seven tenths of it, and sinks
//! slowly again. All attempts together have the retry time-out.
//!
//! Left out: refusing commands because too many are under way to a peer.
//! Source: Apache Ignite 3, `RaftGroupServiceImpl` with its adaptive response time-outs.

use std::time::Duration;

use host::Mono;

/// Answers that are remembered.
const REMEMBERED: usize = 1_000;
/// In how many steps of one per cent the longest time-out sinks to the shortest.
const STEPS: u32 = 68;
/// How often the median is looked at: at each so many answers.
const LOOK: u64 = 16;

/// The time-out of one group's client.
#[derive(Debug)]
pub(crate) struct Patience {
    least: Duration,
    most: Duration,
    now: Duration,
    /// When it last sank.
    sank: Mono,
    answers: Vec<Duration>,
    count: u64,
}

impl Patience {
    pub(crate) fn new(least: Duration, most: Duration, now: Mono) -> Patience {
        let answers = Vec::new();
        let count = 0;
        Patience { least, most: most.max(least), now: least, sank: now, answers, count }
    }

    /// How long the next attempt waits.
    pub(crate) fn wait(&mut self, now: Mono) -> Duration {
        let every = self.most * 2 / STEPS;
        while self.now > self.least && !every.is_zero() && now.since(self.sank) >= every {
            self.now = (self.now / 100 * 99).max(self.least);
            self.sank = self.sank + every;
        }
        if self.now == self.least {
            self.sank = now;
        }
        self.now
    }

    /// An attempt was given up.
    pub(crate) fn given_up(&mut self) {
        self.now = (self.now * 2).min(self.most);
    }

    /// An attempt was answered.
    pub(crate) fn answered(&mut self, took: Duration) {
        let at = self.count as usize % REMEMBERED;
        match self.answers.get_mut(at) {
            Some(old) => *old = took,
            None => self.answers.push(took),
        }
        self.count += 1;
        if self.count.is_multiple_of(LOOK) {
            let mut sorted = self.answers.clone();
            let (_, median, _) = sorted.select_nth_unstable(self.answers.len() / 2);
            if *median * 10 >= self.now * 7 {
                self.given_up();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn it_doubles_up_to_the_whole_and_sinks_again() {
        let mut patience = Patience::new(s(3), s(30), Mono(0));
        assert_eq!(patience.wait(Mono(0)), s(3));
        (0..5).for_each(|_| patience.given_up());
        assert_eq!(patience.wait(Mono(0)), s(30));
        let later = patience.wait(Mono(0) + s(60));
        // 68 steps of one per cent are a half.
        assert!((s(14)..s(16)).contains(&later), "{later:?}");
        assert_eq!(patience.wait(Mono(0) + s(6_000)), s(3));
    }

    #[test]
    fn slow_answers_lengthen_it_before_one_is_late() {
        let mut patience = Patience::new(s(3), s(30), Mono(0));
        (0..LOOK).for_each(|_| patience.answered(s(1)));
        assert_eq!(patience.wait(Mono(0)), s(3));
        (0..2 * LOOK).for_each(|_| patience.answered(s(3)));
        assert_eq!(patience.wait(Mono(0)), s(6));
    }
}
