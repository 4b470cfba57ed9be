//! The adaptive timeout for one attempt at a Raft command. It starts at `response_timeout`, and
//! doubles when an attempt times out or the median latency reaches 70% of it. It then decays
//! slowly. `retry_timeout` limits all attempts together.
//!
//! Not modelled: rejecting commands when too many are in flight to a peer. Source: Apache Ignite 3,
//! `RaftGroupServiceImpl` with its adaptive response timeouts.

use std::time::Duration;

use host::Mono;

/// The number of latency samples kept.
const MAX_LATENCY_SAMPLES: usize = 1_000;
/// The number of 1% decay steps in twice the maximum timeout. Together they halve the timeout.
const DECAY_STEPS_TO_HALVE: u32 = 68;
/// The number of responses between checks of the median latency.
const SAMPLES_PER_MEDIAN_CHECK: u64 = 16;

/// The per-attempt timeout of one Raft group's client.
#[derive(Debug)]
pub(crate) struct AdaptiveTimeout {
    min: Duration,
    max: Duration,
    current: Duration,
    /// When the timeout last decayed.
    last_decay: Mono,
    latencies: Vec<Duration>,
    sample_count: u64,
}

impl AdaptiveTimeout {
    pub(crate) fn new(min: Duration, max: Duration, now: Mono) -> AdaptiveTimeout {
        AdaptiveTimeout {
            min,
            max: max.max(min),
            current: min,
            last_decay: now,
            latencies: Vec::new(),
            sample_count: 0,
        }
    }

    /// Applies any pending decay and returns the timeout for the next attempt.
    pub(crate) fn next_timeout(&mut self, now: Mono) -> Duration {
        let step_interval = self.max * 2 / DECAY_STEPS_TO_HALVE;
        while self.current > self.min
            && !step_interval.is_zero()
            && now.since(self.last_decay) >= step_interval
        {
            self.current = (self.current / 100 * 99).max(self.min);
            self.last_decay = self.last_decay + step_interval;
        }
        if self.current == self.min {
            self.last_decay = now;
        }
        self.current
    }

    /// Doubles the timeout, up to the maximum.
    pub(crate) fn back_off(&mut self) {
        self.current = (self.current * 2).min(self.max);
    }

    /// Records the latency of a response.
    pub(crate) fn record_latency(&mut self, latency: Duration) {
        let at = self.sample_count as usize % MAX_LATENCY_SAMPLES;
        match self.latencies.get_mut(at) {
            Some(old) => *old = latency,
            None => self.latencies.push(latency),
        }
        self.sample_count += 1;
        if self.sample_count.is_multiple_of(SAMPLES_PER_MEDIAN_CHECK) {
            let mut sorted = self.latencies.clone();
            let (_, median, _) = sorted.select_nth_unstable(self.latencies.len() / 2);
            if *median * 10 >= self.current * 7 {
                self.back_off();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn timeout_doubles_up_to_the_maximum_and_decays() {
        let mut timeout = AdaptiveTimeout::new(secs(3), secs(30), Mono(0));
        assert_eq!(timeout.next_timeout(Mono(0)), secs(3));
        (0..5).for_each(|_| timeout.back_off());
        assert_eq!(timeout.next_timeout(Mono(0)), secs(30));
        let later = timeout.next_timeout(Mono(0) + secs(60));
        // 68 steps of 1% halve the timeout.
        assert!((secs(14)..secs(16)).contains(&later), "{later:?}");
        assert_eq!(timeout.next_timeout(Mono(0) + secs(6_000)), secs(3));
    }

    #[test]
    fn slow_responses_raise_the_timeout_before_it_expires() {
        let mut timeout = AdaptiveTimeout::new(secs(3), secs(30), Mono(0));
        (0..SAMPLES_PER_MEDIAN_CHECK).for_each(|_| timeout.record_latency(secs(1)));
        assert_eq!(timeout.next_timeout(Mono(0)), secs(3));
        (0..2 * SAMPLES_PER_MEDIAN_CHECK).for_each(|_| timeout.record_latency(secs(3)));
        assert_eq!(timeout.next_timeout(Mono(0)), secs(6));
    }
}
