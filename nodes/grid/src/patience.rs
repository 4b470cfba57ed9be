//! The adaptive timeout for one attempt at a Raft command. It starts at `response_timeout`, and
//! doubles when an attempt times out or the median latency reaches 70% of it. It then decays
//! slowly. `retry_timeout` limits all attempts together.
//!
//! Not modelled: rejecting commands when too many are in flight to a peer. Source: Apache Ignite 3,
//! `RaftGroupServiceImpl` with its adaptive response timeouts.

use std::time::Duration;

use host::Mono;

/// The number of latency samples kept.
const REMEMBERED: usize = 1_000;
/// The number of 1% decay steps in twice the maximum timeout. Together they halve the timeout.
const STEPS: u32 = 68;
/// The number of responses between checks of the median latency.
const LOOK: u64 = 16;

/// The per-attempt timeout of one Raft group's client.
#[derive(Debug)]
pub(crate) struct Patience {
    least: Duration,
    most: Duration,
    now: Duration,
    /// When the timeout last decayed.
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

    /// Applies any pending decay and returns the timeout for the next attempt.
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

    /// Doubles the timeout, up to the maximum.
    pub(crate) fn given_up(&mut self) {
        self.now = (self.now * 2).min(self.most);
    }

    /// Records the latency of a response.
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
    fn timeout_doubles_up_to_the_maximum_and_decays() {
        let mut patience = Patience::new(s(3), s(30), Mono(0));
        assert_eq!(patience.wait(Mono(0)), s(3));
        (0..5).for_each(|_| patience.given_up());
        assert_eq!(patience.wait(Mono(0)), s(30));
        let later = patience.wait(Mono(0) + s(60));
        // 68 steps of 1% halve the timeout.
        assert!((s(14)..s(16)).contains(&later), "{later:?}");
        assert_eq!(patience.wait(Mono(0) + s(6_000)), s(3));
    }

    #[test]
    fn slow_responses_raise_the_timeout_before_it_expires() {
        let mut patience = Patience::new(s(3), s(30), Mono(0));
        (0..LOOK).for_each(|_| patience.answered(s(1)));
        assert_eq!(patience.wait(Mono(0)), s(3));
        (0..2 * LOOK).for_each(|_| patience.answered(s(3)));
        assert_eq!(patience.wait(Mono(0)), s(6));
    }
}
