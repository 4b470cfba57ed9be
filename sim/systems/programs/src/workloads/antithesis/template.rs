//! The commands of a test template, and the rules for which of them may start.
//! Source: antithesis.com/docs/test_templates/test_composer_reference.

use std::collections::BTreeMap;
use std::path::Path;

use host::Rng;
use programs::TEMPLATES_DIRECTORY;

/// The most `parallel_driver_` commands that a seed may choose to overlap.
const PARALLEL_DRIVERS_MAX: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    First,
    Parallel,
    Serial,
    Singleton,
    Anytime,
    Eventually,
    Finally,
}

const PREFIXES: [(&str, Kind); 7] = [
    ("first_", Kind::First),
    ("parallel_driver_", Kind::Parallel),
    ("serial_driver_", Kind::Serial),
    ("singleton_driver_", Kind::Singleton),
    ("anytime_", Kind::Anytime),
    ("eventually_", Kind::Eventually),
    ("finally_", Kind::Finally),
];

impl Kind {
    pub fn runs_under_faults(self) -> bool {
        self.is_driver() || self == Kind::Anytime
    }

    pub fn is_driver(self) -> bool {
        matches!(self, Kind::Parallel | Kind::Serial | Kind::Singleton)
    }
}

#[derive(Clone, Debug)]
pub struct Command {
    pub host: String,
    /// `TEMPLATE/FILE`.
    pub name: String,
    pub kind: Kind,
}

impl Command {
    /// Returns `None` for a file whose name has no known prefix.
    pub fn of_file(host: &str, path: &Path) -> Option<Command> {
        let file_name = path.file_name()?.to_str()?;
        let (_, kind) = PREFIXES.into_iter().find(|(prefix, _)| file_name.starts_with(prefix))?;
        let name = path.strip_prefix(TEMPLATES_DIRECTORY).ok()?.to_str()?.to_string();
        Some(Command { host: host.into(), name, kind })
    }

    pub fn template(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }
}

/// The commands that one seed uses. They are from one template, and have either one singleton driver
/// or the other drivers.
#[derive(Default)]
pub struct Selection {
    pub commands: Vec<Command>,
    parallel_max: usize,
}

impl Selection {
    /// Returns `None` if no template has a driver or an `anytime_` command.
    pub fn sample(all: Vec<Command>, rng: &mut Rng) -> Option<Selection> {
        let mut templates = BTreeMap::<String, Vec<Command>>::new();
        all.into_iter().for_each(|it| templates.entry(it.template().into()).or_default().push(it));
        templates.retain(|_, commands| commands.iter().any(|it| it.kind.runs_under_faults()));
        let commands = choose(templates.into_values().collect(), rng)?;
        let mut selection =
            Selection { commands, parallel_max: rng.between(2, PARALLEL_DRIVERS_MAX) as usize };
        let singleton =
            selection.choose(Kind::is_driver, rng).filter(|it| it.kind == Kind::Singleton);
        selection.commands.retain(|it| {
            it.kind != Kind::Singleton && !(singleton.is_some() && it.kind.is_driver())
        });
        selection.commands.extend(singleton);
        Some(selection)
    }

    pub fn has(&self, is_wanted: impl Fn(Kind) -> bool) -> bool {
        self.commands.iter().any(|it| is_wanted(it.kind))
    }

    pub fn choose(&self, is_wanted: impl Fn(Kind) -> bool, rng: &mut Rng) -> Option<Command> {
        choose(self.commands.iter().filter(|it| is_wanted(it.kind)).cloned().collect(), rng)
    }

    /// Whether a command of the load phase may start beside those that are `running`.
    pub fn admits(&self, kind: Kind, running: &[Kind]) -> bool {
        let count = |kind| running.iter().filter(|it| **it == kind).count();
        match kind {
            Kind::Parallel => count(Kind::Serial) == 0 && count(kind) < self.parallel_max,
            Kind::Anytime => count(kind) < self.parallel_max,
            _ => !running.iter().any(|it| it.is_driver()),
        }
    }
}

fn choose<T>(mut items: Vec<T>, rng: &mut Rng) -> Option<T> {
    (!items.is_empty()).then(|| items.swap_remove(rng.below(items.len() as u64) as usize))
}
