//! Clients with threads that send one record each, wait for its acknowledgement, and send the next: the
//! closed loop of many a benchmark. How fast it is follows from the number of threads and the time that an
//! acknowledgement takes, whatever the brokers could do.
//!
//! Every thread has a producer of its own, or all of a client share one, in whose batches records of many
//! threads then meet. With `interpreter`, a thread needs the one lock of its process before it sends a record
//! (work of kind `interpreter`, once for each); that is how threads in Python wait for each other. What
//! follows the acknowledgement is counted there too. A record that comes to nothing is
//! not sent by the thread again; the producer's own retries are in the parameters.
//!
//! What is drawn is keyed by client and operation. Source: documents 001 (128 threads of kafka-python, a
//! producer each) and 004 (128 tasks of librdkafka, one producer).

use std::sync::Arc;
use std::time::Duration;

use broker::client::{Outcome, Producer};
use host::unit::Span;
use host::{Rng, Thread, Work};
use seed::workload::{Client, ClientFuture, Load, Workload};

use crate::broker::kafka::{self, Partitioner, Produces, With};
use crate::broker::kafka_records::{self, HEAD, number, writer};
use crate::common::timing;

/// What a thread waits whose record is left out of the plan: about as long as one would take.
const LEFT_OUT: Duration = Duration::from_millis(1);

host::settings! {
    /// Whose a producer is.
    pub enum Producers { Own = "own", Shared = "shared" }

    /// The parameters of `kafka_sync` beside the common ones.
    pub struct Params {
        /// Threads of each client.
        threads: u64 = "128", "1..10000";
        /// Whether each thread has a producer of its own, or all of a client share one.
        producers: Producers = "own";
        /// Records over all clients; 0: as many as come until the load ends.
        count: u64 = "0", "0..1000000000";
        /// The pause after each record.
        think: Span = "0ns", "0ns..1h";
    }
}

pub const ABOUT: &str =
    "Threads that send one record to brokers and wait for its acknowledgement, then the next.";

pub fn make(params: With<Params>) -> Result<impl Workload, String> {
    params.common.validate()?;
    Ok(kafka::produces(params))
}

/// One thread of a client.
struct Worker {
    load: Arc<Produces<Params>>,
    client: Client,
    thread: Thread,
    producer: Arc<Producer>,
    /// By partition, the producer's number for it.
    lanes: Arc<Vec<usize>>,
    writer: u64,
    /// Counted over all clients.
    index: u64,
    /// Of how many.
    of: u64,
}

/// One record as drawn.
struct Asked {
    partition: u64,
    content: u64,
    pause: Duration,
}

impl Produces<Params> {
    fn draw(&self, op: u64, rng: &mut Rng) -> Asked {
        let common = &self.params.common;
        let (least, most) = common.sizes();
        let content = rng.between(least, most) - HEAD;
        let drawn = rng.below(common.partitions);
        let partition = match common.partitioner {
            Partitioner::Drawn => drawn,
            Partitioner::RoundRobin => op % common.partitions,
        };
        Asked { partition, content, pause: timing::draw_span(self.params.own.think, rng) }
    }

    /// How many producers a client has.
    fn producers(&self) -> u64 {
        if self.params.own.producers == Producers::Shared { 1 } else { self.params.own.threads }
    }
}

impl Worker {
    /// Sends the records of this thread, one after another.
    async fn work(self) {
        let count = self.load.params.own.count;
        let ops = (self.index..).step_by(self.of as usize);
        for op in ops.take_while(|op| count == 0 || *op < count) {
            let asked = self.load.draw(op, &mut self.client.host.rng("load", op));
            self.send(&asked).await;
            if !asked.pause.is_zero() {
                self.client.host.clock().sleep(asked.pause).await;
            }
        }
    }

    async fn send(&self, asked: &Asked) {
        let clock = self.client.host.clock();
        let began = clock.now();
        let bytes = asked.content + HEAD;
        if self.load.params.common.interpreted() {
            self.thread.run(Work { kind: "interpreter", bytes }, || ()).await;
        }
        kafka_records::submit(&self.client, 1);
        let room = self.producer.room(bytes).await;
        let at = asked.partition as usize % self.lanes.len();
        let load = &self.load;
        let writer = self.writer;
        let partition = at as u32;
        let value = |counted| {
            let number = number(load.kind, partition, counted);
            kafka_records::value(&load.pool, writer, number, asked.content)
        };
        let time = kafka::time_ms(clock.now());
        let told = self.producer.put_and_wait(self.lanes[at], room, time, value).await;
        if told == Ok(Outcome::LeftOut) {
            clock.sleep(LEFT_OUT).await;
        } else if clock.now() == began {
            clock.sleep(kafka::LEAST).await;
        }
    }
}

impl Load for Produces<Params> {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let common = &self.params.common;
            common.declare(&client, &self.written);
            timing::begin(&client, common.stagger).await;
            let thread = common.thread(&client);
            let cluster = common.reach(&client).await;
            let threads = self.params.own.threads;
            let shared = (self.producers() == 1)
                .then(|| common.producer(&client, &cluster, (0, 1), &self.written));
            let worker = |at| {
                let at_producer = if shared.is_some() { 0 } else { at };
                let made = shared.clone().unwrap_or_else(|| {
                    common.producer(&client, &cluster, (at, threads), &self.written)
                });
                let worker = Worker {
                    load: self.clone(),
                    client: client.clone(),
                    thread: thread.clone(),
                    producer: made.producer,
                    lanes: made.lanes,
                    writer: writer(client.number, at_producer),
                    index: client.index * threads + at,
                    of: common.clients * threads,
                };
                worker.work()
            };
            kafka::side_by_side(&thread, "sender", (0..threads).map(worker)).await;
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move { self.params.common.read_back(&client, &self.written).await })
    }

    fn read_back_timeout(&self) -> Duration {
        kafka::UNREADABLE
    }

    fn untested(&self) -> Option<String> {
        self.params.common.untested(&self.written)
    }
}
