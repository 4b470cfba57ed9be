//! The timeline of a run: up to 20 relevant events, each with the state of every node at that time.
//!
//! For a failed run, `relevance` selects the events.
//! For a scenario with `[shows]`, it centres on the first re-election or follows the symptom through
//! the load, and for other runs it centres on the first fault. If there is none of these, it shows the
//! first occurrences of each kind of event.
//!
//! Elections are detected from the nodes' state symbols, so this module is independent of node
//! types. Repeated events are merged into one line. The final power loss is omitted, because every
//! run has one.

use std::collections::{BTreeMap, BTreeSet};

use host::EventWeight;
use performance::series::Quantity;
use seed::outcome::RunTraceLine;

use super::curves::quantity_of_metric;
use super::labels::HostLabels;
use crate::terminal::ColourMode;
use crate::text::{format_virtual_time, humanise_units};

/// The maximum number of lines in a timeline.
pub const TIMELINE_LINES_MAX: usize = 20;

/// How many of the `TIMELINE_LINES_MAX` lines precede the election, or the fault, on which a
/// timeline centres.
const LINES_BEFORE_ELECTION: usize = 9;
const LINES_BEFORE_FAULT: usize = 5;
/// The events of an election that say nothing about its cause.
const ROUTINE_IN_ELECTIONS: [&str; 3] = ["follower", "follows", "pre_candidate"];
/// The time after the first election that still counts as the start-up.
const START_UP_NS: u64 = 100_000_000;
/// With more nodes than this, each node's state column is one character wide.
const WIDE_COLUMN_NODES_MAX: usize = 9;
/// The maximum width of the event column. A longer event shifts its own state symbols instead of
/// widening every line.
const EVENT_WIDTH_MAX: usize = 44;

/// The indentation of the legend.
pub(crate) const TIMELINE_LEGEND_INDENT: usize = 23;
const LEGEND_WITH_ROLES: &str =
    ". follower   C candidate   L leader   ~ paused or stalled   # down";
/// The legend of nodes that report no role.
const LEGEND_WITHOUT_ROLES: &str = ". up   ~ paused or stalled   # down";

/// The events selected for a timeline, as indexes into the trace.
#[derive(Debug, PartialEq, Eq)]
pub struct TimelineSelection {
    /// The selected events, in ascending order.
    pub event_indexes: Vec<usize>,
    /// The events marked with `!`: faults, and the events on which the timeline centres.
    pub highlighted: BTreeSet<usize>,
}

/// Selects up to `max_lines` events for a run whose symptoms are the `metrics`: around the first
/// re-election or fault, or else from the whole load, because the symptom builds up gradually.
pub(crate) fn select_for_symptoms(
    trace: &[RunTraceLine],
    metrics: &[&str],
    max_lines: usize,
) -> TimelineSelection {
    let is_about_leaders = |metric: &&str| {
        matches!(quantity_of_metric(metric), Some(Quantity::Leader | Quantity::Lease))
    };
    let election = first_reelection_anchor(trace);
    let fault = first_fault_anchor(trace);
    if let Some((election, _)) = election.filter(|_| metrics.iter().any(is_about_leaders)) {
        return select_election(trace_before_final_fault(trace), election, max_lines);
    }
    if metrics.is_empty() || fault.is_some() {
        return select_around_anchor(trace, election.or(fault), max_lines);
    }
    let lines = select_across_load(trace_before_final_fault(trace), metrics, max_lines);
    if lines.is_empty() {
        return select_around_anchor(trace, election, max_lines);
    }
    highlight_faults_and_anchor(trace, lines, None)
}

/// Selects the events around the candidacy at `anchor`. What the followers do in an election gives
/// way to the faults and the work that came before it.
fn select_election(trace: &[RunTraceLine], anchor: usize, max_lines: usize) -> TimelineSelection {
    let is_routine = |index: &usize| ROUTINE_IN_ELECTIONS.contains(&trace[*index].word);
    let all: Vec<usize> = notable_events(trace).filter(|index| !is_routine(index)).collect();
    let from = all.partition_point(|index| *index < anchor).saturating_sub(max_lines / 2);
    let lines = all[from..].iter().copied().take(max_lines).collect();
    highlight_faults_and_anchor(trace, lines, Some(anchor))
}

/// Selects evenly from the events after the start-up: those that a metric is named after, on one host,
/// and the notable ones.
fn select_across_load(trace: &[RunTraceLine], metrics: &[&str], max_lines: usize) -> Vec<usize> {
    let load = trace.iter().position(|l| l.source == "phase" && l.word == "load").unwrap_or(0);
    // A few events of the followers come after the first leader's.
    let first_leader_at = trace.iter().find(|l| l.marks.contains(&'L')).map(|l| l.at + START_UP_NS);
    let is_after_start_up =
        |index: &usize| *index >= load && first_leader_at.is_none_or(|at| trace[*index].at > at);
    let stems = metrics.iter().filter_map(|metric| match quantity_of_metric(metric) {
        Some(Quantity::Heap) => Some("collected"),
        _ => metric.split('_').next().map(|stem| stem.trim_end_matches('s')),
    });
    let stems: Vec<&str> = stems.collect();
    let is_named = |index: &usize| stems.iter().any(|stem| trace[*index].word.starts_with(stem));
    let mut named: Vec<usize> =
        (0..trace.len()).filter(is_after_start_up).filter(is_named).collect();
    let host = named.last().map(|index| &trace[*index].host);
    named.retain(|index| Some(&trace[*index].host) == host);
    let notable = notable_events(trace).filter(is_after_start_up);
    let notable: Vec<usize> = notable.filter(|index| !is_named(index)).collect();
    let named_count = named.len().min(max_lines - notable.len().min(max_lines / 3));
    let mut lines: Vec<usize> =
        spread(&named, named_count).chain(spread(&notable, max_lines - named_count)).collect();
    lines.sort_unstable();
    lines
}

/// Up to `count` of `all`, evenly spaced and with the last one.
fn spread(all: &[usize], count: usize) -> impl Iterator<Item = usize> {
    let count = count.min(all.len());
    (1..=count).map(move |nth| all[nth * all.len() / count - 1])
}

/// Selects up to `max_lines` events around the first fault, or else the first re-election.
pub(crate) fn select_around_fault(trace: &[RunTraceLine], max_lines: usize) -> TimelineSelection {
    let anchor = first_fault_anchor(trace).or_else(|| first_reelection_anchor(trace));
    select_around_anchor(trace, anchor, max_lines)
}

/// Selects events around `anchor`, given as (trace index, lines before it). Without an anchor,
/// selects first occurrences.
fn select_around_anchor(
    trace: &[RunTraceLine],
    anchor: Option<(usize, usize)>,
    max_lines: usize,
) -> TimelineSelection {
    let Some((anchor, before)) = anchor else { return select_first_occurrences(trace, max_lines) };
    let all: Vec<usize> = notable_events(trace_before_final_fault(trace)).collect();
    let at = all.partition_point(|i| *i < anchor);
    let from = at.saturating_sub(before * max_lines / TIMELINE_LINES_MAX);
    let to = (from + max_lines).min(all.len());
    highlight_faults_and_anchor(trace, all[from..to].to_vec(), Some(anchor))
}

/// Selects the first occurrence of each kind of event, then the second, and so on.
fn select_first_occurrences(trace: &[RunTraceLine], max_lines: usize) -> TimelineSelection {
    let mut seen: BTreeMap<&str, usize> = BTreeMap::new();
    let ranked = notable_events(trace_before_final_fault(trace)).map(|i| {
        let times = seen.entry(trace[i].word).or_default();
        *times += 1;
        (*times, i)
    });
    let mut ranked: Vec<(usize, usize)> = ranked.collect();
    ranked.sort_unstable();
    let mut lines: Vec<usize> = ranked.into_iter().take(max_lines).map(|(_, i)| i).collect();
    lines.sort_unstable();
    highlight_faults_and_anchor(trace, lines, None)
}

fn trace_before_final_fault(trace: &[RunTraceLine]) -> &[RunTraceLine] {
    let end = trace.iter().position(|l| l.source == "phase" && l.word == "blackout");
    &trace[..end.unwrap_or(trace.len())]
}

/// Returns the indexes of notable events, skipping consecutive duplicates.
fn notable_events(trace: &[RunTraceLine]) -> impl Iterator<Item = usize> {
    let mut last = None;
    let notable = trace.iter().enumerate().filter(|(_, l)| l.weight >= EventWeight::Story);
    notable
        .filter(move |(_, l)| !last.replace(*l).is_some_and(|last| is_same_event(last, l)))
        .map(|(i, _)| i)
}

fn is_same_event(a: &RunTraceLine, b: &RunTraceLine) -> bool {
    (&a.host, &a.text, &a.marks) == (&b.host, &b.text, &b.marks)
}

/// Counts the consecutive duplicates of event `at` among the notable events before `next`.
fn count_duplicates_after(trace: &[RunTraceLine], at: usize, next: Option<usize>) -> usize {
    let rest = &trace[at + 1..next.unwrap_or(trace.len()).max(at + 1)];
    let notable = rest.iter().filter(|l| l.weight >= EventWeight::Story);
    notable.take_while(|l| is_same_event(&trace[at], l)).count()
}

fn highlight_faults_and_anchor(
    trace: &[RunTraceLine],
    event_indexes: Vec<usize>,
    anchor: Option<usize>,
) -> TimelineSelection {
    let highlighted = event_indexes.iter().copied();
    let highlighted =
        highlighted.filter(|i| trace[*i].source == "fault" || Some(*i) == anchor).collect();
    TimelineSelection { event_indexes, highlighted }
}

/// Finds the first event at which a node becomes a candidate after there has been a leader. Returns
/// it as an anchor for `select_around_anchor`.
fn first_reelection_anchor(trace: &[RunTraceLine]) -> Option<(usize, usize)> {
    let trace = trace_before_final_fault(trace);
    let first_leader = trace.iter().position(|l| l.marks.contains(&'L'))?;
    let becomes_candidate = |i: &usize| {
        let was = &trace[i - 1].marks;
        let is = &trace[*i].marks;
        was.iter().zip(is).any(|(was, is)| *was != 'C' && *is == 'C')
    };
    Some(((first_leader + 1..trace.len()).find(becomes_candidate)?, LINES_BEFORE_ELECTION))
}

/// Finds the first fault, and returns it as an anchor for `select_around_anchor`.
fn first_fault_anchor(trace: &[RunTraceLine]) -> Option<(usize, usize)> {
    Some((trace.iter().position(|l| l.source == "fault")?, LINES_BEFORE_FAULT))
}

/// Renders the selected events, with a heading, a legend and the groups of the hosts.
pub(crate) fn render_labelled_timeline(
    trace: &[RunTraceLine],
    selection: &TimelineSelection,
    labels: &HostLabels,
    colour: ColourMode,
) -> String {
    let indexes = &selection.event_indexes;
    let lines = indexes.iter().map(|index| &trace[*index]);
    let heads = lines.clone().map(|l| split_summary_and_details(l, labels).0.chars().count());
    let width = heads.filter(|n| *n <= EVENT_WIDTH_MAX).max().unwrap_or(0).max(18);
    let sources = lines.clone().map(|l| l.source.len()).max().unwrap_or(0);
    let nodes = lines.map(|l| l.marks.len()).max().unwrap_or(0);
    let clock = indexes.last().map_or(0, |i| format_virtual_time(trace[*i].at).len());
    let margin = 4 + clock + 2 + sources + 2 + width + 2;
    let mut out = format!("{:<margin$}{}\n", "  timeline", node_column_header(nodes));
    for (at, index) in indexes.iter().enumerate() {
        let line = &trace[*index];
        let highlighted = selection.highlighted.contains(index);
        let repeat_count = count_duplicates_after(trace, *index, indexes.get(at + 1).copied());
        let (head, note) = split_summary_and_details(line, labels);
        let times =
            if repeat_count > 0 { format!("  {} times", repeat_count + 1) } else { String::new() };
        // After a long line of output, the symbols would seem to be part of it.
        let is_overlong = line.word == "printed" && head.chars().count() > width;
        let states = if is_overlong { String::new() } else { format_node_states(line) };
        let mark = if highlighted { "!" } else { " " };
        let text = format!(
            "  {mark} {:>clock$}  {:<sources$}  {head:<width$}   {}  {note}{times}",
            format_virtual_time(line.at),
            line.source,
            states
        );
        let text = text.trim_end();
        out.push_str(&if highlighted { colour.bold(text) } else { text.to_string() });
        out.push('\n');
    }
    let has_roles = trace.iter().flat_map(|line| &line.marks).any(|mark| !" .~#".contains(*mark));
    let legend = if has_roles { LEGEND_WITH_ROLES } else { LEGEND_WITHOUT_ROLES };
    let indent = " ".repeat(margin.min(TIMELINE_LEGEND_INDENT));
    out.push_str(&format!("{indent}{}\n", colour.dim(legend)));
    out.extend(labels.legend().map(|hosts| format!("{indent}{}\n", colour.dim(&hosts))));
    out
}

/// Renders every line of a trace.
pub fn render_full_trace(trace: &[RunTraceLine], colour: ColourMode) -> String {
    let lines = (0..trace.len()).collect();
    let selection = highlight_faults_and_anchor(trace, lines, None);
    render_labelled_timeline(trace, &selection, &HostLabels::default(), colour).replacen(
        "  timeline",
        "  trace   ",
        1,
    )
}

fn node_column_header(nodes: usize) -> String {
    if nodes > WIDE_COLUMN_NODES_MAX {
        return format!("n1 to n{nodes}");
    }
    (1..=nodes).map(|n| format!("n{n}  ")).collect::<String>().trim_end().to_string()
}

fn format_node_states(line: &RunTraceLine) -> String {
    let gap = if line.marks.len() > WIDE_COLUMN_NODES_MAX { "" } else { "   " };
    line.marks.iter().map(|m| format!("{m}{gap}")).collect()
}

/// Splits an event into its summary (host and action) and its details.
fn split_summary_and_details<'a>(line: &'a RunTraceLine, labels: &HostLabels) -> (String, &'a str) {
    let (head, note) = line
        .text
        .split_once(", ")
        .filter(|(head, _)| !head.contains(['{', '[']))
        .unwrap_or((&line.text, ""));
    match line.source {
        "fault" => (labels.label_all(&humanise_units(&line.text)), ""),
        "phase" => (line.text.clone(), ""),
        // A program's output may contain commas, so it is not split.
        "program" if line.word == "request_unserved" => {
            (format!("{} {}", labels.label(&line.host), labels.label_sentence(&line.text)), "")
        }
        "program" | "history" => (format!("{} {}", labels.label(&line.host), line.text), ""),
        _ => (format!("{} {head}", labels.label(&line.host)), note),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn make_trace_line(
        at: u64,
        host: &str,
        word: &'static str,
        weight: EventWeight,
        marks: &str,
    ) -> RunTraceLine {
        let host = host.to_string();
        let term = if at < 1_000 { at } else { 2 };
        let text = format!("{word}, term {term}");
        let source = if word == "crash" { "fault" } else { "raft" };
        RunTraceLine { at, host, source, word, text, weight, marks: marks.chars().collect() }
    }

    #[test]
    fn timeline_centres_on_the_first_reelection() {
        let mut trace = vec![make_trace_line(0, "n1", "candidate", EventWeight::Story, "C.")];
        trace.push(make_trace_line(1, "n1", "leader", EventWeight::Story, "L."));
        trace.extend((2..40).map(|i| make_trace_line(i, "n1", "work", EventWeight::Story, "L.")));
        trace.push(make_trace_line(40, "n2", "candidate", EventWeight::Story, "LC"));
        trace.extend((41..60).map(|i| make_trace_line(i, "n2", "work", EventWeight::Story, "LC")));
        let selection = select_for_symptoms(&trace, &[], TIMELINE_LINES_MAX);
        assert_eq!(selection.event_indexes, (31..51).collect::<Vec<_>>());
        assert_eq!(selection.highlighted, BTreeSet::from([40]));
        assert_eq!(
            select_for_symptoms(&trace, &[], 10).event_indexes,
            (36..46).collect::<Vec<_>>()
        );
    }

    #[test]
    fn timeline_centres_on_the_first_fault_and_omits_the_final_fault() {
        let mut trace: Vec<RunTraceLine> =
            (0..9).map(|i| make_trace_line(i, "n1", "work", EventWeight::Story, "L.")).collect();
        trace.push(make_trace_line(9, "n1", "crash", EventWeight::Story, "#."));
        let mut blackout = make_trace_line(10, "n1", "blackout", EventWeight::Story, "##");
        blackout.source = "phase";
        trace.extend([blackout, make_trace_line(11, "n1", "work", EventWeight::Story, "..")]);
        assert_eq!(
            select_around_fault(&trace, TIMELINE_LINES_MAX).event_indexes,
            (4..10).collect::<Vec<_>>()
        );
    }

    #[test]
    fn without_an_anchor_first_occurrences_are_preferred() {
        let mut trace: Vec<RunTraceLine> =
            (0..30).map(|i| make_trace_line(i, "n1", "work", EventWeight::Story, "L.")).collect();
        trace[27] = make_trace_line(27, "n1", "late", EventWeight::Story, "L.");
        trace[28] = make_trace_line(28, "n1", "late", EventWeight::Story, "L.");
        trace[29] = make_trace_line(29, "n1", "small", EventWeight::Detail, "L.");
        let selection = select_for_symptoms(&trace, &[], 5);
        assert_eq!(
            selection,
            TimelineSelection {
                event_indexes: vec![0, 1, 2, 27, 28],
                highlighted: BTreeSet::new()
            }
        );
        assert_eq!(
            select_for_symptoms(&[], &[], TIMELINE_LINES_MAX).event_indexes,
            Vec::<usize>::new()
        );
    }

    #[test]
    fn repeated_events_are_merged() {
        let mut trace = vec![make_trace_line(1, "n1", "work", EventWeight::Story, "L."); 5];
        trace.insert(2, make_trace_line(1, "n2", "small", EventWeight::Detail, "L."));
        trace.push(make_trace_line(2, "n1", "work", EventWeight::Story, "L."));
        let selection = select_for_symptoms(&trace, &[], TIMELINE_LINES_MAX);
        assert_eq!(selection.event_indexes, [0, 6]);
        let text =
            render_labelled_timeline(&trace, &selection, &HostLabels::default(), ColourMode::Off);
        assert!(text.contains("term 1  5 times\n") && text.contains("term 2\n"), "{text}");
        assert!(!render_full_trace(&trace, ColourMode::Off).contains("times"));
    }

    #[test]
    fn timeline_has_the_expected_layout() {
        let trace = vec![
            make_trace_line(20_288_114_000, "n1", "candidate", EventWeight::Story, "C...."),
            make_trace_line(20_301_305_000, "n3", "crash", EventWeight::Story, "C.#.."),
        ];
        let selection = select_around_fault(&trace, TIMELINE_LINES_MAX);
        let text =
            render_labelled_timeline(&trace, &selection, &HostLabels::default(), ColourMode::Off);
        let want = [
            "  timeline                                 n1  n2  n3  n4  n5",
            "    20.288 114  raft   n1 candidate         C   .   .   .   .     term 2",
            "  ! 20.301 305  fault  crash, term 2        C   .   #   .   .",
            "                       . follower   C candidate   L leader   ~ paused or stalled   # down",
        ];
        assert_eq!(text.lines().collect::<Vec<_>>(), want);
    }
}
