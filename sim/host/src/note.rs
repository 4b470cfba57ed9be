//! Notes: explanations that a host adds to the report of a run. Unlike an event, a note is not part
//! of the digest and no check sees it, so it may depend on the real machine.

/// What a note is about, which decides when the report shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum NoteKind {
    /// A process crashed. The lines after the first are its backtrace.
    Crash,
    /// A likely mistake in the setup, with its fix. Shown if the run does not pass.
    Hint,
    /// A syscall or flag that the simulated kernel refused. Shown if the run does not pass.
    Refusal,
    /// Something that may keep the seed from replaying.
    ReplayRisk,
    /// Something that the run does not check although the user may expect it.
    Unchecked,
    /// What a power loss dropped that made the run fail. The lines after the first name callers.
    PowerLoss,
    /// The threads that were blocked when a liveness check gave up, one per line after the first.
    Blocked,
    /// A likely bug that does not fail the run.
    Warning,
}

/// The subject of a [`NoteKind::Refusal`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The name of the executable.
    pub program: String,
    /// The syscall or flag, and its result.
    pub call: String,
    /// The name of that result, such as `ENOSYS`.
    pub errno: String,
    /// Whether the program tried to change a file of the real machine.
    pub changes_real_file: bool,
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.program, self.call)
    }
}

impl NoteKind {
    /// The kind's name in `--format json` output.
    pub fn as_str(self) -> &'static str {
        match self {
            NoteKind::Crash => "crash",
            NoteKind::Hint => "hint",
            NoteKind::Refusal => "refusal",
            NoteKind::ReplayRisk => "replay_risk",
            NoteKind::Unchecked => "unchecked",
            NoteKind::PowerLoss => "power_loss",
            NoteKind::Blocked => "blocked",
            NoteKind::Warning => "warning",
        }
    }
}
