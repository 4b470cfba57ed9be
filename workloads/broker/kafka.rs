//! What the loads on brokers share: parameters of a topic and of its producers, a client's way to the brokers
//! and its producers, and the reading back after a blackout. What a record is, and what is recorded of it,
//! `kafka_records` says. Left out: keys, and headers of records.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::Place;
use broker::client::{Cluster, Codec, Consumer, Fetched, Options, Patience, Producer, Unread};
use broker::event::RecordEvent;
use bytes::Bytes;
use host::settings::{Field, Settings, Text, Word as Choice};
use host::unit::Size;
use host::{Mono, Thread, Until};
use seed::workload::{Client, Load, Workload};
use tokio::sync::mpsc;

use crate::broker::kafka_content::pool;
use crate::broker::kafka_records::{Voice, Written, record};
use crate::common::per_run::PerRun;
use crate::common::values::{self, Content};

/// The thread of a client's connections.
pub(crate) const IO: &str = "client";
/// The first day of 2026, in ms since 1970.
const SOME_DAY: i64 = 1_767_225_600_000;
/// How long a topic's creation is tried.
const CREATION: Duration = Duration::from_secs(60);
/// A partition of which nothing has come for so long after a blackout cannot be read.
pub(crate) const UNREADABLE: Duration = Duration::from_secs(8);
/// The pause before a topic that was refused is asked for again.
const UNMADE: Duration = Duration::from_millis(100);
/// What a client that has nothing to wait for spends on a record at least.
pub(crate) const LEAST: Duration = Duration::from_micros(1);

host::settings! {
    /// How a record comes to its partition.
    pub enum Partitioner { RoundRobin = "round_robin", Drawn = "drawn" }
    /// What an acknowledgement waits for.
    pub enum Acks { None = "0", Leader = "1", All = "all" }

    /// What the loads that produce have in common.
    pub struct Common {
        /// How many client processes there are, each on a host of its own.
        clients: u64 = "1", "1..1000";
        /// The topic; it is created with so many partitions and replicas.
        topic: Text = "load", "";
        /// Its partitions.
        partitions: u64 = "3", "1..64";
        /// Copies of each; 0: as many as the brokers give a new topic.
        replicas: u64 = "0", "0..16";
        /// The size of a value; with `value_max` the least size.
        value: Size = "1KB", "16B..1MB";
        /// The greatest size of a value, which is then drawn uniformly; 0: all have size `value`.
        value_max: Size = "0B", "0B..1MB";
        /// Values are noise, a short pattern that repeats, or lines of JSON: on it depends how far they
        /// compress.
        content: Content = "random";
        /// How a record comes to its partition: one after the other, or drawn.
        partitioner: Partitioner = "round_robin";
        /// What an acknowledgement waits for: nothing, the leader, all in-sync replicas.
        acks: Acks = "all";
        /// Whether producers have a name and number their batches, so that none is twice in the log.
        idempotent: bool = "off";
        /// How batches are compressed.
        compression: Choice = "none", "none|gzip|snappy|lz4|zstd";
        /// How long a batch waits for more records.
        linger: Duration = "0ns", "0ns..10s";
        /// The bytes of a batch, before compression.
        batch_size: Size = "16KiB", "64B..1MiB";
        /// The records of a batch; 0: as many as fit.
        records_per_batch: u64 = "0", "0..1000000";
        /// Requests without an answer on a connection.
        max_in_flight: u64 = "5", "1..1000";
        /// How often a batch is sent again.
        retries: u64 = "3", "0..2147483647";
        /// The pause before that.
        retry_backoff: Duration = "100ms", "0ns..1min";
        /// How long an answer may take before the connection is given up.
        request_timeout: Duration = "30s", "1ms..1h";
        /// How long a batch may take in all; who waits for it gives up then.
        timeout: Duration = "30s", "1ms..1h";
        /// Bytes of records that are not over, before a producer waits.
        buffer_memory: Size = "32MiB", "1KiB..4GiB";
        /// Whether the threads of a client share an interpreter's lock, as Python's do.
        interpreter: bool = "off";
        /// Each client begins at a time drawn between zero and this.
        stagger: Duration = "20ms", "0ns..1h";
    }
}

/// Parameters of a load beside the common ones; one flat list.
#[derive(Clone, Debug, Default)]
pub(crate) struct With<A> {
    pub(crate) own: A,
    pub(crate) common: Common,
}

impl<A: Settings> Settings for With<A> {
    fn fields() -> Vec<Field> {
        let mut fields = Common::fields();
        fields.extend(A::fields());
        fields
    }

    fn set(&mut self, name: &str, text: &str) -> Result<(), String> {
        match A::fields().iter().any(|f| f.name == name) {
            true => self.own.set(name, text),
            false => self.common.set(name, text),
        }
    }

    fn get(&self, name: &str) -> Option<String> {
        self.common.get(name).or_else(|| self.own.get(name))
    }
}

/// Whether a topic may have that name.
pub(crate) fn good_topic(name: &str) -> Result<(), String> {
    let good = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.is_empty() || name.len() > 200 || !name.chars().all(good) || name.starts_with('.') {
        return Err(format!(
            "`{name}` is no name of a topic; allowed: letters, digits, `.`, `_`, `-`, not first a dot"
        ));
    }
    Ok(())
}

impl Common {
    /// Checks what no single range can say.
    pub(crate) fn validate(&self) -> Result<(), String> {
        values::sizes(self.value, self.value_max)?;
        good_topic(&self.topic.0)?;
        if self.idempotent && self.acks != Acks::All {
            return Err("idempotent producers need acks = \"all\"".into());
        }
        if self.idempotent && self.max_in_flight > 5 {
            return Err("idempotent producers need max_in_flight of 5 or fewer".into());
        }
        Ok(())
    }

    /// What an acknowledgement waits for, as Kafka counts it.
    pub(crate) fn acks(&self) -> i16 {
        match self.acks {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => -1,
        }
    }

    /// The range of sizes of a value.
    pub(crate) fn sizes(&self) -> (u64, u64) {
        (self.value.0, self.value.0.max(self.value_max.0))
    }

    /// How producers go about it.
    pub(crate) fn options(&self) -> Options {
        Options {
            acks: self.acks(),
            linger: self.linger,
            batch_size: self.batch_size.0,
            batch_records: self.records_per_batch,
            max_in_flight: self.max_in_flight as usize,
            retries: self.retries,
            retry_backoff: self.retry_backoff,
            request_timeout: self.request_timeout,
            delivery_timeout: self.timeout,
            idempotent: self.idempotent,
            codec: Codec::named(self.compression.0).unwrap_or_default(),
            buffer_memory: self.buffer_memory.0,
            ..Options::default()
        }
    }

    /// The thread on which a client's own work is done. Under an interpreter's lock it is another one than
    /// that of its connections, which wait for brokers and not for the lock.
    pub(crate) fn thread(&self, client: &Client) -> Thread {
        client.host.thread(if self.interpreted() { "interpreter" } else { IO })
    }

    /// Whether a client's threads share an interpreter's lock.
    pub(crate) fn interpreted(&self) -> bool {
        self.interpreter
    }

    fn place(&self, partition: u32) -> Place {
        Place::new(&self.topic.0, partition)
    }

    /// A client's view of the cluster, once the topic is there.
    pub(crate) async fn reach(&self, client: &Client) -> Cluster {
        let thread = client.host.thread(IO);
        let cluster = Cluster::new(&client.host, &thread, &client.members, client.number);
        let topic = &self.topic.0;
        let partitions = self.partitions as u32;
        let replicas = if self.replicas == 0 { -1 } else { self.replicas as i16 };
        while cluster.create(topic, partitions, replicas, CREATION).await.is_err() {
            // Too few brokers may be there yet.
            client.host.clock().sleep(UNMADE).await;
        }
        cluster.topic(topic).await;
        cluster
    }
}

/// A producer, and its numbers for the partitions of the topic.
#[derive(Clone)]
pub(crate) struct Made {
    pub(crate) producer: Arc<Producer>,
    pub(crate) lanes: Arc<Vec<usize>>,
}

impl Common {
    /// A producer of a client: which of how many.
    pub(crate) fn producer(
        &self,
        client: &Client,
        cluster: &Cluster,
        (producer, producers): (u64, u64),
        written: &Written,
    ) -> Made {
        let thread = client.host.thread(IO);
        self.producer_on((client, thread), cluster, (producer, producers), written, self.options())
    }

    /// One that works on a thread of its own and goes about it in its own way.
    pub(crate) fn producer_on(
        &self,
        (client, thread): (&Client, Thread),
        cluster: &Cluster,
        (producer, producers): (u64, u64),
        written: &Written,
        options: Options,
    ) -> Made {
        let acks = options.acks;
        let idempotent = options.idempotent;
        let client = client.clone();
        let written = written.clone();
        let kind = self.content;
        let host = client.host.clone();
        let voice = Voice { client, producer, producers, written, kind, acks, idempotent };
        let producer = Producer::new(&host, thread, cluster, options, Arc::new(voice));
        // Somebody else may have created the topic with fewer.
        let partitions = cluster.partitions(&self.topic.0).unwrap_or(u32::MAX);
        let places = (0..partitions.min(self.partitions as u32)).map(|at| self.place(at));
        let lanes = places.map(|place| producer.lane(&place)).collect();
        Made { producer: Arc::new(producer), lanes: Arc::new(lanes) }
    }
}

/// Does all of it on tasks of the thread, and ends when the last has ended.
pub(crate) async fn side_by_side<F: Future<Output = ()> + Send + 'static>(
    thread: &Thread,
    what: &'static str,
    all: impl Iterator<Item = F>,
) {
    each_on_its_own(what, all.map(|one| (thread.clone(), one))).await;
}

/// The same, each on the thread beside it.
pub(crate) async fn each_on_its_own<F: Future<Output = ()> + Send + 'static>(
    what: &'static str,
    all: impl Iterator<Item = (Thread, F)>,
) {
    let (ended, mut all_ended) = mpsc::unbounded_channel::<()>();
    let mut until = Until(Vec::new());
    for (thread, one) in all {
        let ended = ended.clone();
        until.0.push(thread.spawn(what, async move {
            one.await;
            drop(ended);
        }));
    }
    drop(ended);
    // Nothing is ever sent: this ends when the last task has.
    while all_ended.recv().await.is_some() {}
}

/// The load of one run of clients that produce.
pub(crate) struct Produces<A> {
    pub(crate) params: With<A>,
    pub(crate) kind: Content,
    pub(crate) pool: Bytes,
    pub(crate) written: Written,
}

/// A workload of clients that produce.
pub(crate) fn produces<A: Settings>(params: With<A>) -> impl Workload
where
    Produces<A>: Load,
{
    let clients = params.common.clients;
    let kind = params.common.content;
    let start = move || {
        let params = params.clone();
        let pool = pool(kind);
        Produces { params, kind, pool, written: Written::default() }
    };
    PerRun { clients, start }
}

/// What a record that is handed in now says of its time, in ms since 1970: the time of a clock that does not
/// step, on some day. What a run records must not depend on the day on which it is made.
pub(crate) fn time_ms(now: Mono) -> i64 {
    SOME_DAY + (now.0 / 1_000_000) as i64
}

impl Common {
    /// Why the producers tested nothing, if no record of theirs was acknowledged.
    pub(crate) fn untested(&self, written: &Written) -> Option<String> {
        let topic = &self.topic.0;
        let sent = written.partitions.load(Ordering::Relaxed) != 0;
        if !sent && written.too_few_brokers.load(Ordering::Relaxed) {
            let replicas = self.replicas;
            return Some(format!(
                "the topic `{topic}` cannot be created: `replicas` ({replicas}) exceeds `cluster.hosts`"
            ));
        }
        let what = if sent { "acknowledged" } else { "sent; check that the nodes are brokers" };
        written.progress.is_stuck().then(|| format!("no record for the topic `{topic}` was {what}"))
    }

    /// Notes the start of a producer's load, for [`Common::untested`] and for the topic's consumers.
    pub(crate) fn declare(&self, client: &Client, written: &Written) {
        client.declare_topic(&self.topic.0);
        written.progress.start(client);
        let too_few = self.replicas > client.members.all.len() as u64;
        written.too_few_brokers.store(too_few, Ordering::Relaxed);
    }

    /// Reads back all that the load has written to, partitions side by side, each until nothing more has come
    /// for a while. The first client does it for all.
    pub(crate) async fn read_back(&self, client: &Client, written: &Written) {
        if client.index > 0 {
            return;
        }
        let thread = client.host.thread(IO);
        let cluster = Cluster::new(&client.host, &thread, &client.members, client.number);
        let written = written.partitions.load(Ordering::Relaxed);
        let back = |partition| {
            let consumer = Consumer::new(&client.host, &thread, &cluster, Patience::default());
            let client = client.clone();
            let place = self.place(partition);
            async move {
                let sink = |fetched: Fetched<'_>| record(&client, &fetched, true);
                match consumer.read_all(&place, UNREADABLE, sink).await {
                    Ok((start, end)) => {
                        client.host.emit(RecordEvent::ReadAll { place, start, end });
                    }
                    Err(Unread::Late(_) | Unread::Damaged) => {
                        client.host.emit(RecordEvent::ReadAllFailed { place });
                    }
                }
            }
        };
        let partitions = (0..64).filter(|at| written & 1 << at != 0);
        side_by_side(&thread, "read_back", partitions.map(back)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_contradicts_itself_is_refused() {
        let with = |key: &str, text: &str| {
            let mut common = Common::default();
            common.set(key, text).expect("a good value");
            common
        };
        assert!(Common::default().validate().is_ok());
        assert!(with("topic", "a b").validate().unwrap_err().contains("`a b`"));
        assert!(with("value_max", "100B").validate().unwrap_err().contains("value_max"));
        let mut common = with("idempotent", "on");
        assert!(common.validate().is_ok());
        common.acks = Acks::Leader;
        assert!(common.validate().unwrap_err().contains("acks"));
        let mut common = with("idempotent", "on");
        common.max_in_flight = 6;
        assert!(common.validate().unwrap_err().contains("max_in_flight"));
    }

    #[test]
    fn the_parameters_of_a_load_are_one_flat_list_without_doubles() {
        for fields in [
            With::<crate::broker::kafka_async::Params>::fields(),
            With::<crate::broker::kafka_sync::Params>::fields(),
        ] {
            let mut names: Vec<&str> = fields.iter().map(|f| f.name).collect();
            names.sort_unstable();
            let all = names.len();
            names.dedup();
            assert_eq!(names.len(), all);
        }
    }
}
