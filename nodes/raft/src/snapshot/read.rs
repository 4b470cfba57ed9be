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

use super::file::{self, snapshot_path};
use crate::apply::StateMachine;
use crate::log::LogPosition;

/// One file in a chain of snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotFile {
    /// The last log index that the snapshot covers.
    pub(crate) last_index: u64,
    /// The file size.
    pub(crate) file_len: u64,
}

/// A loaded snapshot: the state at one log position.
pub(crate) struct LoadedSnapshot {
    /// The full image followed by its deltas, in order.
    images: Vec<Chunks>,
    pub(crate) conf_state: ConfState,
    /// The files, oldest first.
    pub(crate) chain_files: Vec<SnapshotFile>,
}

impl LoadedSnapshot {
    /// The total size of all images.
    pub(crate) fn total_image_bytes(&self) -> u64 {
        self.images.iter().map(Chunks::len).sum()
    }

    /// Restores the state machine from this snapshot.
    pub(crate) fn restore(self, machine: &mut dyn StateMachine) -> io::Result<()> {
        let mut parts = self.images.into_iter();
        machine.restore(parts.next().expect("a file has at least one part"))?;
        parts.try_for_each(|part| machine.patch(part))
    }
}

fn snapshot_load_error(group: u32, index: u64, why: &str) -> io::Error {
    let text = format!("cannot load snapshot {}: {why}", snapshot_path(group, index));
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Reads and verifies the snapshot at `position`.
pub(crate) async fn load_snapshot(
    host: &Host,
    group: u32,
    position: LogPosition,
) -> io::Result<LoadedSnapshot> {
    let disk = host.disk();
    let mut parts = VecDeque::new();
    let mut links = VecDeque::new();
    let mut last_index = position.index;
    let mut conf = None;
    loop {
        let fail = |why: &str| snapshot_load_error(group, last_index, why);
        let opened = disk.open(&snapshot_path(group, last_index), OpenMode::Existing).await;
        let file = opened.map_err(|e| fail(&e.to_string()))?;
        let chunks = file.read_at(0, file.len().await?).await?;
        let mut sections = file::decode_snapshot_file(&chunks).map_err(fail)?;
        let last = sections.last_mut().expect("there is at least one");
        let expected = if conf.is_none() {
            last.log_position == position
        } else {
            last.log_position.index == last_index
        };
        if last.group != group || !expected {
            return Err(fail("it belongs to another group or log position"));
        }
        conf.get_or_insert_with(|| std::mem::take(&mut last.conf_state));
        links.push_front(SnapshotFile { last_index, file_len: chunks.len() });
        let since = sections[0].base_index;
        sections.into_iter().rev().for_each(|section| parts.push_front(section.image));
        if since == 0 {
            break;
        }
        if since >= last_index {
            return Err(fail("its base is not an earlier snapshot"));
        }
        last_index = since;
    }
    let conf_state = conf.expect("one file was read");
    Ok(LoadedSnapshot { images: parts.into(), conf_state, chain_files: links.into() })
}

/// Returns the indices of the files that make up the snapshot at `index`, oldest first. Reads only
/// their headers.
pub(crate) async fn snapshot_chain_indices(
    disk: &Disk,
    group: u32,
    index: u64,
) -> io::Result<Vec<u64>> {
    let mut chain = vec![index];
    loop {
        let index = *chain.last().expect("never empty");
        let file = disk.open(&snapshot_path(group, index), OpenMode::Existing).await?;
        let header = file.read_at(0, file::SECTION_HEADER_LEN as u64).await?.to_bytes();
        match file::parse_base_index(&header)
            .map_err(|why| snapshot_load_error(group, index, why))?
        {
            0 => break,
            since if since < index => chain.push(since),
            _ => {
                return Err(snapshot_load_error(
                    group,
                    index,
                    "its base is not an earlier snapshot",
                ));
            }
        }
    }
    chain.reverse();
    Ok(chain)
}
