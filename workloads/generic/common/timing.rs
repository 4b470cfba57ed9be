//! Random delays of clients.

use std::time::Duration;

use host::Rng;
use host::unit::{DurationRange, nanos};
use seed::workload::Client;

/// Samples a duration uniformly from `span`.
pub fn sample_duration(span: DurationRange, rng: &mut Rng) -> Duration {
    Duration::from_nanos(rng.between(nanos(span.min), nanos(span.max)))
}

/// Delays the start of `client` by a random time of at most `stagger`.
pub async fn stagger_start(client: &Client, stagger: Duration) {
    let span = DurationRange { min: Duration::ZERO, max: stagger };
    let pause = sample_duration(span, &mut client.host.rng("start", 0));
    client.host.clock().sleep(pause).await;
}

/// The pause before a command that failed is run again. It grows, because starting an interpreter
/// costs more CPU time than seconds of an idle cluster. It shrinks near the deadline, so that a late
/// recovery still counts.
pub fn next_retry_pause(previous: Duration, time_left: Duration) -> Duration {
    const PAUSE_MIN: Duration = Duration::from_millis(100);
    const PAUSE_MAX: Duration = Duration::from_secs(3);
    (2 * previous).min(time_left / 2).clamp(PAUSE_MIN, PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_retried_rarely_except_at_the_start_and_before_the_deadline() {
        let mut time_left = Duration::from_secs(10);
        let mut pause = Duration::ZERO;
        let mut millis = Vec::new();
        while !time_left.is_zero() {
            pause = next_retry_pause(pause, time_left);
            time_left = time_left.saturating_sub(pause);
            millis.push(pause.as_millis());
        }
        assert_eq!(millis, [100, 200, 400, 800, 1600, 3000, 1950, 975, 487, 243, 121, 100, 100]);
    }
}
