//! A client that bulk-loads a table as fast as backpressure allows. Rows are buffered in one page
//! per partition, and a full page is sent as a batch to the partition's primary. The client
//! requests more rows while fewer than `page` x `operations` x partitions are in flight. Throughput
//! is therefore limited by the cluster or by the client's own work per row, whichever is slower.
//!
//! The real client's "parallel operations" setting does not work as documented. The batches of one
//! partition are always sent sequentially, and a higher value only lengthens the client's queue
//! (`order = "chained"`). With `order = "parallel"`, `operations` batches are sent concurrently.
//! Rows are produced on demand, or pass through a 256-row buffer between two threads that wake each
//! other whenever it is full or empty.
//!
//! A batch that the cluster rejects is resubmitted. The client in the report `datastreamer` ended
//! its stream instead (`refused = "ends"`), and retried only batches that got no response. If a
//! batch's outcome is still unknown after all retries, the client gives up and reads the table.
//!
//! Nothing is random: a row is a function of its number. A batch that the plan skips is never sent.
//! Not modelled: multiple clients, and updates of rows. Source: GridGain's `StreamerSubscriber`;
//! Java's `SubmissionPublisher`.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use grid::client::{Client as Grid, ClientOptions, Refusal};
use grid::rows::{self, BODY_MAX, ROW_BYTES, ROWS_MAX, Rows, RowsBuilder};
use grid::stream::StreamEvent;
use host::unit::{Size, show_size};
use host::{CancelOnDrop, Mono, Plant, Task, Thread, Work};
use seed::event::OpEnd;
use seed::workload::{Client, ClientFuture, Load, Workload};
use tokio::sync::Notify;

use crate::common::mutex::lock;
use crate::common::per_run::PerRun;

/// The number of rows produced at a time, which is also the buffer size of the blocking publisher.
const CHUNK_ROWS: u64 = 256;

host::settings! {
    /// Whether the batches of a partition are sent sequentially or concurrently.
    pub enum Order { Chained = "chained", Parallel = "parallel" }
    /// How rows are produced.
    pub enum Publisher { Demand = "demand", Blocking = "blocking" }
    /// Which nodes the client connects to.
    pub enum Connections { All = "all", One = "one" }
    /// When the table gets its second index.
    pub enum Index { Before = "before", After = "after", Never = "never" }
    /// Whether the bytes of rows are materialised.
    pub enum Contents { Derived = "derived", Written = "written" }
    /// How the client handles a batch that the cluster rejects.
    pub enum Refused { Again = "again", Ends = "ends" }

    /// The parameters of `data_streamer`.
    pub struct Params {
        /// The number of rows to load.
        rows: u64 = "100000", "1..10000000000";
        /// The number of rows per batch (`pageSize`).
        page: u64 = "1000", "1..25000";
        /// The size of a row on the wire, in the log and in pages. The CPU cost is always that of a
        /// 1100B row.
        row: Size = "1100B", "64B..16KB";
        /// The maximum number of outstanding batches per partition
        /// (`perPartitionParallelOperations`).
        operations: u64 = "1", "1..1000";
        /// Whether the batches of a partition are sent sequentially (`chained`) or concurrently
        /// (`parallel`).
        order: Order = "chained";
        /// Whether rows are produced on demand, or by a thread that blocks when 256 rows are
        /// waiting.
        publisher: Publisher = "demand";
        /// The number of parts that the rows are split into. Each part starts when the previous one
        /// is complete.
        parts: u64 = "1", "1..100000";
        /// Whether the client connects to every node, or to one node that forwards requests to the
        /// others.
        connections: Connections = "all";
        /// When the index on the random column is built, relative to loading the rows.
        index: Index = "before";
        /// How long a partly filled page waits before it is sent.
        auto_flush: Duration = "1s", "1ms..1h";
        /// Whether rows have their real bytes (`written`), or are replaced by the same number of
        /// zeroes (`derived`).
        contents: Contents = "derived";
        /// Whether a rejected batch is retried (`again`) or ends the stream (`ends`). The cluster
        /// rejects a batch if its partition has no primary or the primary has changed.
        refused: Refused = "again";
        /// The maximum number of retries for a batch whose outcome is unknown.
        retries: u64 = "16", "0..1000";
    }
}

pub const ABOUT: &str =
    "A client streams rows into a partitioned table, and reads all of them back at the end.";

pub fn make(params: Params) -> Result<impl Workload, String> {
    let max_rows = ROWS_MAX.min(BODY_MAX / params.row.0);
    if params.page > max_rows {
        return Err(format!(
            "`page` must be at most {max_rows} with rows of {}",
            show_size(params.row)
        ));
    }
    let start = move || StreamLoad { params: params.clone(), outcomes: Mutex::default() };
    Ok(PerRun { clients: 1, start })
}

/// The batches of one partition, grouped by the outcome that the client saw.
#[derive(Default)]
struct BatchOutcomes {
    acked: Vec<Rows>,
    /// Batches that may or may not have been applied.
    unknown: Vec<Rows>,
}

/// The per-run state of the workload.
struct StreamLoad {
    params: Params,
    outcomes: Mutex<Vec<BatchOutcomes>>,
}

/// The buffered rows and queued batches of one partition.
#[derive(Default)]
struct PartitionQueue {
    buffer: RowsBuilder,
    /// When the buffer was last turned into a batch.
    last_flush: Mono,
    used: bool,
    queue: VecDeque<(u64, Rows)>,
    batches_in_flight: u64,
}

#[derive(Default)]
struct State {
    partitions: Vec<PartitionQueue>,
    /// The number of rows that were produced and have no response yet.
    in_flight: u64,
    used_partitions: u64,
    ops: u64,
    /// Whether the client has abandoned the stream because a batch did not succeed.
    gave_up: bool,
}

/// The stream of one client.
struct Stream {
    load: Arc<StreamLoad>,
    client: Client,
    grid: Grid,
    thread: Thread,
    state: Mutex<State>,
    batch_finished: Notify,
    /// Whether the injected bug `demand_ignored` is active.
    ignores_demand: bool,
}

impl Stream {
    /// Returns the maximum number of rows in flight.
    fn in_flight_limit(&self, state: &State) -> u64 {
        let params = &self.load.params;
        state.used_partitions.max(1) * params.page * params.operations
    }

    /// Produces the rows `next..end` and waits until all of their batches have finished.
    async fn run(self: &Arc<Self>, mut next: u64, end: u64) {
        let params = &self.load.params;
        while next < end {
            let room = {
                let state = lock(&self.state);
                if state.gave_up {
                    break;
                }
                self.in_flight_limit(&state).saturating_sub(state.in_flight)
            };
            let chunk =
                CHUNK_ROWS.min(end - next).min(if self.ignores_demand { CHUNK_ROWS } else { room });
            if chunk == 0 {
                self.batch_finished.notified().await;
                continue;
            }
            let work = Work { kind: "client_row", bytes: chunk * ROW_BYTES };
            self.thread.run(work, || ()).await;
            if params.publisher == Publisher::Blocking {
                self.thread.run(Work { kind: "publisher_wake", bytes: 0 }, || ()).await;
            }
            for row in next..next + chunk {
                self.buffer_row(row);
            }
            next += chunk;
        }
        let lanes = lock(&self.state).partitions.len();
        (0..lanes).for_each(|partition| self.enqueue_batch(partition));
        while lock(&self.state).in_flight > 0 {
            self.batch_finished.notified().await;
        }
    }

    fn buffer_row(self: &Arc<Self>, row: u64) {
        let mut state = lock(&self.state);
        let partition = rows::partition(row, state.partitions.len() as u32) as usize;
        let lane = &mut state.partitions[partition];
        lane.buffer.push(row);
        let full = u64::from(lane.buffer.count()) >= self.load.params.page;
        if !std::mem::replace(&mut lane.used, true) {
            state.used_partitions += 1;
        }
        state.in_flight += 1;
        drop(state);
        if full {
            self.enqueue_batch(partition);
        }
    }

    /// Turns the buffered rows of a partition into a batch and queues it.
    fn enqueue_batch(self: &Arc<Self>, partition: usize) {
        let mut state = lock(&self.state);
        let now = self.client.host.now();
        let op = state.ops;
        let lane = &mut state.partitions[partition];
        let Some(batch) = lane.buffer.take() else { return };
        lane.last_flush = now;
        let rows = u64::from(batch.count());
        lane.queue.push_back((op, batch));
        state.ops += 1;
        let in_flight = state.in_flight;
        let allowed = self.in_flight_limit(&state);
        drop(state);
        let partition_ = partition as u32;
        let event = StreamEvent::Enlisted { partition: partition_, rows, in_flight, allowed };
        self.client.host.emit(event);
        self.send(partition);
    }

    /// Sends as many queued batches of a partition as its concurrency limit allows.
    fn send(self: &Arc<Self>, partition: usize) {
        let params = &self.load.params;
        let limit = if params.order == Order::Chained { 1 } else { params.operations };
        loop {
            let next = {
                let lane = &mut lock(&self.state).partitions[partition];
                let next =
                    (lane.batches_in_flight < limit).then(|| lane.queue.pop_front()).flatten();
                lane.batches_in_flight += u64::from(next.is_some());
                next
            };
            let Some((op, batch)) = next else { return };
            let stream = self.clone();
            drop(self.thread.spawn("stream_batch", async move {
                stream.deliver_batch(partition as u32, op, &batch).await;
                stream.finish_batch(partition, u64::from(batch.count()));
            }));
        }
    }

    /// Sends a batch until it is acknowledged or the client gives up.
    async fn deliver_batch(&self, partition: u32, mut op: u64, batch: &Rows) {
        while !self.client.skips(op) && !lock(&self.state).gave_up {
            let done = self.attempt(partition, op, batch).await;
            let mut state = lock(&self.state);
            match done {
                Ok(()) => return,
                Err(Refusal::PrimaryChanged) if self.load.params.refused == Refused::Again => {
                    op = state.ops;
                    state.ops += 1;
                }
                Err(_) => state.gave_up = true,
            }
        }
    }

    async fn attempt(&self, partition: u32, op: u64, batch: &Rows) -> Result<(), Refusal> {
        let rows = u64::from(batch.count());
        self.client.invoked(op, "upsert", &format!("p{partition}"), rows);
        let body = match self.load.params.contents {
            Contents::Written => batch.written_in(self.load.params.row.0),
            _ => rows::body_of(batch.count(), self.load.params.row.0),
        };
        let outcome = self.grid.upsert(partition, batch, body).await;
        let end = match outcome.done {
            Ok(()) => OpEnd::Ok,
            Err(Refusal::Nonsense) => OpEnd::Fail,
            Err(_) => OpEnd::Unknown,
        };
        {
            let outcomes = &mut lock(&self.load.outcomes)[partition as usize];
            match end {
                OpEnd::Ok => outcomes.acked.push(batch.clone()),
                _ => outcomes.unknown.push(batch.clone()),
            }
        }
        self.client.returned(op, end, 0, rows);
        let done = end == OpEnd::Ok;
        let attempts = outcome.attempts.into();
        self.client.host.emit(StreamEvent::Over { partition, rows, done, attempts });
        outcome.done
    }

    fn finish_batch(self: &Arc<Self>, partition: usize, rows: u64) {
        let mut state = lock(&self.state);
        state.partitions[partition].batches_in_flight -= 1;
        state.in_flight -= rows;
        drop(state);
        self.batch_finished.notify_one();
        self.send(partition);
    }

    /// Periodically sends the partly filled pages that have waited for `auto_flush`, in partitions
    /// with no batch in flight.
    async fn flush(self: Arc<Self>) {
        let clock = self.client.host.clock();
        let every = self.load.params.auto_flush;
        loop {
            clock.sleep(every).await;
            let now = clock.now();
            let is_due = |lane: &PartitionQueue| {
                lane.batches_in_flight == 0
                    && lane.buffer.count() > 0
                    && now.since(lane.last_flush) >= every
            };
            let due: Vec<usize> = {
                let state = lock(&self.state);
                (0..state.partitions.len()).filter(|at| is_due(&state.partitions[*at])).collect()
            };
            due.into_iter().for_each(|partition| self.enqueue_batch(partition));
        }
    }
}

impl StreamLoad {
    /// Builds the index on every partition. Returns false if any partition rejects the request.
    async fn build_index(&self, client: &Client, grid: &Grid, partitions: u32) -> bool {
        let refused = Arc::new(AtomicBool::new(false));
        let thread = client.host.thread("main");
        let build = |partition| {
            let grid = grid.clone();
            let refused = refused.clone();
            thread.spawn("stream_index", async move {
                let mut done = Err(Refusal::Unknown);
                while matches!(done, Err(Refusal::Unknown | Refusal::NotPrimary)) {
                    done = grid.index(partition).await.done;
                }
                refused.fetch_or(done.is_err(), Ordering::Relaxed);
            })
        };
        let tasks: Vec<Task> = (0..partitions).map(build).collect();
        for task in tasks {
            task.join().await;
        }
        !refused.load(Ordering::Relaxed)
    }

    /// Scans every partition and compares its rows with the outcomes of its batches.
    async fn compare(&self, client: &Client, grid: &Grid) {
        let partitions = lock(&self.outcomes).len() as u32;
        for partition in 0..partitions {
            let Some(stored) = grid.scan(partition).await else {
                client.host.emit(StreamEvent::Unread { partition });
                continue;
            };
            let sorted = |batches: &[Rows]| {
                let mut all: Vec<u64> = batches.iter().flat_map(Rows::iter).collect();
                all.sort_unstable();
                all
            };
            let (stored, done, unknown) = {
                let outcomes = &lock(&self.outcomes)[partition as usize];
                (sorted(&stored), sorted(&outcomes.acked), sorted(&outcomes.unknown))
            };
            let missing = count_absent(&done, &[&stored]);
            let strange = count_absent(&stored, &[&done, &unknown]);
            let rows = stored.len() as u64;
            client.host.emit(StreamEvent::Compared { partition, rows, missing, strange });
        }
    }

    fn grid(&self, client: &Client) -> Grid {
        let ways = ClientOptions {
            all: self.params.connections == Connections::All,
            retries: self.params.retries as u32,
            insists: self.params.refused == Refused::Again,
        };
        Grid::new(&client.host, &client.host.thread("main"), &client.members, ways)
    }
}

/// Counts the `rows` that appear in none of `others`. All inputs must be sorted.
fn count_absent(rows: &[u64], others: &[&Vec<u64>]) -> u64 {
    let mut at = vec![0; others.len()];
    let mut is_present = |row: u64| {
        others.iter().zip(&mut at).any(|(other, at)| {
            while other.get(*at).is_some_and(|stored| *stored < row) {
                *at += 1;
            }
            other.get(*at) == Some(&row)
        })
    };
    rows.iter().filter(|row| !is_present(**row)).count() as u64
}

impl Load for StreamLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let grid = self.grid(&client);
            let partitions = grid.ready().await;
            client.host.emit(StreamEvent::Began { row_bytes: self.params.row.0 });
            lock(&self.outcomes).resize_with(partitions as usize, BatchOutcomes::default);
            let mut indexed = true;
            if self.params.index == Index::Before {
                indexed = self.build_index(&client, &grid, partitions).await;
            }
            let thread = client.host.thread("main");
            let lanes = (0..partitions).map(|_| PartitionQueue::default()).collect();
            let stream = Arc::new(Stream {
                load: self.clone(),
                client: client.clone(),
                grid: grid.clone(),
                thread: thread.clone(),
                state: Mutex::new(State { partitions: lanes, ..State::default() }),
                batch_finished: Notify::new(),
                ignores_demand: client.host.planted(Plant("demand_ignored")),
            });
            let _flushing =
                CancelOnDrop(vec![thread.spawn("stream_flush", stream.clone().flush())]);
            let rows = self.params.rows;
            let parts = self.params.parts;
            for part in 0..parts {
                stream.run(rows * part / parts, rows * (part + 1) / parts).await;
            }
            let done = |outcomes: &BatchOutcomes| {
                outcomes.acked.iter().map(|rows| u64::from(rows.count())).sum::<u64>()
            };
            let stored = lock(&self.outcomes).iter().map(done).sum();
            if lock(&stream.state).gave_up {
                client.host.emit(StreamEvent::GaveUp { rows: stored, of: rows });
            } else {
                client.host.emit(StreamEvent::Streamed { rows });
                if self.params.index == Index::After {
                    indexed = self.build_index(&client, &grid, partitions).await;
                }
                if indexed {
                    client.host.emit(StreamEvent::Loaded { rows: stored });
                }
            }
            self.compare(&client, &grid).await;
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let grid = self.grid(&client);
            self.compare(&client, &grid).await;
        })
    }

    fn untested(&self) -> Option<String> {
        let none_acked = lock(&self.outcomes).iter().all(|outcomes| outcomes.acked.is_empty());
        none_acked.then(|| "no batch of `data_streamer` was acknowledged".to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn absent_rows_are_counted(
            rows in prop::collection::btree_set(0u64..50, 0..30),
            a in prop::collection::btree_set(0u64..50, 0..30),
            b in prop::collection::btree_set(0u64..50, 0..30),
        ) {
            let flat = |set: &BTreeSet<u64>| set.iter().copied().collect::<Vec<_>>();
            let expected = rows.iter().filter(|r| !a.contains(r) && !b.contains(r)).count();
            prop_assert_eq!(count_absent(&flat(&rows), &[&flat(&a), &flat(&b)]), expected as u64);
        }
    }
}
