//! Selects the events that explain a violation.
//!
//! A violation names what its check compared: hosts, keys, partitions, offsets, terms. That text is the
//! query of a search over the events before it, so this works for any node, check or program. An event
//! ranks higher if it shares rare terms with the query, is on the causal chain of the violating event,
//! is unusual, or is close in time to the violation or to a fault that matters. Each selected event
//! lowers the rank of similar ones, so that one kind does not fill the timeline.

mod elections;
mod score;
mod terms;

use std::collections::{BTreeMap, BTreeSet};

use explain::investigation::CausalChain;
use host::EventWeight;
use record::evidence::ViolationOperation;
use seed::Time;
use seed::outcome::{RunTraceLine, Violation};
use seed::plan::FiredFault;
use terms::{Terms, without_digits};

use super::timeline::TimelineSelection;

/// Minor events are ranked only if they are among this many latest events.
const MINOR_EVENTS_MAX: usize = 30_000;
/// An event with a lower score is left out even if there is room.
const SCORE_MIN: f64 = 1.3;
/// The most faults, and the most operations, that are shown whatever their scores.
const PINNED_MAX: usize = 5;
/// Elections get at most one in this many lines.
const LINES_PER_ELECTION: usize = 3;
/// The last long computation of a program is shown if it began at most this long before the failure.
const COMPUTATION_AGE_MAX_NS: Time = 20_000_000_000;
/// The factors by which a selected event lowers the score of events of its kind, on its host and on others.
const SAME_HOST_DECAY: f64 = 0.62;
const OTHER_HOST_DECAY: f64 = 0.8;

/// What is known about a failure.
pub struct Query<'a> {
    pub violation: &'a Violation,
    /// The description of the check.
    pub invariant: &'a str,
    /// Whether something has failed to happen, so that no event is the violation.
    pub is_liveness: bool,
    /// Later events are left out.
    pub failed_at: Time,
    pub operations: &'a [ViolationOperation],
    /// The faults that suffice for the failure, if they are known.
    pub needed_faults: Option<Vec<&'a FiredFault>>,
    /// The times of the power losses that explain it.
    pub power_losses: Vec<Time>,
    pub chain: Option<&'a CausalChain>,
    /// Lines of output that the report quotes elsewhere, as indexes into the trace.
    pub quoted: BTreeSet<usize>,
}

struct Candidate<'a> {
    index: usize,
    line: &'a RunTraceLine,
    terms: Terms,
    /// The same number for events that differ only in their numbers.
    shape: usize,
    score: f64,
}

/// Selects up to `max_lines` events.
pub fn select(trace: &[RunTraceLine], query: &Query<'_>, max_lines: usize) -> TimelineSelection {
    let past = query.events_until_failure(trace);
    let culprit = query.violating_event(past);
    let past = &past[..culprit.map_or(past.len(), |index| index + 1)];
    let mut highlighted = query.pinned_events(past);
    highlighted.extend(culprit);
    let mut candidates = candidates(past, &query.quoted);
    score::assign(&mut candidates, query, past, culprit);
    let mut chosen = highlighted.clone();
    if query.chain.is_some() && query.operations.is_empty() {
        chosen.extend(culprit.and_then(|index| predecessor(&candidates, index)));
    }
    chosen.extend(elections::select(past, query.began_at(), max_lines / LINES_PER_ELECTION));
    candidates.retain(|it| it.score >= SCORE_MIN && !chosen.contains(&it.index));
    while chosen.len() < max_lines {
        let best = (0..candidates.len())
            .max_by(|a, b| candidates[*a].score.total_cmp(&candidates[*b].score));
        let Some(best) = best.map(|at| candidates.remove(at)) else { break };
        chosen.insert(best.index);
        candidates.retain_mut(|other| {
            other.score *= other.decay_after(&best);
            other.score >= SCORE_MIN
        });
    }
    TimelineSelection { event_indexes: chosen.into_iter().collect(), highlighted }
}

/// The same host's previous event of the same kind and subject. Many checks compare the two, such as
/// two votes.
fn predecessor(candidates: &[Candidate<'_>], culprit: usize) -> Option<usize> {
    let (last, earlier) = candidates.split_last().filter(|(last, _)| last.index == culprit)?;
    let is_alike = |it: &&Candidate<'_>| {
        it.line.word == last.line.word
            && it.line.host == last.line.host
            && it.terms.names == last.terms.names
    };
    earlier.iter().rfind(is_alike).map(|it| it.index)
}

impl Candidate<'_> {
    fn decay_after(&self, selected: &Candidate<'_>) -> f64 {
        let is_alike = match self.line.word {
            "printed" => self.shape == selected.shape,
            word => word == selected.line.word,
        };
        let decay =
            if self.line.host == selected.line.host { SAME_HOST_DECAY } else { OTHER_HOST_DECAY };
        decay.powi(i32::from(is_alike) + i32::from(self.line.text == selected.line.text))
    }
}

impl Query<'_> {
    /// The time of the first operation or fault that is known to matter.
    fn began_at(&self) -> Time {
        let faults = self.needed_faults.iter().flatten().map(|fault| fault.at);
        let operations = self.operations.iter().map(|operation| operation.invoked_ns);
        faults.chain(operations).min().unwrap_or(self.failed_at)
    }

    fn events_until_failure<'a>(&self, trace: &'a [RunTraceLine]) -> &'a [RunTraceLine] {
        let end = trace.partition_point(|line| line.at <= self.failed_at);
        // The next phase starts in the instant in which a liveness check gives up.
        let is_next_phase =
            |line: &RunTraceLine| line.at == self.failed_at && line.source == "phase";
        &trace[..trace.iter().position(is_next_phase).filter(|_| self.is_liveness).unwrap_or(end)]
    }

    fn violating_event(&self, past: &[RunTraceLine]) -> Option<usize> {
        if let Some(key) = self.chain.and_then(|chain| chain.violating_event.as_ref()) {
            return past
                .iter()
                .rposition(|it| (it.at, &it.host, it.word) == (key.0, &key.1, key.2));
        }
        if self.is_liveness || !self.operations.is_empty() {
            let last = self.operations.iter().filter(|it| it.completed_ns == Some(self.failed_at));
            return last.filter_map(|it| completion_of(it, past)).max();
        }
        let hosts = self.violation.blamed_hosts();
        past.iter().rposition(|line| {
            line.at == self.failed_at
                && hosts.contains(&line.host.as_str())
                && !matches!(line.source, "fault" | "phase")
        })
    }

    /// The event that shows each needed fault.
    fn needed_fault_events(&self, past: &[RunTraceLine]) -> BTreeSet<usize> {
        let event_of = |fault: &&FiredFault| {
            let is_start = |line: &RunTraceLine| {
                is_at(line, fault.at) && line.fault().is_some_and(|(kind, _)| kind == fault.kind)
            };
            let index = past.iter().position(is_start)?;
            Some(index + usize::from(is_repeated_by_effect(past, index)))
        };
        self.needed_faults.iter().flatten().filter_map(event_of).collect()
    }

    /// The events of the operations, faults, power losses and messages that are known to matter.
    fn pinned_events(&self, past: &[RunTraceLine]) -> BTreeSet<usize> {
        let mut pinned = self.needed_fault_events(past);
        if pinned.len() > PINNED_MAX {
            pinned.clear();
        }
        pinned.extend((0..past.len()).filter(|at| past[*at].word == CAUSAL_MESSAGE));
        let mut operations: Vec<_> = self.operations.iter().collect();
        operations.sort_by_key(|operation| !operation.blamed);
        pinned.extend(operations.iter().take(PINNED_MAX).filter_map(|it| completion_of(it, past)));
        let is_loss = |line: &RunTraceLine| {
            line.word == "power_lost" && self.power_losses.iter().any(|at| is_at(line, *at))
        };
        pinned.extend((0..past.len()).filter(|at| is_loss(&past[*at])).take(PINNED_MAX));
        // It shares no term with the violation, and may have begun long before.
        let is_recent_computation = |line: &RunTraceLine| {
            line.word == "computes" && line.at + COMPUTATION_AGE_MAX_NS >= self.failed_at
        };
        pinned.extend(past.iter().rposition(is_recent_computation));
        pinned
    }
}

/// The names of the lines that stand for a late or corrupted message on the causal chain, and for a lost one.
pub(crate) const CAUSAL_MESSAGE: &str = "causal_message";
pub(crate) const LOST_MESSAGE: &str = "lost_message";

/// Whether an event such as `power_loss n1` is followed by its effect, which says more.
fn is_repeated_by_effect(trace: &[RunTraceLine], index: usize) -> bool {
    let fault = &trace[index];
    fault.fault().is_some_and(|(_, description)| description == fault.host)
        && trace.get(index + 1).is_some_and(|next| next.source == "host" && next.at == fault.at)
}

/// A fault's event is recorded a few polls after the fault was due.
fn is_at(line: &RunTraceLine, due_at: Time) -> bool {
    line.at.abs_diff(due_at) < 100_000
}

fn completion_of(operation: &ViolationOperation, trace: &[RunTraceLine]) -> Option<usize> {
    let is_match = |line: &RunTraceLine| {
        let text = line.text.split_once(' ').map_or("", |(_, text)| text);
        // The events of a Rust node's client do not spell out the operation.
        let is_node_result = matches!(line.word, "op_ok" | "op_read" | "read_back");
        line.host == operation.host
            && (is_node_result || line.word == "client_completed" && operation.text.contains(text))
    };
    let at = operation.completed_ns?;
    let first = trace.partition_point(|line| line.at < at);
    (first..trace.len()).take_while(|i| trace[*i].at == at).find(|i| is_match(&trace[*i]))
}

fn candidates<'a>(past: &'a [RunTraceLine], quoted: &BTreeSet<usize>) -> Vec<Candidate<'a>> {
    let mut shapes = BTreeMap::new();
    // The rest of a quoted stack trace says nothing new.
    let is_quoted = |line: &RunTraceLine| {
        let mut quoted = quoted.iter().filter_map(|index| past.get(*index));
        line.word == "printed" && quoted.any(|it| it.host == line.host && is_at(line, it.at))
    };
    let is_ranked = |(index, line): &(usize, &RunTraceLine)| {
        !is_quoted(line)
            && !is_repeated_by_effect(past, *index)
            && (line.weight == EventWeight::Story || index + MINOR_EVENTS_MAX >= past.len())
    };
    let candidate = |(index, line): (usize, &'a RunTraceLine)| {
        let next = shapes.len();
        let shape = *shapes.entry(without_digits(&line.text)).or_insert(next);
        Candidate { index, line, terms: Terms::of(&line.text), shape, score: 0.0 }
    };
    past.iter().enumerate().filter(is_ranked).map(candidate).collect()
}

/// Whether a line of output reports a problem.
pub(crate) fn looks_like_error(text: &str) -> bool {
    let text = text.to_lowercase();
    [
        "error",
        "fatal",
        "panic",
        "fail",
        "exception",
        "corrupt",
        "cannot",
        "warn",
        "reject",
        "unknown",
        "timed out",
    ]
    .iter()
    .any(|it| text.contains(it))
}
