//! Clocks: the monotonic and wall clock of each host, its timers, and the faults on them.
//!
//! When faults overlap, drifts add up, and so do steps. For resolutions and timer delays, the
//! largest value applies. A stopped clock restarts when the last fault that stopped it ends.
//!
//! A coarse clock returns only multiples of its resolution, and timers expire on those multiples.
//! So a node that sleeps until a deadline reads at least that deadline when it wakes. The clock
//! never goes backwards.

use std::cell::Cell;
use std::ops::{Index, IndexMut};

use hardware::clock::HostClock;
use hardware::draw::JitterStream;
use hardware::overlaps::ActiveFaultValues;
use host::backend::{OpOutput, Ticket};
use host::unit::nanos;
use host::{Mono, Wall};
use util::{invariant, model_bug};

use super::env::Env;
use super::observation::with_timer_cause;
use super::scheduled_event::ScheduledEvent;
use super::scheduler::WaitReason;
use crate::Time;

/// The clocks of all hosts, by index.
#[derive(Default)]
pub(crate) struct Clocks {
    by_host: Vec<Clock>,
    /// True wall time at virtual time 0.
    wall_base_ns: u64,
}

impl Clocks {
    pub(super) fn new(env: &Env, wall_base_ns: u64) -> Clocks {
        let by_host =
            (0..env.hosts.len()).map(|host| Clock::new(env, host, wall_base_ns)).collect();
        Clocks { by_host, wall_base_ns }
    }

    /// The time since 1970 that a correct wall clock shows at `now`.
    pub(crate) fn true_wall_ns(&self, now: Time) -> u64 {
        self.wall_base_ns.saturating_add(now)
    }

    /// Returns how far the host's wall clock is ahead of true time.
    pub(super) fn wall_error_ns(&self, now: Time, host: usize) -> i64 {
        self.by_host[host].full_resolution.wall(now).0 as i64 - (self.wall_base_ns + now) as i64
    }

    /// Completes a sleep, unless it has ended already or its clock has been slowed since the timer
    /// was set.
    pub(super) fn on_timer(&self, env: &mut Env, ticket: Ticket) {
        let Some((host, until)) = env.scheduler.pending_sleep(ticket) else { return };
        if !self.by_host[host].timer_has_expired(env.now(), until) {
            return;
        }
        if env.observer.is_enabled() {
            with_timer_cause(host, || env.scheduler.complete_request(ticket, Ok(OpOutput::Unit)));
        } else {
            env.scheduler.complete_request(ticket, Ok(OpOutput::Unit));
        }
    }
}

impl Index<usize> for Clocks {
    type Output = Clock;

    fn index(&self, host: usize) -> &Clock {
        &self.by_host[host]
    }
}

impl IndexMut<usize> for Clocks {
    fn index_mut(&mut self, host: usize) -> &mut Clock {
        &mut self.by_host[host]
    }
}

/// The clocks and timers of one host.
#[derive(Default)]
pub(crate) struct Clock {
    host: usize,
    full_resolution: HostClock,
    /// The monotonic clock's reading at virtual time 0.
    origin_ns: u64,
    /// The drift without any fault.
    base_drift_ppm: i64,
    drifts_ppm: ActiveFaultValues<i64>,
    /// Steps of the wall clock.
    wall_steps_ns: ActiveFaultValues<i64>,
    freeze_faults: ActiveFaultValues<()>,
    /// Faults that suspend the host. Its timers stop while its clocks keep running.
    suspend_faults: ActiveFaultValues<()>,
    resolutions_ns: ActiveFaultValues<u64>,
    /// The monotonic clock's reading when its resolution last changed. Later readings are never lower.
    mono_floor: Mono,
    last_reading: Cell<Mono>,
    /// Upper bounds of the delay that faults add to timers.
    max_timer_delays_ns: ActiveFaultValues<u64>,
    fault_delay_jitter: JitterStream,
    /// Samples the lateness that the profile adds to every timer.
    lateness_jitter: JitterStream,
    /// The requests that wait for a step of the wall clock, or for the end of a suspend.
    jump_waiters: Vec<Ticket>,
}

/// Readings and timers.
impl Clock {
    fn new(env: &Env, host: usize, wall_base_ns: u64) -> Clock {
        let hardware = &env.profile.hardware;
        let mut rng = env.rng_streams.stream("clock", env.hosts.rng_key(host), 0);
        let origin = rng.between(1, 3_600) * 1_000_000_000;
        let mut sample_signed = |max: u64| rng.between(0, 2 * max) as i64 - max as i64;
        let mut full_resolution =
            HostClock::new(origin, wall_base_ns, sample_signed(nanos(hardware.clock_offset)));
        full_resolution.set_drift(0, sample_signed(hardware.clock_drift_ppm));
        Clock {
            host,
            origin_ns: origin,
            base_drift_ppm: full_resolution.drift_ppm(),
            full_resolution,
            ..Clock::default()
        }
    }

    /// The clocks at full resolution. Reading them does not count as a fault's effect.
    pub(crate) fn full_resolution(&self) -> &HostClock {
        &self.full_resolution
    }

    /// How far the monotonic clock has advanced from the start of the run to `reading`.
    pub(crate) fn since_start(&self, reading: Mono) -> u64 {
        // A coarse clock may round down past its origin.
        reading.0.saturating_sub(self.origin_ns)
    }

    /// What the node would read from its monotonic clock. This does not count as a fault's effect.
    pub(crate) fn peek_mono(&self, now: Time) -> Mono {
        self.round_down(self.full_resolution.mono(now))
    }

    /// The monotonic clock as the node reads it.
    #[inline(always)]
    pub(crate) fn read_mono(&self, env: &mut Env) -> Mono {
        let mut mono = self.full_resolution.mono(env.now());
        if self.has_rate_fault() || !self.resolutions_ns.is_empty() {
            mono = self.apply_faults_to_reading(env, mono);
        }
        let before = self.last_reading.replace(mono);
        invariant!(mono >= before, "a monotonic clock goes back from {before:?} to {mono:?}");
        mono
    }

    #[cold]
    fn apply_faults_to_reading(&self, env: &mut Env, mono: Mono) -> Mono {
        self.count_rate_fault_effect(env);
        env.faults.count_effect(self.resolutions_ns.latest_plan_entry());
        self.round_down(mono)
    }

    fn has_rate_fault(&self) -> bool {
        !self.freeze_faults.is_empty() || !self.drifts_ppm.is_empty()
    }

    /// The monotonic clock as the node reads it, excluding the time that the host was suspended.
    pub(crate) fn read_awake_time(&self, env: &mut Env) -> Mono {
        let mono = self.read_mono(env);
        self.mono_to_awake(env.now(), mono)
    }

    /// The wall clock as the node reads it.
    pub(crate) fn read_wall(&self, env: &mut Env) -> Wall {
        self.count_rate_fault_effect(env);
        let is_stepped = |_: &usize| self.wall_steps_ns.all().sum::<i64>() != 0;
        env.faults.count_effect(self.wall_steps_ns.latest_plan_entry().filter(is_stepped));
        let resolution = self.resolution_ns();
        Wall(self.full_resolution.wall(env.now()).0 / resolution * resolution)
    }

    /// Returns the virtual time at which the node first reads `mono` or more, if the clock keeps
    /// its current rate.
    pub(crate) fn virtual_time_at(&self, mono: Mono) -> Time {
        self.full_resolution.true_time(self.round_up(mono))
    }

    /// Submits a request that completes when the monotonic clock reaches `until`.
    pub fn submit_sleep(&mut self, env: &mut Env, until: Mono) -> Ticket {
        let now = env.now();
        let until = self.mono_to_awake(now, until);
        let ticket = env.scheduler.open_request(self.host, WaitReason::Sleep(until));
        self.count_rate_fault_effect(env);
        let expiry = self.timer_expiry(now, until).max(now);
        env.trace(|tracer| tracer.on_sleep(ticket, expiry));
        let at = self.sample_timer_delivery(env, expiry);
        env.scheduler.schedule(at, ScheduledEvent::Timer(ticket));
        ticket
    }

    /// Submits a request that completes when a clock jumps relative to the one that timers use.
    pub(crate) fn submit_wait_for_jump(&mut self, env: &mut Env) -> Ticket {
        self.jump_waiters.retain(|ticket| env.scheduler.is_pending(*ticket));
        let ticket = env.scheduler.open_request(self.host, WaitReason::ClockJump);
        self.jump_waiters.push(ticket);
        ticket
    }

    fn announce_jump(&mut self, env: &mut Env) {
        for ticket in self.jump_waiters.drain(..) {
            env.scheduler.complete_request(ticket, Ok(OpOutput::Unit));
        }
    }

    /// Returns the delivery time of a timer that expires at `at`. Takes no random sample if neither
    /// the profile nor a fault delays timers.
    pub(crate) fn sample_timer_delivery(&mut self, env: &mut Env, mut at: Time) -> Time {
        let now = env.now();
        let key = env.hosts.rng_key(self.host);
        let lateness = &env.profile.hardware.timer_lateness;
        if !lateness.is_zero() {
            let sample = self.lateness_jitter.sample(&env.rng_streams, "lateness", key, now);
            at = at.saturating_add(lateness.sample_ns(sample));
        }
        let Some(plan_entry) = self.max_timer_delays_ns.latest_plan_entry() else { return at };
        let max = self.max_timer_delays_ns.all().max().unwrap_or(0);
        let delay = self.fault_delay_jitter.sample(&env.rng_streams, "timer", key, now)
            % max.saturating_add(1);
        env.faults.add_effects(plan_entry, u64::from(delay > 0));
        at.saturating_add(delay)
    }

    fn resolution_ns(&self) -> u64 {
        self.resolutions_ns.all().max().unwrap_or(1).max(1)
    }

    /// Returns the value that the node reads when the full-resolution monotonic clock is at `mono`.
    fn round_down(&self, mono: Mono) -> Mono {
        if self.resolutions_ns.is_empty() {
            return mono;
        }
        let floor = if model_bug!("coarse_clock_has_no_floor") { Mono(0) } else { self.mono_floor };
        Mono(mono.0 / self.resolution_ns() * self.resolution_ns()).max(floor)
    }

    /// Returns the full-resolution monotonic time at which the node first reads `until` or more.
    fn round_up(&self, until: Mono) -> Mono {
        if self.resolutions_ns.is_empty() || until == Mono::NEVER {
            return until;
        }
        if until <= self.mono_floor {
            return Mono(0);
        }
        Mono(until.0.div_ceil(self.resolution_ns()).saturating_mul(self.resolution_ns()))
    }

    /// Converts a monotonic time to the timer clock, which stops while the host is suspended.
    fn mono_to_awake(&self, now: Time, mono: Mono) -> Mono {
        match mono {
            Mono::NEVER => mono,
            _ => Mono(mono.0.saturating_sub(self.full_resolution.total_suspended_ns(now))),
        }
    }

    /// The inverse of [`Clock::mono_to_awake`].
    fn awake_to_mono(&self, now: Time, awake: Mono) -> Mono {
        Mono(awake.0.saturating_add(self.full_resolution.total_suspended_ns(now)))
    }

    /// Returns the virtual time at which a timer expires, if the host is not suspended or resumed
    /// before then.
    fn timer_expiry(&self, now: Time, until: Mono) -> Time {
        if self.full_resolution.is_suspended() {
            Time::MAX
        } else {
            self.virtual_time_at(self.awake_to_mono(now, until))
        }
    }

    fn timer_has_expired(&self, now: Time, until: Mono) -> bool {
        self.round_down(self.full_resolution.mono(now)) >= self.awake_to_mono(now, until)
    }

    /// Counts a clock reading or a new timer as an effect of the fault that stops the clock or
    /// makes it drift.
    fn count_rate_fault_effect(&self, env: &mut Env) {
        let drift = || {
            self.drifts_ppm.latest_plan_entry().filter(|_| self.drifts_ppm.all().sum::<i64>() != 0)
        };
        env.faults.count_effect(self.freeze_faults.latest_plan_entry().or_else(drift));
    }

    /// Schedules a new timer for every sleep after the clock's rate has changed, and returns the
    /// number of sleeps. An old timer is ignored when it fires, because its sleep has either ended
    /// or is not yet due.
    fn reschedule_sleeps(&self, env: &mut Env) -> u64 {
        let now = env.now();
        env.scheduler.reschedule_sleeps(self.host, |until| self.timer_expiry(now, until))
    }
}

/// Clock faults. `plan_entry` is the index of the planned fault.
impl Clock {
    pub(crate) fn begin_drift(&mut self, env: &mut Env, plan_entry: usize, ppm: i64) {
        self.drifts_ppm.put(plan_entry, ppm);
        let sleeps = self.apply_drifts(env);
        env.faults.add_effects(plan_entry, if ppm == 0 { 0 } else { sleeps });
    }

    pub(crate) fn end_drift(&mut self, env: &mut Env, plan_entry: usize) {
        self.drifts_ppm.take(plan_entry);
        self.apply_drifts(env);
    }

    fn apply_drifts(&mut self, env: &mut Env) -> u64 {
        self.full_resolution
            .set_drift(env.now(), self.base_drift_ppm + self.drifts_ppm.all().sum::<i64>());
        self.reschedule_sleeps(env)
    }

    pub fn step_wall(&mut self, env: &mut Env, plan_entry: usize, ns: i64) {
        self.wall_steps_ns.put(plan_entry, ns);
        self.full_resolution.step_wall(ns);
        self.announce_jump(env);
    }

    pub(crate) fn undo_wall_step(&mut self, env: &mut Env, plan_entry: usize) {
        if let Some(ns) = self.wall_steps_ns.take(plan_entry) {
            self.full_resolution.step_wall(-ns);
            self.announce_jump(env);
        }
    }

    /// Steps the wall clock by `ns`, or undoes the step if this plan entry has already applied one.
    pub(crate) fn toggle_wall_step(&mut self, env: &mut Env, plan_entry: usize, ns: i64) {
        if self.wall_steps_ns.has(plan_entry) {
            self.undo_wall_step(env, plan_entry)
        } else {
            self.step_wall(env, plan_entry, ns)
        }
    }

    pub(crate) fn begin_clock_stop(&mut self, env: &mut Env, plan_entry: usize) {
        self.freeze_faults.put(plan_entry, ());
        self.full_resolution.stop(env.now());
        let sleeps = self.reschedule_sleeps(env);
        env.faults.add_effects(plan_entry, sleeps);
    }

    pub(crate) fn end_clock_stop(&mut self, env: &mut Env, plan_entry: usize) {
        self.freeze_faults.take(plan_entry);
        if self.freeze_faults.is_empty() {
            self.full_resolution.unstop(env.now());
        }
        self.reschedule_sleeps(env);
    }

    pub(crate) fn suspend_host(&mut self, env: &mut Env, plan_entry: usize) {
        self.suspend_faults.put(plan_entry, ());
        self.full_resolution.suspend(env.now());
        let sleeps = self.reschedule_sleeps(env);
        env.faults.add_effects(plan_entry, sleeps);
    }

    pub(crate) fn resume_host(&mut self, env: &mut Env, plan_entry: usize) {
        self.suspend_faults.take(plan_entry);
        if self.suspend_faults.is_empty() {
            self.full_resolution.resume_from_suspend(env.now());
            self.announce_jump(env);
        }
        self.reschedule_sleeps(env);
    }

    pub(crate) fn coarsen(&mut self, env: &mut Env, plan_entry: usize, resolution_ns: u64) {
        self.mono_floor = self.round_down(self.full_resolution.mono(env.now()));
        self.resolutions_ns.put(plan_entry, resolution_ns);
        self.reschedule_sleeps(env);
    }

    pub(crate) fn uncoarsen(&mut self, env: &mut Env, plan_entry: usize) {
        // Another fault's resolution may round down further, although it is finer.
        self.mono_floor = self.round_down(self.full_resolution.mono(env.now()));
        self.resolutions_ns.take(plan_entry);
        self.reschedule_sleeps(env);
    }

    pub(crate) fn begin_timer_delay(&mut self, plan_entry: usize, max_ns: u64) {
        self.max_timer_delays_ns.put(plan_entry, max_ns);
    }

    pub(crate) fn end_timer_delay(&mut self, plan_entry: usize) {
        self.max_timer_delays_ns.take(plan_entry);
    }
}
