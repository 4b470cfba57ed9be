//! Keyword search over incidents.

use kernel::library::Told;
use kernel::scenario::Incident;

/// Words match if this many leading characters do, as in "stops" and "stopped".
const STEM: usize = 4;

/// The incidents that contain all `words` or, failing that, whose symptom contains several of them. Of those,
/// only the ones whose symptom contains the most are returned.
pub(super) fn best_matches<'a>(all: &'a [Told], words: &[String]) -> Vec<&'a Told> {
    let words = words.join(" ").to_lowercase();
    let stem = |word: &str| {
        word.chars().take(if word.contains('_') { usize::MAX } else { STEM }).collect()
    };
    let stems: Vec<String> = words.split_whitespace().map(stem).collect();
    let count = |text: &str| {
        let text = text.to_lowercase();
        let has = |stem: &&String| text.split([' ', '/', '(']).any(|word| word.starts_with(*stem));
        stems.iter().filter(has).count()
    };
    let whole = |Told { name, report, .. }: &Told| {
        let Incident { symptom, system, reported, .. } = report;
        count(&format!("{name} {} {} {}", symptom.0, system.0, reported.0)) == stems.len()
    };
    let rank = |incident: &Told| (whole(incident), count(&incident.report.symptom.0));
    let best = all.iter().map(rank).max().filter(|(whole, count)| *whole || *count > 1);
    all.iter().filter(|incident| Some(rank(incident)) == best).collect()
}
