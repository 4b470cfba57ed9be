//! Checks that a node's log files never exceed the size in parentheses. It counts all bytes under
//! `wal/`, durable or not, rather than a size that the node reports.
//!
//! The size is sampled when a segment is created and when a snapshot becomes durable, which is just
//! before the log is compacted. Between samples a log can be larger by less than one segment. The
//! limit must allow for the entries of one snapshot interval, the entries retained behind a
//! snapshot, the writes made while a snapshot is taken, and one segment. Source: etcd's advice to
//! compact, and the report `confman_insights`, whose log grew with the snapshot interval.

use host::unit::{Size, parse_size, show_size};
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::common::entry::define_invariant;
use crate::common::node::node_name;
use crate::raft::wal::WAL_DIR;

pub const CHECK_DEFINITION: CheckDefinition =
    define_invariant("a node's log files never exceed the size in parentheses", make_check);

fn make_check(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    let example = "for example `wal_bounded(2MB)`";
    let text = argument.ok_or(format!("a size is required, {example}"))?;
    let max_size = parse_size(text)?;
    if max_size.0 == 0 {
        return Err(format!("the size must be greater than 0, {example}"));
    }
    Ok(Box::new(WalBounded { max_size }))
}

struct WalBounded {
    max_size: Size,
}

impl WalBounded {
    fn check_size(&self, host: usize, bytes: u64) -> Result<(), Finding> {
        let over = bytes.saturating_sub(self.max_size.0);
        if over == 0 {
            return Ok(());
        }
        let name = node_name(host);
        let limit = show_size(self.max_size);
        let text = format!(
            "the log files of {name} take {bytes} bytes, {over} more than the limit of {limit}"
        );
        Err(Finding::on_host(host, text))
    }
}

impl Check for WalBounded {
    hears!(RaftEvent; no entries);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        match observed.get() {
            Some(RaftEvent::WalRolled { .. } | RaftEvent::SnapshotFinished { .. }) => {
                self.check_size(observed.host, view.file_bytes_with_prefix(observed.host, WAL_DIR))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn argument_must_be_a_positive_size_with_unit() {
        assert!(make_check(Some("2MB")).is_ok());
        assert!(make_check(None).err().expect("refused").contains("wal_bounded(2MB)"));
        assert!(make_check(Some("2000")).err().expect("refused").contains("no unit"));
        assert!(make_check(Some("0B")).is_err());
    }

    #[test]
    fn log_may_reach_but_not_exceed_limit() {
        let check = WalBounded { max_size: Size(2_000_000) };
        check.check_size(1, 2_000_000).unwrap();
        let finding = check.check_size(1, 2_000_096).unwrap_err();
        assert_eq!(
            finding.text,
            "the log files of n2 take 2000096 bytes, 96 more than the limit of 2MB"
        );
    }
}
