//! Random delays of clients.

use std::time::Duration;

use host::Rng;
use host::unit::{DurationRange, nanos};
use seed::workload::Client;

/// Samples a duration uniformly from `span`.
pub(crate) fn sample_duration(span: DurationRange, rng: &mut Rng) -> Duration {
    Duration::from_nanos(rng.between(nanos(span.min), nanos(span.max)))
}

/// Delays the start of `client` by a random time of at most `stagger`.
pub(crate) async fn stagger_start(client: &Client, stagger: Duration) {
    let span = DurationRange { min: Duration::ZERO, max: stagger };
    let pause = sample_duration(span, &mut client.host.rng("start", 0));
    client.host.clock().sleep(pause).await;
}
