//! The steady state: the part of a run in which the cluster has had time to adapt to its faults, and
//! must serve clients without errors or delays. It is the second half of the recovery phase, or with
//! `check.steady_from` the end of the load phase.
//!
//! A run has no steady state if a node stays down because its disk is damaged.

use host::unit::{nanos, parse_duration, show_duration, show_millis};
use record::evidence::{CheckEvidence, ViolationKind};
use seed::Time;
use seed::check::{CheckSettings, CheckView, Finding, SteadyPeriod};
use util::{Invalid, invalid};

use super::entry::parse_positive_argument;

/// Tells when the steady state is, and keeps the first violation in it.
#[derive(Default)]
pub struct SteadyState {
    period: Option<SteadyPeriod>,
    /// The code of the broken rule, and what happened.
    violation: Option<(&'static str, Finding)>,
    violated_at: Option<Time>,
}

impl SteadyState {
    pub fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
        self.period = settings.steady_state;
        if self.period.is_some_and(|period| period.length.is_zero()) {
            return Err("`check.steady_from` must be less than `duration`".into());
        }
        Ok(())
    }

    /// Returns the start and, once it is known, the end.
    fn start_and_end(&self, view: &CheckView<'_>) -> Option<(Time, Option<Time>)> {
        let period = self.period?;
        let times = view.phase_times();
        if period.is_under_faults {
            Some((times.load_began? + nanos(period.delay), times.healed))
        } else {
            Some((times.healed? + nanos(period.delay), times.load_ended))
        }
    }

    /// Returns the start of the steady state, if the run is in it now. Its last instant is included.
    pub fn started_at(&self, view: &CheckView<'_>) -> Option<Time> {
        let (start, end) = self.start_and_end(view)?;
        let is_within = view.now() > start && end.is_none_or(|end| view.now() <= end);
        (is_within && !is_any_node_damaged_and_down(view)).then_some(start)
    }

    /// Whether the steady state ends at this instant.
    pub(crate) fn ends_now(&self, view: &CheckView<'_>) -> bool {
        self.start_and_end(view).is_some_and(|(_, end)| end == Some(view.now()))
    }

    /// Records a violation that was detected now, unless there was an earlier one. `host` is the one
    /// that it is about, if there is a single one.
    pub fn report(
        &mut self,
        view: &CheckView<'_>,
        host: Option<usize>,
        code: &'static str,
        text: impl AsRef<str>,
    ) {
        let start = self.started_at(view).unwrap_or(view.now());
        self.violated_at.get_or_insert(view.now());
        self.violation.get_or_insert_with(|| {
            let now = show_millis(view.now());
            let start = show_millis(start);
            let text =
                format!("{} (at {now} ms; the steady state began at {start} ms)", text.as_ref());
            (code, Finding { hosts: Vec::from_iter(host), text })
        });
    }

    pub fn finding(&self) -> Option<Finding> {
        self.violation.clone().map(|(_, finding)| finding)
    }

    /// The kind of the violation, or `default_code` if the check has failed outside the steady state.
    pub fn violation_kind(&self, default_code: &str) -> ViolationKind {
        let mut kind =
            ViolationKind::new(self.violation.as_ref().map_or(default_code, |(code, _)| code));
        kind.occurred_at_ns = self.violated_at;
        kind
    }

    /// Returns the evidence of a check that examined `count` items. If there were none, the run is
    /// vacuous.
    pub fn evidence(
        &self,
        view: &CheckView<'_>,
        texts: EvidenceTexts,
        count: u64,
    ) -> CheckEvidence {
        let evidence = CheckEvidence::default().with_count(count, texts.items);
        let why = match self.start_and_end(view) {
            _ if self.period.is_none() => "the run has no steady state; set `recovery`",
            Some((start, Some(end))) if end <= start => {
                "the clients finished before the steady state; raise their `count`"
            }
            _ if count == 0 && !is_any_node_damaged_and_down(view) => texts.why_none,
            _ => return evidence,
        };
        evidence.with_vacuity_reason(format!("`{}` checked nothing: {why}", texts.check))
    }
}

/// How a check describes its evidence.
#[derive(Clone, Copy)]
pub struct EvidenceTexts {
    pub check: &'static str,
    /// A plural noun phrase for what the check counts.
    pub items: &'static str,
    /// Why a steady state may have no such item, and what to change.
    pub why_none: &'static str,
}

pub fn is_any_node_damaged_and_down(view: &CheckView<'_>) -> bool {
    (0..view.node_count()).any(|host| view.has_refused_to_serve(host))
}

/// The longest delay that a check accepts in the steady state.
#[derive(Clone, Copy, Default)]
pub struct DelayLimit(std::time::Duration);

impl DelayLimit {
    /// Parses the argument of `check`.
    pub fn parse(check: &str, argument: Option<&str>) -> Result<DelayLimit, Invalid> {
        let example = format!("{check}(500ms)");
        parse_positive_argument(argument, "duration", &example, parse_duration).map(DelayLimit)
    }

    pub fn is_exceeded(self, since: Time, now: Time) -> bool {
        now.saturating_sub(since) > nanos(self.0)
    }

    /// Fails if the steady state is too short for any delay to exceed the limit.
    pub fn check_fits(self, check: &str, settings: &CheckSettings) -> Result<(), Invalid> {
        let Some(period) = settings.steady_state.filter(|period| period.length <= self.0) else {
            return Ok(());
        };
        let key = if period.is_under_faults { "duration" } else { "recovery" };
        let length = show_duration(period.length);
        Err(invalid!("`{check}({self})` cannot fail in a steady state of {length}; raise `{key}`"))
    }
}

impl std::fmt::Display for DelayLimit {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&show_duration(self.0))
    }
}
