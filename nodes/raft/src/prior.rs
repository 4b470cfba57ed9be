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

use crate::boot::{initial_voters, invalid, owner};
use crate::config::Config;
use crate::event::wal_file;
use crate::plants::Plants;
use crate::wal::layout::{Job, SyncMode};
use crate::wal::recover::recover;
use crate::wal::{NEW_SEGMENT_PATH, WAL};

/// The term of every entry and of the hard state.
const TERM: u64 = 1;

/// Writes a durable log of `entries` entries for `group`. Returns `false` if the disk already has a
/// log.
///
/// Call this before [`crate::start`], with the same host, settings and members. Fails on a disk
/// error, or on settings that `start` would also reject.
pub async fn write(
    host: &Host,
    config: &Config,
    members: &Members,
    group: u32,
    entries: u64,
) -> io::Result<bool> {
    config.validate().map_err(invalid)?;
    let disk = host.disk();
    if !disk.list("wal/").await?.is_empty() {
        return Ok(false);
    }
    let salt = host.rng("wal_salt", u64::from(group)).below(1 << 32) as u32;
    let limit = config.wal_segment.0;
    let initial_conf = initial_voters(config, members)?;
    let owner = owner(config, members)?;
    let empty =
        recover(&disk, limit, &[group], &initial_conf, (salt, owner), Plants::default()).await?;
    let mut layout = empty.layout;
    let mut logs = empty.logs;
    let log = logs.get_mut(&group).expect("the group was passed to recover");
    for index in 1..=entries {
        let entry = Entry { index, term: TERM, ..Entry::default() };
        let chain = log.append(entry.clone());
        layout.entry(group, &entry, chain);
    }
    layout.hard(group, &HardState { term: TERM, ..HardState::default() });
    layout.close_batch(SyncMode::Now);
    let mut new_segment: Option<(File, u64)> = None;
    for job in layout.jobs.drain(..) {
        match job {
            Job::Roll { segment, data } => {
                finish_segment(&disk, new_segment.take()).await?;
                let file = disk.open(NEW_SEGMENT_PATH, OpenMode::Fresh).await?;
                file.append(WAL, data).await?;
                new_segment = Some((file, segment));
            }
            Job::Append { data, .. } => {
                let (file, _) =
                    new_segment.as_ref().expect("a segment is created before it is written");
                file.append(WAL, data).await?;
            }
            Job::Remove { .. } => {}
        }
    }
    finish_segment(&disk, new_segment).await?;
    Ok(true)
}

/// Fsyncs the new segment and renames it to its final name.
async fn finish_segment(disk: &Disk, new_segment: Option<(File, u64)>) -> io::Result<()> {
    let Some((file, segment)) = new_segment else { return Ok(()) };
    file.sync(WAL).await?;
    disk.rename(NEW_SEGMENT_PATH, &wal_file(segment)).await?;
    disk.sync_dir().await
}

#[cfg(test)]
mod tests {
    use host::Member;
    use host::settings::Settings;

    use super::*;
    use test_machine::{TestMachine, poll_once};

    fn members() -> Members {
        Members { me: 1, all: vec![Member::new(1, "n1:7000", "n1:8000")] }
    }

    /// A config with segments so small that 1,000 entries span several.
    fn config() -> Config {
        let mut config = Config::default();
        config.set("wal_segment", "4KiB").unwrap();
        config
    }

    fn write_log(machine: &TestMachine, entries: u64) -> bool {
        let host = machine.host();
        poll_once(write(&host, &config(), &members(), 1, entries))
            .expect("completes without blocking")
            .unwrap()
    }

    #[test]
    fn log_survives_power_loss_and_is_not_overwritten() {
        for entries in [0, 1, 7, 1000] {
            let machine = TestMachine::new();
            assert!(write_log(&machine, entries));
            let machine = machine.after(true);
            assert!(!write_log(&machine, entries + 1), "there is a log already");
            let host = machine.host();
            let config = config();
            let members = members();
            let fresh = initial_voters(&config, &members).unwrap();
            let owner = owner(&config, &members).unwrap();
            let disk = host.disk();
            let limit = config.wal_segment.0;
            let found = recover(&disk, limit, &[1], &fresh, (9, owner), Plants::default());
            let found = poll_once(found).expect("completes without blocking").unwrap();
            let log = &found.logs[&1];
            assert_eq!(
                (log.last(), log.hard_state().term, log.hard_state().commit),
                (entries, TERM, 0)
            );
            assert!(found.truncated.is_none());
        }
    }
}
