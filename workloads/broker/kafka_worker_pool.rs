//! A pool of Node.js workers on kafkajs: each is a thread with an event loop, a heap and a producer of its
//! own, hands an array of records to `send`, awaits it, and does so again.
//!
//! kafkajs has no accumulator. A `send` is one request to each broker that leads some of its records, and
//! leaves at once; `linger`, `batch_size` and `buffer_memory` do not exist there and change nothing. With
//! `client = "accumulating"` they are honoured, as Java's producer does: workers hand records in and wait for
//! none. While a worker encodes, its event loop reads no answer and starts no timer.
//!
//! What V8 costs is charged for whole sends: `kafkajs_send`, `kafkajs_record` and `avro_record` (one byte for
//! each record), collections of `v8`, and what V8's other threads do beside (`v8_helpers`). Failed batches
//! are sent again after pauses that double. Left out: that kafkajs draws those up to a fifth longer or
//! shorter, and repeats all partitions of a broker when one was refused. Source: kafkajs 2.2.4,
//! `src/producer`, `src/network`, `src/retry`.

use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use broker::client::{Options, Outcome};
use bytes::Bytes;
use host::settings::{Text, Word as Choice};
use host::unit::{Size, nanos};
use host::{Thread, Work};
use seed::event::KernelEvent;
use seed::workload::{Client, ClientFuture, Load, Workload};
use tokio::sync::oneshot::Receiver;

use crate::broker::kafka::{self, Acks, Common, LEAST, Made};
use crate::broker::kafka_content::pool;
use crate::broker::kafka_records::{self, HEAD, Written, number, writer};
use crate::broker::v8::{self, Heap};
use crate::common::per_run::PerRun;
use crate::common::values::Content;

/// The most workers of a pool, and the threads that V8 has beside them for all.
const WORKERS: u64 = 64;
const HELPERS: [&str; 4] = ["v8_1", "v8_2", "v8_3", "v8_4"];
static NAMES: LazyLock<Vec<String>> =
    LazyLock::new(|| (1..=WORKERS).map(|n| format!("worker{n}")).collect());
/// Records of a `send` whose objects fit into a processor's caches; each of more takes longer.
const CACHED: u64 = 20_000;
/// Records of the accumulating client between two looks at its event loop.
const PORTION: u64 = 1_000;

host::settings! {
    /// Whether the producer knows the batching options.
    pub enum Kind { Kafkajs = "kafkajs", Accumulating = "accumulating" }
    /// When a record's value is serialised.
    pub enum Serialised { Each = "each", Once = "once" }

    /// The parameters of `kafka_worker_pool`.
    pub struct Params {
        /// Workers of the pool, which is one process on a host of its own.
        workers: u64 = "8", "1..64";
        /// The topic; it is created with so many partitions and replicas.
        topic: Text = "load", "";
        /// Its partitions.
        partitions: u64 = "32", "1..64";
        /// Copies of each; 0: as many as the brokers give a new topic.
        replicas: u64 = "0", "0..16";
        /// The size of a value.
        value: Size = "37B", "16B..1MB";
        /// Records of each `send`.
        records: u64 = "1000", "1..1000000";
        /// How often each worker sends; 0: until the load ends.
        count: u64 = "0", "0..1000000000";
        /// Sends of a worker that are not over; 0: it awaits none, and a timer starts them.
        under_way: u64 = "1", "0..100000";
        /// The interval of that timer.
        timer: Duration = "1ms", "1ms..1h";
        /// Whether values are serialised anew for each `send`, or once before.
        serialised: Serialised = "once";
        /// Whether the producer ignores the next three options, as kafkajs does, or honours them.
        client: Kind = "kafkajs";
        /// How long a batch waits for more records.
        linger: Duration = "0ns", "0ns..10s";
        /// The bytes of a batch, before compression.
        batch_size: Size = "16KiB", "64B..1GiB";
        /// Bytes of records that are not over, before a producer waits.
        buffer_memory: Size = "32MiB", "1KiB..16GiB";
        /// What an acknowledgement waits for: nothing, the leader, all in-sync replicas.
        acks: Acks = "all";
        /// How batches are compressed.
        compression: Choice = "none", "none|gzip|snappy|lz4|zstd";
        /// Requests without an answer on a connection; 0: any number.
        max_in_flight: u64 = "0", "0..1000000";
        /// How often a batch is sent again.
        retries: u64 = "5", "0..2147483647";
        /// The first pause before that; each further one is twice as long, up to 30 s.
        retry_backoff: Duration = "300ms", "0ns..1min";
        /// How long an answer may take before the connection is given up.
        request_timeout: Duration = "30s", "1ms..1h";
    }
}

/// The longest pause before a retry, and what no option of kafkajs bounds.
const BACKOFF_MAX: Duration = Duration::from_secs(30);
const NEVER: Duration = Duration::from_secs(24 * 3600);

pub const ABOUT: &str =
    "Workers of Node.js that send arrays of records by kafkajs, one after another.";

pub fn make(params: Params) -> Result<impl Workload, String> {
    let common = params.common();
    common.validate()?;
    if params.client == Kind::Accumulating && params.buffer_memory.0 < params.value.0 {
        return Err("buffer_memory must hold at least one value".into());
    }
    let start = move || {
        let params = params.clone();
        let common = common.clone();
        Pool { params, common, written: Written::default(), values: pool(Content::Json) }
    };
    Ok(PerRun { clients: 1, start })
}

impl Params {
    /// What it has in common with other loads on brokers. Values are lines of events, which compress.
    fn common(&self) -> Common {
        Common {
            topic: self.topic.clone(),
            partitions: self.partitions,
            replicas: self.replicas,
            value: self.value,
            content: Content::Json,
            acks: self.acks,
            compression: self.compression,
            retries: self.retries,
            retry_backoff: self.retry_backoff,
            request_timeout: self.request_timeout,
            timeout: NEVER,
            ..Common::default()
        }
    }

    /// How the producer of a worker goes about it.
    fn options(&self, common: &Common) -> Options {
        let honoured = self.client == Kind::Accumulating;
        let pick = |option: u64, without: u64| if honoured { option } else { without };
        let in_flight = if self.max_in_flight == 0 { u64::MAX } else { self.max_in_flight };
        Options {
            linger: if honoured { self.linger } else { Duration::ZERO },
            // A `send` is one batch for each partition, however large.
            batch_size: pick(self.batch_size.0, 1 << 40),
            buffer_memory: pick(self.buffer_memory.0, 1 << 40),
            request_max: 1 << 40,
            max_in_flight: usize::try_from(in_flight).unwrap_or(usize::MAX),
            retry_backoff_max: BACKOFF_MAX,
            ..common.options()
        }
    }
}

/// The load of one run.
struct Pool {
    params: Params,
    common: Common,
    written: Written,
    values: Bytes,
}

/// One worker.
struct Worker {
    load: Arc<Pool>,
    client: Client,
    thread: Thread,
    /// One of V8's own threads.
    helper: Thread,
    made: Made,
    writer: u64,
    heap: Heap,
    /// Records handed in.
    handed: u64,
}

/// The answers to one `send`.
type Answers = Vec<Receiver<Outcome>>;

impl Worker {
    async fn work(mut self) {
        let params = self.load.params.clone();
        let clock = self.client.host.clock();
        let mut under_way: VecDeque<Answers> = VecDeque::new();
        let mut due = clock.now();
        let mut sent = 0;
        while params.count == 0 || sent < params.count {
            if params.under_way == 0 {
                // Node.js starts an interval anew when its callback begins, and makes up for none.
                clock.sleep_until(due).await;
                due = clock.now() + params.timer;
            }
            let began = clock.now();
            match params.client {
                Kind::Kafkajs => under_way.push_back(self.send().await),
                Kind::Accumulating => self.hand_in().await,
            }
            sent += 1;
            while params.under_way > 0 && under_way.len() as u64 >= params.under_way {
                answered(under_way.pop_front()).await;
            }
            clock.sleep_until(began + LEAST).await;
        }
        while let Some(answers) = under_way.pop_front() {
            answered(Some(answers)).await;
        }
        self.made.producer.flush().await;
    }

    /// One `send` of kafkajs. What is handed in leaves when all of it is encoded, for the producer's tasks
    /// are on this thread too.
    async fn send(&mut self) -> Answers {
        let records = self.load.params.records;
        kafka_records::submit(&self.client, records);
        let mut answers = Vec::new();
        for nth in 0..records {
            // Whoever waits for the first record of a partition waits for its batch.
            let first = nth < self.made.lanes.len() as u64;
            answers.extend(self.put(first).await);
        }
        self.thread.run(Work { kind: "kafkajs_send", bytes: 0 }, || ()).await;
        self.encode(records).await;
        answers
    }

    /// Records go to an accumulator, which sends them when a batch is full or has lingered.
    async fn hand_in(&mut self) {
        let records = self.load.params.records;
        for begin in (0..records).step_by(PORTION as usize) {
            let portion = PORTION.min(records - begin);
            kafka_records::submit(&self.client, portion);
            for _ in 0..portion {
                self.put(false).await;
            }
            self.encode(portion).await;
            self.thread.yield_now().await;
        }
    }

    /// What records cost this worker.
    async fn encode(&mut self, records: u64) {
        let each = self.load.params.serialised == Serialised::Each;
        let encodes = if records > CACHED { "kafkajs_record_cold" } else { "kafkajs_record" };
        for kind in each.then_some("avro_record").into_iter().chain([encodes]) {
            self.thread.run(Work { kind, bytes: records }, || ()).await;
        }
        let helper = self.helper.clone();
        drop(self.helper.spawn("v8_helper", async move {
            helper.run(Work { kind: "v8_helpers", bytes: records }, || ()).await;
        }));
        let due = self.heap.encode(records);
        self.thread.run(Work { kind: "v8_scavenge", bytes: due.young }, || ()).await;
        let clock = self.client.host.clock();
        for _ in 0..due.full {
            let began = clock.now();
            self.thread.run(Work { kind: "v8_mark_compact", bytes: due.live }, || ()).await;
            let live = due.live;
            let ns = nanos(clock.now().since(began));
            self.client.host.emit(KernelEvent::Collected { full: true, live, garbage: 0, ns });
        }
    }

    /// Hands one record in, and returns who hears of its batch, if that is wanted.
    async fn put(&mut self, heard: bool) -> Option<Receiver<Outcome>> {
        let load = &self.load;
        let made = &self.made;
        let bytes = load.params.value.0;
        let at = (self.handed % made.lanes.len() as u64) as usize;
        self.handed += 1;
        let room = made.producer.room(bytes).await;
        let time = kafka::time_ms(self.client.host.now());
        let writer = self.writer;
        let value = |counted| {
            let number = number(Content::Json, at as u32, counted);
            kafka_records::value(&load.values, writer, number, bytes - HEAD)
        };
        if heard {
            return Some(made.producer.put_and_wait(made.lanes[at], room, time, value));
        }
        made.producer.put(made.lanes[at], room, time, value);
        None
    }
}

/// Waits until all of a `send` is over, however it ended.
async fn answered(answers: Option<Answers>) {
    for answer in answers.into_iter().flatten() {
        let _ = answer.await;
    }
}

impl Pool {
    /// What the process holds while every worker encodes a `send`.
    fn memory(&self) -> u64 {
        let records = match self.params.client {
            Kind::Kafkajs => self.params.records * self.params.under_way.max(1),
            Kind::Accumulating => self.params.buffer_memory.0 / self.params.value.0,
        };
        v8::PROCESS + self.params.workers * (v8::WORKER + records * v8::RECORD)
    }
}

impl Load for Pool {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            self.common.declare(&client, &self.written);
            let cluster = self.common.reach(&client).await;
            let _memory = client.host.memory().claim("node", self.memory());
            let workers = self.params.workers;
            let options = self.params.options(&self.common);
            let worker = |at: u64| {
                let thread = client.host.thread(NAMES[at as usize].as_str());
                let helper = client.host.thread(HELPERS[at as usize % HELPERS.len()]);
                let on = (&client, thread.clone());
                let which = (at, workers);
                let options = options.clone();
                let made = self.common.producer_on(on, &cluster, which, &self.written, options);
                let worker = Worker {
                    load: self.clone(),
                    client: client.clone(),
                    thread: thread.clone(),
                    helper,
                    made,
                    writer: writer(client.number, at),
                    heap: Heap::default(),
                    handed: at,
                };
                (thread, worker.work())
            };
            kafka::each_on_its_own("worker", (0..workers).map(worker)).await;
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move { self.common.read_back(&client, &self.written).await })
    }

    fn read_back_timeout(&self) -> Duration {
        kafka::UNREADABLE
    }

    fn untested(&self) -> Option<String> {
        self.common.untested(&self.written)
    }
}

#[cfg(test)]
mod tests {
    use host::settings::Settings;

    use super::*;

    fn options(params: &Params) -> Options {
        params.options(&params.common())
    }

    #[test]
    fn only_the_accumulating_client_has_batching_options() {
        let mut params = Params::default();
        for (key, value) in [("linger", "25ms"), ("batch_size", "16MiB"), ("buffer_memory", "4GiB")]
        {
            params.set(key, value).expect("a good value");
        }
        let without = format!("{:?}", options(&Params::default()));
        assert_eq!(format!("{:?}", options(&params)), without);
        params.set("client", "accumulating").expect("a good value");
        let Options { linger, batch_size, buffer_memory, .. } = options(&params);
        assert_eq!(
            (linger, batch_size, buffer_memory),
            (Duration::from_millis(25), 16 << 20, 4 << 30)
        );
    }

    #[test]
    fn a_buffer_holds_a_value() {
        let mut params = Params::default();
        params.set("value", "1MB").expect("a good value");
        params.set("buffer_memory", "1KiB").expect("a good value");
        assert!(make(params.clone()).is_ok(), "kafkajs has no buffer");
        params.set("client", "accumulating").expect("a good value");
        assert!(make(params).is_err());
    }
}
