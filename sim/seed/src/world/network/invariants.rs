//! The states that a connection can legally be in.

use util::invariant;

use super::Network;
use crate::world::env::Env;

impl Network {
    /// Returns the number of endpoints.
    pub(in crate::world) fn check_invariants(&self, env: &Env) -> usize {
        let mut queued_bytes = 0;
        for (index, end) in self.endpoints.iter().enumerate() {
            let peer = &self.endpoints[end.peer_endpoint];
            invariant!(
                peer.peer_endpoint == index && peer.host == end.peer_host,
                "endpoint {index} and its peer belong to different connections"
            );
            invariant!(
                !end.eof || peer.write_closed,
                "endpoint {index} has a FIN that its peer has not sent"
            );
            let is_reading = end.pending_recv.is_some_and(|it| env.scheduler.is_pending(it));
            if !end.is_alive_without_error() {
                invariant!(
                    (end.inbox.is_empty() || end.is_draining)
                        && end.send_queue.is_empty()
                        && !is_reading,
                    "endpoint {index} has failed, but still has data or a reader"
                );
            } else if is_reading && !end.read_closed {
                let is_throttled = self.read_throttles[end.host].is_limited();
                let is_readable = if end.inbox.is_empty() { end.eof } else { !is_throttled };
                invariant!(
                    !is_readable,
                    "endpoint {index} is readable, but its reader still waits"
                );
            }
            queued_bytes += end.inbox.iter().map(|body| body.len()).sum::<u64>();
        }
        // The rest of the buffered bytes are unsent or in flight.
        invariant!(
            queued_bytes <= self.buffered_bytes,
            "{queued_bytes} bytes wait to be read, but only {} are counted",
            self.buffered_bytes
        );
        self.endpoints.len()
    }
}
