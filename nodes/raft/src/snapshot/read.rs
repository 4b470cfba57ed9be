//! Loads a snapshot and the snapshots that it is based on. A file holds either the full state or a
//! delta that names the index of its base. The base is a separate file, and the chain ends at a
//! full snapshot. A snapshot received from a peer has the entire chain in one file.
//!
//! Everything is verified. A file that is missing, torn or from another group means that durable
//! data was corrupted, so loading fails.

use std::collections::VecDeque;
use std::io;

use host::{Chunks, Disk, Host, OpenMode};
use raft::eraftpb::ConfState;

use super::file::{self, path};
use crate::apply::StateMachine;
use crate::log::LogPosition;

/// One file in a chain of snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotFile {
    /// The last log index that the snapshot covers.
    pub(crate) index: u64,
    /// The file size.
    pub(crate) bytes: u64,
}

/// A loaded snapshot: the state at one log position.
pub(crate) struct LoadedSnapshot {
    /// The full image followed by its deltas, in order.
    parts: Vec<Chunks>,
    pub(crate) conf: ConfState,
    /// The files, oldest first.
    pub(crate) files: Vec<SnapshotFile>,
}

impl LoadedSnapshot {
    /// The total size of all images.
    pub(crate) fn bytes(&self) -> u64 {
        self.parts.iter().map(Chunks::len).sum()
    }

    /// Restores the state machine from this snapshot.
    pub(crate) fn restore(self, machine: &mut dyn StateMachine) -> io::Result<()> {
        let mut parts = self.parts.into_iter();
        machine.restore(parts.next().expect("a file has at least one part"))?;
        parts.try_for_each(|part| machine.patch(part))
    }
}

fn load_error(group: u32, index: u64, why: &str) -> io::Error {
    let text = format!("cannot load snapshot {}: {why}", path(group, index));
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Reads and verifies the snapshot at `mark`.
pub(crate) async fn read(host: &Host, group: u32, mark: LogPosition) -> io::Result<LoadedSnapshot> {
    let disk = host.disk();
    let mut parts = VecDeque::new();
    let mut links = VecDeque::new();
    let mut index = mark.index;
    let mut conf = None;
    loop {
        let fail = |why: &str| load_error(group, index, why);
        let opened = disk.open(&path(group, index), OpenMode::Existing).await;
        let file = opened.map_err(|e| fail(&e.to_string()))?;
        let rope = file.read_at(0, file.len().await?).await?;
        let mut sections = file::decode(&rope).map_err(fail)?;
        let last = sections.last_mut().expect("there is at least one");
        let expected = if conf.is_none() { last.mark == mark } else { last.mark.index == index };
        if last.group != group || !expected {
            return Err(fail("it belongs to another group or log position"));
        }
        conf.get_or_insert_with(|| std::mem::take(&mut last.conf));
        links.push_front(SnapshotFile { index, bytes: rope.len() });
        let since = sections[0].since;
        sections.into_iter().rev().for_each(|section| parts.push_front(section.data));
        if since == 0 {
            break;
        }
        if since >= index {
            return Err(fail("its base is not an earlier snapshot"));
        }
        index = since;
    }
    let conf = conf.expect("one file was read");
    Ok(LoadedSnapshot { parts: parts.into(), conf, files: links.into() })
}

/// Returns the indices of the files that make up the snapshot at `index`, oldest first. Reads only
/// their headers.
pub(crate) async fn chain_indices(disk: &Disk, group: u32, index: u64) -> io::Result<Vec<u64>> {
    let mut chain = vec![index];
    loop {
        let index = *chain.last().expect("never empty");
        let file = disk.open(&path(group, index), OpenMode::Existing).await?;
        let header = file.read_at(0, file::HEADER as u64).await?.to_bytes();
        match file::base_index(&header).map_err(|why| load_error(group, index, why))? {
            0 => break,
            since if since < index => chain.push(since),
            _ => return Err(load_error(group, index, "its base is not an earlier snapshot")),
        }
    }
    chain.reverse();
    Ok(chain)
}
