//! After all faults are healed, and again after the read-back, every client is restarted and must
//! be served. The workloads define what that means for their clients, and how long they wait.
//!
//! A client that reports no error and no write may have nothing left to write, or may hide its
//! errors. One that fails may be unable to start twice, for example because it creates its schema.
//! A run without faults tells these apart from a service that does not recover. A client that cannot
//! start twice can still start once, which `first_start` makes use of.

mod first_start;

use std::collections::{BTreeMap, BTreeSet};

use events::HistoryEvent;
use first_start::FirstStartSearch;
use generic_checks::common::entry::{define_liveness_check, make_without_argument};
use host::NoteKind;
use host::human::format_seconds;
use judge::recorded::JepsenEventType;
use record::evidence::{CheckEvidence, RunNote, ViolationKind};
use seed::Time;
use seed::check::{Check, CheckView, Conclusion, Finding, ObservedEvent};
use seed::control::{ControlResult, ControlRun, FirstStart};
use seed::registry::CheckDefinition;
use seed::service::{ENDLESS_LOOP, ProbeFailure, ServerReaction, ServiceEvent};

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "after all faults are healed, and again after the read-back, a newly started client gets a \
     write acknowledged",
    make_without_argument::<ServiceRecovers>,
);

/// A client is still being served if an operation succeeded this recently.
const SERVED_RECENTLY_NS: Time = 2_000_000_000;

/// Why a new client may have gone unserved although the service works.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Excuse {
    Idle,
    CannotRestart(ProbeFailure),
}

/// A new client that gave up.
#[derive(Clone)]
struct Unserved {
    host: usize,
    at_ns: Time,
    is_after_read_back: bool,
    /// The hosts that were cut off from the rest, if any.
    cut_off_hosts: Option<String>,
    why: String,
    excuse: Option<Excuse>,
}

impl Unserved {
    fn has_failed_locally(&self) -> bool {
        matches!(self.excuse, Some(Excuse::CannotRestart(it)) if it.servers == ServerReaction::NotContacted)
    }
}

/// What a control run has shown.
struct Control {
    /// Without faults: the excuses that hold, each with the client's host.
    valid_excuses: Vec<(usize, Excuse)>,
    served: Served,
    /// Whether a new client was served that did not only read.
    has_served_writer: bool,
    unserved: Vec<Unserved>,
    unserved_first_start: Option<Unserved>,
}

/// The new clients that were served: their host, and whether that was after the read-back.
type Served = BTreeSet<(usize, bool)>;

/// What one client achieved in the load phase.
#[derive(Default)]
struct LoadRecord {
    successful_runs: u64,
    last_served_at: Option<Time>,
    /// Whether an operation has been unsuccessful since `last_served_at`.
    has_failed_since: bool,
}

#[derive(Default)]
struct ServiceRecovers {
    /// When the first new client started.
    probed_at: Option<Time>,
    is_after_read_back: bool,
    cut_off_hosts: Option<String>,
    /// The first replica that has diverged for good, or is in an endless loop.
    stuck_replica: Option<(Finding, ViolationKind)>,
    served_count: u64,
    /// By the client's host.
    load: BTreeMap<usize, LoadRecord>,
    unserved: Vec<Unserved>,
    valid_excuses: Vec<(usize, Excuse)>,
    served: Served,
    /// For each new client with a successful operation, whether all of those were reads.
    has_only_read: BTreeMap<usize, bool>,
    /// What this run has seen, if it has late clients.
    unserved_first_start: Option<Unserved>,
    search: FirstStartSearch,
    /// The warnings about old clients that stayed blocked.
    blocked_clients: Vec<RunNote>,
}

impl ServiceRecovers {
    fn first_failure(&self) -> Option<&Unserved> {
        self.unserved.iter().find(|it| !self.is_excused(it))
    }

    /// The failure to report. A stuck replica explains why its own clients are not served.
    fn first_outage(&self) -> Option<&Unserved> {
        self.first_failure().filter(|it| self.stuck_replica.is_none() || it.cut_off_hosts.is_some())
    }

    fn is_excused(&self, client: &Unserved) -> bool {
        let Some(excuse) = client.excuse else { return false };
        // If clients compete for work, others may be left without it in the control run.
        let count = self.unserved.iter().filter(|it| it.excuse == Some(excuse)).count();
        self.valid_excuses.contains(&(client.host, excuse))
            || count <= self.valid_excuses.iter().filter(|(_, it)| *it == excuse).count()
    }

    /// Whether an excuse holds in this run, which has no faults. A server may break without any.
    fn is_valid(&self, host: usize, excuse: Excuse) -> bool {
        let Excuse::CannotRestart(failure) = excuse else { return true };
        let has_restarted = self.load.get(&host).is_some_and(|it| it.successful_runs > 1);
        match failure.servers {
            ServerReaction::NotContacted => true,
            _ if has_restarted => false,
            _ if self.was_load_served_to_the_end() => true,
            // A refusal can be the server's fault too, if the first copy also got them in the end.
            ServerReaction::Replied => !self.load.values().any(|it| it.has_failed_since),
            // Nothing shows whether a client that prints no operations was served.
            ServerReaction::Failed => {
                self.load.values().all(|it| it.last_served_at.is_none() && !it.has_failed_since)
            }
            ServerReaction::Unanswered => false,
        }
    }

    /// The starts that may test what the excused clients could not, the most faithful one first.
    fn useful_first_starts(&self) -> Vec<FirstStart> {
        let mut untested = self.unserved.iter().filter(|it| !self.search.has_served(it));
        let has_failed_locally = untested.clone().any(Unserved::has_failed_locally);
        let mut starts = Vec::from_iter(has_failed_locally.then_some(FirstStart::OnFreshFiles));
        // A late start is worth its run only if the first copy got no service at the end either. An
        // idle client has long stopped, but one that cannot restart may have been blocked.
        let has_failed = self.load.values().any(|it| it.has_failed_since);
        let may_be_blocked =
            |it: &Unserved| it.excuse != Some(Excuse::Idle) && !self.was_load_served_to_the_end();
        if let Some(client) = untested.find(|it| has_failed || may_be_blocked(it)) {
            let has_other_load = self.load.keys().any(|host| *host != client.host);
            starts.extend(has_other_load.then_some(FirstStart::Late(client.host)));
            starts.push(FirstStart::AllLate);
        }
        starts
    }

    fn was_load_served_to_the_end(&self) -> bool {
        let earliest = self.load.values().filter_map(|it| it.last_served_at).min();
        earliest.zip(self.probed_at).is_some_and(|(at, end)| end - at <= SERVED_RECENTLY_NS)
    }

    fn observe_history(&mut self, observed: &ObservedEvent<'_>, event: &HistoryEvent) {
        match event {
            HistoryEvent::ProbeStarted { is_after_read_back } => {
                self.probed_at.get_or_insert(observed.at);
                self.is_after_read_back = *is_after_read_back;
            }
            HistoryEvent::Completed { request, kind: JepsenEventType::Ok, .. }
            | HistoryEvent::Reported { request, kind: JepsenEventType::Ok, .. }
                if self.probed_at.is_some() =>
            {
                *self.has_only_read.entry(observed.host).or_insert(true) &= request.is_read();
            }
            _ if self.probed_at.is_some() => {}
            HistoryEvent::RunExited { code: 0 } => {
                self.load.entry(observed.host).or_default().successful_runs += 1;
            }
            HistoryEvent::Completed { kind, .. } | HistoryEvent::Reported { kind, .. } => {
                let record = self.load.entry(observed.host).or_default();
                record.has_failed_since = *kind != JepsenEventType::Ok;
                if !record.has_failed_since {
                    record.last_served_at = Some(observed.at);
                }
            }
            _ => {}
        }
    }
}

impl Check for ServiceRecovers {
    hears!(HistoryEvent, ServiceEvent);
    compares!(|check| check.served_count);

    fn probes_service(&self) -> bool {
        true
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if let Some(event) = observed.get() {
            self.observe_history(observed, event);
        }
        match observed.get() {
            Some(ServiceEvent::Served) => {
                self.served_count += 1;
                self.served.insert((observed.host, self.is_after_read_back));
            }
            Some(ServiceEvent::Unserved { why, may_be_idle, failure }) => {
                let own_failure = failure.filter(|it| it.may_be_own()).map(Excuse::CannotRestart);
                self.unserved.push(Unserved {
                    host: observed.host,
                    at_ns: observed.at,
                    is_after_read_back: self.is_after_read_back,
                    cut_off_hosts: self.cut_off_hosts.clone(),
                    why: why.clone(),
                    excuse: if *may_be_idle { Some(Excuse::Idle) } else { own_failure },
                });
            }
            Some(ServiceEvent::CutOff { hosts }) => self.cut_off_hosts = Some(hosts.clone()),
            Some(ServiceEvent::Reconnected) => self.cut_off_hosts = None,
            Some(ServiceEvent::ReplicaStuck { why }) => {
                let finding = Finding::on_host(observed.host, why.clone());
                let kind = ViolationKind::new("replica_stuck").timed_out_at(observed.at);
                self.stuck_replica.get_or_insert((finding, kind));
            }
            Some(ServiceEvent::EndlessLoop { node, why }) => {
                let finding = Finding::on_host(*node as usize, why.clone());
                let kind = ViolationKind::new(ENDLESS_LOOP).timed_out_at(observed.at);
                self.stuck_replica = Some((finding.clone(), kind));
                // Each further second of an endless loop costs seconds of CPU time.
                return Err(finding);
            }
            Some(ServiceEvent::FirstStartUnserved { why }) => {
                self.unserved_first_start.get_or_insert(Unserved {
                    host: observed.host,
                    at_ns: observed.at,
                    is_after_read_back: false,
                    cut_off_hosts: None,
                    why: why.clone(),
                    excuse: None,
                });
            }
            Some(ServiceEvent::StayedBlocked { request, waited_ns, threads }) => {
                let client = view.host_name(observed.host);
                let text = format!(
                    "a client stays blocked although a new one is served, so it may lack a timeout; \
                     {client} has been waiting for {request} since {}{threads}",
                    format_seconds(observed.at - waited_ns)
                );
                self.blocked_clients.push(RunNote::new(
                    NoteKind::Warning,
                    observed.at,
                    client,
                    text,
                ));
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        let Some(failure @ Unserved { host, why, .. }) = self.first_outage() else {
            let stuck = self.stuck_replica.clone();
            return stuck.map_or(Conclusion::Holds, |(finding, _)| Conclusion::Violated(finding));
        };
        let when = match &failure.cut_off_hosts {
            Some(hosts) => format!("from the majority, with only {hosts} cut off"),
            None if failure.is_after_read_back => "after the read-back".into(),
            None if view.fault_periods().is_empty() => "after the load, without any fault".into(),
            None => "after all faults were healed".into(),
        };
        let client = view.host_name(*host);
        let text = format!("no service {when}; a new client on {client} {why}");
        Conclusion::Violated(Finding::on_host(*host, text))
    }

    fn violation_kind(&self, _: &CheckView<'_>) -> Option<ViolationKind> {
        let Some(failure) = self.first_outage() else {
            return self.stuck_replica.clone().map(|(_, kind)| kind);
        };
        let code = match failure.cut_off_hosts {
            Some(_) => "minority_cut_off",
            None if failure.is_after_read_back => "after_read_back",
            None => "after_heal",
        };
        Some(ViolationKind::new(code).timed_out_at(failure.at_ns))
    }

    fn needed_control_run(&self, _: &CheckView<'_>) -> Option<ControlRun> {
        if self.first_failure().is_none() {
            return self.search.next_run(&self.useful_first_starts());
        }
        self.unserved.iter().any(|it| it.excuse.is_some()).then_some(ControlRun::WithoutFaults)
    }

    fn control_result(&self, _: &CheckView<'_>) -> Option<ControlResult> {
        let excuses = self.unserved.iter().filter_map(|it| Some((it.host, it.excuse?)));
        let valid = excuses.filter(|(host, excuse)| self.is_valid(*host, *excuse));
        Some(Box::new(Control {
            valid_excuses: valid.collect(),
            served: self.served.clone(),
            has_served_writer: self
                .served
                .iter()
                .any(|(host, _)| self.has_only_read.get(host) != Some(&true)),
            unserved: self.unserved.clone(),
            unserved_first_start: self.unserved_first_start.clone(),
        }))
    }

    fn apply_control_result(&mut self, run: ControlRun, result: ControlResult) {
        let Ok(control) = result.downcast::<Control>() else { return };
        match run {
            ControlRun::WithFirstStart(start) => {
                self.search.suspect(start, *control, &self.unserved)
            }
            ControlRun::WithFirstStartWithoutFaults(_) => {
                if let Some(outage) = self.search.confirm(&control) {
                    // The times of a control run mean nothing in this run's timeline.
                    let same_stage =
                        |it: &&Unserved| it.is_after_read_back == outage.is_after_read_back;
                    let at_ns =
                        self.unserved.iter().find(same_stage).unwrap_or(&self.unserved[0]).at_ns;
                    self.unserved = vec![Unserved { at_ns, ..outage }];
                }
            }
            _ => self.valid_excuses = control.valid_excuses,
        }
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        if self.probed_at.is_none() {
            return CheckEvidence::default().with_vacuity_reason(
                "`service_recovers` checked nothing: it needs the workload `program` or `wire_put`; \
                 for other clients use `requests_succeed`",
            );
        }
        let mut evidence =
            CheckEvidence::default().with_count(self.served_count, "new clients served");
        if self.first_failure().is_none_or(|failure| failure.is_after_read_back) {
            evidence.notes.clone_from(&self.blocked_clients);
        }
        let excused = self.unserved.iter().filter(|it| self.is_excused(it));
        if let Some(excused) = excused.min_by_key(|it| self.search.has_served(it)) {
            let client = view.host_name(excused.host);
            let text = match excused.excuse {
                _ if self.search.has_served(excused) => format!(
                    "whether a client can restart: a second start of the command on {client} fails \
                     even without faults, but in a replay it is served once its files are reset. It {}",
                    excused.why
                ),
                Some(Excuse::CannotRestart(_)) => format!(
                    "whether writes work again: a second start of the command on {client} fails even \
                     without faults; make it restartable (WAVETANK_RUN is 0 only at the first start). \
                     It {}",
                    excused.why
                ),
                _ => format!(
                    "whether writes work again: as a new client, {client} reports no error and no \
                     acknowledged write, even without faults"
                ),
            };
            evidence.notes.push(RunNote::new(NoteKind::Unchecked, excused.at_ns, client, text));
        }
        evidence
    }
}
