//! What faults may do to links: the way frames take from one host to another.
//! Each act is put under the plan's line that asked for it, and its end takes back that line's own and no
//! other; the law is `model::link`.

use host::unit::{Rate, Ratio};

use super::control::Control;
use crate::world::Slowdown;

impl Control<'_> {
    /// Frames from `from` no longer arrive at `to`. Cuts nest.
    pub fn cut(&mut self, from: usize, to: usize) {
        self.world.network.cut(&mut self.world.env, (from, to), self.line);
    }

    /// Undoes one cut of this line, if it has one.
    pub fn heal(&mut self, from: usize, to: usize) {
        self.world.network.heal(&mut self.world.env, (from, to), self.line);
    }

    /// What is sent from `from` to `to` is kept on the way, until the last line that says so lets go.
    pub fn hold_link(&mut self, from: usize, to: usize) {
        self.world.network.hold(&mut self.world.env, (from, to), self.line);
    }

    /// Undoes one `hold_link` of this line: what was kept goes on at once, in order.
    pub fn release_link(&mut self, from: usize, to: usize) {
        self.world.network.release(&mut self.world.env, (from, to), self.line);
    }

    /// The connections that there are carry nothing from `from` to `to` any more; new ones do.
    pub fn forget_connections(&mut self, from: usize, to: usize) {
        self.world.network.forget_connections(&mut self.world.env, (from, to), self.line);
    }

    /// Undoes what this line did with `forget_connections`.
    pub fn know_connections(&mut self, from: usize, to: usize) {
        self.world.network.remember_connections(&mut self.world.env, (from, to), self.line);
    }

    /// Undoes what this line did with `slow_link`.
    pub fn unslow_link(&mut self, from: usize, to: usize) {
        self.world.network.unslow_link((from, to), self.line);
    }

    /// Undoes what this line did with `lose_frames`.
    pub fn keep_frames(&mut self, from: usize, to: usize) {
        self.world.network.end_loss((from, to), self.line);
    }

    /// Breaks a share of the streams that `from` dialled to `to`: both ends see a reset at once, and what
    /// was under way is gone.
    pub fn reset_connections(&mut self, from: usize, to: usize, share: Ratio) {
        self.world.network.reset_connections(
            &mut self.world.env,
            (from, to),
            self.line,
            self.key,
            share,
        );
    }

    /// The usual latency of a link (ns), without what faults add.
    pub fn usual_latency(&self, from: usize, to: usize) -> u64 {
        self.world.network.link((from, to)).law.latency.at(1 << 63)
    }

    /// Frames from `from` to `to` take so much longer (ns), at no more than this bandwidth (zero: as it
    /// is). Overlapping latencies add up, and the lowest bandwidth counts.
    pub fn slow_link(&mut self, from: usize, to: usize, adds_ns: u64, bandwidth: Rate) {
        self.world.network.slow_link((from, to), self.line, Slowdown { adds_ns, bandwidth });
    }

    /// Frames from `from` to `to` are lost with this share; where several say so, the highest counts.
    pub fn lose_frames(&mut self, from: usize, to: usize, loss: Ratio) {
        self.world.network.begin_loss((from, to), self.line, loss, self.until);
    }
}
