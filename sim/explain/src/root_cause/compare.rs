//! Decides whether two causes can be those of one bug. Only what replays have confirmed counts.

use std::collections::BTreeSet;

use record::site::{ReachedSite, SiteKind, site_stem};
use seed::failure_cause::{FailureCause, FaultFamily};
use seed::outcome::Outcome;

/// How two causes differ, from the least certain sign of two bugs to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Difference {
    /// In the operation that is lost or interrupted. One bug often shows in several.
    Operation,
    /// In the file.
    File,
    /// One needs a fault that the other does not, or they crash in different functions.
    Faults,
}

/// Returns `None` if nothing tells the causes apart.
pub fn difference(one: &FailureCause, other: &FailureCause) -> Option<Difference> {
    let differ = |a: &Option<String>, b: &Option<String>| a.is_some() && b.is_some() && a != b;
    if differ(&one.crashed_in, &other.crashed_in) {
        return Some(Difference::Faults);
    }
    if has_same_window(one, other) {
        return None;
    }
    if needs_more(one, other) || needs_more(other, one) {
        return Some(Difference::Faults);
    }
    let files = [one, other].map(|cause| {
        [&cause.dropped, &cause.site]
            .into_iter()
            .flatten()
            .map(|it| file_of(it))
            .collect::<Vec<_>>()
    });
    if files.iter().all(|it| !it.is_empty()) && !files[0].iter().any(|it| files[1].contains(it)) {
        return Some(Difference::File);
    }
    let differs = differ(&one.dropped, &other.dropped)
        || differ(&one.lost, &other.lost)
        || one.site != other.site && one.may_need.is_empty() && other.may_need.is_empty();
    differs.then_some(Difference::Operation)
}

/// Whether the bug whose cause was `recorded` on another build may be the one with `cause` in `run`. In
/// doubt it is, because the alternative disarms a regression test.
pub(crate) fn may_have_become(
    recorded: &FailureCause,
    cause: &FailureCause,
    run: &Outcome,
) -> bool {
    // The search continues after a run that it excuses. Most runs lose the same operation again, and
    // most of those in a window confirm it.
    if recorded.lost.is_some() && cause.lost.is_some() && recorded.lost != cause.lost {
        return false;
    }
    if let Some(window) = window_of(recorded) {
        return window_of(cause).is_some_and(|it| it.split(' ').next() == window.split(' ').next());
    }
    let files = files_of(run.sites.iter().flatten());
    let is_renamed = recorded.dropped.iter().chain(&recorded.site).any(|it| !has_file(&files, it));
    // A function may have been renamed too.
    match difference(&FailureCause { crashed_in: None, ..recorded.clone() }, cause) {
        None => true,
        Some(Difference::Operation | Difference::File) => is_renamed,
        Some(Difference::Faults) => false,
    }
}

/// The files that were changed at `sites`, as causes name them.
pub fn files_of<'a>(sites: impl IntoIterator<Item = &'a ReachedSite>) -> BTreeSet<String> {
    let changes =
        sites.into_iter().filter(|it| matches!(it.kind, SiteKind::Write | SiteKind::Metadata));
    changes.map(|it| file_of(&site_stem(&it.name)).to_string()).collect()
}

fn has_file(files: &BTreeSet<String>, operation: &str) -> bool {
    let file = file_of(operation).trim_start_matches('/');
    // A change of a directory is lost under the name of the directory.
    file == "." || files.iter().any(|it| it == file || it.starts_with(&format!("{file}/")))
}

/// The files of two builds.
#[derive(Clone, Copy)]
pub struct FilesOfBuilds<'a> {
    pub before: &'a BTreeSet<String>,
    pub now: &'a BTreeSet<String>,
}

impl FilesOfBuilds<'_> {
    /// `known` with the names of `cause`, where the same operation has moved from a file that is gone to a new one.
    pub fn follow_renames(self, known: &FailureCause, cause: &FailureCause) -> FailureCause {
        let follow = |old: &Option<String>, new: &Option<String>| {
            let is_renamed = old.as_ref().zip(new.as_ref()).is_some_and(|(old, new)| {
                old.split(' ').next() == new.split(' ').next()
                    && has_file(self.before, old)
                    && !has_file(self.now, old)
                    && !has_file(self.before, new)
            });
            if is_renamed { new.clone() } else { old.clone() }
        };
        let dropped = follow(&known.dropped, &cause.dropped);
        FailureCause { dropped, site: follow(&known.site, &cause.site), ..known.clone() }
    }
}

/// The rename, truncation or the like that the fault must follow. Writes are too common to name a window.
pub fn window_of(cause: &FailureCause) -> Option<&str> {
    cause.site.as_deref().filter(|site| !site.starts_with("write "))
}

/// Any fault that stops the program in a window shows the bug of that window.
pub fn has_same_window(one: &FailureCause, other: &FailureCause) -> bool {
    window_of(one).is_some() && one.site == other.site
}

/// Whether `one` needs a family of faults without which `other` has failed.
fn needs_more(one: &FailureCause, other: &FailureCause) -> bool {
    one.needs.iter().any(|family| match family {
        // Nearly every fault also delays something.
        FaultFamily::Delay | FaultFamily::Other => other.needs_no_fault(),
        _ => !other.needs.contains(family) && !other.may_need.contains(family),
    })
}

/// The file of an operation such as `write wal/#.log`, or of a site in recovery.
pub fn file_of(operation: &str) -> &str {
    operation.split(' ').nth(1).unwrap_or_default()
}
