//! `incidents`: public reports that scenarios tell again, listed by what somebody on call sees. The list runs
//! nothing: `ours` is what the scenario has to show, and a sweep fails if it does not. `--run` has what one
//! seed measured instead, of illness and cure; the name of one incident gives its page.
//!
//! `--like FILE` holds measures of the reader's own against those symptoms, and lists first the incidents
//! that they contradict least and bear out most. Left out: scale; a threshold that suits a model of seconds
//! may not suit a night.
//!
//! In JSON a line for each: `{name, symptom, system, source, reported, lasted, remedy, differs, symptoms,
//! cure}`, with `run` where it was run and `alike` and `unlike` where it was compared.

mod like;

use std::cmp::Reverse;
use std::path::PathBuf;

use host::text::quoted;
use kernel::history::Trace;
use kernel::library::Told;
use kernel::outcome::Outcome;
use kernel::run::{Options, run, show};
use kernel::scenario::{Incident, Scenario, Symptom};
use serde_json::{Value, json};

use crate::args::{Format, seed};
use kernel::error::{Error, worst};
use kernel::session::{Session, known};
use report::progress::Progress;
use report::run::page::{Figures, Page};
use report::table::{row, table, wrapped};
use report::terminal::{Paint, out};

/// Columns of the list, in characters: reported, ours, cure.
const WIDTHS: [usize; 3] = [50, 32, 34];
/// Letters by which words are compared.
const STEM: usize = 4;
/// Of a page.
const WIDTH: usize = 110;

/// `incidents`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// An incident, to read its page; or words of a symptom or a system, to list those that have them.
    pub words: Vec<String>,
    /// Run each illness and its cure, and list what was measured.
    #[arg(long)]
    pub run: bool,
    /// List those whose symptoms your measures bear out: a line of `run --format json`, or lines such as
    /// `no_ack_max = "40s"`.
    #[arg(long, value_name = "FILE")]
    pub like: Option<PathBuf>,
    /// The seed of all runs.
    #[arg(long, value_parser = seed, default_value_t = 0)]
    pub seed: u64,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// An illness and its cure under one seed.
struct Pair {
    scenario: std::sync::Arc<Scenario>,
    ill: Outcome,
    cured: Outcome,
}

/// A line of the list.
struct Entry {
    told: Told,
    /// What the reader's measures say of its symptoms.
    alike: Option<like::Alike>,
    /// Or why it cannot run here.
    pair: Option<Result<Pair, Error>>,
}

/// Lists incidents, or tells one.
pub fn incidents(session: &Session, args: &Args) -> Result<i32, Error> {
    let all = session.library.incidents()?;
    if let [name] = &args.words[..]
        && let Some(told) = all.iter().find(|told| told.name == *name || told.cure == *name)
    {
        return page(session, told, args);
    }
    let entry = |told: &Told| Entry { told: told.clone(), alike: None, pair: None };
    let mut entries: Vec<Entry> = meant(&all, &args.words).into_iter().map(entry).collect();
    if entries.is_empty() && !args.words.is_empty() {
        let names = all.iter().map(|told| told.name.as_str());
        known(&args.words.join(" "), names, "no incident is called, or has the words,")?;
    }
    if let Some(path) = &args.like {
        let measures = like::read(path, session.registry)?;
        for entry in &mut entries {
            let alike = like::held_against(&entry.told.symptoms, &measures);
            entry.alike =
                Some(alike.map_err(|why| Error::data(format!("{}: {why}", path.display())))?);
        }
        entries.retain(|entry| entry.alike.iter().any(|alike| !alike.holds.is_empty()));
        entries.sort_by_key(|e| {
            e.alike.as_ref().map(|a| (a.fails.len(), Reverse(a.holds.len()), a.open))
        });
    }
    if args.run {
        let mut progress = Progress::of("incidents", entries.len() as u64, "pairs");
        for (done, entry) in (1..).zip(&mut entries) {
            entry.pair = Some(pair(session, &entry.told, args.seed, Trace::Off));
            progress.tick(done, 0);
        }
        progress.clear();
    }
    out(&match args.format {
        Format::Json => entries.iter().map(|entry| format!("{}\n", entry.json())).collect(),
        Format::Human => list(&entries, session.registry.program()),
    });
    Ok(worst(entries.iter().filter_map(|entry| Some(entry.pair.as_ref()?.as_ref().ok()?.code()))))
}

/// The incidents that have all these words, else those with a symptom that has several of them; and of either
/// those whose symptom has the most. Words are alike if their first letters are: stops, stopped.
fn meant<'a>(all: &'a [Told], words: &[String]) -> Vec<&'a Told> {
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
    let rank = |told: &Told| (whole(told), count(&told.report.symptom.0));
    let best = all.iter().map(rank).max().filter(|(whole, count)| *whole || *count > 1);
    all.iter().filter(|told| Some(rank(told)) == best).collect()
}

fn pair(session: &Session, told: &Told, seed: u64, trace: Trace) -> Result<Pair, Error> {
    let outcome = |scenario, trace| {
        let options = Options { trace, ..Options::seed(seed) };
        run(scenario, session.registry, &options).map_err(|why| Error::unrun(&told.name, why))
    };
    let scenario = session.scenario(&told.name, &[])?;
    let cure = session.scenario(&told.cure, &[])?;
    let ill = outcome(&scenario, trace)?;
    let cured = outcome(&cure, Trace::Off)?;
    Ok(Pair { scenario, ill, cured })
}

impl Pair {
    fn code(&self) -> i32 {
        worst([self.ill.exit_code(), self.cured.exit_code()])
    }

    /// What became of the illness' symptoms in one of the two runs, a line each.
    fn measured(&self, outcome: &Outcome) -> Vec<String> {
        let one = |(_, symptom): &(String, Symptom)| match symptom {
            Symptom::Measured { name, .. } => {
                format!("{name} {}", outcome.measure(name).map_or("-".to_string(), show))
            }
            Symptom::Violates(check) => {
                let violated = outcome.violations.iter().any(|v| v.check == *check);
                format!("{check} {}", if violated { "violated" } else { "holds" })
            }
        };
        let symptoms = self.scenario.shows.iter().flat_map(|shows| &shows.symptoms);
        let verdict = outcome.failed().then(|| format!("({})", outcome.verdict.word()));
        symptoms.map(one).chain(verdict).collect()
    }
}

impl Entry {
    fn json(&self) -> Value {
        let Told { name, report: r, symptoms, cure } = &self.told;
        let mut line = json!({
            "name": name, "symptom": r.symptom.0, "system": r.system.0, "source": r.source.0,
            "reported": r.reported.0, "lasted": Some(&r.lasted.0).filter(|text| !text.is_empty()),
            "remedy": r.remedy.0, "differs": r.differs.0, "symptoms": symptoms, "cure": cure,
        });
        match &self.pair {
            Some(Ok(pair)) => line["run"] = pair.ill.json(Some(&pair.cured)),
            Some(Err(failure)) => line["not_run"] = json!(failure.text),
            None => {}
        }
        if let Some(alike) = &self.alike {
            (line["alike"], line["unlike"]) = (json!(alike.holds), json!(alike.fails));
        }
        line
    }

    /// Reported, ours, cure.
    fn cells(&self) -> Vec<String> {
        let Told { name, report, symptoms, .. } = &self.told;
        let reported = vec![name.clone(), format!("{}: {}", report.system.0, lasting(report))];
        let mut ours = symptoms.clone();
        let mut cure = vec![report.remedy.0.clone()];
        match &self.pair {
            Some(Ok(pair)) => {
                ours = pair.measured(&pair.ill);
                cure.extend(pair.measured(&pair.cured).iter().map(|text| format!("-> {text}")));
            }
            Some(Err(_)) => ours.push("(not run: its page says why)".to_string()),
            None => {}
        }
        if let Some(like::Alike { holds, fails, .. }) = &self.alike {
            ours.extend(holds.iter().map(|text| format!("yours: {text}")));
            ours.extend(fails.iter().map(|text| format!("not yours: {text}")));
        }
        let cell = |(texts, width): (Vec<String>, usize)| {
            let lines = texts.iter().map(|text| wrapped(text, 0, width)).collect::<String>();
            lines.lines().map(|line| format!("{line:width$}\n")).collect()
        };
        [reported, ours, cure].into_iter().zip(WIDTHS).map(cell).collect()
    }
}

/// What was reported, and for how long.
fn lasting(report: &Incident) -> String {
    match report.lasted.0.as_str() {
        "" => report.reported.0.clone(),
        lasted => format!("{} ({lasted})", report.reported.0),
    }
}

fn list(entries: &[Entry], program: &str) -> String {
    let Some(first) = entries.first() else { return "no incident is like that\n".to_string() };
    let mut text = String::new();
    for alike in entries.chunk_by(|a, b| a.told.report.symptom == b.told.report.symptom) {
        text.push_str(&format!("{}\n", Paint::stdout().bold(&alike[0].told.report.symptom.0)));
        let rows =
            [row(["reported", "ours", "cure"])].into_iter().chain(alike.iter().map(Entry::cells));
        text.push_str(&table(rows.collect(), 2, None));
    }
    let count = entries.len();
    let name = quoted(&first.told.name);
    text + &format!(
        "{count} listed. One of them, with its source and its story: {program} incidents {name}\n"
    )
}

/// What the report says, and then the run.
fn page(session: &Session, told: &Told, args: &Args) -> Result<i32, Error> {
    let trace = if args.format == Format::Json { Trace::Off } else { Trace::Short };
    let pair = pair(session, told, args.seed, trace);
    if args.format == Format::Json {
        let code = pair.as_ref().map_or_else(|failure| failure.code, Pair::code);
        out(&format!("{}\n", Entry { told: told.clone(), alike: None, pair: Some(pair) }.json()));
        return Ok(code);
    }
    let report = &told.report;
    let measured = |of: fn(&Pair) -> &Outcome| {
        pair.as_ref().map_or("not run".to_string(), |pair| pair.measured(of(pair)).join(", "))
    };
    let lines = [
        ("system", report.system.0.clone()),
        ("source", report.source.0.clone()),
        ("reported", lasting(report)),
        ("ours", measured(|pair| &pair.ill)),
        ("their cure", report.remedy.0.clone()),
        ("ours, cured", format!("{} ({})", measured(|pair| &pair.cured), told.cure)),
        ("we differ", report.differs.0.clone()),
    ];
    let rows =
        lines.iter().map(|(name, text)| row([name, wrapped(text, 0, WIDTH - 15).trim_end()]));
    out(&format!(
        "{}\n\n{}\n",
        Paint::stdout().bold(&report.symptom.0),
        table(rows.collect(), 2, None)
    ));
    let pair = pair?;
    let page = Page::new(session, &told.name, &pair.scenario, &pair.ill);
    out(&Page { cure: Some(&pair.cured), figures: Figures::Asked, ..page }.render());
    Ok(pair.code())
}
