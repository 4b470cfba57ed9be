//! The check behind `wal_bounded` and `snapshots_bounded`: the files in one directory of a node never
//! exceed a size. It is sampled when a log segment is created and when a snapshot becomes durable.
//! For a node without the Raft driver, the exact peak is compared at the end.

use generic_checks::common::entry::parse_positive_argument;
use generic_checks::common::node::node_name;
use host::unit::{Size, parse_size, show_size};
use raft_driver::event::RaftEvent;
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Conclusion, Finding, ObservedEvent};
use util::Invalid;

/// The files that a check limits.
#[derive(Clone, Copy)]
pub(super) struct BoundedFiles {
    pub(super) check: &'static str,
    pub(super) directory: &'static str,
    pub(super) description: &'static str,
}

pub(super) fn make_check(
    files: BoundedFiles,
    argument: Option<&str>,
) -> Result<Box<dyn Check>, Invalid> {
    let example = format!("{}(2MB)", files.check);
    let max_size = parse_positive_argument(argument, "size", &example, parse_size)?;
    Ok(Box::new(FilesBounded { files, max_size, compared_count: 0, has_driver: false }))
}

/// A bound on something that the run did not measure would pass whatever the nodes did.
pub(super) fn evidence_of_bound(check: &str, is_measured: bool, why_not: &str) -> CheckEvidence {
    let evidence = CheckEvidence::default();
    if is_measured {
        evidence
    } else {
        evidence.with_vacuity_reason(format!("`{check}` measured nothing: {why_not}"))
    }
}

struct FilesBounded {
    files: BoundedFiles,
    max_size: Size,
    compared_count: u64,
    /// Whether a node runs the Raft driver, whose events say when to sample.
    has_driver: bool,
}

impl FilesBounded {
    fn check_size(&self, host: usize, bytes: u64) -> Result<(), Finding> {
        let over = bytes.saturating_sub(self.max_size.0);
        if over == 0 {
            return Ok(());
        }
        let name = node_name(host);
        let limit = show_size(self.max_size);
        let files = self.files.description;
        let text = format!(
            "the {files} of {name} take {bytes} bytes, {over} more than the limit of {limit}"
        );
        Err(Finding::on_host(host, text))
    }
}

impl Check for FilesBounded {
    hears!(RaftEvent);
    ignores_raft!(entries);
    compares!(|check| check.compared_count);
    violation_code!("over_limit");

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        self.has_driver = true;
        match observed.get() {
            Some(RaftEvent::WalRolled { .. } | RaftEvent::SnapshotFinished { .. }) => {
                self.compared_count += 1;
                let bytes = view.file_bytes_with_prefix(observed.host, self.files.directory);
                self.check_size(observed.host, bytes)
            }
            _ => Ok(()),
        }
    }

    fn conclude(&mut self, view: &CheckView<'_>) -> Conclusion {
        let peak = |node| Some((view.peak_of_directory(node, self.files.directory)?.bytes, node));
        let largest = (0..view.node_count()).filter_map(peak).max().filter(|_| !self.has_driver);
        let Some((bytes, node)) = largest else { return Conclusion::Holds };
        self.compared_count = 1;
        self.check_size(node, bytes).map_or_else(Conclusion::Violated, |()| Conclusion::Holds)
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        let BoundedFiles { check, directory, .. } = self.files;
        let why = format!(
            "no node has files in `{directory}`. Bound `disk_used_max` in `check.bounds` instead"
        );
        evidence_of_bound(check, self.has_driver || self.compared_count > 0, &why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::wal_bounded::LOG_FILES;

    #[test]
    fn argument_must_be_a_positive_size_with_unit() {
        assert!(make_check(LOG_FILES, Some("2MB")).is_ok());
        assert!(make_check(LOG_FILES, None).err().expect("refused").contains("wal_bounded(2MB)"));
        assert!(make_check(LOG_FILES, Some("2000")).err().expect("refused").contains("no unit"));
        assert!(make_check(LOG_FILES, Some("0B")).is_err());
    }

    #[test]
    fn log_may_reach_but_not_exceed_limit() {
        let check = FilesBounded {
            files: LOG_FILES,
            max_size: Size(2_000_000),
            compared_count: 0,
            has_driver: true,
        };
        check.check_size(1, 2_000_000).unwrap();
        let finding = check.check_size(1, 2_000_096).unwrap_err();
        assert_eq!(
            finding.text,
            "the log files of n2 take 2000096 bytes, 96 more than the limit of 2MB"
        );
    }
}
