//! Pre-populates a node's log. Studies of elections, recovery or catch-up need nodes that start
//! with a log of a chosen length. This module writes one with the driver's own encoder, so
//! [`crate::start`] recovers it as if the node had run before.
//!
//! The entries are empty, like a new leader's no-op. They all have the same term, and none is known
//! to be committed: a state that a power loss can leave on a follower. An existing log is not
//! modified.
//!
//! Not supported: entries with bodies, multiple terms, snapshots.

use std::io;

use host::{Disk, File, Host, Members, OpenMode};
use raft::eraftpb::{Entry, HardState};

use crate::boot::{initial_voters, invalid_input_error, wal_owner};
use crate::config::Config;
use crate::event::wal_file;
use crate::plants::InjectedBugs;
use crate::wal::layout::{FsyncUrgency, WalJob};
use crate::wal::recover::recover_wal;
use crate::wal::{TEMP_SEGMENT_PATH, WAL_IO_CLASS};

/// The term of every entry and of the hard state.
const PREFILLED_LOG_TERM: u64 = 1;

/// Writes a durable log of `entries` entries for `group`. Returns `false` if the disk already has a
/// log.
///
/// Call this before [`crate::start`], with the same host, settings and members. Fails on a disk
/// error, or on settings that `start` would also reject.
pub async fn write_prefilled_log(
    host: &Host,
    config: &Config,
    members: &Members,
    group: u32,
    entries: u64,
) -> io::Result<bool> {
    config.validate().map_err(invalid_input_error)?;
    let disk = host.disk();
    if !disk.list("wal/").await?.is_empty() {
        return Ok(false);
    }
    let salt = host.rng("wal_salt", u64::from(group)).below(1 << 32) as u32;
    let limit = config.wal_segment.0;
    let initial_conf = initial_voters(config, members)?;
    let owner = wal_owner(config, members)?;
    let empty =
        recover_wal(&disk, limit, &[group], &initial_conf, (salt, owner), InjectedBugs::default())
            .await?;
    let mut layout = empty.layout;
    let mut logs = empty.logs;
    let log = logs.get_mut(&group).expect("the group was passed to recover");
    for index in 1..=entries {
        let entry = Entry { index, term: PREFILLED_LOG_TERM, ..Entry::default() };
        let chain = log.append(entry.clone());
        layout.add_entry(group, &entry, chain);
    }
    layout.add_hard_state(group, &HardState { term: PREFILLED_LOG_TERM, ..HardState::default() });
    layout.close_batch(FsyncUrgency::Now);
    let mut new_segment: Option<(File, u64)> = None;
    for job in layout.unsubmitted_jobs.drain(..) {
        match job {
            WalJob::RollSegment { segment, data } => {
                sync_and_rename_segment(&disk, new_segment.take()).await?;
                let file = disk.open(TEMP_SEGMENT_PATH, OpenMode::Fresh).await?;
                file.append(WAL_IO_CLASS, data).await?;
                new_segment = Some((file, segment));
            }
            WalJob::Append { data, .. } => {
                let (file, _) =
                    new_segment.as_ref().expect("a segment is created before it is written");
                file.append(WAL_IO_CLASS, data).await?;
            }
            WalJob::RemoveSegments { .. } => {}
        }
    }
    sync_and_rename_segment(&disk, new_segment).await?;
    Ok(true)
}

/// Fsyncs the new segment and renames it to its final name.
async fn sync_and_rename_segment(disk: &Disk, new_segment: Option<(File, u64)>) -> io::Result<()> {
    let Some((file, segment)) = new_segment else { return Ok(()) };
    file.sync(WAL_IO_CLASS).await?;
    disk.rename(TEMP_SEGMENT_PATH, &wal_file(segment)).await?;
    disk.sync_dir().await
}

#[cfg(test)]
mod tests {
    use host::Member;
    use host::settings::Settings;

    use super::*;
    use test_machine::{TestMachine, poll_once};

    fn single_node_members() -> Members {
        Members { me: 1, all: vec![Member::new(1, "n1:7000", "n1:8000")] }
    }

    /// A config with segments so small that 1,000 entries span several.
    fn small_segment_config() -> Config {
        let mut config = Config::default();
        config.set("wal_segment", "4KiB").unwrap();
        config
    }

    fn write_test_log(machine: &TestMachine, entries: u64) -> bool {
        let host = machine.boot();
        poll_once(write_prefilled_log(
            &host,
            &small_segment_config(),
            &single_node_members(),
            1,
            entries,
        ))
        .expect("completes without blocking")
        .unwrap()
    }

    #[test]
    fn log_survives_power_loss_and_is_not_overwritten() {
        for entries in [0, 1, 7, 1000] {
            let machine = TestMachine::new();
            assert!(write_test_log(&machine, entries));
            let machine = machine.after_crash(true);
            assert!(!write_test_log(&machine, entries + 1), "there is a log already");
            let host = machine.boot();
            let config = small_segment_config();
            let members = single_node_members();
            let fresh = initial_voters(&config, &members).unwrap();
            let owner = wal_owner(&config, &members).unwrap();
            let disk = host.disk();
            let limit = config.wal_segment.0;
            let found =
                recover_wal(&disk, limit, &[1], &fresh, (9, owner), InjectedBugs::default());
            let found = poll_once(found).expect("completes without blocking").unwrap();
            let log = &found.logs[&1];
            assert_eq!(
                (log.last_entry_index(), log.hard_state().term, log.hard_state().commit),
                (entries, PREFILLED_LOG_TERM, 0)
            );
            assert!(found.truncated_tail.is_none());
        }
    }
}
