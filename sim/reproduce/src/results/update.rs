//! Generates the selected pages and the index, and finds the files that nothing generates.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use kernel::error::Error;
use kernel::outcome::exit;
use kernel::parallel::{each, jobs};
use kernel::scenario::Scenario;
use kernel::session::{Session, known};
use report::interrupt::Interrupt;
use report::progress::Progress;

use super::directory::{Change, ResultsDir, orphans};
use super::index::index;
use super::report_page::{Tables, report_page};
use super::scenario_page::{ScenarioPage, scenario_page};
use super::study_page::update_studies;
use crate::published::score::RunsByScenario;

const INDEX: &str = "README.md";

/// Which pages to generate.
#[derive(Debug)]
pub struct Config {
    /// Scenarios, reports and studies. Empty selects all.
    pub names: Vec<String>,
    /// Compare only, and write nothing.
    pub check: bool,
}

/// What an update or a check found.
#[derive(Debug)]
pub struct Totals {
    /// Pages that were generated, excluding those of studies.
    pub pages: usize,
    /// Files that were not up to date, or that nothing generates.
    pub differing: usize,
    /// Scenarios whose seeds failed, or did not show their symptoms.
    pub failing: usize,
}

/// Writes or checks the selected pages, and passes each change to `observer` as soon as it is known. Returns
/// `None` if interrupted.
pub fn update(
    session: &Session,
    config: &Config,
    interrupt: &Interrupt,
    observer: &mut dyn FnMut(Change<'_>),
) -> Result<Option<Totals>, Error> {
    let mut dir = ResultsDir::open(session, config.check, observer)?;
    let all = session.library.scenario_names();
    let all: Vec<_> =
        all.iter().map(|name| session.scenario(name, &[])).collect::<Result<_, _>>()?;
    let reports = session.library.document_names();
    let studies = session.library.study_names();
    let others = reports.iter().chain(&studies).map(String::as_str);
    let existing: Vec<&str> = all.iter().map(|s| s.name.as_str()).chain(others).collect();
    let asked: Vec<&str> =
        config.names.iter().map(|name| session.registry.report(name).0).collect();
    for name in &asked {
        known(name, existing.iter().copied(), "no scenario, study or report")?;
    }
    let is_selected = |name: &str| asked.is_empty() || asked.contains(&name);
    let (with_page, without_page): (Vec<_>, Vec<_>) = all
        .iter()
        .filter(|s| is_selected(&s.name))
        .partition(|s| s.shows.is_some() || !s.columns.is_empty());
    let mut finished = RunsByScenario::new();
    let Some(failing) = update_scenarios(session, &with_page, &mut dir, &mut finished, interrupt)?
    else {
        return Ok(None);
    };
    let mut pages: BTreeSet<String> = with_page.iter().map(|s| file_name(s)).collect();
    for name in reports.iter().filter(|name| is_selected(name)) {
        let file = format!("{name}.md");
        let committed = fs::read_to_string(dir.path.join(&file)).unwrap_or_default();
        let tables = if config.check {
            Tables::Keep
        } else if asked.is_empty() {
            Tables::KeepUnlessClaimsChanged
        } else {
            Tables::Generate
        };
        let Some(text) = report_page(session, name, &committed, tables, &finished, interrupt)?
        else {
            return Ok(None);
        };
        dir.put(&file, &text)?;
        pages.insert(file);
    }
    for scenario in without_page {
        session.note(&format!(
            "{}: no page, for it has neither [measure] nor [shows]\n",
            scenario.name
        ));
    }
    update_studies(session, &asked, &mut dir)?;
    dir.put(INDEX, &index(session, &all, &dir.path))?;
    pages.insert(INDEX.to_string());
    if asked.is_empty() {
        for file in orphans(&dir.path, &pages)? {
            if file.ends_with(".txt") || file.ends_with(".md") {
                session.note(&format!("results/{file}: nothing generates it; remove it\n"));
                dir.differing += 1;
            }
        }
    }
    Ok(Some(Totals { pages: pages.len(), differing: dir.differing, failing }))
}

fn file_name(scenario: &Scenario) -> String {
    format!("{}.txt", scenario.name)
}

/// Generates the pages of scenarios in parallel, and adds their runs to `all_runs`. Returns how many scenarios
/// failed, or `None` if interrupted.
fn update_scenarios(
    session: &Session,
    scenarios: &[&Arc<Scenario>],
    dir: &mut ResultsDir<'_>,
    all_runs: &mut RunsByScenario,
    interrupt: &Interrupt,
) -> Result<Option<usize>, Error> {
    let mut first_error = None;
    let mut finished = 0;
    let mut failing = 0;
    let mut progress = Progress::of("update-results", scenarios.len() as u64, "pages");
    progress.tick(0, 0);
    let mut put = |scenario: &Scenario, ScenarioPage { text, exit_code, runs }: ScenarioPage| {
        all_runs.insert(scenario.name.clone(), Arc::new(runs));
        progress.clear();
        if exit_code != exit::OK {
            let name = &scenario.name;
            let program = session.registry.program();
            session.note(&format!(
                "{name}: its seeds end with exit code {exit_code}; see `{program} sweep {name}`\n"
            ));
            failing += 1;
        }
        dir.put(&file_name(scenario), &text)?;
        finished += 1;
        progress.tick(finished, 0);
        Ok::<_, Error>(())
    };
    let workers = (jobs(None) / scenarios.len().max(1)).max(1);
    let generate = |i: usize| scenario_page(session, scenarios[i], workers, interrupt);
    each(scenarios.len(), jobs(None), &|| interrupt.is_stopped(), generate, |i, page| {
        // A page that was stopped is no error; the page that stopped it reports its own.
        if let Err(error) =
            page.and_then(|page| page.map_or(Ok(()), |page| put(scenarios[i], page)))
        {
            first_error.get_or_insert(error);
            interrupt.stop().store(true, Ordering::SeqCst);
        }
    });
    progress.clear();
    first_error.map_or(Ok(()), Err)?;
    Ok((!interrupt.is_stopped()).then_some(failing))
}
