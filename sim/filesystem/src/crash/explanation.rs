//! Why a crash state fails, in the terms of the program that produced it.

use std::path::Path;

use crate::loss::Remains;
use crate::operation::OperationId;
use crate::ordering::{CrashModel, PersistenceModel};
use crate::recording::{Label, relative_path};

/// An operation of the program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// Identifies the operation in any run with the same seed.
    pub id: OperationId,
    /// Such as `rename`.
    pub syscall: &'static str,
    /// Such as `rename(db.tmp, db)`.
    pub text: String,
    /// The file or directory whose fsync makes the operation durable, in backticks.
    pub to_sync: String,
    /// The function that made the syscall, if it is known.
    pub caller: Option<String>,
    /// Equal for calls that differ only in offsets and in file names.
    pub(crate) shape: String,
}

impl Call {
    /// A line that names the caller, if it is known.
    pub fn attribution(&self) -> Option<String> {
        Some(format!("{}  by {}", self.text, self.caller.as_ref()?))
    }

    /// Paths below `base` are shown relative to it.
    pub(crate) fn new(id: OperationId, label: &Label, base: &Path) -> Call {
        let paths = label.paths.iter().map(|path| relative_path(path, base));
        let arguments: Vec<String> = paths.chain(label.detail.clone()).collect();
        let kind = if label.is_directory_operation { "the directory " } else { "" };
        // Programs generate the names of their files, and of the directories near the leaves.
        let path = relative_path(&label.paths[0], base);
        let is_generated =
            |name: &&str| name.contains(|c: char| c.is_ascii_digit()) || name.len() < 3;
        let shape: Vec<&str> = path.split('/').take_while(|name| !is_generated(name)).collect();
        Call {
            id,
            syscall: label.syscall,
            text: format!("{}({})", label.syscall, arguments.join(", ")),
            to_sync: format!("{kind}`{}`", relative_path(&label.to_sync, base)),
            caller: None,
            shape: format!("{} {}", label.syscall, shape.join("/")),
        }
    }
}

/// A moment in the program's run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Milestone {
    /// It made an operation.
    Call(Call),
    /// It printed this line.
    Printed(String),
    /// It exited with this code.
    Exited(i32),
}

impl Milestone {
    fn describe(&self) -> String {
        match self {
            Milestone::Call(call) => format!("`{}`", call.text),
            Milestone::Printed(line) => format!("the output {line:?}"),
            Milestone::Exited(code) => format!("the exit with {code}"),
        }
    }
}

/// What went wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The state is invalid between two moments, even if every operation persists in order.
    NotAtomic {
        /// The first invalid state follows this.
        from: Milestone,
        /// The state is valid again after this.
        until: Milestone,
    },
    /// A part of a write persisted.
    Torn {
        /// The write.
        write: Call,
        /// Which part, as in "only bytes 0..512 of".
        part: String,
    },
    /// An operation persisted without earlier ones.
    Reordered {
        /// The later operation.
        persisted: Call,
        /// The earlier ones.
        lost: Vec<Call>,
    },
    /// Operations were lost although the program had reported success.
    NotDurable {
        /// The operations.
        lost: Vec<Call>,
        /// The report, if it is part of the recording.
        promise: Option<Milestone>,
    },
}

/// A failing crash state, reduced to the operations that matter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// What went wrong.
    pub cause: Cause,
    /// The Linux models that can produce the state, strongest first. Empty under the strict model.
    pub models: Vec<CrashModel>,
}

/// Describes what remains of a torn write that ends at `end`.
pub(crate) fn describe_part(remains: &Remains, end: u64) -> String {
    let mut ranges: Vec<String> = remains.kept.iter().map(|range| format!("{range:?}")).collect();
    if ranges.len() > 3 {
        ranges.splice(3.., ["others".to_string()]);
    }
    let has_zero_tail = remains.size.is_some() && !remains.kept.overlaps(end - 1..end);
    match (ranges.is_empty(), has_zero_tail) {
        (true, _) => "only the new size, and not the data, of".into(),
        (false, true) => format!("only the new size and bytes {} of", join_with_and(ranges)),
        (false, false) => format!("only bytes {} of", join_with_and(ranges)),
    }
}

fn join_with_and(mut items: Vec<String>) -> String {
    let last = items.pop().unwrap_or_default();
    if items.is_empty() { last } else { format!("{} and {last}", items.join(", ")) }
}

/// The most lost operations that a sentence names.
const NAMED_CALLS_MAX: usize = 4;

fn list_calls(calls: &[Call]) -> String {
    let named = calls.iter().take(NAMED_CALLS_MAX).map(|call| format!("`{}`", call.text));
    let rest = calls.len().saturating_sub(NAMED_CALLS_MAX);
    join_with_and(named.chain((rest > 0).then(|| format!("{rest} more"))).collect())
}

fn list_syncs(calls: &[Call]) -> String {
    let mut targets = Vec::new();
    for call in calls {
        if !targets.contains(&call.to_sync) && targets.len() < NAMED_CALLS_MAX {
            targets.push(call.to_sync.clone());
        }
    }
    format!("an fsync of {}", join_with_and(targets))
}

impl Cause {
    /// The kind's name in `--format json` output.
    pub fn kind(&self) -> &'static str {
        match self {
            Cause::NotAtomic { .. } => "not_atomic",
            Cause::Torn { .. } => "torn",
            Cause::Reordered { .. } => "reordered",
            Cause::NotDurable { .. } => "not_durable",
        }
    }

    /// The operations that the cause names, oldest first.
    pub fn calls_mut(&mut self) -> Vec<&mut Call> {
        match self {
            Cause::NotAtomic { from, until } => [from, until]
                .into_iter()
                .filter_map(
                    |moment| if let Milestone::Call(call) = moment { Some(call) } else { None },
                )
                .collect(),
            Cause::Torn { write, .. } => vec![write],
            Cause::Reordered { persisted, lost } => {
                lost.iter_mut().take(NAMED_CALLS_MAX).chain([persisted]).collect()
            }
            Cause::NotDurable { lost, .. } => lost.iter_mut().take(NAMED_CALLS_MAX).collect(),
        }
    }

    /// The operations that the cause names, oldest first.
    pub fn calls(&self) -> Vec<Call> {
        self.clone().calls_mut().into_iter().map(|call| call.clone()).collect()
    }

    /// Equal for causes that probably have the same fix.
    pub(crate) fn signature(&self) -> (&'static str, Option<String>) {
        (self.kind(), self.calls().into_iter().next().map(|call| call.shape))
    }

    /// What happened.
    pub fn description(&self) -> String {
        match self {
            Cause::NotAtomic { from, until } => format!(
                "the state after {} and before {} fails, although no operation is lost",
                from.describe(),
                until.describe()
            ),
            Cause::Torn { write, part } => format!("{part} `{}` persisted", write.text),
            Cause::Reordered { persisted, lost } => {
                format!("`{}` persisted but {} did not", persisted.text, list_calls(lost))
            }
            Cause::NotDurable { lost, promise: Some(promise) } => {
                format!("{} had not persisted at {}", list_calls(lost), promise.describe())
            }
            Cause::NotDurable { lost, promise: None } => {
                format!("{} did not persist", list_calls(lost))
            }
        }
    }

    /// What would prevent it.
    pub fn fix(&self) -> String {
        match self {
            Cause::NotAtomic { from: Milestone::Call(_), .. } | Cause::Torn { .. } => {
                "recovery must accept this state, or the change must be atomic: write a new file, \
                 fsync it and rename it"
                    .into()
            }
            Cause::NotAtomic { .. } => "report success only after the change is durable".into(),
            Cause::Reordered { persisted, lost } => {
                format!("{} before the {} would order them", list_syncs(lost), persisted.syscall)
            }
            Cause::NotDurable { lost, promise: None } => format!(
                "{} must precede whatever relies on that, such as a rename or a reply; otherwise \
                 recovery must accept the loss",
                list_syncs(lost)
            ),
            Cause::NotDurable { lost, .. } => {
                let object = if lost.len() == 1 { "it" } else { "them" };
                format!("{} before reporting success would make {object} durable", list_syncs(lost))
            }
        }
    }
}

impl Explanation {
    /// One sentence with the models, the cause and the fix.
    pub fn sentence(&self) -> String {
        let mut models: Vec<_> = self.models.iter().map(|it| format!("`{}`", it.word())).collect();
        if models.is_empty() {
            models.push(format!("`{}`", PersistenceModel::Strict.word()));
        }
        format!(
            "under {}, {}; {}",
            join_with_and(models),
            self.cause.description(),
            self.cause.fix()
        )
    }
}
