//! Load after the faults, in which a service that has degraded shows it: the soak with which some
//! seeds continue, and the renewed load of a control run.
//!
//! Both end after a number of operations, because that is what they cost.

use record::event::Phase;

use super::{Engine, RunPhase};
use crate::Time;
use crate::control::RenewedLoad;

const POLL_NS: Time = 250_000_000;
const SOAK_OPERATIONS_MAX: u64 = 1_000;
/// Enough to tell 5% of errors from none.
const RENEWED_OPERATIONS: u64 = 300;
/// A fast client gets this long, however many operations that takes, and a slow one no longer than the
/// maximum.
const RENEWED_NS_MIN: Time = 3_000_000_000;
const RENEWED_NS_MAX: Time = 60_000_000_000;

/// When a long load ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LoadLimit {
    began: Time,
    earliest: Time,
    latest: Time,
    /// The value of `History::finished_op_count` that ends it between those times.
    op_count: u64,
}

impl Engine {
    fn limit(&self, earliest: Time, latest: Time, operations: u64) -> LoadLimit {
        let op_count = self.run_handle.history().finished_op_count + operations;
        self.advance_phase_at(earliest);
        LoadLimit { began: self.run_handle.world().now(), earliest, latest, op_count }
    }

    /// Whether the load is over. If not, the engine looks again soon.
    pub(super) fn has_reached(&self, limit: LoadLimit, now: Time) -> bool {
        let has_enough = self.run_handle.history().finished_op_count >= limit.op_count;
        // The other clients would use up the operations before a request that is never answered times out.
        let is_waiting = matches!(self.phase, RunPhase::RenewedLoad(_))
            && self
                .run_handle
                .world()
                .env
                .series
                .has_open_request(&(limit.began..now.saturating_sub(POLL_NS)));
        let is_over = now >= limit.latest
            || (has_enough && now >= limit.earliest && !is_waiting)
            || self.run_handle.world().run_status.unfinished_clients() == 0;
        if !is_over {
            self.advance_phase_at(now + POLL_NS);
        }
        is_over
    }

    /// Lets the clients of the load continue.
    pub(super) fn start_soak(&mut self, now: Time) {
        let latest = now + self.config.soak_ns;
        self.run_handle.world().run_status.soak_ends_at = Some(latest);
        let limit = self.limit(now, latest, SOAK_OPERATIONS_MAX);
        self.enter_phase(RunPhase::Soak(limit), Phase::Soak);
    }

    /// Takes the place of a probe, and of the rest of the run.
    pub(super) fn await_renewed_load(&mut self, now: Time, load: RenewedLoad) {
        let deadline = now + load.idle_ns;
        self.phase = RunPhase::IdleBeforeRenewedLoad { deadline };
        self.advance_phase_at(deadline);
    }

    pub(super) fn start_renewed_load(&mut self, now: Time) {
        self.run_handle.world().run_status.soak_ends_at = None;
        // A shrunk plan says which operations of the first load matter.
        self.config.operation_mask = Default::default();
        let limit = self.limit(now + RENEWED_NS_MIN, now + RENEWED_NS_MAX, RENEWED_OPERATIONS);
        self.enter_phase(RunPhase::RenewedLoad(limit), Phase::RenewedLoad);
        self.start_clients(self.config.load_clients.clone(), |it, client| it.load(client));
    }
}
