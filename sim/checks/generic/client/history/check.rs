//! Checks a [`ClientHistory`]: passes it to `judge` at the end of the run, and converts the report
//! to a conclusion and evidence. `acked_durable`, `linearizable`, `read_fresh` and `consistent` all
//! use this for the clients of unmodified programs, each with its own [`Level`].

use judge::Ruling;
use judge::recorded::{Consistency, Dialect, Model, Options, Recording, Report};
use programs::HistoryEvent;
use seed::check::{Check, CheckSettings, Conclusion, Excused, Fact, Finding, View};
use seed::event::{ClientEvent, KernelEvent};
use seed::evidence::{Evidence, MistakeKind};

use super::explain::{Explainer, Explanation, hint, seconds};
use super::level::Level;
use super::prepare::Prepared;
use super::record::ClientHistory;
use crate::common::entry::reject_argument;

/// The maximum number of search steps for one history, which take a few seconds.
const BUDGET: u64 = 50_000_000;

pub(crate) struct HistoryCheck {
    pub(super) history: ClientHistory,
    level: Level,
    model: Option<Model>,
    /// Whether the scenario has this check only as its node's default.
    is_default: bool,
    /// The host and key of the first read-back that a built-in client abandoned.
    unreadable: Option<(usize, String)>,
    pub(super) evidence: Evidence,
}

impl HistoryCheck {
    pub(crate) fn new(level: Level) -> HistoryCheck {
        HistoryCheck {
            history: ClientHistory::default(),
            level,
            model: None,
            is_default: false,
            unreadable: None,
            evidence: Evidence::default(),
        }
    }

    fn report(&self, prepared: &Prepared) -> Result<Report, String> {
        let mut recording = Recording::new(Dialect::Edn);
        prepared.entries.iter().try_for_each(|(_, entry)| recording.push(entry.clone()))?;
        let mut options = Options::default();
        options.model = self.model;
        options.consistency = self.level.consistency();
        options.budget = BUDGET;
        recording.judge(&options).or_else(|why| {
            // The Kafka model checks its own anomalies instead of linearizability.
            options.consistency = None;
            let fallback =
                recording.judge(&options).ok().filter(|_| self.level == Level::Linearizable);
            fallback.filter(|report| report.model == Model::Kafka).ok_or(why)
        })
    }

    /// Checks the history and fills in the evidence. `is_overdue` means that the cluster never
    /// recovered.
    pub(super) fn judge(
        &mut self,
        host_name: &dyn Fn(usize) -> String,
        is_overdue: bool,
    ) -> Conclusion {
        if self.history.is_incomplete || self.history.operations.is_empty() {
            return Conclusion::Holds;
        }
        let prepared = self.history.prepare(self.level == Level::Durable);
        let report = match self.report(&prepared) {
            Ok(report) => report,
            Err(why) => {
                let advice =
                    "; for a system that does not promise fresh reads, use --allow-stale-reads";
                let advice = if why.contains("does not support the consistency level") {
                    advice
                } else {
                    ""
                };
                let text = format!("the clients' history cannot be checked: {why}{advice}");
                self.evidence = Evidence::default().mistake(MistakeKind::ClientOutput, text);
                return Conclusion::Holds;
            }
        };
        let explainer = Explainer { history: &self.history, prepared: &prepared, host_name };
        let mut evidence = self.counts(&report, &prepared);
        let unread = report.counts.first_unread.and_then(|index| explainer.operation_at(index));
        let blamed = report.violation.as_ref().map(|violation| explainer.blamed(violation));
        let uncertain = blamed
            .filter(|op| self.history.may_reflect_unreported_write(&prepared.operations[*op]));
        let explanation = match (&report.violation, &self.unreadable) {
            (Some(violation), _) if uncertain.is_none() => {
                Some(explainer.explain(self.level, &report, violation))
            }
            (None, Some((host, key))) if self.level == Level::Durable && !is_overdue => {
                let text = format!(
                    "the service does not answer reads though all is healed; {} gave up on {key:?}",
                    host_name(*host)
                );
                Some(Explanation { text, hosts: vec![*host], operations: Vec::new() })
            }
            _ => None,
        };
        let conclusion = if let Some(Explanation { text, hosts, operations }) = explanation {
            evidence.operations = operations;
            Conclusion::Violated(Finding { hosts, text })
        } else if let Some(read) = uncertain {
            Conclusion::Undecided(format!(
                "{} is a violation unless a failed or killed client run left a write unreported; print an \
                 \"invoke\" line before each request, or write each value only once",
                explainer.describe(read)
            ))
        } else if let Some(write) = unread {
            evidence = evidence
                .mistake(MistakeKind::NoReadBack, never_read_message(&explainer, &report, write));
            Conclusion::Holds
        } else {
            undecided_reason(&explainer, &report).map_or(Conclusion::Holds, Conclusion::Undecided)
        };
        self.evidence = evidence;
        conclusion
    }

    fn counts(&self, report: &Report, prepared: &Prepared) -> Evidence {
        if self.level == Level::Durable && report.model == Model::Mutex {
            // A lock leaves nothing to read back.
            return Evidence::default();
        }
        let counts = &report.counts;
        let mut evidence =
            Evidence::default().count(counts.writes_acknowledged, "writes acknowledged");
        evidence = match self.level {
            Level::Durable => evidence.count(counts.writes_read_back, "read back"),
            _ if report.verdict == "linearizable" => {
                evidence.count(counts.reads, "reads linearizable")
            }
            _ => evidence.count(counts.reads, "reads consistent"),
        };
        if prepared.excused > 0 {
            let what = "unreported values excused by failed client runs";
            evidence = evidence.count(prepared.excused as u64, what);
        }
        let observes = |f: &str| matches!(f, "cas" | "acquire");
        let has_observed =
            counts.reads > 0 || prepared.operations.iter().any(|op| observes(&op.request.f));
        if self.is_default {
            evidence
        } else if counts.writes_acknowledged == 0 {
            evidence.gap("no write was acknowledged, so there was nothing to check")
        } else if self.level != Level::Durable && !has_observed {
            let level = self.level.name();
            evidence
                .gap(format!("no client read a key that was written, so any history is {level}"))
        } else {
            evidence
        }
    }
}

fn never_read_message(explainer: &Explainer<'_>, report: &Report, write: usize) -> String {
    let counts = &report.counts;
    let advice = match report.model {
        Model::Queue => "`drain` the queue, or `dequeue` until it gets null",
        Model::Kafka => "`poll` every partition to its end",
        _ => {
            "print a read of every key that was written (null if it is missing) before it writes to it"
        }
    };
    format!(
        "{} of {} acknowledged writes were never read back, first {}; with WAVETANK_PHASE=after a client \
         must {advice}",
        counts.writes_acknowledged.saturating_sub(counts.writes_read_back),
        counts.writes_acknowledged,
        explainer.describe(write)
    )
}

/// Returns the reason why a history without a violation still cannot pass, if there is one.
fn undecided_reason(explainer: &Explainer<'_>, report: &Report) -> Option<String> {
    let prepared = explainer.prepared;
    if let Some(read) = prepared.unexcused {
        return Some(format!(
            "no client reported writing the value of {}{}, and failed or killed client runs do not account \
             for it (unreported values: {}); print an \"invoke\" line before each request, and flush stdout",
            explainer.describe(read),
            hint(&prepared.operations[read].output),
            prepared.excused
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
) -> Result<Option<T>, String> {
    let Some(name) = name else { return Ok(None) };
    let names: Vec<&str> = all.iter().map(|(name, _)| *name).collect();
    let found = all.iter().find(|(known, _)| *known == name).map(|(_, value)| Some(*value));
    found.ok_or_else(|| format!("unknown {key} `{name}`; choose one of {}", names.join(", ")))
}

impl Check for HistoryCheck {
    hears!(ClientEvent, HistoryEvent);

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), String> {
        self.model = parse_setting(Model::ALL, "model", settings.model.as_deref())?;
        self.is_default = settings.is_default;
        if let Level::Configured(consistency) = &mut self.level {
            *consistency =
                parse_setting(Consistency::ALL, "consistency", settings.consistency.as_deref())?;
            if *consistency == Some(Consistency::Durable) {
                return Err(
                    "durability is checked by `acked_durable`; add it to `always`".to_string()
                );
            }
        }
        // Checking an empty history reveals whether the model supports this consistency level.
        self.model.map_or(Ok(()), |_| self.report(&self.history.prepare(false)).map(drop))
    }

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if let Some(event) = fact.get::<HistoryEvent>() {
            self.history.record(fact.host, fact.at, event);
        } else if let Some(ClientEvent::ReadBackFailed { key, .. }) = fact.get() {
            self.unreadable.get_or_insert_with(|| (fact.host, key.clone()));
        }
        Ok(())
    }

    fn conclude(&mut self, view: &View<'_>) -> Conclusion {
        self.judge(&|host| view.name(host).to_string(), view.overdue())
    }

    fn evidence(&self, view: &View<'_>) -> Evidence {
        let evidence = self.evidence.clone();
        // The final fault restarts a hung server, so the read-back would not reveal the hang.
        let stalled =
            view.instants().load_ended.and_then(|ended| self.history.stalled_since(ended));
        if let Some(since) = stalled.filter(|_| !view.faults_had_effect() && !self.is_default) {
            return evidence.gap(format!(
                "no operation succeeded from {} to the end of the load, though no fault was injected; did \
                 the server hang or exit?",
                seconds(since)
            ));
        }
        if matches!(self.level, Level::Configured(_)) && self.history.operations.is_empty() {
            return evidence
                .gap("`consistent` checks the operations that clients print, and there were none");
        }
        evidence
    }
}

/// One check for two kinds of clients. Clients of built-in nodes know the version of each value,
/// and `versioned` checks them during the run. The history of all other clients is passed to
/// `judge`.
pub(crate) struct ByClientKind<V> {
    versioned: V,
    unversioned: HistoryCheck,
}

impl<V: Check + Default + 'static> ByClientKind<V> {
    /// Creates the check, which takes no argument.
    pub(crate) fn make(argument: Option<&str>, level: Level) -> Result<Box<dyn Check>, String> {
        reject_argument(argument)?;
        Ok(Box::new(ByClientKind {
            versioned: V::default(),
            unversioned: HistoryCheck::new(level),
        }))
    }
}

impl<V: Check> Check for ByClientKind<V> {
    hears!(KernelEvent, ClientEvent, HistoryEvent);

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), String> {
        self.unversioned.configure(settings)
    }

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        if self.unversioned.history.has_client(fact.host) || fact.get::<HistoryEvent>().is_some() {
            self.unversioned.observe(fact, view)
        } else {
            self.versioned.observe(fact, view)
        }
    }

    fn conclude(&mut self, view: &View<'_>) -> Conclusion {
        match (self.unversioned.conclude(view), self.versioned.conclude(view)) {
            (violated @ Conclusion::Violated(_), _) | (_, violated @ Conclusion::Violated(_)) => {
                violated
            }
            (Conclusion::Holds, other) | (other, _) => other,
        }
    }

    fn evidence(&self, view: &View<'_>) -> Evidence {
        if self.unversioned.history.runs.is_empty() {
            return self.versioned.evidence(view);
        }
        self.unversioned.evidence(view)
    }

    fn reads_back(&self) -> bool {
        self.versioned.reads_back()
    }

    fn excused(&self) -> Option<Excused> {
        self.versioned.excused()
    }
}
