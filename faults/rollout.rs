//! A rolling restart, re-creation or upgrade, as a deployment tool performs it. Each selected host in
//! turn is stopped gracefully, started again, and awaited until it is ready, or a job until it has
//! completed. The fault ends by itself after the last host, or at the first that does not come back
//! within `within`. It skips `fault_free` hosts, except for the migration job of an upgrade. Each
//! host that is started counts as an effect.
//!
//! Give it `extends_load` and a generous `lasts`, so that the clients run throughout.
//!
//! Not modelled: rollback, and starting the new replica before the old one stops.

use std::time::Duration;

use host::simulated::services::IncompleteUpgrade;
use host::unit::{Ratio, nanos, show_duration};
use seed::fault::{Fault, FaultControl};

use crate::join_host_names;

const POLL_INTERVAL_NS: u64 = 100_000_000;
const ALL: Ratio = Ratio(1_000_000);

host::settings! {
    /// What a rollout does to each host.
    pub enum Change { Restart = "restart", Recreate = "recreate", Upgrade = "upgrade" }

    /// The parameters of `rollout`.
    pub struct RolloutParams {
        /// `restart`; `recreate`, after which a container has only its volumes, and a new host name; or `upgrade`, which
        /// also leaves the host's previous version, and runs a completed job again.
        change: Change = "restart";
        /// The time between a host's exit and its start.
        down: Duration = "500ms", "1ms..1h";
        /// The pause between one host being ready and the next one stopping.
        pause: Duration = "1s", "1ms..1h";
        /// How long a host may take to stop, and to become ready.
        within: Duration = "2min", "100ms..1h";
        /// Below 100%, the rollout ends at about this share of its hosts, but not before the first or
        /// after the last. The rest of the run then has mixed versions.
        stops_at: Ratio = "100%";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Restarts, re-creates or upgrades all hosts, or those in `on`, one after another. It waits until \
    each is ready again.";

pub fn make_fault(p: RolloutParams) -> impl Fault {
    p
}

/// How far a rollout is. A fault keeps no state, so this travels as the number of its follow-up.
#[derive(Clone, Copy)]
struct Progress {
    /// The position of the current host.
    index: usize,
    stage: Stage,
    /// How often the rollout has looked at the host in this stage.
    poll_count: u64,
}

#[derive(Clone, Copy)]
enum Stage {
    Stop,
    AwaitExit,
    Start,
    AwaitReady,
}

impl Progress {
    const STAGES: [Stage; 4] = [Stage::Stop, Stage::AwaitExit, Stage::Start, Stage::AwaitReady];

    fn encode(self) -> u64 {
        (self.index as u64) << 34 | (self.stage as u64) << 32 | self.poll_count
    }

    fn decode(number: u64) -> Progress {
        let stage = Progress::STAGES[(number >> 32) as usize % Progress::STAGES.len()];
        Progress { index: (number >> 34) as usize, stage, poll_count: number & u64::from(u32::MAX) }
    }
}

impl RolloutParams {
    /// A mock would lose its memory. A job has none to lose.
    fn skips(&self, control: &FaultControl<'_>, host: usize) -> bool {
        let is_migration = self.change == Change::Upgrade && control.is_awaited_job(host);
        control.is_fault_free(host) && !is_migration
    }

    /// Records the hosts that an upgrade has left at their previous version.
    fn report_upgrade(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        let (reached, rest) = self.split(control, hosts);
        let skipped: Vec<_> = hosts.iter().copied().filter(|it| self.skips(control, *it)).collect();
        let is_left = |it: &usize| !control.deployment(*it).is_upgraded && !skipped.contains(it);
        if skipped.len() == hosts.len() {
            control.note_incomplete_upgrade(IncompleteUpgrade::AllExempt);
        } else if reached.iter().any(is_left) {
            control.note_incomplete_upgrade(IncompleteUpgrade::EndedEarly);
        } else {
            control.note_mixed_versions(rest);
        }
        skipped.into_iter().for_each(|host| control.note_exempt_from_upgrade(host));
    }

    /// Splits the hosts into those that the rollout is meant to reach, and the rest.
    fn split<'a>(
        &self,
        control: &FaultControl<'_>,
        hosts: &'a [usize],
    ) -> (&'a [usize], &'a [usize]) {
        let changed: Vec<_> =
            (0..hosts.len()).filter(|index| !self.skips(control, hosts[*index])).collect();
        if changed.len() < 2 || self.stops_at >= ALL {
            return (hosts, &[]);
        }
        let last = (changed.len() - 1) * self.stops_at.0 as usize / ALL.0 as usize;
        hosts.split_at(changed[last] + 1)
    }
}

impl Fault for RolloutParams {
    fn begin(&self, control: &mut FaultControl<'_>, hosts: &[usize]) -> String {
        self.again(control, hosts, 0);
        let verb = match self.change {
            Change::Restart => "restarts",
            Change::Recreate => "re-creates",
            Change::Upgrade => "upgrades",
        };
        let (reached, rest) = self.split(control, hosts);
        let mut text = format!("{verb} {}", join_host_names(control, reached));
        if reached.len() > 1 {
            text += &format!(", {} apart", show_duration(self.pause));
        }
        if !rest.is_empty() {
            text += &format!(", but not {}", join_host_names(control, rest));
        }
        text
    }

    fn again(&self, control: &mut FaultControl<'_>, hosts: &[usize], number: u64) {
        let progress = Progress::decode(number);
        let host = hosts[progress.index];
        let is_overdue = progress.poll_count * POLL_INTERVAL_NS >= nanos(self.within);
        let enter = |stage| Progress { stage, poll_count: 0, ..progress };
        let poll = Progress { poll_count: progress.poll_count + 1, ..progress };
        let (delay_ns, next) = match progress.stage {
            Stage::Stop if self.skips(control, host) => (1, enter(Stage::AwaitReady)),
            Stage::Stop => {
                control.rouse_clients();
                control.stop(host);
                (POLL_INTERVAL_NS, enter(Stage::AwaitExit))
            }
            Stage::AwaitExit if !control.is_running(host) => {
                (nanos(self.down), enter(Stage::Start))
            }
            Stage::Start => {
                if self.change != Change::Restart {
                    control.recreate(host, self.change == Change::Upgrade);
                }
                control.rouse_clients();
                control.boot(host);
                control.add_effects(1);
                (POLL_INTERVAL_NS, enter(Stage::AwaitReady))
            }
            Stage::AwaitReady if control.has_started_up(host) => {
                if progress.index + 1 == self.split(control, hosts).0.len() {
                    return control.finish();
                }
                control.rouse_clients();
                (nanos(self.pause), Progress { index: progress.index + 1, ..enter(Stage::Stop) })
            }
            Stage::AwaitExit | Stage::AwaitReady if is_overdue => return control.finish(),
            Stage::AwaitExit | Stage::AwaitReady => (POLL_INTERVAL_NS, poll),
        };
        control.schedule_follow_up(delay_ns, next.encode());
    }

    fn usually_on(&self) -> Option<&'static str> {
        Some("each")
    }

    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        hosts.iter().for_each(|host| control.boot(*host));
        if self.change == Change::Upgrade {
            self.report_upgrade(control, hosts);
        }
        control.emit_fault_ended("rollout", &hosts[..1]);
    }
}
