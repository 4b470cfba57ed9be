//! Keyword search over incidents.

use runner::library::IncidentEntry;
use seed::scenario::PublishedIncident;

/// The number of leading characters of a keyword that must match, so that "stops" finds "stopped".
const KEYWORD_STEM_CHARS: usize = 4;

/// Returns the incidents that contain all `words` or, if there are none, those whose symptom
/// contains at least two. Among these, only the incidents with the most words in their symptom are
/// kept.
pub(super) fn best_keyword_matches<'a>(
    all: &'a [IncidentEntry],
    words: &[String],
) -> Vec<&'a IncidentEntry> {
    let words = words.join(" ").to_lowercase();
    let stem = |word: &str| {
        word.chars()
            .take(if word.contains('_') { usize::MAX } else { KEYWORD_STEM_CHARS })
            .collect()
    };
    let stems: Vec<String> = words.split_whitespace().map(stem).collect();
    let count = |text: &str| {
        let text = text.to_lowercase();
        let has = |stem: &&String| text.split([' ', '/', '(']).any(|word| word.starts_with(*stem));
        stems.iter().filter(has).count()
    };
    let matches_all = |IncidentEntry { name, report, .. }: &IncidentEntry| {
        let PublishedIncident { symptom, system, reported, .. } = report;
        count(&format!("{name} {} {} {}", symptom.0, system.0, reported.0)) == stems.len()
    };
    let rank =
        |incident: &IncidentEntry| (matches_all(incident), count(&incident.report.symptom.0));
    let best = all.iter().map(rank).max().filter(|(matches_all, count)| *matches_all || *count > 1);
    all.iter().filter(|incident| Some(rank(incident)) == best).collect()
}
