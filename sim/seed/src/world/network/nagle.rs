//! Holds back the partial segments of the endpoints that ask for it. See [`host::simulated::nagle`].

use host::simulated::nagle::{Coalescer, Coalescing};
use host::{Chunks, IoClass};

use super::Network;
use super::tcp::SEGMENT_BYTES;
use crate::Time;
use crate::world::env::Env;
use crate::world::scheduled_event::NetworkEvent;

/// The sending side's state.
pub(super) struct Nagle {
    coalescer: Coalescer,
    /// The class of the held data.
    class: IoClass,
    /// The time for which a timer was last scheduled.
    timer_at: Option<Time>,
}

impl Network {
    pub(super) fn set_coalescing(&mut self, env: &mut Env, end: usize, mode: Coalescing) {
        self.endpoints[end].nagle.get_or_insert_with(|| {
            let coalescer = Coalescer::new(SEGMENT_BYTES as u64);
            Box::new(Nagle { coalescer, class: IoClass(""), timer_at: None })
        });
        self.update_coalescer(env, end, |coalescer, _| coalescer.mode = mode);
        if mode == Coalescing::NoDelay {
            self.endpoints[end].nagle = None;
        }
    }

    /// Holds a message, or else sends what was held before it. Returns whether it is held.
    pub(super) fn hold_partial_segment(
        &mut self,
        env: &mut Env,
        end: usize,
        class: IoClass,
        body: &Chunks,
    ) -> bool {
        let e = &mut self.endpoints[end];
        let held_bytes = e.nagle.as_ref().map_or(0, |nagle| nagle.coalescer.held_bytes());
        // Coalescing would undo a fault that splits writes.
        let may_hold = self.active_message_fault_count == 0
            && e.send_queue.is_empty()
            && e.window_has_room(env, held_bytes + body.len());
        let Some(nagle) = &mut e.nagle else { return false };
        if !may_hold || !nagle.coalescer.must_hold(env.now(), body.len()) {
            self.send_held_segment(env, end);
            return false;
        }
        nagle.class = class;
        env.trace(|tracer| tracer.on_coalesced(end));
        self.update_coalescer(env, end, |coalescer, now| coalescer.hold(now, &body.to_bytes()));
        true
    }

    pub(super) fn send_held_segment(&mut self, env: &mut Env, end: usize) {
        let e = &mut self.endpoints[end];
        let Some(nagle) = &mut e.nagle else { return };
        let Some(data) = nagle.coalescer.take_held() else { return };
        let class = nagle.class;
        let packet = e.build_packet(env, class, data.into());
        self.send_on_stream(env, end, packet);
    }

    /// Changes the state of what `end` sends, and then sends the held data or sets a timer for it.
    #[inline]
    pub(super) fn update_coalescer(
        &mut self,
        env: &mut Env,
        end: usize,
        change: impl FnOnce(&mut Coalescer, Time),
    ) {
        if let Some(nagle) = &mut self.endpoints[end].nagle {
            change(&mut nagle.coalescer, env.now());
            self.send_held_segment_if_due(env, end);
        }
    }

    pub(super) fn send_held_segment_if_due(&mut self, env: &mut Env, endpoint: usize) {
        let Some(nagle) = &mut self.endpoints[endpoint].nagle else { return };
        if !nagle.coalescer.must_hold(env.now(), 0) {
            self.send_held_segment(env, endpoint);
        } else if let Some(at) = nagle.coalescer.release_at_ns()
            && nagle.timer_at.replace(at) != Some(at)
        {
            env.scheduler.schedule(at, NetworkEvent::HeldSegmentDue { endpoint });
        }
    }
}
