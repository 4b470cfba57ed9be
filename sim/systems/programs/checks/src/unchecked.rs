//! Notes what a run of programs leaves untested although its user may expect it: hosts that no
//! client contacted, and recovery in a scenario that lists no checks. It runs in every scenario and
//! never fails a run.

use events::HistoryEvent;
use generic_checks::common::entry::{define_metric_group, make_without_argument};
use generic_checks::common::phase::starts_phase;
use host::NoteKind;
use host::human::format_seconds;
use judge::recorded::JepsenEventType;
use record::event::{ClientEvent, KernelEvent, Phase};
use record::evidence::{CheckEvidence, RunNote};
use seed::Time;
use seed::check::{Check, CheckSettings, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;
use util::Invalid;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "has no metrics; notes the hosts that no client of a program contacted, and warns if nothing \
     checks recovery",
    make_without_argument::<Unchecked>,
);

/// Writes that have not been acknowledged for this long are worth a mention.
const OUTAGE_MIN_NS: Time = 1_000_000_000;

#[derive(Default)]
struct Unchecked {
    lacks_recovery_check: bool,
    has_program_clients: bool,
    has_client_commands: bool,
    /// When the first write since the last acknowledged one was attempted.
    unacknowledged_since: Option<Time>,
    /// The note on uncontacted hosts, if an inspection has since contacted them only to compare them.
    note_before_inspection: Option<String>,
}

impl Unchecked {
    fn uncontacted_hosts(&self, view: &CheckView<'_>) -> Option<String> {
        let hosts = (0..view.node_count())
            .filter(|host| !view.was_contacted_by_client(*host) && !view.is_backend_service(*host));
        let names: Vec<&str> = hosts.map(|host| view.host_name(host)).collect();
        let advice = if self.has_client_commands {
            ""
        } else {
            "; with --spread-clients for `storm`, or `spread = true` for `wire_put`, each client uses another host"
        };
        (1..view.node_count())
            .contains(&names.len())
            .then(|| format!("no client contacted {}{advice}", names.join(", ")))
    }

    fn recovery_warning(&self, view: &CheckView<'_>) -> String {
        let ended = view.phase_times().load_ended.unwrap_or(view.now());
        let problem = match self.unacknowledged_since {
            Some(since) if ended >= since + OUTAGE_MIN_NS => format!(
                "no write was acknowledged from {} to the end, but no check requires the service to recover",
                format_seconds(since)
            ),
            _ => "no check requires the service to recover, so a server that is stuck can pass"
                .into(),
        };
        format!("{problem}; set `service_recovers = true` in `[check]`")
    }
}

impl Check for Unchecked {
    hears!(KernelEvent, ClientEvent, HistoryEvent);

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
        self.lacks_recovery_check =
            settings.uses_default_checks && settings.service_recovers.is_none();
        Ok(())
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if starts_phase(observed, Phase::Inspection) {
            self.note_before_inspection = self.uncontacted_hosts(view);
        }
        self.has_client_commands |=
            matches!(observed.get(), Some(ClientEvent::Invoked { kind: "run", .. }));
        match observed.get() {
            Some(HistoryEvent::RunStarted { .. }) => self.has_program_clients = true,
            Some(
                HistoryEvent::Completed { request, kind: JepsenEventType::Ok, .. }
                | HistoryEvent::Reported { request, kind: JepsenEventType::Ok, .. },
            ) if !request.is_read() => self.unacknowledged_since = None,
            Some(
                HistoryEvent::Invoked { request, .. } | HistoryEvent::Reported { request, .. },
            ) if !request.is_read() => {
                self.unacknowledged_since.get_or_insert(observed.at);
            }
            _ => {}
        }
        Ok(())
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        let mut evidence = CheckEvidence::default();
        if !self.has_program_clients {
            return evidence;
        }
        let note = |kind, text| RunNote::new(kind, view.now(), view.host_name(0), text);
        let uncontacted =
            self.note_before_inspection.clone().or_else(|| self.uncontacted_hosts(view));
        evidence.notes.extend(uncontacted.map(|text| note(NoteKind::Unchecked, text)));
        if self.lacks_recovery_check {
            evidence.notes.push(note(NoteKind::Warning, self.recovery_warning(view)));
        }
        evidence
    }
}
