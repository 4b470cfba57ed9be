//! The table as a Raft state machine, and the deferred work of applying a command: decoding an
//! encoded value, and writing it to the table's pages on disk. That work runs on the apply thread
//! after each batch of entries, before any client gets a reply. An in-memory table with raw values
//! has none.
//!
//! With `close = "at_once"`, a graceful shutdown closes the table immediately. This models a common
//! bug in which a component is closed while still in use. A command applied after that stops Raft
//! with an error before it has drained. The command did take effect, and will again after the next
//! boot, but its client gets no reply. The process still exits as requested, like one whose runtime
//! logs such an error during shutdown.
//!
//! The CPU costs are in the profile, under `table_write`, `table_read` (all values, before a
//! snapshot of an on-disk table) and `command_decode`.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use host::{Chunks, Host, Mutex, Reservation, Thread, Work};
use raft_driver::{SnapshotImage, StateMachine, StateMachineFuture, unknown_format_error};

use crate::Config;
use crate::buffers::BufferMemoryModel;
use crate::command::{LogEntryCommand, WriteAction};
use crate::config::{self, TableCloseTiming, ValueEncoding};
use crate::encoding::BodyFormat;
use crate::event::StoreEvent;
use crate::pages::TableFiles;
use crate::plants::InjectedBugs;
use crate::table::{ApplyOutcome, KvTable, TableItem};

/// The table, shared between the state machine and readers.
#[derive(Clone)]
pub(crate) struct SharedTable {
    host: Host,
    table: Arc<Mutex<KvTable>>,
    pub(crate) buffer_memory: BufferMemoryModel,
    deferred_worker: Option<Arc<DeferredWorkRunner>>,
    /// Whether the values count as being in memory, rather than only on disk.
    values_in_memory: bool,
    /// Whether values are written to snapshots as their stored LZ4 blocks.
    compresses_snapshots: bool,
}

impl SharedTable {
    /// Creates an empty table at boot, and truncates its files, if any.
    pub(crate) async fn create_empty(host: &Host, config: &Config) -> io::Result<SharedTable> {
        let mut table = KvTable::new(InjectedBugs::of(host));
        table.host_memory = Some(host.memory());
        if config.own.starts_with > 0 {
            let value = Bytes::from(vec![0; config.own.starts_with_value.0 as usize]);
            table.preload(config.own.starts_with, &value);
        }
        let table = Arc::new(Mutex::new(table));
        let deferred_worker = DeferredWorkRunner::open(host, config).await?.map(Arc::new);
        let buffer_memory = BufferMemoryModel::new(host, &config.own);
        let values_in_memory = config.own.table == config::TableStorage::Memory;
        let compresses_snapshots = config.own.encoding == ValueEncoding::Lz4;
        Ok(SharedTable {
            host: host.clone(),
            table,
            buffer_memory,
            deferred_worker,
            values_in_memory,
            compresses_snapshots,
        })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, KvTable> {
        self.table.lock()
    }

    /// Creates the state machine for this table. There must be only one.
    pub(crate) fn new_state_machine(&self) -> StoreStateMachine {
        let mut machine = StoreStateMachine {
            table: self.clone(),
            deferred_work: Vec::new(),
            memory_reservation: None,
            fatal_error: None,
        };
        if self.lock().key_count() > 0 {
            machine.fatal_error = machine.account_table_reload().err();
        }
        machine
    }

    /// Whether a command was applied after the table was closed.
    pub(crate) fn was_used_after_close(&self) -> bool {
        self.deferred_worker
            .as_ref()
            .is_some_and(|worker| worker.used_after_close.load(Ordering::SeqCst))
    }

    /// Closes the table, so that applying further commands fails.
    pub(crate) fn close(&self) {
        if let Some(worker) = &self.deferred_worker {
            worker.is_table_closed.store(true, Ordering::SeqCst);
        }
    }
}

/// Deferred work for one log entry. `decoded_len` is the value's decoded length in bytes.
enum DeferredApplyWork {
    /// Charge the CPU time for decoding a value.
    ChargeDecodeCpu { decoded_len: u64 },
    /// Empty the table's files.
    TruncateFiles,
    /// Write a value restored from a snapshot.
    WriteSnapshotValue { key: Bytes, decoded_len: u64 },
    /// Write a value that a command put.
    PutValue { key: Bytes, decoded_len: u64 },
    /// Remove a key.
    RemoveKey { key: Bytes },
}

/// Performs the deferred work of applied entries.
struct DeferredWorkRunner {
    host: Host,
    /// The apply thread.
    apply_thread: Thread,
    /// The thread that takes snapshots.
    snapshot_thread: Thread,
    table_files: Option<TableFiles>,
    is_table_closed: AtomicBool,
    /// Whether `AppliedAfterClose` has been emitted.
    used_after_close: AtomicBool,
}

impl DeferredWorkRunner {
    async fn open(host: &Host, config: &Config) -> io::Result<Option<DeferredWorkRunner>> {
        let settings = &config.own;
        let on_disk = settings.table == config::TableStorage::Pages;
        if !on_disk
            && settings.encoding == ValueEncoding::Raw
            && settings.close == TableCloseTiming::Drains
        {
            return Ok(None);
        }
        let table_files = if on_disk { Some(TableFiles::create(host).await?) } else { None };
        Ok(Some(DeferredWorkRunner {
            host: host.clone(),
            apply_thread: host.thread(config.raft.apply_thread.0),
            snapshot_thread: host.thread(config.raft.snapshot_thread.0),
            table_files,
            is_table_closed: AtomicBool::new(false),
            used_after_close: AtomicBool::new(false),
        }))
    }

    /// Performs the deferred work, given with each entry's log index. Fails if the table is closed.
    async fn perform_all(&self, deferred: Vec<(u64, DeferredApplyWork)>) -> io::Result<()> {
        for (index, deferred) in deferred {
            self.check_open(index)?;
            self.perform(deferred).await?;
            self.check_open(index)?;
        }
        Ok(())
    }

    async fn perform(&self, deferred: DeferredApplyWork) -> io::Result<()> {
        let work = |kind, bytes| Work { kind, bytes };
        match (deferred, &self.table_files) {
            (DeferredApplyWork::ChargeDecodeCpu { decoded_len: raw }, _) => {
                self.apply_thread.run_job(work("command_decode", raw), || ()).await;
                Ok(())
            }
            (_, None) => Ok(()),
            (DeferredApplyWork::TruncateFiles, Some(pages)) => pages.truncate().await,
            // The Raft driver charges the CPU time of a restore.
            (DeferredApplyWork::WriteSnapshotValue { key, decoded_len: raw }, Some(pages)) => {
                pages.put_key(&key, raw).await
            }
            (DeferredApplyWork::PutValue { key, decoded_len: raw }, Some(pages)) => {
                self.apply_thread.run_job(work("table_write", raw), || ()).await;
                pages.put_key(&key, raw).await
            }
            (DeferredApplyWork::RemoveKey { key }, Some(pages)) => {
                self.apply_thread.run_job(work("table_write", 0), || ()).await;
                pages.remove_key(&key).await
            }
        }
    }

    fn check_open(&self, index: u64) -> io::Result<()> {
        if !self.is_table_closed.load(Ordering::SeqCst) {
            return Ok(());
        }
        if !self.used_after_close.swap(true, Ordering::SeqCst) {
            self.host.emit(StoreEvent::AppliedAfterClose { index });
        }
        Err(io::Error::other("the table was closed while commands were applied"))
    }
}

/// The error for a snapshot that does not decode. Its checksums were valid, so it is in a foreign
/// format rather than corrupt.
fn foreign_snapshot_error() -> io::Error {
    unknown_format_error("the state in a snapshot")
}

/// The store's Raft state machine.
pub(crate) struct StoreStateMachine {
    table: SharedTable,
    deferred_work: Vec<(u64, DeferredApplyWork)>,
    /// The memory reservation for the table's values.
    memory_reservation: Option<Reservation>,
    /// A fatal error, which the next `settle` returns.
    fatal_error: Option<io::Error>,
}

impl StoreStateMachine {
    /// Accounts for the memory of an applied command: the table's new size `table`, the decoded
    /// value of `raw` bytes, and its document if the table is on disk.
    fn account_memory(&mut self, raw: u64, table: u64) {
        let document = match self.table.values_in_memory {
            true => Ok(()),
            false => self.table.buffer_memory.account_temp_buffer("document", raw),
        };
        let decoded = self.table.buffer_memory.account_temp_string("decoded command", raw);
        let grown = self
            .ensure_reservation()
            .and_then(|reserved| reserved.map_or(Ok(()), |reserved| reserved.resize(table)));
        if let Err(error) = document.and(decoded).and(grown) {
            self.fatal_error.get_or_insert(error);
        }
    }

    /// Returns the reservation for the values, creating it if needed, or `None` if the table is on
    /// disk.
    fn ensure_reservation(&mut self) -> io::Result<Option<&mut Reservation>> {
        if self.table.values_in_memory && self.memory_reservation.is_none() {
            self.memory_reservation = Some(self.table.host.memory().reserve("table", 0)?);
        }
        Ok(self.memory_reservation.as_mut())
    }

    /// Accounts for the disk writes and memory of replacing the whole table.
    fn account_table_reload(&mut self) -> io::Result<()> {
        let shared = self.table.table.clone();
        let table = shared.lock();
        if cfg!(madsim) {
            self.table.host.emit(table.audit_state());
        }
        if self.table.deferred_worker.as_ref().is_some_and(|worker| worker.table_files.is_some()) {
            let put = |(key, item): (&Bytes, &TableItem)| {
                (
                    table.applied_index,
                    DeferredApplyWork::WriteSnapshotValue {
                        key: key.clone(),
                        decoded_len: item.len(),
                    },
                )
            };
            // Write the table only once, even if it is restored from a snapshot and several deltas.
            self.deferred_work.clear();
            self.deferred_work.push((table.applied_index, DeferredApplyWork::TruncateFiles));
            self.deferred_work.extend(table.range(b"", b"").map(put));
        }
        if let Some(reserved) = self.ensure_reservation()? {
            reserved.resize(0)?;
            // Grow the reservation value by value, because each value is a separate allocation.
            let mut size = 0;
            for (_, item) in table.range(b"", b"") {
                size += item.len();
                reserved.resize(size)?;
            }
            reserved.resize(table.snapshot_size())?;
        }
        Ok(())
    }

    /// Queues the deferred work of an applied entry. Returns the length of the key's value.
    fn defer_work(&mut self, index: u64, context: &[u8], took_effect: bool) -> u64 {
        let Some(LogEntryCommand::Write { action, body_format: format, key, .. }) =
            LogEntryCommand::decode(context)
        else {
            return 0;
        };
        let decoded_len = self.table.lock().get(&key).map_or(0, |item| item.len());
        if format != BodyFormat::Plain {
            self.deferred_work.push((index, DeferredApplyWork::ChargeDecodeCpu { decoded_len }));
        }
        if took_effect {
            let change = match action {
                WriteAction::Delete => DeferredApplyWork::RemoveKey { key },
                WriteAction::Put | WriteAction::CompareAndSet { .. } => {
                    DeferredApplyWork::PutValue { key, decoded_len }
                }
            };
            self.deferred_work.push((index, change));
        }
        decoded_len
    }
}

impl StateMachine for StoreStateMachine {
    fn knows(&self, context: &[u8]) -> bool {
        LogEntryCommand::is_decodable(context)
    }

    fn apply(&mut self, index: u64, _: u64, context: &Bytes, data: &Bytes) -> Bytes {
        let mut table = self.table.lock();
        if table.injected_bugs.session_expires_by_own_clock {
            table.expire_by_local_clock(index, self.table.host.now());
        }
        let ApplyOutcome { result, event: emitted } = table.apply(index, context, data);
        let size = table.snapshot_size();
        let audit = cfg!(madsim).then(|| table.audit_entry(context, result));
        drop(table);
        let raw = match self.table.deferred_worker.is_some() {
            true => {
                self.defer_work(index, context, matches!(emitted, Some(StoreEvent::Done { .. })))
            }
            false => data.len() as u64,
        };
        self.account_memory(raw, size);
        if let Some(event) = emitted {
            self.table.host.emit(event);
        }
        if let Some(audit) = audit {
            self.table.host.emit(audit);
        }
        Bytes::copy_from_slice(&result.encode())
    }

    fn settles(&self) -> bool {
        self.table.deferred_worker.is_some()
    }

    fn settle(&mut self) -> Option<StateMachineFuture> {
        if let Some(error) = self.fatal_error.take() {
            return Some(Box::pin(async { Err(error) }));
        }
        let worker = self.table.deferred_worker.clone()?;
        let deferred = std::mem::take(&mut self.deferred_work);
        (!deferred.is_empty()).then(|| -> StateMachineFuture {
            Box::pin(async move { worker.perform_all(deferred).await })
        })
    }

    fn serializing(&self) -> &'static str {
        if self.table.compresses_snapshots { "snapshot_pack" } else { "snapshot_serialize" }
    }

    fn gather(&self) -> Option<StateMachineFuture> {
        let worker = self.table.deferred_worker.as_ref();
        let pages = worker.and_then(|u| Some((u.table_files.clone()?, u.snapshot_thread.clone())));
        let buffers = self.table.buffer_memory.clone();
        if pages.is_none() && !buffers.allocates_per_use() {
            return None;
        }
        let values: Vec<u64> = self.table.lock().range(b"", b"").map(|(_, i)| i.len()).collect();
        Some(Box::pin(async move {
            if let Some((pages, thread)) = pages {
                pages.read_data_file().await?;
                let work = Work { kind: "table_read", bytes: values.iter().sum() };
                thread.run_job(work, || ()).await;
            }
            let load = |bytes| buffers.reserve_string("snapshot", bytes);
            values.into_iter().map(load).collect::<io::Result<Vec<Reservation>>>().map(drop)
        }))
    }

    fn snapshot(&self) -> SnapshotImage {
        let mut table = self.table.lock();
        table.reset_delta_base();
        table.to_snapshot()
    }

    fn delta(&self, since: u64) -> Option<SnapshotImage> {
        self.table.lock().delta_since(since)
    }

    fn restore(&mut self, image: Chunks) -> io::Result<()> {
        let mut table = self.table.lock();
        let memory = table.host_memory.take();
        *table = KvTable::from_snapshot(&image, table.injected_bugs)
            .ok_or_else(foreign_snapshot_error)?;
        table.host_memory = memory;
        drop(table);
        self.account_table_reload()
    }

    fn patch(&mut self, delta: Chunks) -> io::Result<()> {
        self.table.lock().apply_delta(&delta).ok_or_else(foreign_snapshot_error)?;
        self.account_table_reload()
    }

    fn state_hash(&self) -> u64 {
        self.table.lock().state_hash()
    }

    fn size(&self) -> u64 {
        self.table.lock().snapshot_size()
    }
}
