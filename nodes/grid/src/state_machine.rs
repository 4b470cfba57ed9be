//! A partition's state machine. Rows enter the table as soon as their command is applied. Their
//! pages are then updated, a few rows at a time, under the lock that keeps a checkpoint from
//! starting. The proposer gets its response after that. The modelled system releases the lock every
//! seven rows. Using 28 needs a quarter of the events and delays a checkpoint by half a
//! millisecond.
//!
//! A boot replays the whole log. Commands covered by the last checkpoint cost nothing, since their
//! pages are on disk. Batches begun under an older lease are rejected.
//!
//! Not modelled: snapshots. The log is never truncated, so no replica needs one. Source: Apache
//! Ignite 3, `StorageUpdateHandler` with its batches of 8,192 bytes.

use std::io;
use std::sync::{Arc, MutexGuard};

use bytes::{BufMut, Bytes, BytesMut};
use host::{Chunks, InjectedBug, Mutex, Thread, Work};
use raft_driver::rope::LittleEndianReader;
use raft_driver::{SnapshotImage, StateMachine, StateMachineFuture};

use crate::checkpoint::AppliedIndices;
use crate::flush::SharedLogBuffer;
use crate::memory::PageMemory;
use crate::rows::{ROW_BYTES, Rows};
use crate::store::{PageAccessor, PartitionRowStore};

/// The number of rows whose pages are updated per lock acquisition.
const ROWS_PER_LOCK: usize = 28;

/// A command in a partition's Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PartitionCommand {
    /// Adds rows, under a lease.
    Upsert { lease_token: u64, rows: Rows },
    /// Makes `token` the current lease, fencing older ones.
    SetLease { token: u64 },
    /// Creates the secondary index.
    CreateIndex,
    /// Adds the next `row_count` existing rows to the secondary index.
    BuildIndex { row_count: u32 },
}

/// The state machine's response to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommandResult {
    /// The command was applied. For `BuildIndex`, `rows_to_index` rows remain to be indexed.
    Done { rows_to_index: u64 },
    /// The command's lease is outdated. `current_token` is the current one.
    StaleLease { current_token: u64 },
}

impl PartitionCommand {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            PartitionCommand::Upsert { lease_token, rows } => {
                out.put_u8(1);
                out.put_u64_le(*lease_token);
                rows.encode(&mut out);
            }
            PartitionCommand::SetLease { token } => {
                out.put_u8(2);
                out.put_u64_le(*token);
            }
            PartitionCommand::CreateIndex => out.put_u8(3),
            PartitionCommand::BuildIndex { row_count } => {
                out.put_u8(4);
                out.put_u32_le(*row_count);
            }
        }
        out.freeze()
    }

    pub(crate) fn decode(bytes: &Bytes) -> Option<PartitionCommand> {
        let mut n = LittleEndianReader(bytes);
        Some(match n.u8()? {
            1 => PartitionCommand::Upsert { lease_token: n.u64()?, rows: Rows::decode(bytes, 9)? },
            2 => PartitionCommand::SetLease { token: n.u64()? },
            3 => PartitionCommand::CreateIndex,
            4 => PartitionCommand::BuildIndex { row_count: n.u32()? },
            _ => return None,
        })
    }
}

impl CommandResult {
    fn encode(self) -> Bytes {
        let (kind, number) = match self {
            CommandResult::Done { rows_to_index } => (0, rows_to_index),
            CommandResult::StaleLease { current_token } => (1, current_token),
        };
        let mut out = BytesMut::with_capacity(9);
        out.put_u8(kind);
        out.put_u64_le(number);
        out.freeze()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<CommandResult> {
        let mut n = LittleEndianReader(bytes);
        match (n.u8()?, n.u64()?) {
            (0, rows_to_index) => Some(CommandResult::Done { rows_to_index }),
            (1, current_token) => Some(CommandResult::StaleLease { current_token }),
            _ => None,
        }
    }
}

/// The page updates still to be made for an applied command.
enum PendingPageWork {
    PlaceRows(Rows),
    CreateIndex,
    BuildIndex(u32),
}

/// This node's replica of a partition, shared by all tasks that use it.
pub(crate) struct LocalPartition {
    pub(crate) number: u32,
    /// The index of the partition's file in the page memory.
    file_index: usize,
    table: Mutex<PartitionRowStore>,
    page_memory: Arc<PageMemory>,
    applied_indices: Arc<AppliedIndices>,
    log_buffer: Arc<SharedLogBuffer>,
    /// The last log index whose pages were on disk at boot.
    checkpoint_index_at_boot: u64,
    apply_thread: Thread,
    bugs: InjectedBugs,
}

/// The injected bugs that are enabled.
struct InjectedBugs {
    drop_batch_in_checkpoint: bool,
    duplicate_index_entries: bool,
}

impl LocalPartition {
    pub(crate) fn new(
        number: u32,
        (memory, applied, log): (&Arc<PageMemory>, &Arc<AppliedIndices>, &Arc<SharedLogBuffer>),
        apply_thread: Thread,
    ) -> LocalPartition {
        let file_index = memory
            .partition_numbers
            .binary_search(&number)
            .expect("the partition is stored on this node");
        let is_injected = |name| memory.host.is_bug_enabled(InjectedBug(name));
        let bugs = InjectedBugs {
            drop_batch_in_checkpoint: is_injected("batch_lost_at_checkpoint"),
            duplicate_index_entries: is_injected("entries_made_again"),
        };
        LocalPartition {
            number,
            file_index,
            table: Mutex::default(),
            page_memory: memory.clone(),
            applied_indices: applied.clone(),
            log_buffer: log.clone(),
            checkpoint_index_at_boot: applied.get(number),
            apply_thread,
            bugs,
        }
    }

    pub(crate) fn lock_table(&self) -> MutexGuard<'_, PartitionRowStore> {
        self.table.lock()
    }

    /// Counts corrupt rows and missing or extra index entries.
    pub(crate) fn count_content_errors(&self) -> u64 {
        self.page_memory.count_content_errors(self.file_index, |contents| {
            self.lock_table().count_content_errors(contents)
        })
    }

    /// Adds rows to the table and returns those whose pages need updating.
    fn add_rows(&self, rows: Rows, body: &Bytes) -> Option<Rows> {
        if self.bugs.drop_batch_in_checkpoint && self.page_memory.is_checkpointing() {
            return None;
        }
        let new = self.lock_table().add_rows(&rows, body);
        if self.bugs.duplicate_index_entries { Some(rows) } else { new }
    }

    /// Creates the state machine for the partition's Raft group.
    pub(crate) fn new_state_machine(self: &Arc<Self>) -> PartitionStateMachine {
        PartitionStateMachine {
            partition: self.clone(),
            lease_token: 0,
            unindexed_rows: None,
            pending_updates: Vec::new(),
            pending_command_bytes: 0,
            applied_index: 0,
        }
    }

    async fn run_deferred_updates(
        self: Arc<Self>,
        jobs: Vec<PendingPageWork>,
        bytes: u64,
        index: u64,
    ) -> io::Result<()> {
        for job in jobs {
            if index <= self.checkpoint_index_at_boot {
                self.page_memory.run_in_replay_mode(self.file_index, |pages| {
                    self.replay_page_update(&job, pages)
                });
                continue;
            }
            match &job {
                PendingPageWork::PlaceRows(rows) => self.place_rows_on_pages(rows).await?,
                PendingPageWork::CreateIndex => {
                    let work = Work { kind: "index_create", bytes: 0 };
                    let create =
                        |_, pages: &mut PageAccessor<'_>| self.lock_table().create_index(pages);
                    self.page_memory
                        .modify_pages(&self.apply_thread, work, (self.file_index, 1), create)
                        .await?;
                }
                PendingPageWork::BuildIndex(rows) => self.index_next_rows(*rows).await?,
            }
        }
        if index > self.checkpoint_index_at_boot {
            self.applied_indices.set(self.number, index);
            self.log_buffer.record_append(bytes);
        }
        Ok(())
    }

    /// Runs a whole job synchronously.
    fn replay_page_update(&self, job: &PendingPageWork, pages: &mut PageAccessor<'_>) {
        let mut store = self.lock_table();
        match job {
            PendingPageWork::PlaceRows(rows) => {
                rows.iter().for_each(|row| store.add_row_to_pages(row, pages))
            }
            PendingPageWork::CreateIndex => store.create_index(pages),
            PendingPageWork::BuildIndex(rows) => store.index_next_rows(u64::from(*rows), pages),
        }
    }

    async fn place_rows_on_pages(&self, rows: &Rows) -> io::Result<()> {
        let indexed = self.lock_table().has_secondary_index();
        let kind = if indexed { "row_apply_indexed" } else { "row_apply" };
        let mut rows = rows.iter();
        let mut chunk = Vec::with_capacity(ROWS_PER_LOCK);
        loop {
            chunk.clear();
            chunk.extend(rows.by_ref().take(ROWS_PER_LOCK));
            if chunk.is_empty() {
                return Ok(());
            }
            let work = Work { kind, bytes: chunk.len() as u64 * ROW_BYTES };
            let steps = (self.file_index, chunk.len());
            let place = |at: usize, pages: &mut PageAccessor<'_>| {
                let mut store = self.lock_table();
                if at == 0 {
                    store.warm_cpu_cache(&chunk, pages);
                }
                store.add_row_to_pages(chunk[at], pages);
            };
            self.page_memory.modify_pages(&self.apply_thread, work, steps, place).await?;
        }
    }

    async fn index_next_rows(&self, rows: u32) -> io::Result<()> {
        let mut left = u64::from(rows);
        while left > 0 {
            let chunk = left.min(ROWS_PER_LOCK as u64);
            let work = Work { kind: "row_index", bytes: chunk * ROW_BYTES };
            let build =
                |_, pages: &mut PageAccessor<'_>| self.lock_table().index_next_rows(1, pages);
            self.page_memory
                .modify_pages(&self.apply_thread, work, (self.file_index, chunk as usize), build)
                .await?;
            left -= chunk;
        }
        Ok(())
    }
}

/// The state machine of a partition.
pub(crate) struct PartitionStateMachine {
    partition: Arc<LocalPartition>,
    /// The token of the current lease.
    lease_token: u64,
    /// The number of rows still to index, once the index exists. Tracked here because page updates
    /// lag behind.
    unindexed_rows: Option<u64>,
    pending_updates: Vec<PendingPageWork>,
    /// The total size of the commands that produced `pending_updates`.
    pending_command_bytes: u64,
    applied_index: u64,
}

impl StateMachine for PartitionStateMachine {
    fn knows(&self, context: &[u8]) -> bool {
        matches!(context.first(), Some(1..=4))
    }

    fn apply(&mut self, index: u64, _: u64, context: &Bytes, data: &Bytes) -> Bytes {
        (self.applied_index, self.pending_command_bytes) =
            (index, self.pending_command_bytes + (context.len() + data.len()) as u64);
        let mut rows_to_index = 0;
        match PartitionCommand::decode(context)
            .expect("the Raft driver only applies known commands")
        {
            PartitionCommand::Upsert { lease_token, .. } if lease_token < self.lease_token => {
                return CommandResult::StaleLease { current_token: self.lease_token }.encode();
            }
            PartitionCommand::Upsert { rows, .. } => {
                self.pending_updates
                    .extend(self.partition.add_rows(rows, data).map(PendingPageWork::PlaceRows));
            }
            PartitionCommand::SetLease { token } => self.lease_token = self.lease_token.max(token),
            PartitionCommand::CreateIndex => {
                self.unindexed_rows.get_or_insert_with(|| self.partition.lock_table().row_count());
                self.pending_updates.push(PendingPageWork::CreateIndex);
            }
            PartitionCommand::BuildIndex { row_count } => {
                rows_to_index = self.unindexed_rows.unwrap_or(0).saturating_sub(row_count.into());
                self.unindexed_rows = Some(rows_to_index);
                self.pending_updates.push(PendingPageWork::BuildIndex(row_count));
            }
        }
        CommandResult::Done { rows_to_index }.encode()
    }

    fn snapshot(&self) -> SnapshotImage {
        SnapshotImage::new()
    }

    fn restore(&mut self, _: Chunks) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn state_hash(&self) -> u64 {
        self.partition.lock_table().digest() ^ self.lease_token
    }

    fn size(&self) -> u64 {
        0
    }

    fn settles(&self) -> bool {
        true
    }

    fn settle(&mut self) -> Option<StateMachineFuture> {
        let jobs = std::mem::take(&mut self.pending_updates);
        let bytes = std::mem::take(&mut self.pending_command_bytes);
        let partition = self.partition.clone();
        Some(Box::pin(partition.run_deferred_updates(jobs, bytes, self.applied_index)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::RowsBuilder;

    #[test]
    fn commands_and_results_round_trip() {
        let mut builder = RowsBuilder::default();
        (5..50).for_each(|row| builder.push(row));
        let rows = builder.take().expect("the batch is not empty");
        let all = [
            PartitionCommand::Upsert { lease_token: 7, rows },
            PartitionCommand::SetLease { token: 8 },
            PartitionCommand::CreateIndex,
            PartitionCommand::BuildIndex { row_count: 100 },
        ];
        for command in all {
            assert_eq!(PartitionCommand::decode(&command.encode()), Some(command));
        }
        assert_eq!(PartitionCommand::decode(&Bytes::from_static(b"\x09")), None);
        for result in [
            CommandResult::Done { rows_to_index: 3 },
            CommandResult::StaleLease { current_token: 4 },
        ] {
            assert_eq!(CommandResult::decode(&result.encode()), Some(result));
        }
    }
}
