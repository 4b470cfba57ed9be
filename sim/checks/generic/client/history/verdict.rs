//! The verdict on one [`ClientHistory`]: passes it to `judge` at the end of the run, and converts the
//! report to a conclusion and evidence.

use events::HistoryEvent;
use host::human::format_seconds;
use judge::recorded::{Consistency, Dialect, JepsenEventType, Model, Options, Recording, Report};
use judge::{JudgeError, Ruling};
use record::event::ClientEvent;
use record::evidence::{CheckEvidence, TestMistakeKind, ViolationKind};
use seed::Time;
use seed::check::{CheckSettings, CheckView, Conclusion, Finding, ObservedEvent};
use util::{Invalid, invalid};

use super::explain::{ViolationExplainer, ViolationExplanation, absent_value_hint};
use super::initial::unwritten_register_reads;
use super::level::RequiredGuarantee;
use super::prepare::PreparedHistory;
use super::record::ClientHistory;
use super::stall::StallDetector;
use crate::common::availability::Availability;

/// The maximum number of search steps for one history, which take a few seconds.
const SEARCH_STEPS_MAX: u64 = 50_000_000;

#[derive(Clone)]
pub(super) struct HistoryVerdict {
    pub(super) history: ClientHistory,
    required_level: RequiredGuarantee,
    model: Option<Model>,
    /// Whether the scenario has this check only as its node's default.
    is_implicitly_enabled: bool,
    first_failed_read_back: Option<FailedReadBack>,
    availability: Availability,
    stalls: StallDetector,
    pub(super) evidence: CheckEvidence,
    pub(super) compared_count: u64,
    pub(super) kind: Option<ViolationKind>,
    /// The index of the prepared operation that `judge` blamed, if it found a violation.
    pub(super) blamed_operation: usize,
    /// Whether the last conclusion may be wrong if the system has an initial state.
    pub(super) is_doubtful: bool,
}

/// A key that a built-in client could not read back.
#[derive(Clone)]
struct FailedReadBack {
    host: usize,
    key: String,
    at_ns: Time,
}

impl HistoryVerdict {
    pub(super) fn new(required_level: RequiredGuarantee) -> HistoryVerdict {
        HistoryVerdict {
            history: ClientHistory::default(),
            required_level,
            model: None,
            is_implicitly_enabled: false,
            first_failed_read_back: None,
            availability: Availability::default(),
            stalls: StallDetector::default(),
            evidence: CheckEvidence::default(),
            compared_count: 0,
            kind: None,
            blamed_operation: 0,
            is_doubtful: false,
        }
    }

    pub(super) fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
        self.model = parse_setting(Model::ALL, "model", settings.model_name.as_deref())?;
        self.is_implicitly_enabled = settings.uses_default_checks;
        if let RequiredGuarantee::FromScenario(consistency) = &mut self.required_level {
            *consistency =
                parse_setting(Consistency::ALL, "consistency", settings.consistency.as_deref())?;
            if *consistency == Some(Consistency::Durable) {
                return Err("durability is checked by `acked_durable`; add it to `always`".into());
            }
        }
        // Checking an empty history reveals whether the model supports this consistency level.
        Ok(self
            .model
            .map_or(Ok(()), |_| self.run_judge(&self.history.prepare_for_judge(false)).map(drop))
            .map_err(|error| error.to_string())?)
    }

    pub(super) fn observe(&mut self, observed: &ObservedEvent<'_>) {
        self.availability.observe(observed);
        self.stalls.observe(observed);
        if let Some(event) = observed.get::<HistoryEvent>() {
            self.history.record(observed.host, observed.at, event);
        } else if let Some(event) = observed.get() {
            self.history.on_host_event(observed.host, observed.at, event);
        } else if let Some(ClientEvent::ReadBackFailed { key, .. }) = observed.get() {
            self.first_failed_read_back.get_or_insert_with(|| FailedReadBack {
                host: observed.host,
                key: key.clone(),
                at_ns: observed.at,
            });
        }
    }

    pub(super) fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        let evidence = self.evidence.clone();
        // The final fault restarts a hung server, so the read-back would not reveal the hang.
        let stalled = view.phase_times().load_ended.and_then(|ended| {
            self.stalls.stalled_since(&self.history, ended, self.is_implicitly_enabled)
        });
        if let Some(since) = stalled.filter(|_| !view.faults_had_effect()) {
            return evidence.with_vacuity_reason(format!(
                "no operation succeeded from {} to the end of the load, though no fault was injected; did \
                 the server hang or exit?",
                format_seconds(since)
            ));
        }
        if matches!(self.required_level, RequiredGuarantee::FromScenario(_))
            && self.history.operations.is_empty()
        {
            return evidence.with_vacuity_reason(
                "`consistent` checks the operations that clients print, and there were none",
            );
        }
        evidence
    }

    fn run_judge(&self, prepared: &PreparedHistory) -> Result<Report, JudgeError> {
        let mut recording = Recording::new(Dialect::Edn);
        prepared.events.iter().try_for_each(|(_, entry)| recording.push_event(entry.clone()))?;
        let mut options = Options {
            model: self.model,
            consistency: self.required_level.consistency(),
            budget: SEARCH_STEPS_MAX,
            ..Default::default()
        };
        match recording.judge(&options) {
            // The Kafka model checks its own anomalies instead of linearizability.
            Err(JudgeError::UnsupportedLevel(Model::Kafka, _))
                if self.required_level == RequiredGuarantee::Linearizable =>
            {
                options.consistency = None;
                recording.judge(&options)
            }
            result => result,
        }
    }

    /// Checks the history and fills in the evidence. `is_overdue` means that the cluster never
    /// recovered.
    pub(super) fn check_history(
        &mut self,
        host_name: &dyn Fn(usize) -> String,
        is_overdue: bool,
    ) -> Conclusion {
        if self.history.has_rejected_line || self.history.operations.is_empty() {
            return Conclusion::Holds;
        }
        let prepared =
            self.history.prepare_for_judge(self.required_level == RequiredGuarantee::Durable);
        self.is_doubtful = true;
        let mut report = match self.run_judge(&prepared) {
            Ok(report) => report,
            Err(why) => {
                let advice = match why {
                    JudgeError::UnsupportedLevel(..) => {
                        "; for a system that does not promise fresh reads, use --allow-stale-reads"
                    }
                    JudgeError::Invalid(_) => "",
                };
                let text = format!("the clients' history cannot be checked: {why}{advice}");
                self.evidence =
                    CheckEvidence::default().with_test_mistake(TestMistakeKind::ClientOutput, text);
                return Conclusion::Holds;
            }
        };
        let initial_count = prepared.operations.iter().filter(|op| op.is_initial()).count() as u64;
        let counts = &mut report.counts;
        counts.writes_acknowledged = counts.writes_acknowledged.saturating_sub(initial_count);
        counts.writes_read_back = counts.writes_read_back.saturating_sub(initial_count);
        let is_durability = self.required_level == RequiredGuarantee::Durable;
        let unwritten = if report.model == Model::RwRegister && !is_durability {
            unwritten_register_reads(&prepared.operations)
        } else {
            Vec::new()
        };
        self.is_doubtful = report.violation.is_some()
            || prepared.synthetic_write_count > 0
            || !unwritten.is_empty();
        self.compared_count = self.count_compared(&report, &prepared);
        let explainer =
            ViolationExplainer { history: &self.history, prepared_history: &prepared, host_name };
        let mut evidence = self.build_evidence(&report, &prepared);
        let unread =
            report.counts.first_unread_write.and_then(|index| explainer.operation_of_event(index));
        let unread = unread.filter(|write| !prepared.operations[*write].is_initial());
        let blamed =
            report.violation.as_ref().map(|violation| explainer.blamed_operation(violation));
        self.blamed_operation = blamed.unwrap_or_default();
        let uncertain = blamed
            .filter(|op| self.history.may_reflect_unreported_write(&prepared.operations[*op]));
        let explanation = match &report.violation {
            Some(violation) if uncertain.is_none() => {
                Some(explainer.explain(self.required_level, &report, violation))
            }
            None if is_durability && !is_overdue => {
                self.explain_failed_read_back(host_name, unread.is_some())
            }
            None => unwritten
                .iter()
                .find(|(_, key)| self.history.initial_transaction_keys.contains(key))
                .map(|(read, key)| explainer.explain_unwritten_read(*read, key)),
            _ => None,
        };
        let conclusion = if let Some(ViolationExplanation { text, kind, hosts, operations }) =
            explanation
        {
            evidence.violation_operations = operations;
            self.kind = Some(kind);
            Conclusion::Violated(Finding { hosts, text })
        } else if let Some(read) = uncertain {
            Conclusion::Undecided(format!(
                "{} is a violation unless a failed or killed client run left a write unreported; print an \
                 \"invoke\" line before each request, or write each value only once",
                explainer.describe_operation(read)
            ))
        } else if unread.is_some() && self.availability.has_outage_after_read_back {
            // The client could not read back, and `service_recovers` reports why.
            Conclusion::Holds
        } else if let Some(write) = unread {
            let text = if self.availability.has_failed_locally {
                "nothing was read back: in the phase `after`, a client fails before it contacts any \
                 server; make it restartable".to_string()
            } else {
                describe_unread_writes(&explainer, &report, write)
            };
            evidence = evidence.with_test_mistake(TestMistakeKind::NoReadBack, text);
            Conclusion::Holds
        } else {
            undecided_reason(&explainer, &report).map_or(Conclusion::Holds, Conclusion::Undecided)
        };
        self.evidence = evidence;
        conclusion
    }

    /// Explains a read-back that was given up. A key is lost if the service works otherwise.
    fn explain_failed_read_back(
        &self,
        host_name: &dyn Fn(usize) -> String,
        has_unread_write: bool,
    ) -> Option<ViolationExplanation> {
        let explanation = |host, text, kind| {
            Some(ViolationExplanation { text, kind, hosts: vec![host], operations: Vec::new() })
        };
        let unanswered = &self.availability.unanswered;
        let is_client = |host: &usize| self.history.is_reporting_client(*host);
        let outage = |host, why: &str, at_ns| {
            let text = format!(
                "the service is down after all faults were healed; {} could not read back: {why}",
                host_name(host)
            );
            explanation(host, text, ViolationKind::new("unanswered").timed_out_at(at_ns))
        };
        let Some(FailedReadBack { host, key, at_ns }) = &self.first_failed_read_back else {
            let (host, it) =
                unanswered.iter().find(|(host, _)| is_client(host) && has_unread_write)?;
            return outage(*host, &it.why, it.at_ns);
        };
        if let Some(it) = unanswered.get(host) {
            return outage(*host, &it.why, *at_ns);
        }
        let has_later_read =
            self.history.operations.iter().any(|op| {
                op.outcome == JepsenEventType::Ok && op.invocation_position.at_ns >= *at_ns
            });
        if !has_later_read && self.availability.is_served_after_read_back != Some(true) {
            return outage(*host, &format!("its reads of {key:?} get errors"), *at_ns);
        }
        let text = format!(
            "reads still fail after all faults were healed; {} gave up on {key:?}, although the service \
             answers other requests",
            host_name(*host)
        );
        explanation(*host, text, ViolationKind::new("unreadable"))
    }

    /// The number of results that could have shown a violation.
    fn count_compared(&self, report: &Report, prepared: &PreparedHistory) -> u64 {
        if self.required_level == RequiredGuarantee::Durable {
            return report.counts.writes_read_back;
        }
        let observes = |f: &str| matches!(f, "cas" | "acquire");
        let conditional = prepared.operations.iter().filter(|op| observes(&op.request.f));
        report.counts.reads + conditional.count() as u64
    }

    fn build_evidence(&self, report: &Report, prepared: &PreparedHistory) -> CheckEvidence {
        if self.required_level == RequiredGuarantee::Durable && report.model == Model::Mutex {
            // A lock leaves nothing to read back.
            return CheckEvidence::default();
        }
        let counts = &report.counts;
        let mut evidence =
            CheckEvidence::default().with_count(counts.writes_acknowledged, "writes acknowledged");
        evidence = match self.required_level {
            RequiredGuarantee::Durable => evidence.with_count(counts.writes_read_back, "read back"),
            _ if report.verdict == "linearizable" => {
                evidence.with_count(counts.reads, "reads linearizable")
            }
            RequiredGuarantee::Written => evidence.with_count(counts.reads, "reads valid"),
            _ => evidence.with_count(counts.reads, "reads consistent"),
        };
        if prepared.synthetic_write_count > 0 {
            let what = "unreported values excused by failed client runs";
            evidence = evidence.with_count(prepared.synthetic_write_count as u64, what);
        }
        let needs_reads =
            !matches!(self.required_level, RequiredGuarantee::Durable | RequiredGuarantee::Written);
        if self.is_implicitly_enabled {
            evidence
        } else if counts.writes_acknowledged == 0 {
            evidence.with_vacuity_reason("no write was acknowledged, so there was nothing to check")
        } else if needs_reads && self.compared_count == 0 {
            let level = self.required_level.name();
            evidence.with_vacuity_reason(format!(
                "no client read a key that was written, so any history is {level}"
            ))
        } else {
            evidence
        }
    }
}

fn describe_unread_writes(
    explainer: &ViolationExplainer<'_>,
    report: &Report,
    write: usize,
) -> String {
    let counts = &report.counts;
    let advice = match report.model {
        Model::Queue => "`drain` the queue, or `dequeue` until it gets null",
        Model::Kafka => "`poll` every partition to its end",
        _ => {
            "print a read of every key that was written (null if it is missing) before it writes to it"
        }
    };
    format!(
        "{} of {} acknowledged writes were never read back, first {}; with WAVETANK_PHASE=after \
         (`Client::after` in Rust) a client must {advice}",
        counts.writes_acknowledged.saturating_sub(counts.writes_read_back),
        counts.writes_acknowledged,
        explainer.describe_operation(write)
    )
}

/// Returns the reason why a history without a violation still cannot pass, if there is one.
fn undecided_reason(explainer: &ViolationExplainer<'_>, report: &Report) -> Option<String> {
    let prepared = explainer.prepared_history;
    if let Some(read) = prepared.first_unexplained_read {
        return Some(format!(
            "no client reported writing the value of {}{}, and failed or killed client runs do not account \
             for it (unreported values: {}); print an \"invoke\" line before each request, and flush stdout",
            explainer.describe_operation(read),
            absent_value_hint(&prepared.operations[read].output),
            prepared.synthetic_write_count
        ));
    }
    let checked_something = report.counts.writes_acknowledged + report.counts.reads > 0;
    // The first note names the property that was checked. Any others explain what prevented a
    // verdict.
    let why = match report.notes.get(1..) {
        Some(remarks @ [_, ..]) => remarks.join("; "),
        _ => "use more keys, fewer concurrent clients, or values that are each written once"
            .to_string(),
    };
    let operations = prepared.operations.len();
    let is_undecided = report.ruling == Ruling::Unknown && checked_something;
    is_undecided
        .then(|| format!("the history of {operations} operations could not be decided: {why}"))
}

/// Looks up the value of the setting `key` among the names that `judge` defines.
fn parse_setting<T: Copy>(
    all: &[(&str, T)],
    key: &str,
    name: Option<&str>,
) -> Result<Option<T>, Invalid> {
    let Some(name) = name else { return Ok(None) };
    let names: Vec<&str> = all.iter().map(|(name, _)| *name).collect();
    let found = all.iter().find(|(known, _)| *known == name).map(|(_, value)| Some(*value));
    found.ok_or_else(|| invalid!("unknown {key} `{name}`; choose one of {}", names.join(", ")))
}
