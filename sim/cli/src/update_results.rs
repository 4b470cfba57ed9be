//! `update-results`: writes `results/SCENARIO.txt` for every scenario that shows something or names
//! columns: the page of seed 7 as `run` prints it, and what the first seeds sum up to: ten, or as many as
//! the scenario has for CI if those are fewer. Results of studies lie below `results/studies` (`study`).
//! Nothing in a file depends on wall clocks or on the machine, so `--check` may compare byte by byte; only
//! digests are masked, for they change with every change of code. Files are never edited by hand. Seeds
//! that fail, or do not show what the scenario shows, are not accepted by `--check`, whatever the page
//! says: whose seeds are all summed up needs no sweep besides.
//!
//! And `results/REPORT.md` for every report that scenarios make claims of, with all its seeds;
//! `--check` has time for the first two of them, and compares the section that they make (`document`). What
//! all files answer is said by `results/README.md` (`index`), which is renewed with any of them.

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use kernel::history::Trace;
use kernel::outcome::{Examined, exit};
use kernel::run::Options;
use kernel::scenario::Scenario;

use crate::args::UpdateResults as Args;
use crate::delta::delta;
use crate::document;
use crate::gather::{Order, gather};
use crate::index::index;
use kernel::error::Error;
use kernel::files::write_atomically;
use kernel::parallel::{each, jobs};
use kernel::session::{Session, known};
use report::interrupt::Interrupt;
use report::progress::Progress;
use report::run::page::{Digest, Figures, Page};
use report::sweep::Summary;
use report::terminal::{Paint, err, out};

/// The seed whose page is kept, and which the tour shows.
pub const SEED: u64 = 7;
/// So many seeds are summed up at most.
const SEEDS_MAX: u64 = 10;

/// What the other files answer.
const INDEX: &str = "README.md";

/// What is to be kept of a scenario, and the exit code of its seeds.
struct Made {
    text: String,
    code: i32,
}

/// What became of the files.
#[derive(Default)]
struct Files {
    names: BTreeSet<String>,
    differing: usize,
    failing: usize,
}

impl Files {
    fn put(&mut self, dir: &Path, file: String, text: &str, args: &Args) -> Result<(), Error> {
        self.differing += usize::from(put(&dir.join(&file), &file, text, args)?);
        self.names.insert(file);
        Ok(())
    }
}

/// Writes or compares all results.
pub fn update_results(session: &Session, args: &Args) -> Result<i32, Error> {
    let Some(dir) = session.library.results() else {
        return Err(Error::usage("update-results works in the project's folder"));
    };
    fs::create_dir_all(&dir).map_err(|e| Error::io(&dir, &e))?;
    let all = session.library.scenario_names();
    let all: Vec<_> =
        all.iter().map(|name| session.scenario(name, &[])).collect::<Result<_, _>>()?;
    let reports = session.library.document_names();
    let studies = session.library.study_names();
    let others = reports.iter().chain(&studies).map(String::as_str);
    let there: Vec<&str> = all.iter().map(|s| s.name.as_str()).chain(others).collect();
    let asked: Vec<&str> = args.names.iter().map(|name| session.registry.report(name).0).collect();
    for name in &asked {
        known(name, there.iter().copied(), "no scenario, study or report")?;
    }
    let meant = |name: &str| asked.is_empty() || asked.contains(&name);
    let (told, untold): (Vec<_>, Vec<_>) = all
        .iter()
        .filter(|s| meant(&s.name))
        .partition(|s| s.shows.is_some() || !s.columns.is_empty());
    let interrupt = Interrupt::listen()?;
    interrupt.last_words(|| std::process::exit(exit::INTERRUPTED));
    let mut files = Files::default();
    if !scenarios(session, &told, args, &dir, &interrupt, &mut files)? {
        return Ok(exit::INTERRUPTED);
    }
    for name in reports.iter().filter(|name| meant(name)) {
        let file = format!("{name}.md");
        let known = args.check.then(|| fs::read_to_string(dir.join(&file)).unwrap_or_default());
        let text = document::page(session, name, known.as_deref(), &interrupt)?;
        let Some(text) = text else { return Ok(exit::INTERRUPTED) };
        files.put(&dir, file, &text, args)?;
    }
    for scenario in untold {
        err(&format!("{}: no page, for it has neither [measure] nor [shows]\n", scenario.name));
    }
    files.differing += crate::study::update_results(session, args, &meant)?;
    files.put(&dir, INDEX.to_string(), &index(session, &all, &dir)?, args)?;
    if args.names.is_empty() {
        files.differing += orphans(&dir, &files.names)?;
    }
    let Files { names, differing, failing } = files;
    let pages = names.len();
    let what = if args.check { "differ" } else { "were written" };
    err(&format!("{pages} pages besides those of studies; {differing} in all {what}\n"));
    Ok(if args.check && differing + failing > 0 { exit::SAFETY } else { exit::OK })
}

/// The pages of scenarios, each as soon as it is there; false if a signal came.
fn scenarios(
    session: &Session,
    told: &[&Arc<Scenario>],
    args: &Args,
    dir: &Path,
    interrupt: &Interrupt,
    files: &mut Files,
) -> Result<bool, Error> {
    let stop = interrupt.stop();
    let mut trouble = None;
    let mut progress = Progress::of("update-results", told.len() as u64, "pages");
    progress.tick(0, 0);
    let mut keep = |scenario: &Scenario, Made { text, code }: Made| {
        progress.clear();
        if code != exit::OK {
            let name = &scenario.name;
            let program = session.registry.program();
            err(&format!(
                "{name}: its seeds end with exit code {code}; see `{program} sweep {name}`\n"
            ));
            files.failing += 1;
        }
        files.put(dir, format!("{}.txt", scenario.name), &text, args)?;
        progress.tick(files.names.len() as u64, 0);
        Ok::<_, Error>(())
    };
    let workers = (jobs(None) / told.len().max(1)).max(1);
    let make = |i: usize| result(session, told[i], workers, interrupt);
    each(told.len(), jobs(None), &|| stop.load(Ordering::SeqCst), make, |i, page| {
        // A page that was stopped says nothing; another one may say why.
        let kept = page.and_then(|page| page.map_or(Ok(()), |page| keep(told[i], page)));
        if let Err(failure) = kept {
            trouble.get_or_insert(failure);
            stop.store(true, Ordering::SeqCst);
        }
    });
    progress.clear();
    trouble.map_or(Ok(()), Err)?;
    Ok(!stop.load(Ordering::SeqCst))
}

/// Writes a result, or says how it differs. True if it was not what is there.
pub fn put(path: &Path, file: &str, text: &str, args: &Args) -> Result<bool, Error> {
    let before = match fs::read_to_string(path) {
        Ok(before) => before,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(Error::io(path, &error)),
    };
    let Some(difference) = delta(&before, text) else { return Ok(false) };
    if args.check {
        out(&format!("results/{file} differs (- committed, + generated)\n{difference}\n"));
    } else {
        write_atomically(path, text)?;
        out(&format!("results/{file} written\n"));
    }
    Ok(true)
}

/// Results that nothing generates any more.
fn orphans(dir: &Path, names: &BTreeSet<String>) -> Result<usize, Error> {
    let entries = fs::read_dir(dir).map_err(|e| Error::io(dir, &e))?;
    let files = entries.filter_map(|e| e.ok()?.file_name().into_string().ok());
    let mut orphans: Vec<String> = files
        .filter(|f| f.ends_with(".txt") || f.ends_with(".md"))
        .filter(|f| !names.contains(f))
        .collect();
    orphans.sort();
    for file in &orphans {
        err(&format!("results/{file}: nothing generates it; remove it\n"));
    }
    Ok(orphans.len())
}

/// The page of a scenario; `None` if a signal came.
fn result(
    session: &Session,
    scenario: &Arc<Scenario>,
    workers: usize,
    interrupt: &Interrupt,
) -> Result<Option<Made>, Error> {
    let run = |scenario: &Arc<Scenario>, trace: Trace| {
        let options = Options { trace, ..Options::seed(SEED) };
        kernel::run::examine(scenario, session.registry, &options, Default::default())
            .map_err(Error::data)
    };
    let cure = session.cure(scenario)?;
    let (outcome, cure) = std::thread::scope(|scope| {
        let cure = cure.map(|cure| scope.spawn(move || run(&cure, Trace::Off)));
        let outcome = run(scenario, Trace::Short);
        (outcome, cure.map(|cure| cure.join().expect("a run reports its panics")))
    });
    let Examined { outcome, evidence, .. } = outcome?;
    let cure = cure.transpose()?.map(|cure| cure.outcome);
    session.check_columns(scenario, &outcome)?;
    let page = Page {
        evidence: &evidence,
        cure: cure.as_ref(),
        paint: Paint::Off,
        digest: Digest::Masked,
        figures: Figures::Asked,
        ..Page::new(session, &scenario.name, scenario, &outcome)
    };
    let order = Order::new(session, &scenario.name, Vec::new(), seeds(scenario))?;
    let runs = gather(session, &scenario.name, std::slice::from_ref(&order), workers, interrupt)?;
    let Some(runs) = runs.and_then(|mut runs| runs.pop()) else { return Ok(None) };
    let result = order.summary(session, runs)?;
    let code = result.exit_code();
    let summary = Summary(&result);
    let Range { start, end } = seeds(scenario);
    let text = format!(
        "Generated by `{} update-results`; never edited.\n\n{}\n{}   seeds {start}..{end}\n\n{}",
        session.registry.program(),
        page.render(),
        scenario.name,
        summary.body(Paint::Off)
    );
    Ok(Some(Made { text, code }))
}

/// The seeds that are summed up.
fn seeds(scenario: &Scenario) -> Range<u64> {
    0..scenario.ci.seeds.min(SEEDS_MAX)
}
