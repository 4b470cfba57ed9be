//! Records which commit produced a result that is too slow to regenerate routinely.

use std::process::Command;

use runner::session::Session;

/// Returns a line with the current commit and the command (`arguments`) that regenerates the
/// result. Returns an empty string outside a git repository.
pub(super) fn format_provenance_line(session: &Session, arguments: &str) -> String {
    let git = |args: &[&str]| {
        Command::new("git").args(args).current_dir(session.project_root()).output().ok()
    };
    let Some(head) = git(&["rev-parse", "--short", "HEAD"]).filter(|head| head.status.success())
    else {
        return String::new();
    };
    let diff = git(&["diff", "--quiet", "HEAD", "--", ".", ":!results"]);
    let changes = if diff.is_some_and(|diff| diff.status.success()) {
        ""
    } else {
        " with uncommitted changes"
    };
    let commit = String::from_utf8_lossy(&head.stdout);
    let program = session.registry.launch_command();
    format!(
        "Produced at commit {}{changes}; renew it with `{program} {arguments}`.\n",
        commit.trim()
    )
}
