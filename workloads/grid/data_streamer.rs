//! A client that loads a table as fast as it is allowed to: rows gather in pages, one for each partition,
//! and a full page goes to its partition's primary. It asks for more rows while fewer are on their way than
//! page x operations x partitions, so the slower of the two sets the pace: the cluster, or its own work on
//! each row.
//!
//! What the setting "parallel operations" is said to do and what the client does are two things: batches of
//! one partition go one after another, whatever it says, and more of it makes a longer queue in the client
//! (`order = "chained"`); `parallel` sends so many at a time. Rows come when they are asked for, or through
//! a buffer of 256 between two threads, which wake each other each time it is full and empty.
//!
//! A batch that the cluster refuses is handed in anew; that of the report `datastreamer` ended its stream
//! then (`refused = "ends"`), and sent again only what nobody had answered. If nobody can say what became
//! of a batch, however often it was sent, the client gives up and reads what is there.
//!
//! Nothing is drawn: rows are a function of their number. A batch that the plan leaves out is never sent.
//! Left out: more than one client, rows that are changed. Source: GridGain's `StreamerSubscriber`; Java's
//! `SubmissionPublisher`.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use grid::client::{Client as Grid, Refusal, Ways};
use grid::rows::{self, BODY_MAX, Gathering, ROW_BYTES, ROWS_MAX, Rows};
use grid::stream::StreamEvent;
use host::unit::{Size, show_size};
use host::{Mono, Plant, Task, Thread, Until, Work};
use seed::event::OpEnd;
use seed::workload::{Client, ClientFuture, Load, Workload};
use tokio::sync::Notify;

use crate::common::mutex::lock;
use crate::common::per_run::PerRun;

/// Rows that are produced at a time, and the buffer of a publisher that blocks.
const PORTION: u64 = 256;

host::settings! {
    /// Whether batches of a partition follow one another.
    pub enum Order { Chained = "chained", Parallel = "parallel" }
    /// Who makes rows.
    pub enum Publisher { Demand = "demand", Blocking = "blocking" }
    /// To whom the client talks.
    pub enum Connections { All = "all", One = "one" }
    /// When the table gets its second index.
    pub enum Index { Before = "before", After = "after", Never = "never" }
    /// Whether rows are written out.
    pub enum Contents { Derived = "derived", Written = "written" }
    /// What becomes of what the cluster refuses.
    pub enum Refused { Again = "again", Ends = "ends" }

    /// The parameters of `data_streamer`.
    pub struct Params {
        /// Rows of the table.
        rows: u64 = "100000", "1..10000000000";
        /// Rows of a batch (pageSize).
        page: u64 = "1000", "1..25000";
        /// Bytes of a row on the wire, in the log and on pages; the work on it is that on a row of 1100B.
        row: Size = "1100B", "64B..16KB";
        /// Batches of a partition that may be under way (perPartitionParallelOperations).
        operations: u64 = "1", "1..1000";
        /// Whether batches of a partition follow one another, or go side by side.
        order: Order = "chained";
        /// Rows are made when they are asked for, or by a thread that blocks when 256 wait.
        publisher: Publisher = "demand";
        /// Parts of the load; each begins when all of the one before is done.
        parts: u64 = "1", "1..100000";
        /// The client talks to every node, or to one that passes on what others have to do.
        connections: Connections = "all";
        /// When the table gets its index over the random column.
        index: Index = "before";
        /// A page that is not full leaves after so long.
        auto_flush: Duration = "1s", "1ms..1h";
        /// Rows are written out, or stood for by as many zeroes.
        contents: Contents = "derived";
        /// What the cluster refuses, because a partition has no primary or got another, is sent again, or
        /// ends the stream.
        refused: Refused = "again";
        /// How often a batch is sent again whose outcome is unknown.
        retries: u64 = "16", "0..1000";
    }
}

pub const ABOUT: &str =
    "A client that streams rows into a partitioned table, and reads all of them at the end.";

pub fn make(params: Params) -> Result<impl Workload, String> {
    let most = ROWS_MAX.min(BODY_MAX / params.row.0);
    if params.page > most {
        return Err(format!("page is at most {most} with rows of {}", show_size(params.row)));
    }
    let start = move || StreamLoad { params: params.clone(), told: Mutex::default() };
    Ok(PerRun { clients: 1, start })
}

/// What the client was told of the batches of each partition.
#[derive(Default)]
struct Told {
    done: Vec<Rows>,
    /// They may be there or not.
    unknown: Vec<Rows>,
}

/// The load of one run.
struct StreamLoad {
    params: Params,
    told: Mutex<Vec<Told>>,
}

/// Batches of one partition.
#[derive(Default)]
struct Lane {
    gathering: Gathering,
    /// When the last page left it.
    left: Mono,
    used: bool,
    queue: VecDeque<(u64, Rows)>,
    flying: u64,
}

#[derive(Default)]
struct State {
    lanes: Vec<Lane>,
    /// Rows that are made and not answered, and partitions that have had any.
    in_flight: u64,
    buffers: u64,
    ops: u64,
    /// Nobody could say what became of a batch.
    gave_up: bool,
}

/// The stream of one client.
struct Stream {
    load: Arc<StreamLoad>,
    client: Client,
    grid: Grid,
    thread: Thread,
    state: Mutex<State>,
    answered: Notify,
    /// Planted.
    greedy: bool,
}

impl Stream {
    /// Rows that may be on their way.
    fn allowed(&self, state: &State) -> u64 {
        let params = &self.load.params;
        state.buffers.max(1) * params.page * params.operations
    }

    /// Produces these rows and waits until all of them are answered.
    async fn run(self: &Arc<Self>, mut next: u64, end: u64) {
        let params = &self.load.params;
        while next < end {
            let room = {
                let state = lock(&self.state);
                if state.gave_up {
                    break;
                }
                self.allowed(&state).saturating_sub(state.in_flight)
            };
            let portion = PORTION.min(end - next).min(if self.greedy { PORTION } else { room });
            if portion == 0 {
                self.answered.notified().await;
                continue;
            }
            let work = Work { kind: "client_row", bytes: portion * ROW_BYTES };
            self.thread.run(work, || ()).await;
            if params.publisher == Publisher::Blocking {
                self.thread.run(Work { kind: "publisher_wake", bytes: 0 }, || ()).await;
            }
            for row in next..next + portion {
                self.take(row);
            }
            next += portion;
        }
        let lanes = lock(&self.state).lanes.len();
        (0..lanes).for_each(|partition| self.enlist(partition));
        while lock(&self.state).in_flight > 0 {
            self.answered.notified().await;
        }
    }

    fn take(self: &Arc<Self>, row: u64) {
        let mut state = lock(&self.state);
        let partition = rows::partition(row, state.lanes.len() as u32) as usize;
        let lane = &mut state.lanes[partition];
        lane.gathering.push(row);
        let full = u64::from(lane.gathering.count()) >= self.load.params.page;
        if !std::mem::replace(&mut lane.used, true) {
            state.buffers += 1;
        }
        state.in_flight += 1;
        drop(state);
        if full {
            self.enlist(partition);
        }
    }

    /// What has gathered for a partition becomes a batch.
    fn enlist(self: &Arc<Self>, partition: usize) {
        let mut state = lock(&self.state);
        let now = self.client.host.now();
        let op = state.ops;
        let lane = &mut state.lanes[partition];
        let Some(batch) = lane.gathering.take() else { return };
        lane.left = now;
        let rows = u64::from(batch.count());
        lane.queue.push_back((op, batch));
        state.ops += 1;
        let in_flight = state.in_flight;
        let allowed = self.allowed(&state);
        drop(state);
        let partition_ = partition as u32;
        let event = StreamEvent::Enlisted { partition: partition_, rows, in_flight, allowed };
        self.client.host.emit(event);
        self.send(partition);
    }

    /// Sends what may be sent to a partition now.
    fn send(self: &Arc<Self>, partition: usize) {
        let params = &self.load.params;
        let limit = if params.order == Order::Chained { 1 } else { params.operations };
        loop {
            let next = {
                let lane = &mut lock(&self.state).lanes[partition];
                let next = (lane.flying < limit).then(|| lane.queue.pop_front()).flatten();
                lane.flying += u64::from(next.is_some());
                next
            };
            let Some((op, batch)) = next else { return };
            let own = self.clone();
            drop(self.thread.spawn("stream_batch", async move {
                own.batch(partition as u32, op, &batch).await;
                own.over(partition, u64::from(batch.count()));
            }));
        }
    }

    /// Sends a batch until it is done, or nobody can say whether it is.
    async fn batch(&self, partition: u32, mut op: u64, batch: &Rows) {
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
            let told = &mut lock(&self.load.told)[partition as usize];
            match end {
                OpEnd::Ok => told.done.push(batch.clone()),
                _ => told.unknown.push(batch.clone()),
            }
        }
        self.client.returned(op, end, 0, rows);
        let done = end == OpEnd::Ok;
        let attempts = outcome.attempts.into();
        self.client.host.emit(StreamEvent::Over { partition, rows, done, attempts });
        outcome.done
    }

    fn over(self: &Arc<Self>, partition: usize, rows: u64) {
        let mut state = lock(&self.state);
        state.lanes[partition].flying -= 1;
        state.in_flight -= rows;
        drop(state);
        self.answered.notify_one();
        self.send(partition);
    }

    /// Sends pages that are not full and have waited, where nothing else is on its way.
    async fn flush(self: Arc<Self>) {
        let clock = self.client.host.clock();
        let every = self.load.params.auto_flush;
        loop {
            clock.sleep(every).await;
            let now = clock.now();
            let waits = |lane: &Lane| {
                lane.flying == 0 && lane.gathering.count() > 0 && now.since(lane.left) >= every
            };
            let due: Vec<usize> = {
                let state = lock(&self.state);
                (0..state.lanes.len()).filter(|at| waits(&state.lanes[*at])).collect()
            };
            due.into_iter().for_each(|partition| self.enlist(partition));
        }
    }
}

impl StreamLoad {
    /// Has every partition build its index. False if one refuses.
    async fn index(&self, client: &Client, grid: &Grid, partitions: u32) -> bool {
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

    /// Reads every partition and compares it with what its batches came to.
    async fn compare(&self, client: &Client, grid: &Grid) {
        let partitions = lock(&self.told).len() as u32;
        for partition in 0..partitions {
            let Some(there) = grid.scan(partition).await else {
                client.host.emit(StreamEvent::Unread { partition });
                continue;
            };
            let sorted = |batches: &[Rows]| {
                let mut all: Vec<u64> = batches.iter().flat_map(Rows::iter).collect();
                all.sort_unstable();
                all
            };
            let (there, done, unknown) = {
                let told = &lock(&self.told)[partition as usize];
                (sorted(&there), sorted(&told.done), sorted(&told.unknown))
            };
            let missing = absent(&done, &[&there]);
            let strange = absent(&there, &[&done, &unknown]);
            let rows = there.len() as u64;
            client.host.emit(StreamEvent::Compared { partition, rows, missing, strange });
        }
    }

    fn grid(&self, client: &Client) -> Grid {
        let ways = Ways {
            all: self.params.connections == Connections::All,
            retries: self.params.retries as u32,
            insists: self.params.refused == Refused::Again,
        };
        Grid::new(&client.host, &client.host.thread("main"), &client.members, ways)
    }
}

/// How many of these rows are in none of the others; all are sorted.
fn absent(rows: &[u64], others: &[&Vec<u64>]) -> u64 {
    let mut at = vec![0; others.len()];
    let mut among = |row: u64| {
        others.iter().zip(&mut at).any(|(other, at)| {
            while other.get(*at).is_some_and(|there| *there < row) {
                *at += 1;
            }
            other.get(*at) == Some(&row)
        })
    };
    rows.iter().filter(|row| !among(**row)).count() as u64
}

impl Load for StreamLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let grid = self.grid(&client);
            let partitions = grid.ready().await;
            client.host.emit(StreamEvent::Began { row_bytes: self.params.row.0 });
            lock(&self.told).resize_with(partitions as usize, Told::default);
            let mut indexed = true;
            if self.params.index == Index::Before {
                indexed = self.index(&client, &grid, partitions).await;
            }
            let thread = client.host.thread("main");
            let lanes = (0..partitions).map(|_| Lane::default()).collect();
            let stream = Arc::new(Stream {
                load: self.clone(),
                client: client.clone(),
                grid: grid.clone(),
                thread: thread.clone(),
                state: Mutex::new(State { lanes, ..State::default() }),
                answered: Notify::new(),
                greedy: client.host.planted(Plant("demand_ignored")),
            });
            let _flushing = Until(vec![thread.spawn("stream_flush", stream.clone().flush())]);
            let rows = self.params.rows;
            let parts = self.params.parts;
            for part in 0..parts {
                stream.run(rows * part / parts, rows * (part + 1) / parts).await;
            }
            let done =
                |told: &Told| told.done.iter().map(|rows| u64::from(rows.count())).sum::<u64>();
            let there = lock(&self.told).iter().map(done).sum();
            if lock(&stream.state).gave_up {
                client.host.emit(StreamEvent::GaveUp { rows: there, of: rows });
            } else {
                client.host.emit(StreamEvent::Streamed { rows });
                if self.params.index == Index::After {
                    indexed = self.index(&client, &grid, partitions).await;
                }
                if indexed {
                    client.host.emit(StreamEvent::Loaded { rows: there });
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
        let none_acked = lock(&self.told).iter().all(|told| told.done.is_empty());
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
        fn what_is_absent_is_counted(
            rows in prop::collection::btree_set(0u64..50, 0..30),
            a in prop::collection::btree_set(0u64..50, 0..30),
            b in prop::collection::btree_set(0u64..50, 0..30),
        ) {
            let flat = |set: &BTreeSet<u64>| set.iter().copied().collect::<Vec<_>>();
            let expected = rows.iter().filter(|r| !a.contains(r) && !b.contains(r)).count();
            prop_assert_eq!(absent(&flat(&rows), &[&flat(&a), &flat(&b)]), expected as u64);
        }
    }
}
