//! Clients that hand records to a producer at a rate, and wait for none: the producer collects them in
//! batches, has a few requests under way on each connection, and sends again what failed. With rate 0 a
//! client hands in as fast as its buffer allows, so that the brokers say how fast it is.
//!
//! Records come in bursts, every `tick`, as many as are due; a client that was held up by a full buffer
//! makes up for it. What is drawn is keyed by client and burst. A batch that the plan leaves out is dropped
//! when it would leave. At the end a client waits until all is over. Source: the second benchmark of the
//! report `chronik_backpressure`, Kafka's producer-perf-test. What a batch costs its client is
//! `client_encode`; with `interpreter` each record costs the thread that hands it in `interpreter_alone`,
//! which is less than what it costs many threads that wait for each other.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use host::unit::{Span, nanos};
use host::{Mono, Rng, Thread, Until, Work};
use seed::workload::{Client, ClientFuture, Load, Workload};

use crate::broker::kafka::{self, LEAST, Made, Partitioner, Produces, With};
use crate::broker::kafka_records::{self, HEAD, number, writer};
use crate::common::timing;

/// Records of a burst where no rate says how many.
const BURST: u64 = 64;

host::settings! {
    /// The parameters of `kafka_async` beside the common ones.
    pub struct Params {
        /// Records a second over all clients; 0: as fast as the buffers allow.
        rate: u64 = "1000", "0..100000000";
        /// Records over all clients; 0: as many as come until the load ends.
        count: u64 = "0", "0..1000000000";
        /// The time between two bursts of records.
        tick: Duration = "1ms", "1us..10s";
        /// The pause after each burst, where no rate says when the next is due.
        think: Span = "0ns", "0ns..1h";
    }
}

pub const ABOUT: &str =
    "Clients that hand records to a producer at a rate, which sends them to brokers in batches.";

pub fn make(params: With<Params>) -> Result<impl Workload, String> {
    params.common.validate()?;
    let most = params.common.sizes().1;
    if most > params.common.buffer_memory.0 {
        return Err("buffer_memory must hold at least one value".into());
    }
    Ok(kafka::produces(params))
}

/// How many records of one client are due, and when.
struct Pace {
    /// Records a second over all clients, and how many those are.
    rate: u64,
    clients: u64,
    index: u64,
    /// Of this client; none if there is no end.
    count: Option<u64>,
    tick: Duration,
    began: Mono,
}

impl Pace {
    /// Records of this client that are to have been handed in after so many bursts, and when that is.
    fn due(&self, bursts: u64) -> (u64, Mono) {
        let most = self.count.unwrap_or(u64::MAX);
        if self.rate == 0 {
            return ((bursts + 1).saturating_mul(BURST).min(most), self.began);
        }
        // All clients' records are dealt out in turn, so that few are spread over the clients too.
        let passed = u128::from(nanos(self.tick)) * u128::from(bursts + 1);
        let all = u64::try_from(passed * u128::from(self.rate) / 1_000_000_000).unwrap_or(u64::MAX);
        let own = (all + self.clients - 1 - self.index) / self.clients;
        let at = Duration::from_nanos(u64::try_from(passed).unwrap_or(u64::MAX));
        (own.min(most), self.began + at)
    }

    fn over(&self, handed: u64) -> bool {
        self.count.is_some_and(|count| handed >= count)
    }
}

impl Produces<Params> {
    /// Hands in the records of a client, until it has no more.
    async fn hand_in(&self, client: &Client, thread: &Thread, made: &Made) {
        let own = &self.params.own;
        let common = &self.params.common;
        let clock = client.host.clock();
        let clients = common.clients;
        let index = client.index;
        let dealt = |count: u64| (count + clients - 1 - index) / clients;
        let count = (own.count > 0).then(|| dealt(own.count));
        let began = clock.now();
        let pace = Pace { rate: own.rate, clients, index, count, tick: own.tick, began };
        let mut burst = 0;
        let mut handed = 0;
        while !pace.over(handed) {
            let (due, at) = pace.due(burst);
            clock.sleep_until(at).await;
            if due > handed {
                let began = clock.now();
                let mut rng = client.host.rng("load", burst);
                self.burst((client, thread), made, handed..due, &mut rng).await;
                if own.rate == 0 {
                    clock.sleep(timing::draw_span(own.think, &mut rng)).await;
                    clock.sleep_until(began + LEAST * (due - handed) as u32).await;
                }
                handed = due;
            }
            burst += 1;
        }
    }

    /// Hands in the records of these numbers.
    async fn burst(
        &self,
        (client, thread): (&Client, &Thread),
        made: &Made,
        records: Range<u64>,
        rng: &mut Rng,
    ) {
        let common = &self.params.common;
        let (least, most) = common.sizes();
        let drawn = common.partitioner == Partitioner::Drawn;
        let writer = writer(client.number, 0);
        kafka_records::submit(client, records.end - records.start);
        for record in records {
            let len = if least == most { least } else { rng.between(least, most) };
            let partition = match drawn {
                true => rng.below(common.partitions),
                false => record % common.partitions,
            };
            if common.interpreted() {
                thread.run(Work { kind: "interpreter_alone", bytes: len }, || ()).await;
            }
            let at = partition as usize % made.lanes.len();
            let room = made.producer.room(len).await;
            let time = kafka::time_ms(client.host.now());
            let value = |counted| {
                let number = number(self.kind, at as u32, counted);
                kafka_records::value(&self.pool, writer, number, len - HEAD)
            };
            made.producer.put(made.lanes[at], room, time, value);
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
            let made = common.producer(&client, &cluster, (0, 1), &self.written);
            let work = self.clone();
            let its = client.clone();
            let on = thread.clone();
            let to = made.clone();
            let (ended, over) = tokio::sync::oneshot::channel();
            // A client's own work is done by a task of its thread, which it may have to hold.
            let task = thread.spawn("load", async move {
                work.hand_in(&its, &on, &to).await;
                to.producer.flush().await;
                let _ = ended.send(());
            });
            let _until = Until(vec![task]);
            let _ = over.await;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_that_of_all_clients_together() {
        let pace = |index| Pace {
            rate: 1_000,
            clients: 3,
            index,
            count: None,
            tick: Duration::from_millis(10),
            began: Mono(5),
        };
        for bursts in 0..200 {
            let due: u64 = (0..3).map(|index| pace(index).due(bursts).0).sum();
            assert_eq!(due, 10 * (bursts + 1));
            assert_eq!(pace(0).due(bursts).1, Mono(5) + Duration::from_millis(10 * (bursts + 1)));
        }
    }

    #[test]
    fn a_load_with_a_count_ends() {
        let tick = Duration::from_millis(1);
        for rate in [0, 10, 1_000_000] {
            let pace = Pace { rate, clients: 2, index: 1, count: Some(7), tick, began: Mono(0) };
            let (due, _) = pace.due(10_000);
            assert_eq!(due, 7);
            assert!(pace.over(due) && !pace.over(6));
        }
    }
}
