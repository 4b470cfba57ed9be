//! A scenario: one sentence `cause_verb_effect` as a file. Reading it resolves every word against the
//! registry and every value against its allowed range, and remembers where each value came from.
//! All problems of a file are reported at once, each with its place.

mod incident;
pub mod keys;
mod loads;
mod promised;
mod settings;
pub mod sibling;
mod storm;
mod triggers;

pub use incident::Incident;
pub use promised::CheckUse;
pub use settings::OPTIONAL_KEYS;
pub use storm::today;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use host::settings::{Field, Setting, Text};
use host::unit::{Ratio, Size};

use crate::check::{CheckSettings, Measure};
use crate::claims::Claims;
use crate::condition::{is_quantity, quantity};
use crate::doc::{Doc, Effective, Problem, Reader, Value};
use crate::draw::Draws;
use crate::fault::Changes;
use crate::model::tolerance::Tolerance;
use crate::plan::{FaultSpec, Swarm};
use crate::profile::Profile;
use crate::registry::{Boot, Params, Registry, near, unknown};
use crate::workload::Workload;

host::settings! {
    /// The head of a scenario.
    pub struct Head {
        /// One line.
        title: Text = "";
        /// What happens and why it matters.
        about: Text = "";
        /// Another scenario, from which all is taken that this one does not say: but for what that one is
        /// about (`title`, `about`, `varies`, `[shows]`, `[[claim]]`). A `[[workload]]` or `[[fault]]`
        /// without `kind` changes the one in its place there; `fault = []` leaves out all.
        like: Text = "";
        /// The machine: a file of sim/profiles.
        profile: Text = "";
        /// The load ends when it is done, or at this time.
        duration: Duration = "60s", "1ms..24h";
        /// After everything is healed, clients go on for so long, or until they are done.
        recovery: Duration = "0ns", "0ns..24h";
        /// After everything is healed, and the load has ended, what must come about has so long to do so.
        settle: Duration = "10s", "1ms..24h";
        /// From the start to the load.
        boot: Duration = "1s", "0ns..1h";
        /// The machine is a model of one that is so many times as large: its bandwidths, caches and disks are
        /// so much smaller, and work on each byte takes so many times as long. With `[full]`, what the load
        /// and the nodes have then at `--set scale=1`.
        scale: u64 = "1", "1..1000";
    }

    /// The system under test.
    pub struct Cluster {
        /// The node's word.
        node: Text = "";
        /// How many hosts run it.
        hosts: u64 = "5", "1..64";
    }

    /// What `[check]` may say besides its lists.
    pub struct CheckHead {
        /// A run with fewer acknowledged operations is vacuous.
        min_acks: u64 = "1", "0..1000000000";
    }

    /// What `[shows]` may say besides its symptoms.
    pub struct ShowsHead {
        /// The scenario in which the symptoms are gone.
        cure: Text = "";
        /// A sweep shows the illness when this share of its seeds does.
        share: Ratio = "100%";
        /// Its place among the storms of the tour; 0: it has none.
        tour: u64 = "0", "0..99";
    }

    /// How much a CI job sweeps.
    pub struct Budget {
        /// Seeds, counted from 0.
        seeds: u64 = "20", "1..1000000";
        /// Seconds after which no new seed begins.
        seconds: u64 = "60", "1..3600";
    }

    /// Bounds after which a run is given up.
    pub struct Limits {
        /// Bytes that the run may hold: file contents, queues, history.
        memory: Size = "16GiB", "1MiB..1024GiB";
        /// Polls that the run may take.
        polls: u64 = "200000000", "1000..100000000000";
    }
}

/// The table of what a scenario has at full scale.
pub const FULL: &str = "full";

/// How a symptom compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compare {
    /// At least.
    AtLeast,
    /// At most.
    AtMost,
    /// Exactly.
    Equal,
}

impl Compare {
    /// `NAME >= VALUE` in its parts.
    pub fn split(text: &str) -> Option<(&str, Compare, &str)> {
        let signs = [(">=", Compare::AtLeast), ("<=", Compare::AtMost), ("==", Compare::Equal)];
        signs.into_iter().find_map(|(sign, compare)| {
            let (name, value) = text.split_once(sign)?;
            Some((name.trim(), compare, value.trim()))
        })
    }
}

/// What a run must show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// A measure compared to a value.
    Measured {
        /// The measure's name.
        name: String,
        /// How.
        compare: Compare,
        /// The value as written.
        value: String,
    },
    /// That check is expected to fail.
    Violates(String),
}

impl Symptom {
    fn parse(text: &str) -> Result<Symptom, String> {
        if let Some(rest) = text.strip_prefix("violates(") {
            let check = rest.strip_suffix(')').ok_or("a parenthesis is missing")?;
            return Ok(Symptom::Violates(check.trim().to_string()));
        }
        let Some((name, compare, value)) = Compare::split(text) else {
            let text = format!(
                "`{text}` is not a symptom; write \"NAME >= VALUE\" or \"violates(CHECK)\""
            );
            return Err(text);
        };
        is_quantity(value)?;
        Ok(Symptom::Measured { name: name.to_string(), compare, value: value.to_string() })
    }

    /// Whether a measure bears the symptom out; an error if units do not fit.
    pub fn holds(compare: Compare, value: &str, measure: &Measure) -> Result<bool, String> {
        let wanted = quantity(value, measure.unit)
            .ok_or_else(|| format!("`{value}` is no value in {}", measure.unit.word()))?;
        Ok(match compare {
            Compare::AtLeast => measure.value >= wanted,
            Compare::AtMost => measure.value <= wanted,
            Compare::Equal => measure.value == wanted,
        })
    }
}

/// What the scenario exists to show.
#[derive(Clone, Debug)]
pub struct Shows {
    /// All of them must be there.
    pub symptoms: Vec<(String, Symptom)>,
    /// The scenario without the illness.
    pub cure: Option<String>,
    /// The share of seeds that must show it.
    pub share: Ratio,
    /// Its place among the storms of the tour; 0: none.
    pub tour: u64,
}

/// A scenario, ready to run.
#[derive(Clone)]
pub struct Scenario {
    /// The file's name without ending.
    pub name: String,
    /// Head.
    pub head: Head,
    /// Machine.
    pub profile: Profile,
    /// System under test.
    pub cluster: Cluster,
    /// The node's configuration as written.
    pub config: Params,
    /// Configuration keys of which each seed draws one value.
    pub choices: BTreeMap<String, Vec<String>>,
    /// Loads.
    pub workloads: Vec<Arc<dyn Workload>>,
    /// Whether its runs are only the same on the same day.
    pub dated: bool,
    /// Faults.
    pub faults: Vec<FaultSpec>,
    /// What their draws share.
    pub swarm: Swarm,
    /// Checks by kind of claim.
    pub checks: Vec<CheckUse>,
    /// Vacuous below this many acknowledgements.
    pub min_acks: u64,
    /// What it shows.
    pub shows: Option<Shows>,
    /// Measures to print first.
    pub columns: Vec<String>,
    /// Whose disks may be harmed for good.
    pub atlas: Tolerance,
    /// CI's budget.
    pub ci: Budget,
    /// Bounds.
    pub limits: Limits,
    /// Rows of reports that it stands for.
    pub claims: Claims,
    /// Every value in force and its origin.
    pub effective: Vec<Effective>,
}

impl Scenario {
    /// How its checks are configured.
    pub fn check_settings(&self) -> CheckSettings {
        settings::check_settings(&self.effective)
    }

    /// The share by which a seed may lengthen the load.
    pub(crate) fn duration_jitter(&self) -> host::unit::Ratio {
        settings::duration_jitter(&self.effective)
    }

    /// Resolves a document that holds the scenario's keys and, below `profile`, the machine's.
    pub fn read(name: &str, doc: &Doc, registry: &Registry) -> Result<Scenario, Vec<Problem>> {
        let doc = &storm::renamed(doc);
        let mut reader = Reader::new(doc);
        let r = &mut reader;
        let mut head: Head = r.settings("", "");
        for (key, text) in [("title", &head.title), ("profile", &head.profile)] {
            if text.0.is_empty() {
                r.problem(key, format!("a scenario needs `{key}`"));
            }
        }
        let mut profile = Profile::read(r);
        for row in profile.constants.iter_mut().flat_map(|constant| &mut constant.fitted_on) {
            if let Some((report, name)) = row.split_once(": ") {
                *row = format!("{}: {name}", registry.report(report).0);
            }
        }
        profile.shrink(head.scale);
        r.accept_below(FULL);
        // What it stands for is in the document already.
        r.many("cluster", "program");
        let cluster: Cluster = r.settings("cluster", "");
        let (config, choices) = read_config(r, registry, &cluster);
        let (workloads, told) = loads::read(r, registry, cluster.hosts);
        let dated = told || registry.node(&cluster.node.0).is_some_and(|node| node.dated);
        let swarm = storm::swarm(r);
        if doc.has_table("fault") {
            r.problem("fault", "there may be several faults: write [[fault]]");
        }
        let faults = read_faults(r, registry, (&cluster, &config), &swarm);
        let checks = promised::checks(r, registry, &cluster.node.0);
        promised::extend_settle(r, &checks, &mut head.settle);
        let check: CheckHead = r.settings("check", "");
        let shows = read_shows(r, registry, &checks);
        let columns = r.many("measure", "columns");
        let tolerance: storm::ToleranceHead = r.settings("tolerates", "");
        let atlas = tolerance.tolerance(cluster.hosts).unwrap_or_else(|why| {
            r.problem("tolerates.damages", why);
            Tolerance::default()
        });
        let ci = r.settings("ci", "");
        let limits = r.settings("limits", "");
        let claims = Claims::read(r, registry);
        Incident::read(r);
        r.finish();
        if !reader.problems.is_empty() {
            return Err(reader.problems);
        }
        Ok(Scenario {
            name: name.to_string(),
            head,
            profile,
            cluster,
            config,
            choices,
            workloads,
            dated,
            faults,
            swarm,
            checks,
            min_acks: check.min_acks,
            shows,
            columns,
            atlas,
            ci,
            limits,
            claims,
            effective: reader.effective,
        })
    }

    /// The choices of this seed among `[cluster.draw]`.
    pub fn drawn_config(&self, draws: &Draws) -> Params {
        let pick = |(key, values): (&String, &Vec<String>)| {
            let mut rng = draws.stream(&format!("config {key}"), 0, 0);
            (key.clone(), values[rng.below(values.len() as u64) as usize].clone())
        };
        self.choices.iter().map(pick).collect()
    }

    /// The node as this seed configures it.
    pub fn boot(&self, registry: &Registry, draws: &Draws) -> Result<Boot, String> {
        let word = registry.node(&self.cluster.node.0).expect("the node was resolved");
        let mut config = self.config.clone();
        config.extend(self.drawn_config(draws));
        word.make(&config).map_err(|(key, why)| format!("cluster.config.{key}: {why}"))
    }
}

fn read_config(
    r: &mut Reader<'_>,
    registry: &Registry,
    cluster: &Cluster,
) -> (Params, BTreeMap<String, Vec<String>>) {
    let mut config = Params::new();
    let mut choices = BTreeMap::new();
    let Some(word) = registry.node(&cluster.node.0) else {
        let words = registry.nodes.iter().map(|w| w.word);
        r.problem("cluster.node", unknown("node", &cluster.node.0, words));
        r.accept_below("cluster.config");
        r.accept_below("cluster.draw");
        return (config, choices);
    };
    r.fields("cluster.config", "", &word.fields, &mut |name, text| {
        config.insert(name.to_string(), text.to_string());
        word.takes(name, text)
    });
    let drawable: Vec<Field> =
        word.fields.iter().map(|f| Field { default: "", ..f.clone() }).collect();
    for field in &drawable {
        let key = r.expect("cluster.draw", field.name);
        let Some(item) = r.doc.get(&key).cloned() else { continue };
        let values = match item.value {
            Value::Many(values) if !values.is_empty() => values,
            _ => {
                r.problem(&key, "a list of values to draw from is wanted here");
                continue;
            }
        };
        for value in &values {
            if let Err(why) = word.takes(field.name, value) {
                r.problem(&key, why);
            }
        }
        r.effective.push(Effective { key, value: values.join(" | "), origin: item.place });
        choices.insert(field.name.to_string(), values);
    }
    // What the command line sets is set for every seed.
    let by_hand = |key: &str| {
        let item = r.doc.get(&format!("cluster.config.{key}"));
        item.is_some_and(|i| i.place == "--set")
    };
    choices.retain(|key, _| !by_hand(key));
    if r.problems.is_empty()
        && let Err(why) =
            word.make(&config).map_err(|e| e.1).and_then(|_| word.fits(&config, cluster.hosts))
    {
        r.problem("cluster.config", why);
    }
    (config, choices)
}

/// The faults; settings that one of them changes must be such that the node takes them.
fn read_faults(
    r: &mut Reader<'_>,
    registry: &Registry,
    (cluster, config): (&Cluster, &Params),
    swarm: &Swarm,
) -> Vec<FaultSpec> {
    let node = registry.node(&cluster.node.0).filter(|_| r.problems.is_empty());
    let count = r.doc.count("fault");
    let read = |i| {
        let spec = FaultSpec::read(r, registry, i, cluster.hosts, swarm)?;
        triggers::check(r, registry, &cluster.node.0, i, &spec.when);
        let fields = registry.fault(&spec.kind)?.fields.iter().filter(|f| f.kind == Changes::KIND);
        for (name, text) in fields.filter_map(|f| spec.params.get_key_value(f.name)) {
            for changes in text.split('|').filter_map(|one| Changes::parse(one, "").ok()) {
                if let Some(Err(why)) = node.map(|node| node.changed(config, &changes.0)) {
                    r.problem(&format!("fault.{i}.{name}"), why);
                }
            }
        }
        Some(spec)
    };
    (0..count).filter_map(read).collect()
}

fn read_shows(r: &mut Reader<'_>, registry: &Registry, listed: &[CheckUse]) -> Option<Shows> {
    let head: ShowsHead = r.settings("shows", "");
    let mut symptoms = Vec::new();
    let texts = r.many("shows", "symptoms");
    let none = texts.is_empty();
    for text in texts {
        match Symptom::parse(&text) {
            Ok(Symptom::Violates(check)) if !listed.iter().any(|c| c.word == check) => {
                let hint = near(&check, registry.checks.iter().map(|c| c.word));
                r.problem("shows.symptoms", format!("`{check}` is not under [check]{hint}"));
            }
            Ok(symptom) => symptoms.push((text, symptom)),
            Err(why) => r.problem("shows.symptoms", why),
        }
    }
    if symptoms.is_empty() {
        if none && r.doc.has_table("shows") {
            r.problem("shows", "what it shows is missing: `symptoms = [..]`");
        }
        return None;
    }
    let cure = Some(head.cure.0).filter(|c| !c.is_empty());
    Some(Shows { symptoms, cure, share: head.share, tour: head.tour })
}
