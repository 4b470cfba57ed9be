//! What the command line makes of a study's file: another scenario, another machine, other values for its
//! parameters, any key as one more parameter, more columns. A scenario with `--vary` is a study without a
//! file. Workers are asked the same question, and so come to the same cells.
//!
//! Left out: constraints and recommendations, which need a file.

use std::collections::BTreeSet;

use kernel::doc::Doc;
use kernel::scenario::Scenario;
use kernel::study::Study;
use kernel::study::column::Column;
use kernel::study::design::{CELLS_MAX, Design, Param};

use crate::args::setting;
use crate::machine::MachineArgs;
use kernel::error::Error;
use kernel::session::{Session, known};
use report::terminal::err;

/// What is asked.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Question {
    /// A study's name or path; with --vary also a scenario's. Before `--set`.
    pub study: String,
    /// One value for a parameter of the study, or for any other key of its scenario; several may follow.
    #[arg(long = "set", value_name = "NAME=VALUE", value_parser = setting, num_args = 1..)]
    pub sets: Vec<(String, String)>,
    /// Values for a parameter, or for any key, with commas between them; with `|` if they have commas.
    #[arg(long, value_name = "NAME=A,B", value_parser = setting, num_args = 1..)]
    pub vary: Vec<(String, String)>,
    /// One more column: a measure, `MEASURE/hour` or `MEASURE/second`; several may follow.
    #[arg(long = "measure", value_name = "MEASURE", num_args = 1.., value_delimiter = ',')]
    pub measures: Vec<String>,
    /// Ask this scenario in place of the study's own.
    #[arg(long, value_name = "NAME|PATH")]
    pub scenario: Option<String>,
}

impl Question {
    /// A study as its file has it.
    pub fn of(study: &str) -> Question {
        Question { study: study.to_string(), ..Question::default() }
    }

    /// As a worker receives it.
    pub fn arguments(&self) -> Vec<String> {
        let mut all = vec![self.study.clone()];
        all.extend(self.sets.iter().map(|(name, value)| format!("--set={name}={value}")));
        all.extend(self.vary.iter().map(|(name, values)| format!("--vary={name}={values}")));
        all.extend(self.measures.iter().map(|measure| format!("--measure={measure}")));
        all.extend(self.scenario.iter().map(|scenario| format!("--scenario={scenario}")));
        all
    }

    /// The same on another machine, which becomes keys that are set.
    pub fn on(&self, session: &Session, machine: &MachineArgs) -> Result<Question, Error> {
        if !machine.is_given() {
            return Ok(self.clone());
        }
        let name = self.study(session)?.scenario;
        let mut sets: Vec<_> =
            machine.profile.iter().map(|p| ("profile".to_string(), p.clone())).collect();
        let own = session.scenario(&name, &[])?;
        let other = session.scenario(&name, &sets)?;
        let free: Vec<&str> = priced(&own).difference(&priced(&other)).copied().collect();
        if !free.is_empty() {
            let profile = machine.name();
            let free = free.join(", ");
            err(&format!("warning: {profile} has no price for {free}: that work takes no time\n"));
        }
        let given = machine.given(&other.profile.hardware)?.into_iter();
        sets.extend(given.map(|(constant, value, _)| (format!("profile.{constant}"), value)));
        Ok(Question { sets: [sets, self.sets.clone()].concat(), ..self.clone() })
    }

    /// The study, but for what `--set` does to it.
    pub fn study(&self, session: &Session) -> Result<Study, Error> {
        let mut study = match self.names_a_scenario(session) {
            true => self.without_a_file(session)?,
            false => session.library.study(&self.study)?,
        };
        if let Some(scenario) = &self.scenario {
            (study.scenario, study.place) = (scenario.clone(), "--scenario".to_string());
        }
        for (at, (name, values)) in self.vary.iter().enumerate() {
            if self.vary[..at].iter().chain(&self.sets).any(|(other, _)| other == name) {
                return Err(Error::usage(format!("--vary: `{name}` is given twice")));
            }
            vary(&mut study, name, values).map_err(|why| Error::usage(format!("--vary: {why}")))?;
        }
        for text in &self.measures {
            let column =
                Column::parse("", text).map_err(|why| Error::usage(format!("--measure: {why}")))?;
            known(
                &column.word,
                session.registry.measures.iter().map(|m| m.0),
                "--measure: no measure",
            )?;
            if study.columns.iter().any(|other| other.name == column.word) {
                return Err(Error::usage(format!(
                    "--measure: `{}` is a column already",
                    column.word
                )));
            }
            study.columns.push(Column { name: column.word.clone(), ..column });
        }
        Ok(study)
    }

    fn names_a_scenario(&self, session: &Session) -> bool {
        let Ok(text) = session.library.study_text(&self.study) else {
            return session.library.scenario_names().contains(&self.study);
        };
        let doc = Doc::parse(&self.study, &text, "");
        doc.is_ok_and(|doc| {
            doc.get("scenario").is_none() && (doc.has_table("cluster") || doc.get("like").is_some())
        })
    }

    /// A study of a scenario, with that scenario's columns unless others are asked for.
    fn without_a_file(&self, session: &Session) -> Result<Study, Error> {
        let scenario = session.scenario(&self.study, &[])?;
        let lacks = |what| Err(Error::usage(format!("`{}` is a scenario; {what}", self.study)));
        if self.vary.is_empty() {
            return lacks("say what its cells differ by: --vary KEY=A,B");
        }
        if self.measures.is_empty() && scenario.columns.is_empty() {
            return lacks("say what is to be measured: --measure write_p99");
        }
        let column = |word: &String| Column { name: word.clone(), word: word.clone(), per: None };
        Ok(Study {
            name: scenario.name.clone(),
            title: scenario.head.title.0.clone(),
            about: String::new(),
            scenario: self.study.clone(),
            place: String::new(),
            seeds: 0..20,
            blessed: false,
            sets: Vec::new(),
            sets_place: String::new(),
            params: Vec::new(),
            design: Design::Grid,
            columns: scenario
                .columns
                .iter()
                .filter(|_| self.measures.is_empty())
                .map(column)
                .collect(),
            constraints: Vec::new(),
            minimise: Vec::new(),
            recommend: None,
            turns: None,
            map: None,
        })
    }
}

/// The kinds of work that take time on a scenario's machine.
fn priced(scenario: &Scenario) -> BTreeSet<&str> {
    scenario.profile.constants.iter().filter_map(|constant| constant.price_of()).collect()
}

/// Every cell with each of these values for a parameter, which is a new one if no parameter has that name or
/// sets that key.
fn vary(study: &mut Study, name: &str, values: &str) -> Result<(), String> {
    let apart = if values.contains('|') { '|' } else { ',' };
    let values: Vec<String> = values.split(apart).map(|value| value.trim().to_string()).collect();
    if values.iter().filter(|v| !v.is_empty()).collect::<BTreeSet<_>>().len() < values.len() {
        return Err(format!("a value of `{name}` is empty, or stands there twice"));
    }
    let sets_it = |p: &Param| p.keys.iter().any(|k| k == name || k.ends_with(&format!(".{name}")));
    let at = study.param(name).or(study.params.iter().position(sets_it)).unwrap_or_else(|| {
        let keys = vec![name.to_string()];
        let name = name.to_string();
        study.params.push(Param { name, keys, values: Vec::new(), place: String::new() });
        study.recommend.iter_mut().flat_map(|r| &mut r.against).for_each(|cell| cell.push(None));
        study.params.len() - 1
    });
    study.params[at].place = "--vary".to_string();
    match &mut study.design {
        Design::Grid => study.params[at].values = values,
        Design::List(cells) => {
            let with = |cell: &[String], value: &String| {
                [&cell[..at], std::slice::from_ref(value), cell.get(at + 1..).unwrap_or_default()]
                    .concat()
            };
            let all = cells.iter().flat_map(|cell| values.iter().map(|value| with(cell, value)));
            let mut seen = BTreeSet::new();
            *cells = all.filter(|cell| seen.insert(cell.clone())).collect();
        }
    }
    match study.design.count(&study.params) {
        count if count > CELLS_MAX => Err(format!("{count} cells; there may be {CELLS_MAX}")),
        _ => Ok(()),
    }
}
