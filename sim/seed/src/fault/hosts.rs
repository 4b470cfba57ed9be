//! Fault actions on hosts: their processes, tasks, cores, power and clocks.
//!
//! If several faults keep a host down or paused, it recovers when the last of them ends. Actions on
//! clocks and cores are recorded under their plan entry and undone under the same entry.

use hardware::files::survivors_on;
use host::unit::Ratio;

use super::control::FaultControl;
use crate::Time;
use crate::world::{CpuStealSpec, HoldRule, MadsimApi, PowerLossSpec, TornWriteParams};

impl FaultControl<'_> {
    /// Undoes this fault's `steal_cores`.
    pub fn return_cores(&mut self, host: usize) {
        self.world.cpus.end_steal(&mut self.world.env, host, self.plan_entry_index);
    }

    /// Stalls the host's thread `name`, so that none of its tasks is polled. The stall persists
    /// across reboots.
    pub fn stall_thread(&mut self, host: usize, name: &str) {
        // The simulator's thread of a host with a program runs all threads of that program.
        if !self.world.cpus.program_holds(host).has_program {
            self.world.cpus.stall_thread(host, self.plan_entry_index, name);
        }
        self.begin_holds(host, HoldRule::Named(name.to_string()));
    }

    /// Like [`Self::stall_thread`], for a random thread. In a program, it is one that is active.
    pub fn stall_any_thread(&mut self, host: usize) {
        let names = self.world.cpus.thread_names(host);
        if names.is_empty() || self.world.cpus.program_holds(host).has_program {
            return self.begin_holds(host, HoldRule::Any);
        }
        let name = names[self.action_rng.below(names.len() as u64) as usize];
        self.stall_thread(host, name);
    }

    /// Holds the threads of the host's programs at a random `share` of their call sites, for 1 ms to
    /// `longest_ns`. [`Self::unstall_thread`] ends that.
    pub fn hold_threads(&mut self, host: usize, share: Ratio, longest_ns: Time) {
        self.begin_holds(host, HoldRule::Random { share, longest_ns });
    }

    /// Makes the host's programs compute for up to `longest_ns` before each syscall.
    /// [`Self::unstall_thread`] ends that.
    pub fn slow_computation(&mut self, host: usize, longest_ns: Time) {
        self.begin_holds(host, HoldRule::Computation { longest_ns });
    }

    fn begin_holds(&mut self, host: usize, rule: HoldRule) {
        let env = &self.world.env;
        let rng = env.rng_streams.stream("holds", self.stream_key, env.hosts.rng_key(host));
        self.world.cpus.program_holds(host).begin(self.plan_entry_index, rule, rng);
    }

    /// Undoes this fault's `stall_thread`.
    pub fn unstall_thread(&mut self, host: usize) {
        self.world.cpus.program_holds(host).end(self.plan_entry_index);
        self.world.cpus.unstall_thread(&mut self.world.env, host, self.plan_entry_index);
    }

    /// Makes the host's clocks run fast by `ppm` parts per million, in addition to their normal
    /// drift. Overlapping faults add up.
    pub fn drift_clock(&mut self, host: usize, ppm: i64) {
        self.may_miss_clock(host);
        self.hosts_with_new_clock_rate.push(host);
        self.world.clocks[host].begin_drift(&mut self.world.env, self.plan_entry_index, ppm);
    }

    /// Undoes this fault's `drift_clock`.
    pub fn undrift_clock(&mut self, host: usize) {
        self.hosts_with_new_clock_rate.push(host);
        self.world.clocks[host].end_drift(&mut self.world.env, self.plan_entry_index);
    }

    /// Steps the host's wall clock by `ns` nanoseconds.
    pub fn step_clock(&mut self, host: usize, ns: i64) {
        self.may_miss_clock(host);
        self.world.clocks[host].step_wall(&mut self.world.env, self.plan_entry_index, ns);
    }

    /// Steps the host's wall clock back by the amount that this fault stepped it.
    pub fn unstep_clock(&mut self, host: usize) {
        self.world.clocks[host].undo_wall_step(&mut self.world.env, self.plan_entry_index);
    }

    /// Toggles a step of the host's wall clock: steps it by `ns` nanoseconds, or back if this fault
    /// has already stepped it.
    pub fn strobe_clock(&mut self, host: usize, ns: i64) {
        self.may_miss_clock(host);
        self.world.clocks[host].toggle_wall_step(&mut self.world.env, self.plan_entry_index, ns);
    }

    /// Stops the host's monotonic and wall clocks until every fault that stopped them has ended.
    pub fn stop_clock(&mut self, host: usize) {
        self.may_miss_clock(host);
        self.hosts_with_new_clock_rate.push(host);
        self.world.clocks[host].begin_clock_stop(&mut self.world.env, self.plan_entry_index);
    }

    /// Undoes this fault's `stop_clock`. The clocks never catch up on the time that they missed.
    pub fn unstop_clock(&mut self, host: usize) {
        self.hosts_with_new_clock_rate.push(host);
        self.world.clocks[host].end_clock_stop(&mut self.world.env, self.plan_entry_index);
    }

    /// Stops the host's timers while its clocks keep running, as in a system suspend. The timers
    /// resume when every fault that stopped them has ended.
    pub fn stop_timers(&mut self, host: usize) {
        self.may_miss_clock(host);
        self.world.clocks[host].suspend_host(&mut self.world.env, self.plan_entry_index);
    }

    /// Undoes this fault's `stop_timers`. Each timer then waits for its remaining time.
    pub fn start_timers(&mut self, host: usize) {
        self.world.clocks[host].resume_host(&mut self.world.env, self.plan_entry_index);
    }

    /// Rounds the host's clock readings down to multiples of `step_ns`. If several faults overlap,
    /// the largest step applies.
    pub fn coarsen_clock(&mut self, host: usize, step_ns: Time) {
        self.may_miss_clock(host);
        self.world.clocks[host].coarsen(&mut self.world.env, self.plan_entry_index, step_ns);
    }

    /// Undoes this fault's `coarsen_clock`.
    pub fn uncoarsen_clock(&mut self, host: usize) {
        self.world.clocks[host].uncoarsen(&mut self.world.env, self.plan_entry_index);
    }

    /// Makes each new timer of the host fire late, by an independent random delay of up to `by_ns`.
    pub fn delay_timers(&mut self, host: usize, by_ns: Time) {
        self.may_miss_clock(host);
        self.world.clocks[host].begin_timer_delay(self.plan_entry_index, by_ns);
    }

    /// Undoes this fault's `delay_timers`. Timers that are already set keep their delay.
    pub fn undelay_timers(&mut self, host: usize) {
        self.world.clocks[host].end_timer_delay(self.plan_entry_index);
    }

    /// Kills the host's process. The page cache survives. The host stays down until every fault
    /// that keeps it down has ended.
    pub fn crash(&mut self, host: usize) {
        self.world.env.hosts[host].keep_down(self.plan_entry_index);
        let effects = self.world.crash_process(host);
        self.add_effects(effects);
    }

    /// Kills and starts the processes on the host's disk, if this fault has had any effect. That is none
    /// itself.
    pub fn restart_if_affected(&mut self, host: usize) {
        if self.world.env.faults.effect_count(self.plan_entry_index) == 0 {
            return;
        }
        for user in self.world.storage.hosts_on_disk_of(host) {
            if user == host || self.is_running(user) && !self.is_fault_free(user) {
                self.world.env.hosts[user].keep_down(self.plan_entry_index);
                self.world.crash_process(user);
                self.boot(user);
            }
        }
    }

    /// Cuts the host's power. How much unsynced data survives is sampled, or read from the replayed
    /// plan.
    pub fn power_loss(&mut self, host: usize) {
        self.apply_power_loss(host, None);
    }

    /// Like `power_loss`, but also tears the surviving unsynced data in sectors of `sector` bytes.
    /// A sector keeps its old contents with probability `missing`, or holds garbage with
    /// probability `garbage`. Each torn sector counts as one effect, and so does the power loss
    /// itself.
    pub fn torn_power_loss(&mut self, host: usize, sector: u64, missing: Ratio, garbage: Ratio) {
        self.cannot_reach(MadsimApi::Fs);
        if self.has_only_madsim_files(host) {
            return;
        }
        let params = TornWriteParams {
            sector_bytes: sector,
            missing_ratio: missing,
            garbage_ratio: garbage,
            rng_key: self.stream_key,
        };
        self.apply_power_loss(host, Some(params));
    }

    fn apply_power_loss(&mut self, host: usize, tearing: Option<TornWriteParams>) {
        self.world.env.hosts[host].keep_down(self.plan_entry_index);
        let name = self.world.env.hosts[host].name();
        let recorded = self.replayed_power_losses.as_ref().map(|record| survivors_on(record, name));
        let spec = PowerLossSpec { recorded, tearing, stream_key: self.stream_key };
        let (effects, survivors) =
            self.world.power_loss(host, &mut self.recorded_choices_rng, spec);
        self.power_loss_outcomes.push((host, survivors));
        self.add_effects(effects);
    }

    /// Stops keeping the host down and starts its node, unless another fault still keeps it down. A
    /// node that is still stopping is started once it has stopped. Does nothing if this fault was
    /// not keeping the host down.
    pub fn boot(&mut self, host: usize) {
        if self.world.env.hosts[host].allow_start(self.plan_entry_index) {
            self.world.boot_host(host);
        }
    }

    /// Makes one task of the host's node panic at its next poll, and returns the task's name. The
    /// task is sampled among those called `name`. If `name` is empty, a name is sampled first. The
    /// node is restarted if the panic ends it.
    pub fn panic_task(&mut self, host: usize, name: &str) -> Option<&'static str> {
        let scheduler = &mut self.world.env.scheduler;
        let candidates = scheduler.live_tasks_of(host).map(|id| (scheduler.task(id).name(), id));
        let mut candidates: Vec<(&'static str, u64)> =
            candidates.filter(|(task_name, _)| name.is_empty() || *task_name == name).collect();
        candidates.sort_unstable();
        let mut names: Vec<&'static str> =
            candidates.iter().map(|(task_name, _)| *task_name).collect();
        names.dedup();
        if names.is_empty() {
            return None;
        }
        let task_name = names[self.action_rng.below(names.len() as u64) as usize];
        candidates.retain(|(name, _)| *name == task_name);
        let (_, id) = candidates[self.action_rng.below(candidates.len() as u64) as usize];
        scheduler.task_mut(id).inject_panic(self.plan_entry_index);
        Some(task_name)
    }

    /// Cancels this fault's `panic_task` for tasks of the host that have not panicked yet.
    pub fn cancel_task_panics(&mut self, host: usize) {
        self.world.env.scheduler.cancel_injected_panics(host, self.plan_entry_index);
    }

    /// Takes away the fraction `share` of the host's CPU time (steal time), in quanta of
    /// `quantum_ns`.
    pub fn steal_cores(&mut self, host: usize, share: Ratio, quantum_ns: Time) {
        let steal = CpuStealSpec {
            fraction: share,
            quantum_ns: quantum_ns.max(1),
            rng_key: self.stream_key,
        };
        self.world.cpus.begin_steal(&mut self.world.env, host, self.plan_entry_index, steal);
    }

    /// Requests a graceful stop of the node. Once stopped, it stays down until every fault that
    /// keeps it down has ended. End this fault with `boot`. A stop that the node completes by
    /// itself counts as an effect.
    pub fn stop(&mut self, host: usize) {
        self.world.env.hosts[host].keep_down(self.plan_entry_index);
        self.world.env.request_node_stop(host, self.plan_entry_index);
    }

    /// Pauses the host's process. Its connections and its disk keep working.
    pub fn pause(&mut self, host: usize) {
        self.world.env.hosts[host].add_pause_fault();
        self.world.pause_process(host, self.plan_entry_index);
    }

    /// Resumes the host's process, unless another fault still keeps it paused.
    pub fn resume(&mut self, host: usize) {
        if self.world.env.hosts[host].remove_pause_fault() {
            self.world.resume_process(host);
        }
    }
}
