//! The parts of TCP that only programs see: socket settings, and the segments into which a write is
//! cut. See [`host::tcp`].
//!
//! Not modelled: congestion control.

use host::backend::Ticket;
use host::tcp::TcpSetting;
use host::unit::nanos;

use super::Network;
use crate::world::env::Env;
use crate::world::scheduler::WaitReason;

/// The payload of a full segment: a 1,500-byte MTU less the IP and TCP headers and the timestamp
/// option.
pub(super) const SEGMENT_BYTES: usize = 1448;
/// The most segments that arrive together. Source: the initial window of RFC 6928.
const BURST_SEGMENTS_MAX: u64 = 10;

impl Network {
    pub(crate) fn apply_tcp_setting(&mut self, env: &mut Env, end: usize, setting: TcpSetting) {
        let e = &mut self.endpoints[end];
        match setting {
            TcpSetting::Keepalive(timing) => self.set_keepalive(env, end, timing),
            TcpSetting::UserTimeout(timeout) => e.user_timeout = timeout.map(nanos),
            TcpSetting::GracefulOnKill(is_graceful) => e.is_graceful_on_kill = is_graceful,
            TcpSetting::AllRead => e.has_unread_data = false,
            TcpSetting::ReceiveWindow(bytes) => {
                let peer = e.peer_endpoint;
                self.endpoints[peer].peer_window_bytes = Some(bytes);
                self.flush_send_queue(env, peer);
            }
            TcpSetting::Coalescing(mode) => self.set_coalescing(env, end, mode),
            TcpSetting::QuickAck => {
                let peer = e.peer_endpoint;
                self.update_coalescer(env, peer, |coalescer, _| coalescer.stop_delaying_acks());
            }
            other => panic!("the network does not model {other:?}"),
        }
    }

    pub fn peer_port(&self, end: usize) -> Option<u16> {
        self.endpoints[end].peer_port
    }

    /// Samples how many of the `remaining` bytes of a write arrive together.
    pub fn next_burst_len(&mut self, env: &mut Env, end: usize, remaining: usize) -> usize {
        let mut len = remaining;
        if len > SEGMENT_BYTES {
            let route = self.endpoints[end].route();
            let segments = 1 + self.links[route].sample_jitter(env, route) % BURST_SEGMENTS_MAX;
            len = len.min(segments as usize * SEGMENT_BYTES);
        }
        self.sample_split(env, end, len).unwrap_or(len)
    }

    /// Submits a request that fails when the endpoint does.
    pub fn submit_wait_for_failure(&mut self, env: &mut Env, host: usize, end: usize) -> Ticket {
        let e = &mut self.endpoints[end];
        match e.error {
            Some(kind) => env.scheduler.open_completed_request(host, Err(kind.into())),
            None => {
                *e.failure_waiter.insert(env.scheduler.open_request(host, WaitReason::Recv(end)))
            }
        }
    }
}
