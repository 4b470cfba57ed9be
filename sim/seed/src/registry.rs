//! The vocabulary: every node, workload, fault and check by its word. The kernel knows none of them; the
//! program's table of contents hands them in, and a user's own node is one more line there.
//! Each word brings its parameters, so parsing, `explain` and `show` need no second list.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use host::settings::{Field, Settings, nearest};
use host::{Calibration, Host, Members};

use crate::check::Check;
pub use crate::check::Property;
#[doc(hidden)]
pub use crate::check::Property as Claim;
use crate::event::{ClientEvent, KernelEvent};
use crate::fault::Fault;
use crate::workload::Workload;
use crate::world::Moment;

/// Values as written, by key. Which keys there may be, the word's fields say.
pub type Params = BTreeMap<String, String>;

/// A boxed boot of a node.
pub type NodeFuture = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;
/// Boots a node on a host.
pub type Boot = Arc<dyn Fn(Host, Members) -> NodeFuture + Send + Sync>;

type Made<T> = Result<T, (String, String)>;
type Maker<T> = Box<dyn Fn(&Params) -> Made<T> + Send + Sync>;
type Fits = Box<dyn Fn(&Params, u64) -> Result<(), String> + Send + Sync>;

/// A word with parameters, and how to make the thing it names.
pub struct Word<T> {
    /// The word.
    pub word: &'static str,
    /// What it is, in a sentence or two.
    pub about: &'static str,
    /// Its parameters.
    pub fields: Vec<Field>,
    /// Events it records, by word; nodes and workloads only.
    pub events: &'static [&'static [&'static str]],
    /// Deliberate defects it carries (word, what is wrong); nodes only.
    pub plants: &'static [(&'static str, &'static str)],
    /// Whether what it records says what time of day it is; nodes and workloads only.
    pub dated: bool,
    /// Checks that hold whatever happens to it, as a scenario writes them; nodes only.
    pub promises: &'static [&'static str],
    /// The default of `duration_jitter`; nodes only.
    pub(crate) duration_jitter: Option<&'static str>,
    make: Maker<T>,
    fits: Option<Fits>,
}

impl<T> Word<T> {
    fn new<C: Settings>(
        word: &'static str,
        about: &'static str,
        make: impl Fn(&Params) -> Made<T> + Send + Sync + 'static,
    ) -> Word<T> {
        let fields = C::fields();
        let make = Box::new(make);
        let events = &[];
        let plants = &[];
        let dated = false;
        let promises = &[];
        let fits = None;
        let duration_jitter = None;
        Word { word, about, fields, events, plants, dated, promises, duration_jitter, make, fits }
    }

    /// Makes the thing. The error names the parameter (empty: all of them together) and says why.
    pub fn make(&self, params: &Params) -> Made<T> {
        (self.make)(params)
    }

    /// Makes the thing with other values for some of its parameters.
    pub(crate) fn changed(&self, params: &Params, changes: &Params) -> Result<T, String> {
        let names = || self.fields.iter().map(|field| field.name);
        if let Some(key) = changes.keys().find(|key| !names().any(|name| name == *key)) {
            return Err(format!("`{}` has {}", self.word, unknown("setting", key, names())));
        }
        let all = params.clone().into_iter().chain(changes.clone()).collect();
        self.make(&all)
            .map_err(|(key, why)| if key.is_empty() { why } else { format!("{key}: {why}") })
    }

    /// Whether it takes this value for this parameter, whatever the others are.
    pub fn takes(&self, name: &str, text: &str) -> Result<(), String> {
        match self.make(&Params::from([(name.to_string(), text.to_string())])) {
            Err((key, why)) if !key.is_empty() => Err(why),
            _ => Ok(()),
        }
    }

    /// Whether these parameters suit so many hosts.
    pub fn fits(&self, params: &Params, hosts: u64) -> Result<(), String> {
        self.fits.as_ref().map_or(Ok(()), |fits| fits(params, hosts))
    }

    /// The same word, whose settings are checked against the number of hosts.
    pub fn fitting<C: Settings>(self, fits: fn(&C, u64) -> Result<(), String>) -> Word<T> {
        let fits = move |params: &Params, hosts| {
            let config = read(params).map_err(|(_, why)| why)?;
            fits(&config, hosts)
        };
        Word { fits: Some(Box::new(fits)), ..self }
    }

    /// The same word, for a node or workload that writes the time of a wall clock into what is recorded: its
    /// runs are only the same on the same day.
    pub fn dated(self) -> Word<T> {
        Word { dated: true, ..self }
    }

    /// The same word, for a node that promises so much in every scenario: checks as `[check]` writes them, of
    /// the kinds `always` and `eventually`. They are watched where a scenario names none of these kinds.
    pub fn promising(self, promises: &'static [&'static str]) -> Word<T> {
        Word { promises, ..self }
    }

    /// The same word, for a node whose scenarios have this `duration_jitter` unless they set their own.
    pub fn with_duration_jitter(self, share: &'static str) -> Word<T> {
        Word { duration_jitter: Some(share), ..self }
    }
}

/// The events that a trigger can wait for in any scenario.
pub(crate) fn simulator_events() -> impl Iterator<Item = &'static str> {
    KernelEvent::WORDS.iter().chain(Moment::WORDS).chain(ClientEvent::WORDS).copied()
}

/// `; did you mean ...?`, if one of the words is near enough to be meant.
pub fn near<'a>(word: &str, words: impl IntoIterator<Item = &'a str>) -> String {
    nearest(word, words).map_or(String::new(), |near| format!("; did you mean `{near}`?"))
}

/// There is no such word, and which one may be meant.
pub fn unknown<'a>(what: &str, word: &str, words: impl IntoIterator<Item = &'a str>) -> String {
    format!("no {what} `{word}`{}", near(word, words))
}

fn read<S: Settings>(params: &Params) -> Made<S> {
    let mut settings = S::default();
    for (key, text) in params {
        settings.set(key, text).map_err(|why| (key.clone(), why))?;
    }
    Ok(settings)
}

/// A node: production code that runs on a host.
pub fn node<C, F, R>(
    word: &'static str,
    about: &'static str,
    plants: &'static [(&'static str, &'static str)],
    events: &'static [&'static [&'static str]],
    validate: fn(&C) -> Result<(), String>,
    run: R,
) -> Word<Boot>
where
    C: Settings,
    F: Future<Output = io::Result<()>> + Send + 'static,
    R: Fn(Host, C, Members) -> F + Clone + Send + Sync + 'static,
{
    let make = move |params: &Params| {
        let config: C = read(params)?;
        validate(&config).map_err(|why| (String::new(), why))?;
        let run = run.clone();
        let boot: Boot =
            Arc::new(move |host, members| Box::pin(run(host, config.clone(), members)));
        Ok(boot)
    };
    Word { plants, events, ..Word::new::<C>(word, about, make) }
}

/// A workload.
pub fn workload<C, W>(
    word: &'static str,
    about: &'static str,
    make: fn(C) -> Result<W, String>,
) -> Word<Arc<dyn Workload>>
where
    C: Settings,
    W: Workload + 'static,
{
    let make = move |params: &Params| {
        let made = make(read(params)?).map_err(|why| (String::new(), why))?;
        Ok(Arc::new(made) as Arc<dyn Workload>)
    };
    Word::new::<C>(word, about, make)
}

/// A fault.
pub fn fault<C, F>(
    word: &'static str,
    about: &'static str,
    make: fn(C) -> F,
) -> Word<Arc<dyn Fault>>
where
    C: Settings,
    F: Fault + 'static,
{
    let make = move |params: &Params| Ok(Arc::new(make(read::<C>(params)?)) as Arc<dyn Fault>);
    Word::new::<C>(word, about, make)
}

host::settings! {
    /// The parameters of a fault that has none.
    pub struct NoParams {}
}

/// Makes a check from the text in parentheses, if there was one.
pub type MakeCheck = fn(Option<&str>) -> Result<Box<dyn Check>, String>;

/// A check by its word.
pub struct CheckWord {
    /// The word.
    pub word: &'static str,
    /// The claim in English.
    pub about: &'static str,
    /// Its kind.
    pub claim: Property,
    /// Makes one, from the text in parentheses if there was one.
    pub make: MakeCheck,
}

/// A file that was compiled in: (name without ending, text).
pub type Builtin = (&'static str, &'static str);

/// Everything that has a name.
#[derive(Default)]
pub struct Registry {
    /// Systems under test.
    pub nodes: Vec<Word<Boot>>,
    /// Loads.
    pub workloads: Vec<Word<Arc<dyn Workload>>>,
    /// Causes.
    pub faults: Vec<Word<Arc<dyn Fault>>>,
    /// Claims.
    pub checks: Vec<CheckWord>,
    /// Scenarios that were compiled in.
    pub scenarios: Vec<Builtin>,
    /// Studies that were compiled in.
    pub studies: Vec<Builtin>,
    /// Profiles that were compiled in.
    pub profiles: Vec<Builtin>,
    /// Layouts of reports that were compiled in.
    pub documents: Vec<Builtin>,
    /// Pieces of node code whose price can be measured.
    pub calibrations: Vec<Calibration>,
    /// What is measured: (name, meaning).
    pub measures: Vec<(&'static str, &'static str)>,
    /// The folder that has `scenarios/`, `studies/` and `profiles/`, below the project's; empty: `sim`.
    pub home: &'static str,
    /// How the program is started from the project's folder; empty: `cargo wavetank`.
    pub program: &'static str,
}

impl Registry {
    /// The folder that has `scenarios/` and `profiles/`, below the project's.
    pub fn home(&self) -> &'static str {
        if self.home.is_empty() { "sim" } else { self.home }
    }

    /// How the program is started from the project's folder, as printed commands begin.
    pub fn program(&self) -> &'static str {
        if self.program.is_empty() { "cargo wavetank" } else { self.program }
    }

    /// Name and number of the report that is named by either. What has no number is known by its name.
    pub fn report<'a>(&'a self, word: &'a str) -> (&'a str, &'a str) {
        let number = |text: &'static str| {
            let mut lines = text.lines();
            lines.find_map(|line| line.strip_prefix("number = \"")?.strip_suffix('"'))
        };
        let mut numbered = self.documents.iter().map(|(name, text)| (*name, number(text)));
        let found = numbered.find(|(name, number)| *name == word || *number == Some(word));
        found.map_or((word, word), |(name, number)| (name, number.unwrap_or(name)))
    }

    /// The node of that word.
    pub fn node(&self, word: &str) -> Option<&Word<Boot>> {
        self.nodes.iter().find(|w| w.word == word)
    }

    /// Every event that a trigger can wait for.
    pub fn event_words(&self) -> Vec<&'static str> {
        let nodes = self.nodes.iter().flat_map(|n| n.events.concat());
        nodes.chain(simulator_events()).collect()
    }

    /// The workload of that word.
    pub fn workload(&self, word: &str) -> Option<&Word<Arc<dyn Workload>>> {
        self.workloads.iter().find(|w| w.word == word)
    }

    /// The fault of that word.
    pub fn fault(&self, word: &str) -> Option<&Word<Arc<dyn Fault>>> {
        self.faults.iter().find(|w| w.word == word)
    }

    /// The check of that word.
    pub fn check(&self, word: &str) -> Option<&CheckWord> {
        self.checks.iter().find(|w| w.word == word)
    }
}
