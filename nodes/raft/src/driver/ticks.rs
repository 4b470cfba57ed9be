//! Raft's logical clock. There is no tick timer. When the loop wakes, it delivers
//! each tick that is due before it handles inputs, like a ticker that buffers its ticks. A thread
//! that was blocked therefore sees its election timeout expire even though heartbeats are waiting
//! in the queue. `missed_ticks = "drop"` avoids this.
//!
//! The clock keeps running while a host is suspended, and a process may be stopped for days.
//! Replaying all the campaigns and heartbeats of that time is pointless, so one iteration delivers
//! at most `MAX_TICK_BACKLOG_TIMEOUTS` election timeouts' worth of ticks.

use host::{Host, Mono};

use super::Driver;
use crate::config::MissedTicks;
use crate::event::RaftEvent;
use crate::group::RaftGroup;

/// With `missed_ticks = "drop"`, the maximum number of ticks that the loop sleeps.
const MAX_SLEEP_TICKS: u64 = 10;
/// The limit on ticks per iteration, in maximum election timeouts. It is longer than a busy thread
/// stays blocked, but too short to flood peers.
pub(super) const MAX_TICK_BACKLOG_TIMEOUTS: u64 = 20;

/// The tick counter. Tick 0 is at a random offset before boot.
pub(crate) struct TickClock {
    pub(crate) origin: Mono,
    pub(crate) tick_ns: u64,
    pub(crate) elapsed_ticks: u64,
    /// The loop's scheduled wake-up time.
    pub(crate) wake_at: Mono,
}

impl TickClock {
    fn tick_at(&self, time: Mono) -> u64 {
        (time.0.saturating_sub(self.origin.0) / self.tick_ns).max(self.elapsed_ticks)
    }

    fn time_of_tick(&self, ticks: u64) -> Mono {
        Mono(self.origin.0.saturating_add(ticks.saturating_mul(self.tick_ns)))
    }
}

impl RaftGroup {
    /// Delivers `count` ticks, which must be at least one and fewer than `ticks_until_timeout`.
    fn tick_quietly(&mut self, host: &Host, now: Mono, count: u64) {
        let elapsed_before = self.raw_node.raft.election_elapsed;
        self.tick(host, now);
        // A group that ignores one tick at `now` ignores them all.
        if self.raw_node.raft.election_elapsed == elapsed_before {
            return;
        }
        if self.is_leader() {
            // raft-rs has no setter for the heartbeat counter.
            for _ in 1..count {
                self.raw_node.tick();
            }
        } else {
            self.raw_node.raft.election_elapsed += count as usize - 1;
        }
    }
}

impl Driver {
    /// Delivers the ticks that are due.
    pub(super) fn deliver_due_ticks(&mut self, now: Mono) {
        let due = self.tick_clock.tick_at(now) - self.tick_clock.elapsed_ticks;
        let wake_at = self.tick_clock.wake_at;
        let on_time = self.tick_clock.tick_at(wake_at.min(now)) - self.tick_clock.elapsed_ticks;
        let missed = due - on_time;
        let late = now.since(wake_at);
        if late > self.config.heartbeat_interval() {
            let late_ns = host::unit::nanos(late);
            let group = self.groups.first().map_or(0, |g| g.id);
            self.host.emit(RaftEvent::ThreadLate { group, late_ns, ticks: missed });
        }
        let deliver = match self.config.missed_ticks {
            MissedTicks::Drop => on_time + missed.min(1),
            MissedTicks::Deliver => due,
        };
        self.tick_clock.elapsed_ticks += due;
        if deliver > 0 {
            self.deliver_ticks(
                now,
                deliver.min(self.config.election_tick_range().1 * MAX_TICK_BACKLOG_TIMEOUTS),
            );
        }
        self.groups.iter_mut().for_each(|group| group.trigger_overdue_resends(now));
    }

    /// Delivers `count` ticks to every group.
    fn deliver_ticks(&mut self, now: Mono, count: u64) {
        // Until the first timeout of any group, ticks only advance counters.
        let quiet =
            self.groups.iter().map(|group| group.ticks_until_timeout() - 1).fold(count, u64::min);
        if quiet > 0 {
            self.groups.iter_mut().for_each(|group| group.tick_quietly(&self.host, now, quiet));
        }
        for _ in quiet..count {
            for at in 0..self.groups.len() {
                if self.groups[at].tick(&self.host, now) {
                    self.mark_group_dirty(at);
                }
            }
        }
    }

    /// Sets the time at which the loop wakes if no input arrives.
    pub(super) fn schedule_wakeup(&mut self) {
        let wait = self.groups.iter().filter(|g| !g.is_ticking_paused());
        let wait = wait.map(RaftGroup::ticks_until_timeout).min();
        // A ticker that drops missed ticks detects a stall by waking late, so it must wake often.
        // Ticks due before the scheduled wake-up are not counted as missed.
        let wait = match self.config.missed_ticks {
            MissedTicks::Drop => Some(wait.unwrap_or(MAX_SLEEP_TICKS).min(MAX_SLEEP_TICKS)),
            MissedTicks::Deliver => wait,
        };
        self.tick_clock.wake_at = wait.map_or(Mono::NEVER, |w| {
            self.tick_clock.time_of_tick(self.tick_clock.elapsed_ticks + w)
        });
    }
}
