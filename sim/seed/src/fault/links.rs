//! Fault actions on links, the directed paths between two hosts. Each action is recorded under its
//! plan entry, and ending a fault undoes only that entry's actions. The model is `hardware::link`.

use host::unit::{Rate, Ratio};

use super::control::FaultControl;
use crate::world::{LinkSlowdown, MadsimApi};

impl FaultControl<'_> {
    /// Partitions the link, so that messages from `from` no longer reach `to`. Partitions nest.
    pub fn cut(&mut self, from: usize, to: usize) {
        self.world.network.cut_link(&mut self.world.env, (from, to), self.plan_entry_index);
    }

    /// Undoes one of this fault's `cut` calls on the link, if there is one.
    pub fn heal(&mut self, from: usize, to: usize) {
        self.world.network.heal_link(&mut self.world.env, (from, to), self.plan_entry_index);
    }

    /// Holds messages from `from` to `to` in transit until every fault that holds the link has
    /// released it.
    pub fn hold_link(&mut self, from: usize, to: usize) {
        self.cannot_reach(MadsimApi::Net);
        self.world.network.hold_link(&mut self.world.env, (from, to), self.plan_entry_index);
    }

    /// Undoes one of this fault's `hold_link` calls. The held messages continue immediately, in
    /// order.
    pub fn release_link(&mut self, from: usize, to: usize) {
        self.world.network.release_link(&mut self.world.env, (from, to), self.plan_entry_index);
    }

    /// Blackholes the traffic from `from` to `to` on existing connections. New connections still
    /// work.
    pub fn blackhole_connections(&mut self, from: usize, to: usize) {
        self.cannot_reach(MadsimApi::Net);
        self.world.network.begin_blackhole(&mut self.world.env, (from, to), self.plan_entry_index);
    }

    /// Undoes this fault's `blackhole_connections`.
    pub fn unblackhole_connections(&mut self, from: usize, to: usize) {
        self.world.network.end_blackhole(&mut self.world.env, (from, to), self.plan_entry_index);
    }

    /// Undoes this fault's `slow_link`.
    pub fn unslow_link(&mut self, from: usize, to: usize) {
        self.world.network.end_slowdown((from, to), self.plan_entry_index);
    }

    /// Undoes this fault's `lose_frames`.
    pub fn undo_lose_frames(&mut self, from: usize, to: usize) {
        self.world.network.end_loss((from, to), self.plan_entry_index);
    }

    /// Resets the fraction `share` of the stream connections that `from` opened to `to`. Both ends
    /// see the reset immediately, and data in flight is lost.
    pub fn reset_connections(&mut self, from: usize, to: usize, share: Ratio) {
        self.cannot_reach(MadsimApi::Net);
        self.world.network.reset_connections(
            &mut self.world.env,
            (from, to),
            self.plan_entry_index,
            self.stream_key,
            share,
        );
    }

    /// The median latency of a link in nanoseconds, excluding delays added by faults.
    pub fn usual_latency(&self, from: usize, to: usize) -> u64 {
        self.world.network.link_model((from, to)).law.latency.sample_ns(1 << 63)
    }

    /// Adds `adds_ns` of latency to messages from `from` to `to` and caps the link at `bandwidth`
    /// (zero leaves it unchanged). If several faults overlap, the latencies add up and the lowest
    /// bandwidth applies.
    pub fn slow_link(&mut self, from: usize, to: usize, adds_ns: u64, bandwidth: Rate) {
        self.cannot_reach(MadsimApi::Net);
        self.world.network.begin_slowdown(
            (from, to),
            self.plan_entry_index,
            LinkSlowdown { extra_latency_ns: adds_ns, bandwidth_limit: bandwidth },
        );
    }

    /// Drops messages from `from` to `to` with probability `loss`. If several faults overlap, the
    /// highest probability applies.
    pub fn lose_frames(&mut self, from: usize, to: usize, loss: Ratio) {
        self.cannot_reach(MadsimApi::Net);
        self.world.network.begin_loss(
            (from, to),
            self.plan_entry_index,
            loss,
            self.latest_end_time,
        );
    }
}
