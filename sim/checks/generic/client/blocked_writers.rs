//! A client that waits for a read, or fails before its write, never requests that write. So for
//! `no_ack_max`, a client that writes has demand from any request until one of its requests succeeds.

use std::collections::BTreeMap;

use seed::Time;
use seed::service::ObservedAttempt;

use super::outage::WriteOutageTracker;

/// Each client, by its host.
#[derive(Default)]
pub(super) struct BlockedWriters(BTreeMap<usize, Client>);

#[derive(Default)]
struct Client {
    is_writer: bool,
    open_count: u64,
    /// The start of its first request since its last success.
    blocked_since: Option<Time>,
    /// Whether a request has failed since then.
    has_failed: bool,
    /// The start of its first failed request since it last got to a write. A read that succeeds between
    /// two failures, as one from a cache does, has not helped it.
    failing_since: Option<Time>,
    /// The longest time in which it was blocked and no client's write was acknowledged.
    longest_ns: Time,
}

impl Client {
    fn measure_until(&mut self, at: Time, writes: &WriteOutageTracker) {
        let outage_ns = self.blocked_since.map_or(0, |since| writes.longest_gap(since, at));
        self.longest_ns = self.longest_ns.max(outage_ns);
    }

    fn on_end(&mut self, at: Time, has_failed: bool, writes: &WriteOutageTracker) {
        if has_failed {
            self.failing_since = self.failing_since.or(self.blocked_since);
            self.blocked_since = self.failing_since;
        }
        self.measure_until(at, writes);
        self.has_failed = has_failed;
        self.blocked_since = self.blocked_since.filter(|_| has_failed);
    }
}

impl BlockedWriters {
    pub(super) fn on_invoke(&mut self, host: usize, at: Time, is_write: bool) {
        let client = self.0.entry(host).or_default();
        // An open request, such as a long poll, has not kept the client from sending this write.
        if client.blocked_since.is_none() || is_write && !client.has_failed {
            client.blocked_since = Some(at);
        }
        client.failing_since.take_if(|_| is_write);
        client.is_writer |= is_write;
        client.open_count += 1;
    }

    pub(super) fn on_return(
        &mut self,
        host: usize,
        at: Time,
        has_failed: bool,
        writes: &WriteOutageTracker,
    ) {
        let client = self.0.entry(host).or_default();
        client.open_count = client.open_count.saturating_sub(1);
        client.on_end(at, has_failed, writes);
    }

    /// Records requests that the client has not printed, such as those of a login.
    pub(super) fn on_unprinted(
        &mut self,
        host: usize,
        attempt: ObservedAttempt,
        writes: &WriteOutageTracker,
    ) {
        let client = self.0.entry(host).or_default();
        client.blocked_since.get_or_insert(attempt.ended_ns - attempt.waited_ns);
        let has_failed = client.has_failed || attempt.has_failed_silently;
        client.on_end(attempt.ended_ns, has_failed, writes);
    }

    /// Records that a fault has killed the client, or that the load has ended if `host` is `None`.
    pub(super) fn on_cut_off(
        &mut self,
        host: Option<usize>,
        at: Time,
        writes: &WriteOutageTracker,
    ) {
        for (_, client) in self.0.iter_mut().filter(|(it, _)| host.is_none_or(|host| host == **it))
        {
            if client.open_count > 0 {
                client.measure_until(at, writes);
            }
            if host.is_some() {
                (client.open_count, client.blocked_since, client.has_failed) = (0, None, false);
                client.failing_since = None;
            }
        }
    }

    pub(super) fn longest_ns(&self) -> Time {
        let writers = self.0.values().filter(|client| client.is_writer);
        writers.map(|client| client.longest_ns).max().unwrap_or(0)
    }
}
