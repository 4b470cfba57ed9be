//! Scores the events before a violation. The weights were chosen by reading the reports of injected
//! bugs; `results/measured/reports.md` has the result on other bugs.

use std::collections::BTreeSet;

use explain::investigation::CausalChain;
use host::EventWeight;
use seed::Time;
use seed::outcome::RunTraceLine;

use super::terms::{Terms, without_digits};
use super::{Candidate, LOST_MESSAGE, Query, looks_like_error};

/// The events that end a process or damage its disk.
const DISRUPTIONS: &[&str] =
    &["crashed", "power_lost", "exited", "panicked", "out_of_memory", "disk_harmed"];

pub(super) fn assign(
    candidates: &mut [Candidate<'_>],
    query: &Query<'_>,
    past: &[RunTraceLine],
    culprit: Option<usize>,
) {
    let culprit = culprit.map(|index| &past[index]);
    let wanted = wanted_terms(query, culprit);
    let mut hosts: BTreeSet<String> =
        query.violation.blamed_hosts().into_iter().map(String::from).collect();
    hosts.extend(culprit.map(|line| line.host.clone()));
    let needed_faults = query.needed_fault_events(past);
    add_shared_terms(candidates, &wanted, &Terms::of(query.invariant));
    if hosts.is_empty() && !wanted.names.is_empty() {
        // A consumer group that lags names no host. The best match is by its member.
        hosts.extend(
            candidates
                .iter()
                .max_by(|a, b| a.score.total_cmp(&b.score))
                .map(|it| it.line.host.clone()),
        );
    }
    let instants = decisive_instants(candidates, query, &hosts);
    add_importance(candidates, query, &needed_faults);

    let sorts: BTreeSet<String> = wanted.names.iter().map(|name| without_digits(name)).collect();
    let on_subject = candidates.iter().filter(|it| !it.terms.names.is_disjoint(&wanted.names));
    let kinds_on_subject: BTreeSet<&str> =
        on_subject.map(|it| it.line.word).filter(|word| *word != "printed").collect();
    let load_start =
        past.iter().find(|it| (it.source, it.word) == ("phase", "load")).map_or(0, |it| it.at);
    let mut later_kinds = BTreeSet::new();
    let mut later_mentions = BTreeSet::new();
    for candidate in candidates.iter_mut().rev() {
        let involvement = involvement(candidate, &hosts);
        let Candidate { index, line, terms, score, .. } = candidate;
        let is_about_another = terms.names.is_disjoint(&wanted.names)
            && terms.names.iter().any(|name| {
                kinds_on_subject.contains(line.word) || sorts.contains(&without_digits(name))
            });
        let is_needless_fault = line.source == "fault"
            && query.needed_faults.is_some()
            && !needed_faults.contains(index);
        // A completion repeats the invocation, a node's exit has its program's exit code, and a fault
        // names the links that it cuts.
        let is_redundant = line.word == "client_invoked"
            || line.word == "ended" && line.host.starts_with('n')
            || line.source == "host" && line.word.starts_with("link_");
        let is_chatter = line.word == "printed"
            && terms.names.is_disjoint(&wanted.names)
            && involvement < 0.6
            && !looks_like_error(&line.text);
        if is_chatter || is_about_another || is_needless_fault || is_redundant {
            *score *= 0.2;
        } else if line.at < load_start {
            // The events of the first boot are rare, but every run has them.
            *score *= 0.45;
        } else if later_kinds.insert((&line.host, line.word)) {
            // A host's last event of each kind shows the state in which it was left.
            *score = 1.2 * *score + 0.4;
        }
        // A server may handle a write long after its reply, as a queue's worker does. So a line that
        // names the write matters at any time. Of those with the same first word, only the last counts.
        let is_last_mention = line.word == "printed"
            && line.host.starts_with('n')
            && !query.operations.is_empty()
            && !terms.names.is_disjoint(&wanted.names)
            && later_mentions.insert(line.text.split(' ').nth(1).map(without_digits));
        let nearness = instants
            .iter()
            .map(|(at, weight)| weight * closeness(line.at, *at))
            .fold(if is_last_mention { 0.9 } else { 0.0 }, f64::max);
        *score = (*score + nearness) * involvement * (0.35 + 0.65 * nearness);
    }
}

fn wanted_terms(query: &Query<'_>, culprit: Option<&RunTraceLine>) -> Terms {
    let sentence = query.violation.text.lines().next().unwrap_or_default();
    if query.operations.is_empty() {
        return Terms::of(&format!("{sentence}; {}", culprit.map_or("", |line| &line.text)));
    }
    // The other elements of a collection that was read are not in question, nor are the counts and
    // the operation numbers in the sentence.
    let texts = query.operations.iter().map(|it| {
        let text = it.text.split_once(": ").map_or(it.text.as_str(), |(_, text)| text);
        text.split("-> [").next().unwrap_or(text)
    });
    Terms::of(&texts.collect::<Vec<_>>().join("; "))
}

/// Scores the terms that events share with the violation and with the description of its check.
fn add_shared_terms(candidates: &mut [Candidate<'_>], wanted: &Terms, invariant: &Terms) {
    let mut add = |weight: f64, has_term: &dyn Fn(&Terms) -> bool| {
        let total = candidates.len();
        let matches: Vec<_> = candidates.iter_mut().filter(|it| has_term(&it.terms)).collect();
        let points = weight * (0.3 + rarity(matches.len(), total));
        matches.into_iter().for_each(|it| it.score += points);
    };
    for name in &wanted.names {
        add(3.5, &|terms| terms.names.contains(name));
    }
    let positions: BTreeSet<u64> = wanted.positions.iter().map(|range| range.1).collect();
    // A violation that lists many numbers says less with each.
    let weight = 3.5 / (positions.len() as f64).sqrt();
    for position in positions {
        add(weight, &|terms| terms.has_position(position));
    }
    for word in wanted.words.union(&invariant.words) {
        // A word that the description lacks is particular to this failure, such as a group's name.
        let weight = match (wanted.words.contains(word), invariant.words.contains(word)) {
            (true, false) if !word.contains(' ') => 2.2,
            (true, _) => 1.3,
            _ => 0.6,
        };
        add(weight, &|terms| terms.words.contains(word));
    }
}

/// The times around which the cause is likely, each with a weight.
fn decisive_instants(
    candidates: &[Candidate<'_>],
    query: &Query<'_>,
    hosts: &BTreeSet<String>,
) -> Vec<(Time, f64)> {
    // A read after the final fault only reveals what went wrong earlier.
    let is_read_back = query.operations.iter().any(|it| it.blamed && it.is_final);
    let mut instants = vec![(query.failed_at, if is_read_back { 0.5 } else { 1.0 })];
    // A liveness check may give up long after the clients have.
    let last_request =
        candidates.iter().rfind(|it| query.is_liveness && it.line.source == "client");
    instants.extend(last_request.map(|it| (it.line.at, 0.7)));
    let faults = query.needed_faults.as_deref().unwrap_or_default();
    let weight = 0.8 / (faults.len() as f64).sqrt();
    instants.extend(faults.iter().flat_map(|it| [(it.at, weight), (it.at + it.lasts, weight)]));
    let completions =
        query.operations.iter().filter(|it| !it.is_final).filter_map(|it| it.completed_ns);
    instants.extend(completions.chain(query.power_losses.iter().copied()).map(|at| (at, 0.9)));
    // The best match shows when the subject was last touched, such as the last entry that a stuck
    // follower applied.
    let earlier = candidates.iter().filter(|it| it.line.at < query.failed_at && it.score > 0.0);
    let rank = |it: &Candidate<'_>| it.score * involvement(it, hosts);
    instants.extend(earlier.max_by(|a, b| rank(a).total_cmp(&rank(b))).map(|it| (it.line.at, 0.9)));
    instants
}

/// Scores what makes an event worth seeing whatever its terms.
fn add_importance(
    candidates: &mut [Candidate<'_>],
    query: &Query<'_>,
    needed_faults: &BTreeSet<usize>,
) {
    let total = candidates.len();
    let mut shape_counts = vec![0; total];
    candidates.iter().for_each(|it| shape_counts[it.shape] += 1);
    for Candidate { index, line, shape, score, .. } in candidates {
        let is_cause =
            |chain: &CausalChain| chain.events.contains(&(line.at, line.host.clone(), line.word));
        let is_restart = line.word == "booted" && line.text != "boot 1";
        let bonuses = [
            (1.0, line.weight == EventWeight::Story || line.word == LOST_MESSAGE),
            (1.0, needed_faults.contains(index)),
            (2.0, is_restart || DISRUPTIONS.contains(&line.word)),
            (if line.word == "printed" { 2.0 } else { 0.5 }, looks_like_error(&line.text)),
            (2.0, query.chain.is_some_and(is_cause)),
        ];
        *score +=
            bonuses.iter().filter(|(_, applies)| *applies).map(|(points, _)| points).sum::<f64>();
        *score += 2.0 * rarity(shape_counts[*shape], total).powi(2);
    }
}

/// How much an event has to do with the blamed hosts.
fn involvement(Candidate { line, terms, .. }: &Candidate<'_>, hosts: &BTreeSet<String>) -> f64 {
    if line.source == "phase" {
        0.4
    } else if line.source != "fault" && hosts.contains(&line.host) {
        1.0
    } else if !terms.hosts.is_disjoint(hosts) || hosts.is_empty() {
        0.85
    } else if line.host.starts_with('n') && !hosts.iter().any(|host| host.starts_with('n')) {
        // Only clients are named, so any node may be at fault.
        0.75
    } else {
        0.5
    }
}

/// From 1 for something that one event has, to 0 for something that all have.
fn rarity(count: usize, total: usize) -> f64 {
    1.0 - (count.max(1) as f64).ln() / (total.max(2) as f64).ln()
}

/// From 1 at the same instant, through a half at 100 ms, towards 0.
fn closeness(a: Time, b: Time) -> f64 {
    1.0 / (1.0 + (a.abs_diff(b) as f64 / 1e8).sqrt())
}
