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
use raft_driver::{Image, Settling, StateMachine, foreign};

use crate::Config;
use crate::buffers::Buffers;
use crate::command::{Action, Command};
use crate::config::{self, Close, Encoding};
use crate::encoding::BodyFormat;
use crate::event::StoreEvent;
use crate::pages::Pages;
use crate::plants::Plants;
use crate::table::{Item, Outcome, Table};

/// The table, shared between the state machine and readers.
#[derive(Clone)]
pub(crate) struct SharedTable {
    host: Host,
    table: Arc<Mutex<Table>>,
    pub(crate) buffers: Buffers,
    worker: Option<Arc<DeferredWorker>>,
    /// Whether the values count as being in memory, rather than only on disk.
    in_memory: bool,
    /// Whether values are written to snapshots as their stored LZ4 blocks.
    compressed: bool,
}

impl SharedTable {
    /// Creates the table of a new cluster, and truncates its files, if any.
    pub(crate) async fn open(host: &Host, config: &Config) -> io::Result<SharedTable> {
        let mut table = Table::new(Plants::of(host));
        table.memory = Some(host.memory());
        if config.own.starts_with > 0 {
            let value = Bytes::from(vec![0; config.own.starts_with_value.0 as usize]);
            table.fill(config.own.starts_with, &value);
        }
        let table = Arc::new(Mutex::new(table));
        let worker = DeferredWorker::open(host, config).await?.map(Arc::new);
        let buffers = Buffers::new(host, &config.own);
        let in_memory = config.own.table == config::Table::Memory;
        let compressed = config.own.encoding == Encoding::Lz4;
        Ok(SharedTable { host: host.clone(), table, buffers, worker, in_memory, compressed })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Creates the state machine for this table. There must be only one.
    pub(crate) fn machine(&self) -> StoreMachine {
        let mut machine = StoreMachine {
            table: self.clone(),
            deferred: Vec::new(),
            reservation: None,
            failed: None,
        };
        if self.lock().keys() > 0 {
            machine.failed = machine.account_reload().err();
        }
        machine
    }

    /// Whether a command was applied after the table was closed.
    pub(crate) fn was_used_after_close(&self) -> bool {
        self.worker.as_ref().is_some_and(|worker| worker.used_after_close.load(Ordering::SeqCst))
    }

    /// Closes the table, so that applying further commands fails.
    pub(crate) fn close(&self) {
        if let Some(worker) = &self.worker {
            worker.closed.store(true, Ordering::SeqCst);
        }
    }
}

/// Deferred work for one log entry. `raw` is the value's decoded length in bytes.
enum DeferredWork {
    /// Charge the CPU time for decoding a value.
    Decode { raw: u64 },
    /// Empty the table's files.
    Reset,
    /// Write a value restored from a snapshot.
    Fill { key: Bytes, raw: u64 },
    /// Write a value that a command put.
    Put { key: Bytes, raw: u64 },
    /// Remove a key.
    Remove { key: Bytes },
}

/// Performs the deferred work of applied entries.
struct DeferredWorker {
    host: Host,
    /// The apply thread.
    thread: Thread,
    /// The thread that takes snapshots.
    snapshots: Thread,
    pages: Option<Pages>,
    closed: AtomicBool,
    /// Whether `AppliedAfterClose` has been emitted.
    used_after_close: AtomicBool,
}

impl DeferredWorker {
    async fn open(host: &Host, config: &Config) -> io::Result<Option<DeferredWorker>> {
        let settings = &config.own;
        let on_disk = settings.table == config::Table::Pages;
        if !on_disk && settings.encoding == Encoding::Raw && settings.close == Close::Drains {
            return Ok(None);
        }
        let pages = if on_disk { Some(Pages::open(host).await?) } else { None };
        Ok(Some(DeferredWorker {
            host: host.clone(),
            thread: host.thread(config.raft.apply_thread.0),
            snapshots: host.thread(config.raft.snapshot_thread.0),
            pages,
            closed: AtomicBool::new(false),
            used_after_close: AtomicBool::new(false),
        }))
    }

    /// Performs the deferred work, given with each entry's log index. Fails if the table is closed.
    async fn perform_all(&self, deferred: Vec<(u64, DeferredWork)>) -> io::Result<()> {
        for (index, deferred) in deferred {
            self.check_open(index)?;
            self.perform(deferred).await?;
            self.check_open(index)?;
        }
        Ok(())
    }

    async fn perform(&self, deferred: DeferredWork) -> io::Result<()> {
        let work = |kind, bytes| Work { kind, bytes };
        match (deferred, &self.pages) {
            (DeferredWork::Decode { raw }, _) => {
                self.thread.run(work("command_decode", raw), || ()).await;
                Ok(())
            }
            (_, None) => Ok(()),
            (DeferredWork::Reset, Some(pages)) => pages.reset().await,
            // The Raft driver charges the CPU time of a restore.
            (DeferredWork::Fill { key, raw }, Some(pages)) => pages.put(&key, raw).await,
            (DeferredWork::Put { key, raw }, Some(pages)) => {
                self.thread.run(work("table_write", raw), || ()).await;
                pages.put(&key, raw).await
            }
            (DeferredWork::Remove { key }, Some(pages)) => {
                self.thread.run(work("table_write", 0), || ()).await;
                pages.remove(&key).await
            }
        }
    }

    fn check_open(&self, index: u64) -> io::Result<()> {
        if !self.closed.load(Ordering::SeqCst) {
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
fn unknown_format() -> io::Error {
    foreign("the state in a snapshot")
}

/// The store's Raft state machine.
pub(crate) struct StoreMachine {
    table: SharedTable,
    deferred: Vec<(u64, DeferredWork)>,
    /// The memory reservation for the table's values.
    reservation: Option<Reservation>,
    /// A fatal error, which the next `settle` returns.
    failed: Option<io::Error>,
}

impl StoreMachine {
    /// Accounts for the memory of an applied command: the table's new size `table`, the decoded
    /// value of `raw` bytes, and its document if the table is on disk.
    fn account_memory(&mut self, raw: u64, table: u64) {
        let document = match self.table.in_memory {
            true => Ok(()),
            false => self.table.buffers.allocate("document", raw),
        };
        let decoded = self.table.buffers.allocate_text("decoded command", raw);
        let grown = self
            .table_reservation()
            .and_then(|reserved| reserved.map_or(Ok(()), |reserved| reserved.set(table)));
        if let Err(error) = document.and(decoded).and(grown) {
            self.failed.get_or_insert(error);
        }
    }

    /// Returns the reservation for the values, creating it if needed, or `None` if the table is on
    /// disk.
    fn table_reservation(&mut self) -> io::Result<Option<&mut Reservation>> {
        if self.table.in_memory && self.reservation.is_none() {
            self.reservation = Some(self.table.host.memory().claim("table", 0)?);
        }
        Ok(self.reservation.as_mut())
    }

    /// Accounts for the disk writes and memory of replacing the whole table.
    fn account_reload(&mut self) -> io::Result<()> {
        let shared = self.table.table.clone();
        let table = shared.lock();
        if self.table.worker.as_ref().is_some_and(|worker| worker.pages.is_some()) {
            let put = |(key, item): (&Bytes, &Item)| {
                (table.index, DeferredWork::Fill { key: key.clone(), raw: item.len() })
            };
            // Write the table only once, even if it is restored from a snapshot and several deltas.
            self.deferred.clear();
            self.deferred.push((table.index, DeferredWork::Reset));
            self.deferred.extend(table.range(b"", b"").map(put));
        }
        if let Some(reserved) = self.table_reservation()? {
            reserved.set(0)?;
            // Grow the reservation value by value, because each value is a separate allocation.
            let mut size = 0;
            for (_, item) in table.range(b"", b"") {
                size += item.len();
                reserved.set(size)?;
            }
            reserved.set(table.size())?;
        }
        Ok(())
    }

    /// Queues the deferred work of an applied entry. Returns the length of the key's value.
    fn defer_work(&mut self, index: u64, context: &[u8], took_effect: bool) -> u64 {
        let Some(Command::Write { action, format, key, .. }) = Command::decode(context) else {
            return 0;
        };
        let raw = self.table.lock().get(&key).map_or(0, |item| item.len());
        if format != BodyFormat::Plain {
            self.deferred.push((index, DeferredWork::Decode { raw }));
        }
        if took_effect {
            let change = match action {
                Action::Delete => DeferredWork::Remove { key },
                Action::Put | Action::CompareAndSet { .. } => DeferredWork::Put { key, raw },
            };
            self.deferred.push((index, change));
        }
        raw
    }
}

impl StateMachine for StoreMachine {
    fn knows(&self, context: &[u8]) -> bool {
        Command::is_known(context)
    }

    fn apply(&mut self, index: u64, _: u64, context: &Bytes, data: &Bytes) -> Bytes {
        let mut table = self.table.lock();
        if table.plants.session_expires_by_own_clock {
            table.expire(index, self.table.host.now());
        }
        let Outcome { result, event: emitted } = table.apply(index, context, data);
        let size = table.size();
        drop(table);
        let raw = match self.table.worker.is_some() {
            true => {
                self.defer_work(index, context, matches!(emitted, Some(StoreEvent::Done { .. })))
            }
            false => data.len() as u64,
        };
        self.account_memory(raw, size);
        if let Some(event) = emitted {
            self.table.host.emit(event);
        }
        Bytes::copy_from_slice(&result.encode())
    }

    fn settles(&self) -> bool {
        self.table.worker.is_some()
    }

    fn settle(&mut self) -> Option<Settling> {
        if let Some(error) = self.failed.take() {
            return Some(Box::pin(async { Err(error) }));
        }
        let worker = self.table.worker.clone()?;
        let deferred = std::mem::take(&mut self.deferred);
        (!deferred.is_empty())
            .then(|| -> Settling { Box::pin(async move { worker.perform_all(deferred).await }) })
    }

    fn serializing(&self) -> &'static str {
        if self.table.compressed { "snapshot_pack" } else { "snapshot_serialize" }
    }

    fn gather(&self) -> Option<Settling> {
        let worker = self.table.worker.as_ref();
        let pages = worker.and_then(|u| Some((u.pages.clone()?, u.snapshots.clone())));
        let buffers = self.table.buffers.clone();
        if pages.is_none() && !buffers.are_fresh() {
            return None;
        }
        let values: Vec<u64> = self.table.lock().range(b"", b"").map(|(_, i)| i.len()).collect();
        Some(Box::pin(async move {
            if let Some((pages, thread)) = pages {
                pages.read_all().await?;
                let work = Work { kind: "table_read", bytes: values.iter().sum() };
                thread.run(work, || ()).await;
            }
            let load = |bytes| buffers.reserve_text("snapshot", bytes);
            values.into_iter().map(load).collect::<io::Result<Vec<Reservation>>>().map(drop)
        }))
    }

    fn snapshot(&self) -> Image {
        let mut table = self.table.lock();
        table.begin_deltas();
        table.image()
    }

    fn delta(&self, since: u64) -> Option<Image> {
        self.table.lock().delta(since)
    }

    fn restore(&mut self, image: Chunks) -> io::Result<()> {
        let mut table = self.table.lock();
        let memory = table.memory.take();
        *table = Table::read(&image, table.plants).ok_or_else(unknown_format)?;
        table.memory = memory;
        drop(table);
        self.account_reload()
    }

    fn patch(&mut self, delta: Chunks) -> io::Result<()> {
        self.table.lock().patch(&delta).ok_or_else(unknown_format)?;
        self.account_reload()
    }

    fn state_hash(&self) -> u64 {
        self.table.lock().hash()
    }

    fn size(&self) -> u64 {
        self.table.lock().size()
    }
}
