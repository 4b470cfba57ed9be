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

use generic_workloads::common::mutex::lock;
use generic_workloads::common::per_run::PerRunWorkload;
use grid::client::{Client as Grid, ClientOptions, Refusal};
use grid::rows::{self, BODY_MAX, ROW_BYTES, ROWS_MAX, Rows, RowsBuilder};
use grid::stream::TableLoaderEvent;
use host::unit::{Size, show_size};
use host::{CancelOnDrop, InjectedBug, Mono, Task, Thread, Work};
use record::event::OpOutcome;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use tokio::sync::Notify;
use util::{Invalid, invalid};

/// The number of rows produced at a time, which is also the buffer size of the blocking publisher.
const ROWS_PER_CHUNK: u64 = 256;

host::settings! {
    /// Whether the batches of a partition are sent sequentially or concurrently.
    pub enum BatchConcurrency { Sequential = "chained", Parallel = "parallel" }
    /// How rows are produced.
    pub enum RowProductionMode { OnDemand = "demand", Blocking = "blocking" }
    /// Which nodes the client connects to.
    pub enum NodesToConnect { AllNodes = "all", OneNode = "one" }
    /// When the table gets its second index.
    pub enum IndexBuildTime { BeforeLoad = "before", AfterLoad = "after", Never = "never" }
    /// Whether the bytes of rows are materialised.
    pub enum RowMaterialisation { Zeroed = "derived", Materialised = "written" }
    /// How the client handles a batch that the cluster rejects.
    pub enum RejectedBatchPolicy { Retry = "again", EndStream = "ends" }

    /// The parameters of `data_streamer`.
    pub struct DataStreamerParams {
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
        order: BatchConcurrency = "chained";
        /// Whether rows are produced on demand, or by a thread that blocks when 256 rows are
        /// waiting.
        publisher: RowProductionMode = "demand";
        /// The number of parts that the rows are split into. Each part starts when the previous one
        /// is complete.
        parts: u64 = "1", "1..100000";
        /// Whether the client connects to every node, or to one node that forwards requests to the
        /// others.
        connections: NodesToConnect = "all";
        /// When the index on the random column is built, relative to loading the rows.
        index: IndexBuildTime = "before";
        /// How long a partly filled page waits before it is sent.
        auto_flush: Duration = "1s", "1ms..1h";
        /// Whether rows have their real bytes (`written`), or are replaced by the same number of
        /// zeroes (`derived`).
        contents: RowMaterialisation = "derived";
        /// Whether a rejected batch is retried (`again`) or ends the stream (`ends`). The cluster
        /// rejects a batch if its partition has no primary or the primary has changed.
        refused: RejectedBatchPolicy = "again";
        /// The maximum number of retries for a batch whose outcome is unknown.
        retries: u64 = "16", "0..1000";
    }
}

pub const WORKLOAD_DESCRIPTION: &str =
    "A client streams rows into a partitioned table, and reads all of them back at the end.";

pub fn make_workload(params: DataStreamerParams) -> Result<impl Workload, Invalid> {
    let max_rows = ROWS_MAX.min(BODY_MAX / params.row.0);
    if params.page > max_rows {
        return Err(invalid!(
            "`page` must be at most {max_rows} with rows of {}",
            show_size(params.row)
        ));
    }
    let new_load = move || DataStreamerLoad {
        params: params.clone(),
        outcomes_by_partition: Mutex::default(),
    };
    Ok(PerRunWorkload { client_count: 1, new_load })
}

/// The batches of one partition, grouped by the outcome that the client saw.
#[derive(Default)]
struct BatchOutcomes {
    acked_batches: Vec<Rows>,
    /// Batches that may or may not have been applied.
    indeterminate_batches: Vec<Rows>,
}

/// The per-run state of the workload.
struct DataStreamerLoad {
    params: DataStreamerParams,
    outcomes_by_partition: Mutex<Vec<BatchOutcomes>>,
}

/// The buffered rows and queued batches of one partition.
#[derive(Default)]
struct PartitionQueue {
    buffer: RowsBuilder,
    /// When the buffer was last turned into a batch.
    last_flush: Mono,
    has_had_rows: bool,
    queued_batches: VecDeque<(u64, Rows)>,
    batches_in_flight: u64,
}

#[derive(Default)]
struct RowStreamState {
    partitions: Vec<PartitionQueue>,
    /// The number of rows that were produced and have no response yet.
    rows_in_flight: u64,
    used_partition_count: u64,
    next_op_id: u64,
    /// Whether the client has abandoned the stream because a batch did not succeed.
    gave_up: bool,
}

/// The stream of one client.
struct ClientRowStream {
    load: Arc<DataStreamerLoad>,
    client: Client,
    grid_client: Grid,
    thread: Thread,
    state: Mutex<RowStreamState>,
    batch_done_notify: Notify,
    /// Whether the injected bug `demand_ignored` is active.
    ignores_demand: bool,
}

impl ClientRowStream {
    /// Returns the maximum number of rows in flight.
    fn max_rows_in_flight(&self, state: &RowStreamState) -> u64 {
        let params = &self.load.params;
        state.used_partition_count.max(1) * params.page * params.operations
    }

    /// Produces the rows `next..end` and waits until all of their batches have finished.
    async fn stream_rows(self: &Arc<Self>, mut next: u64, end: u64) {
        let params = &self.load.params;
        while next < end {
            let room = {
                let state = lock(&self.state);
                if state.gave_up {
                    break;
                }
                self.max_rows_in_flight(&state).saturating_sub(state.rows_in_flight)
            };
            let chunk = ROWS_PER_CHUNK.min(end - next).min(if self.ignores_demand {
                ROWS_PER_CHUNK
            } else {
                room
            });
            if chunk == 0 {
                self.batch_done_notify.notified().await;
                continue;
            }
            let work = Work { kind: "client_row", bytes: chunk * ROW_BYTES };
            self.thread.run_job(work, || ()).await;
            if params.publisher == RowProductionMode::Blocking {
                self.thread.run_job(Work { kind: "publisher_wake", bytes: 0 }, || ()).await;
            }
            for row in next..next + chunk {
                self.buffer_row(row);
            }
            next += chunk;
        }
        let lanes = lock(&self.state).partitions.len();
        (0..lanes).for_each(|partition| self.enqueue_batch(partition));
        while lock(&self.state).rows_in_flight > 0 {
            self.batch_done_notify.notified().await;
        }
    }

    fn buffer_row(self: &Arc<Self>, row: u64) {
        let mut state = lock(&self.state);
        let partition = rows::partition(row, state.partitions.len() as u32) as usize;
        let queue = &mut state.partitions[partition];
        queue.buffer.push(row);
        let full = u64::from(queue.buffer.count()) >= self.load.params.page;
        if !std::mem::replace(&mut queue.has_had_rows, true) {
            state.used_partition_count += 1;
        }
        state.rows_in_flight += 1;
        drop(state);
        if full {
            self.enqueue_batch(partition);
        }
    }

    /// Turns the buffered rows of a partition into a batch and queues it.
    fn enqueue_batch(self: &Arc<Self>, partition: usize) {
        let mut state = lock(&self.state);
        let now = self.client.host.now();
        let op = state.next_op_id;
        let queue = &mut state.partitions[partition];
        let Some(batch) = queue.buffer.take() else { return };
        queue.last_flush = now;
        let rows = u64::from(batch.count());
        queue.queued_batches.push_back((op, batch));
        state.next_op_id += 1;
        let in_flight = state.rows_in_flight;
        let allowed = self.max_rows_in_flight(&state);
        drop(state);
        let partition_ = partition as u32;
        let event = TableLoaderEvent::Enlisted { partition: partition_, rows, in_flight, allowed };
        self.client.host.emit(event);
        self.send_queued_batches(partition);
    }

    /// Sends as many queued batches of a partition as its concurrency limit allows.
    fn send_queued_batches(self: &Arc<Self>, partition: usize) {
        let params = &self.load.params;
        let limit =
            if params.order == BatchConcurrency::Sequential { 1 } else { params.operations };
        loop {
            let next = {
                let queue = &mut lock(&self.state).partitions[partition];
                let next = (queue.batches_in_flight < limit)
                    .then(|| queue.queued_batches.pop_front())
                    .flatten();
                queue.batches_in_flight += u64::from(next.is_some());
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
        while !self.client.skips_op(op) && !lock(&self.state).gave_up {
            let done = self.try_upsert_batch(partition, op, batch).await;
            let mut state = lock(&self.state);
            match done {
                Ok(()) => return,
                Err(Refusal::PrimaryChanged)
                    if self.load.params.refused == RejectedBatchPolicy::Retry =>
                {
                    op = state.next_op_id;
                    state.next_op_id += 1;
                }
                Err(_) => state.gave_up = true,
            }
        }
    }

    async fn try_upsert_batch(&self, partition: u32, op: u64, batch: &Rows) -> Result<(), Refusal> {
        let rows = u64::from(batch.count());
        self.client.record_invocation(op, "upsert", &format!("p{partition}"), rows);
        let body = match self.load.params.contents {
            RowMaterialisation::Materialised => {
                batch.materialise_with_row_size(self.load.params.row.0)
            }
            _ => rows::placeholder_body_sized(batch.count(), self.load.params.row.0),
        };
        let outcome = self.grid_client.upsert(partition, batch, body).await;
        let op_outcome = match outcome.done {
            Ok(()) => OpOutcome::Ok,
            Err(Refusal::Nonsense) => OpOutcome::Fail,
            Err(_) => OpOutcome::Unknown,
        };
        {
            let outcomes = &mut lock(&self.load.outcomes_by_partition)[partition as usize];
            match op_outcome {
                OpOutcome::Ok => outcomes.acked_batches.push(batch.clone()),
                _ => outcomes.indeterminate_batches.push(batch.clone()),
            }
        }
        self.client.record_return(op, op_outcome, 0, rows);
        let done = op_outcome == OpOutcome::Ok;
        let attempts = outcome.attempts.into();
        self.client.host.emit(TableLoaderEvent::Over { partition, rows, done, attempts });
        outcome.done
    }

    fn finish_batch(self: &Arc<Self>, partition: usize, rows: u64) {
        let mut state = lock(&self.state);
        state.partitions[partition].batches_in_flight -= 1;
        state.rows_in_flight -= rows;
        drop(state);
        self.batch_done_notify.notify_one();
        self.send_queued_batches(partition);
    }

    /// Periodically sends the partly filled pages that have waited for `auto_flush`, in partitions
    /// with no batch in flight.
    async fn auto_flush_loop(self: Arc<Self>) {
        let clock = self.client.host.clock();
        let every = self.load.params.auto_flush;
        loop {
            clock.sleep(every).await;
            let now = clock.now();
            let is_due = |queue: &PartitionQueue| {
                queue.batches_in_flight == 0
                    && queue.buffer.count() > 0
                    && now.since(queue.last_flush) >= every
            };
            let due: Vec<usize> = {
                let state = lock(&self.state);
                (0..state.partitions.len()).filter(|at| is_due(&state.partitions[*at])).collect()
            };
            due.into_iter().for_each(|partition| self.enqueue_batch(partition));
        }
    }
}

impl DataStreamerLoad {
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
                    done = grid.build_index(partition).await.done;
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
    async fn scan_and_verify_rows(&self, client: &Client, grid: &Grid) {
        let partitions = lock(&self.outcomes_by_partition).len() as u32;
        for partition in 0..partitions {
            let Some(stored) = grid.scan(partition).await else {
                client.host.emit(TableLoaderEvent::Unread { partition });
                continue;
            };
            let sorted = |batches: &[Rows]| {
                let mut all: Vec<u64> = batches.iter().flat_map(Rows::iter).collect();
                all.sort_unstable();
                all
            };
            let (stored, done, unknown) = {
                let outcomes = &lock(&self.outcomes_by_partition)[partition as usize];
                (
                    sorted(&stored),
                    sorted(&outcomes.acked_batches),
                    sorted(&outcomes.indeterminate_batches),
                )
            };
            let missing = count_absent(&done, &[&stored]);
            let unexpected = count_absent(&stored, &[&done, &unknown]);
            let rows = stored.len() as u64;
            client.host.emit(TableLoaderEvent::Compared {
                partition,
                rows,
                missing,
                strange: unexpected,
            });
        }
    }

    fn new_grid_client(&self, client: &Client) -> Grid {
        let options = ClientOptions {
            all: self.params.connections == NodesToConnect::AllNodes,
            retries: self.params.retries as u32,
            insists: self.params.refused == RejectedBatchPolicy::Retry,
        };
        Grid::new(&client.host, &client.host.thread("main"), &client.members, options)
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

impl WorkloadRun for DataStreamerLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let grid = self.new_grid_client(&client);
            let partitions = grid.wait_for_primaries().await;
            client.host.emit(TableLoaderEvent::Began { row_bytes: self.params.row.0 });
            lock(&self.outcomes_by_partition)
                .resize_with(partitions as usize, BatchOutcomes::default);
            let mut indexed = true;
            if self.params.index == IndexBuildTime::BeforeLoad {
                indexed = self.build_index(&client, &grid, partitions).await;
            }
            let thread = client.host.thread("main");
            let queues = (0..partitions).map(|_| PartitionQueue::default()).collect();
            let stream = Arc::new(ClientRowStream {
                load: self.clone(),
                client: client.clone(),
                grid_client: grid.clone(),
                thread: thread.clone(),
                state: Mutex::new(RowStreamState {
                    partitions: queues,
                    ..RowStreamState::default()
                }),
                batch_done_notify: Notify::new(),
                ignores_demand: client.host.is_bug_enabled(InjectedBug("demand_ignored")),
            });
            let _flushing =
                CancelOnDrop(vec![thread.spawn("stream_flush", stream.clone().auto_flush_loop())]);
            let rows = self.params.rows;
            let parts = self.params.parts;
            for part in 0..parts {
                stream.stream_rows(rows * part / parts, rows * (part + 1) / parts).await;
            }
            let done = |outcomes: &BatchOutcomes| {
                outcomes.acked_batches.iter().map(|rows| u64::from(rows.count())).sum::<u64>()
            };
            let stored = lock(&self.outcomes_by_partition).iter().map(done).sum();
            if lock(&stream.state).gave_up {
                client.host.emit(TableLoaderEvent::GaveUp { rows: stored, of: rows });
            } else {
                client.host.emit(TableLoaderEvent::Streamed { rows });
                if self.params.index == IndexBuildTime::AfterLoad {
                    indexed = self.build_index(&client, &grid, partitions).await;
                }
                if indexed {
                    client.host.emit(TableLoaderEvent::Loaded { rows: stored });
                }
            }
            self.scan_and_verify_rows(&client, &grid).await;
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let grid = self.new_grid_client(&client);
            self.scan_and_verify_rows(&client, &grid).await;
        })
    }

    fn untested(&self) -> Option<String> {
        let none_acked = lock(&self.outcomes_by_partition)
            .iter()
            .all(|outcomes| outcomes.acked_batches.is_empty());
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
