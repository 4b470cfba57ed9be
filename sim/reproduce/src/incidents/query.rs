//! Selects incidents by name, keywords or the user's own metrics, and runs them.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use kernel::error::{Error, worst};
use kernel::history::Trace;
use kernel::library::IncidentEntry;
use kernel::outcome::exit;
use kernel::session::{Session, require_known};
use report::progress::Progress;

use super::keywords::best_matches;
use super::observed::{Observed, Similarity};
use super::pair::RunPair;

/// The criteria for selecting incidents.
#[derive(Debug)]
pub struct Query {
    /// The name of one incident or of its fix, or keywords to search for. If empty, all incidents
    /// are selected.
    pub words: Vec<String>,
    /// A file of the user's own metrics. Only incidents with a matching symptom are listed, best match first.
    pub like: Option<PathBuf>,
    /// Whether to run each listed incident with and without its fix.
    pub run: bool,
    /// The seed for all runs.
    pub seed: u64,
    /// The trace level to record if the query names one incident.
    pub trace: Trace,
}

/// The incidents that a query found.
pub struct Matches {
    pub(super) entries: Vec<Entry>,
    /// Whether the query named one incident, which is then the only entry and has been run.
    pub(super) by_name: bool,
}

pub(super) struct Entry {
    pub incident: IncidentEntry,
    /// How the user's metrics compare with the symptoms, if any were given.
    pub similarity: Option<Similarity>,
    /// The runs, if they were requested, or the error that prevents them on this machine.
    pub runs: Option<Result<RunPair, Error>>,
}

impl Matches {
    /// Returns the worst exit code of all runs. An incident that could not be run is an error only
    /// if the query named it.
    pub fn into_exit_code(self) -> Result<i32, Error> {
        let mut code = exit::OK;
        for runs in self.entries.into_iter().filter_map(|entry| entry.runs) {
            match runs {
                Ok(pair) => code = worst([code, pair.exit_code()]),
                Err(error) if self.by_name => return Err(error),
                Err(_) => {}
            }
        }
        Ok(code)
    }
}

/// Finds the incidents that match `query`.
pub fn find(session: &Session, query: &Query) -> Result<Matches, Error> {
    let all = session.library.incidents()?;
    let entry = |incident: &IncidentEntry| Entry {
        incident: incident.clone(),
        similarity: None,
        runs: None,
    };
    if let [name] = &query.words[..]
        && let Some(incident) = all.iter().find(|i| i.name == *name || i.cure == *name)
    {
        let runs = Some(RunPair::run(session, incident, query.seed, query.trace));
        return Ok(Matches { entries: vec![Entry { runs, ..entry(incident) }], by_name: true });
    }
    let mut entries: Vec<Entry> = best_matches(&all, &query.words).into_iter().map(entry).collect();
    if entries.is_empty() && !query.words.is_empty() {
        let names = all.iter().map(|incident| incident.name.as_str());
        require_known(&query.words.join(" "), names, "no incident has the name or keywords")?;
    }
    if let Some(path) = &query.like {
        rank_by_similarity(session, path, &mut entries)?;
    }
    if query.run {
        let mut progress = Progress::of("incidents", entries.len() as u64, "pairs");
        for (done, entry) in (1..).zip(&mut entries) {
            entry.runs = Some(RunPair::run(session, &entry.incident, query.seed, Trace::Off));
            progress.tick(done, 0);
        }
        progress.clear();
    }
    Ok(Matches { entries, by_name: false })
}

/// Keeps the entries with a symptom that the metrics in `path` confirm. Those with the fewest contradicted
/// symptoms come first, then those with the most confirmed ones.
fn rank_by_similarity(
    session: &Session,
    path: &Path,
    entries: &mut Vec<Entry>,
) -> Result<(), Error> {
    let observed = Observed::read(path, session.registry)?;
    for entry in entries.iter_mut() {
        let similarity = observed.compare(&entry.incident.symptoms);
        entry.similarity =
            Some(similarity.map_err(|why| Error::data(format!("{}: {why}", path.display())))?);
    }
    entries.retain(|entry| entry.similarity.iter().any(|s| !s.confirmed.is_empty()));
    entries.sort_by_key(|entry| {
        entry
            .similarity
            .as_ref()
            .map(|s| (s.contradicted.len(), Reverse(s.confirmed.len()), s.unmeasured))
    });
    Ok(())
}
