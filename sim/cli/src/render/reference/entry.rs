//! The description of one meaning of a name, independent of how it is rendered.

use host::settings::SettingField;

/// The subject of an entry, which selects its page of the reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// A command of the command line.
    Command,
    /// A key or table of a scenario file.
    ScenarioKey,
    /// A system under test.
    Node,
    /// A kind of client.
    Workload,
    /// A kind of fault, or a keyword that selects its hosts.
    Fault,
    /// A check.
    Check,
    /// A metric.
    Metric,
    /// A bug that `--plant` enables.
    InjectedBug,
    /// A term, or a word of the output.
    Glossary,
    /// A name that only `explain` describes on its own, such as an event.
    Other,
}

/// One meaning of a name. Texts are plain, with code in backticks.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The page that it belongs to.
    pub topic: Topic,
    /// The heading under which that page lists it. Empty if the page has no sections.
    pub section: String,
    /// What the name is, such as `fault` or `check, always`.
    pub kind: String,
    /// The name. That of a scenario key includes its table.
    pub name: String,
    /// One or more sentences.
    pub description: String,
    /// What follows the description.
    pub parts: Vec<Part>,
}

/// A block of an entry.
#[derive(Clone, Debug)]
pub enum Part {
    /// A label and a short text.
    Fact(&'static str, String),
    /// Text whose lines are kept, such as the synopsis of a command or its examples.
    Verbatim(String),
    /// A heading, and settings or flags.
    Parameters(String, Vec<Parameter>),
    /// A label, and the names of entries of a topic. The name of a check may have an argument.
    Names(&'static str, Topic, Vec<&'static str>),
}

/// A setting, or an argument of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parameter {
    /// The key, or the flag with the placeholder of its value.
    pub name: String,
    /// The type and the allowed values. May be empty.
    pub values: String,
    /// The default, as the user would write it. Empty if there is none.
    pub default: String,
    /// One or more sentences.
    pub description: String,
}

impl Entry {
    /// Creates an entry without a section or parts.
    pub fn new(topic: Topic, kind: &str, name: &str, description: &str) -> Entry {
        Entry {
            topic,
            section: String::new(),
            kind: kind.into(),
            name: name.into(),
            description: as_sentence(description),
            parts: Vec::new(),
        }
    }

    /// Sets the section.
    pub(crate) fn in_section(self, section: &str) -> Entry {
        Entry { section: section.into(), ..self }
    }

    /// Appends the parts that are not empty.
    pub fn with(mut self, parts: impl IntoIterator<Item = Part>) -> Entry {
        self.parts.extend(parts.into_iter().filter(|part| match part {
            Part::Fact(_, text) | Part::Verbatim(text) => !text.is_empty(),
            Part::Parameters(_, parameters) => !parameters.is_empty(),
            Part::Names(_, _, names) => !names.is_empty(),
        }));
        self
    }

    /// The parameters of all parts.
    pub fn parameters(&self) -> impl Iterator<Item = &Parameter> {
        self.parts.iter().flat_map(|part| match part {
            Part::Parameters(_, parameters) => &parameters[..],
            _ => &[],
        })
    }
}

impl Parameter {
    /// Describes an argument of a command. `choices` is empty unless its value is a keyword.
    pub(crate) fn of_argument(
        name: String,
        choices: &[&str],
        default: String,
        help: &str,
    ) -> Parameter {
        Parameter { name, values: one_of(choices), default, description: as_sentence(help) }
    }

    pub(super) fn of_setting(field: &SettingField) -> Parameter {
        let kind = if field.kind == "share" { "percentage" } else { field.kind };
        let values = match field.allowed {
            "" => kind.to_string(),
            words if kind == "word" => {
                one_of(&words.split(['|', ' ']).filter(|it| !it.is_empty()).collect::<Vec<_>>())
            }
            range => format!("{kind}, {}", range.replace("..", " to ")),
        };
        Parameter {
            name: field.name.into(),
            values,
            default: field.default.into(),
            description: as_sentence(field.about),
        }
    }

    /// The values and the default, in one phrase. May be empty.
    pub(crate) fn summary(&self) -> String {
        match (self.values.as_str(), self.default.as_str()) {
            (values, "") => values.to_string(),
            ("", default) => format!("default `{default}`"),
            (values, default) => format!("{values}; default `{default}`"),
        }
    }
}

fn one_of(choices: &[&str]) -> String {
    match choices {
        [] => String::new(),
        [only] => format!("`{only}`"),
        [others @ .., last] => format!("`{}` or `{last}`", others.join("`, `")),
    }
}

/// Checks and injected bugs are declared with a clause, and clap removes the full stop of a help.
fn as_sentence(text: &str) -> String {
    let mut text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let Some(first_word) = text.split([' ', ',', '\'', '-']).next().filter(|it| !it.is_empty())
    else {
        return text;
    };
    // An identifier keeps its case.
    if first_word.bytes().all(|byte| byte.is_ascii_lowercase()) {
        text[..1].make_ascii_uppercase();
    }
    if !text.ends_with('.') {
        text.push('.');
    }
    text
}
