//! Selects incidents by name, keywords or the user's own metrics, and runs them.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use report::progress::ProgressLine;
use runner::error::{Error, worst_exit_code};
use runner::library::IncidentEntry;
use runner::session::{Session, require_known_name};
use seed::history::Trace;
use seed::outcome::exit;

use super::keywords::best_keyword_matches;
use super::observed::{SymptomComparison, UserObservations};
use super::pair::IncidentRunPair;

/// The criteria for selecting incidents.
#[derive(Debug)]
pub struct IncidentQuery {
    /// The name of one incident or of its fix, or keywords to search for. If empty, all incidents
    /// are selected.
    pub keywords: Vec<String>,
    /// A file of the user's own metrics. Only incidents with a matching symptom are listed, best
    /// match first.
    pub user_metrics_file: Option<PathBuf>,
    /// Whether to run each listed incident with and without its fix.
    pub run_matches: bool,
    /// The seed for all runs.
    pub seed: u64,
    /// The trace level to record if the query names one incident.
    pub trace_level: Trace,
}

/// The incidents that a query found.
pub struct IncidentMatches {
    pub(super) entries: Vec<IncidentMatch>,
    /// Whether the query named one incident, which is then the only entry and has been run.
    pub(super) matched_by_name: bool,
}

pub(super) struct IncidentMatch {
    pub incident: IncidentEntry,
    /// How the user's metrics compare with the symptoms, if any were given.
    pub similarity: Option<SymptomComparison>,
    /// The runs, if they were requested, or the error that prevents them on this machine.
    pub reproduction_runs: Option<Result<IncidentRunPair, Error>>,
}

impl IncidentMatches {
    /// Returns the worst exit code of all runs. An incident that could not be run is an error only
    /// if the query named it.
    pub fn into_exit_code(self) -> Result<i32, Error> {
        let mut code = exit::OK;
        for runs in self.entries.into_iter().filter_map(|entry| entry.reproduction_runs) {
            match runs {
                Ok(pair) => code = worst_exit_code([code, pair.exit_code()]),
                Err(error) if self.matched_by_name => return Err(error),
                Err(_) => {}
            }
        }
        Ok(code)
    }
}

/// Finds the incidents that match `query`.
pub fn find_incidents(session: &Session, query: &IncidentQuery) -> Result<IncidentMatches, Error> {
    let all = session.library.incidents()?;
    let entry = |incident: &IncidentEntry| IncidentMatch {
        incident: incident.clone(),
        similarity: None,
        reproduction_runs: None,
    };
    if let [name] = &query.keywords[..]
        && let Some(incident) = all.iter().find(|i| i.name == *name || i.cure == *name)
    {
        let reproduction_runs =
            Some(IncidentRunPair::run(session, incident, query.seed, query.trace_level));
        return Ok(IncidentMatches {
            entries: vec![IncidentMatch { reproduction_runs, ..entry(incident) }],
            matched_by_name: true,
        });
    }
    let mut entries: Vec<IncidentMatch> =
        best_keyword_matches(&all, &query.keywords).into_iter().map(entry).collect();
    if entries.is_empty() && !query.keywords.is_empty() {
        let names = all.iter().map(|incident| incident.name.as_str());
        require_known_name(
            &query.keywords.join(" "),
            names,
            "no incident has the name or keywords",
        )?;
    }
    if let Some(path) = &query.user_metrics_file {
        filter_and_rank_by_metrics(session, path, &mut entries)?;
    }
    if query.run_matches {
        let mut progress = ProgressLine::for_slow_items("incidents", entries.len() as u64, "pairs");
        for (done, entry) in (1..).zip(&mut entries) {
            entry.reproduction_runs =
                Some(IncidentRunPair::run(session, &entry.incident, query.seed, Trace::Off));
            progress.tick(done, 0);
        }
        progress.clear();
    }
    Ok(IncidentMatches { entries, matched_by_name: false })
}

/// Keeps the entries with a symptom that the metrics in `path` confirm. Those with the fewest
/// contradicted symptoms come first, then those with the most confirmed ones.
fn filter_and_rank_by_metrics(
    session: &Session,
    path: &Path,
    entries: &mut Vec<IncidentMatch>,
) -> Result<(), Error> {
    let observed = UserObservations::read_file(path, session.registry)?;
    for entry in entries.iter_mut() {
        let similarity = observed.compare_with_symptoms(&entry.incident.symptoms);
        entry.similarity = Some(
            similarity.map_err(|why| Error::invalid_data(format!("{}: {why}", path.display())))?,
        );
    }
    entries.retain(|entry| entry.similarity.iter().any(|s| !s.confirmed_symptoms.is_empty()));
    entries.sort_by_key(|entry| {
        entry.similarity.as_ref().map(|s| {
            (s.contradicted_symptoms.len(), Reverse(s.confirmed_symptoms.len()), s.unmeasured_count)
        })
    });
    Ok(())
}
