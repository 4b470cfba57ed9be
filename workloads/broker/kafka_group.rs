//! Consumers that read a topic together: each is given some of its partitions, works on what it reads, and
//! commits how far it has come. They come one after the other, stay for a while, go, and come back; some
//! take long for what they read, and some stand still for longer than their session lasts, so that the
//! others go on without them and they come back to what is no longer theirs.
//!
//! What is drawn is keyed by client and batch. After the blackout the first client asks how far the group
//! has come. Left out: members that read different topics.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use broker::Place;
use broker::client::{Begin, Cluster, Fetched, Member, Membership, Patience, Takes};
use broker::event::GroupEvent;
use host::Mono;
use host::settings::Text;
use host::unit::{Ratio, Size, Span};
use seed::workload::{Client, ClientFuture, Load, Workload};

use crate::broker::{kafka, kafka_records};
use crate::common::per_run::PerRun;
use crate::common::progress::Progress;
use crate::common::timing;

/// How long the first client asks after a blackout.
const UNREADABLE: Duration = Duration::from_secs(8);

host::settings! {
    /// How partitions change hands.
    pub enum Rebalance { Eager = "eager", Cooperative = "cooperative" }
    /// Where a group begins that has committed nothing.
    pub enum From { Start = "start", End = "end" }

    /// The parameters of `kafka_group`.
    pub struct Params {
        /// How many members there are.
        clients: u64 = "3", "1..1000";
        /// The group.
        group: Text = "readers", "";
        /// The topic. Somebody else has to create it.
        topic: Text = "load", "";
        /// So many partitions it has.
        partitions: u64 = "3", "1..1000";
        /// Whether all let go of everything before a rebalance, or read on what they keep.
        rebalance: Rebalance = "eager";
        /// Whether members have names, under which they come back without a rebalance (KIP-345).
        named: bool = "off";
        /// How long a member may be silent.
        session: Duration = "45s", "1ms..1h";
        /// How long it may take to join again.
        rebalance_timeout: Duration = "5min", "1ms..1h";
        /// How often it says that it is there.
        heartbeat: Duration = "3s", "1ms..1h";
        /// How often it commits; 0: whenever it has done with records.
        commit_every: Duration = "5s", "0ns..1h";
        /// Where the group begins.
        from: From = "start";
        /// How long a member works on what a fetch has brought.
        work: Span = "0ns", "0ns..1h";
        /// For which share of them it stands still instead, and cannot be heard,
        stalls: Ratio = "0%", "0%..100%";
        /// and for how long.
        stall: Span = "1s", "0ns..1h";
        /// How long a member stays before it leaves; 0: until the end.
        stays: Span = "0ns", "0ns..1h";
        /// Whether it says so when it leaves, or is just gone.
        leaves: bool = "on";
        /// How long it is away then.
        away: Span = "100ms", "0ns..1h";
        /// From so long after the beginning of the load on, members neither leave nor stand still; 0: they
        /// always do.
        calm_after: Duration = "0ns", "0ns..1d";
        /// How long a fetch waits for records.
        wait: Duration = "100ms", "0ns..1min";
        /// The most that it brings.
        max_bytes: Size = "1MiB", "1KiB..64MiB";
        /// How long an answer may take beside that.
        request_timeout: Duration = "30s", "1ms..1h";
        /// Each member begins at a time drawn between zero and this.
        stagger: Duration = "20ms", "0ns..1h";
    }
}

pub const ABOUT: &str =
    "Consumers that read a topic as a group: they come, go, commit, and stand still.";

pub fn make(params: Params) -> Result<impl Workload, String> {
    kafka::good_topic(&params.topic.0)?;
    if params.heartbeat >= params.session {
        return Err("heartbeat must be shorter than session".into());
    }
    let clients = params.clients;
    Ok(PerRun {
        clients,
        start: move || KafkaGroup { params: params.clone(), ..KafkaGroup::default() },
    })
}

#[derive(Default)]
struct KafkaGroup {
    params: Params,
    /// How many partitions the topic has; 0 until a member finds it.
    partitions: AtomicU32,
    progress: Progress,
}

impl KafkaGroup {
    fn how(&self, client: &Client) -> Membership {
        let Params { session, rebalance_timeout, heartbeat, commit_every, .. } = self.params;
        let Params { wait, request_timeout, max_bytes, .. } = self.params;
        Membership {
            group: self.params.group.0.as_str().into(),
            topics: vec![self.params.topic.0.as_str().into()],
            instance: self.params.named.then(|| format!("member-{}", client.index)),
            cooperative: self.params.rebalance == Rebalance::Cooperative,
            session,
            rebalance: rebalance_timeout,
            heartbeat,
            leaves: self.params.leaves,
            commit_every,
            begin: if self.params.from == From::End { Begin::End } else { Begin::Start },
            patience: Patience { wait, min_bytes: 1, max_bytes: max_bytes.0, request_timeout },
        }
    }

    /// Whether members that began then have come to rest.
    fn is_calm(&self, client: &Client, began: Mono) -> bool {
        let after = self.params.calm_after;
        !after.is_zero() && client.host.now().since(began) > after
    }

    /// How long a member takes for the batch of that number.
    fn takes(&self, client: &Client, began: Mono, batch: u64) -> Takes {
        let mut rng = client.host.rng("group_work", batch);
        let works = timing::draw_span(self.params.work, &mut rng);
        match rng.chance(self.params.stalls.0) && !self.is_calm(client, began) {
            true => Takes { works, stands: timing::draw_span(self.params.stall, &mut rng) },
            false => Takes { works, stands: Duration::ZERO },
        }
    }
}

impl Load for KafkaGroup {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let clock = client.host.clock();
            let began = clock.now();
            self.progress.start(&client);
            timing::begin(&client, self.params.stagger).await;
            let thread = client.host.thread(kafka::IO);
            let cluster = Cluster::new(&client.host, &thread, &client.members, client.number);
            let partitions = cluster.topic(&self.params.topic.0).await;
            self.partitions.fetch_max(partitions, Ordering::Relaxed);
            let mut member = Member::new(&client.host, &thread, &cluster, self.how(&client));
            let batches = AtomicU64::new(0);
            for life in 0.. {
                let mut rng = client.host.rng("group_life", life);
                let stays = timing::draw_span(self.params.stays, &mut rng);
                let stays = if stays.is_zero() || self.is_calm(&client, began) {
                    Duration::MAX
                } else {
                    stays
                };
                let works = |fetched: &Fetched<'_>| {
                    self.progress.note(!fetched.records.is_empty());
                    kafka_records::record(&client, fetched, false);
                    self.takes(&client, began, batches.fetch_add(1, Ordering::Relaxed))
                };
                member.take_part(clock.now() + stays, works).await;
                clock.sleep(timing::draw_span(self.params.away, &mut rng)).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            if client.index > 0 {
                return;
            }
            let thread = client.host.thread(kafka::IO);
            let cluster = Cluster::new(&client.host, &thread, &client.members, client.number);
            let group: Arc<str> = self.params.group.0.as_str().into();
            let place = |partition| Place::new(&self.params.topic.0, partition);
            // Members commit offsets for all partitions of the topic, whatever `partitions` says.
            let partitions =
                self.partitions.load(Ordering::Relaxed).max(self.params.partitions as u32);
            let places: Vec<Place> = (0..partitions).map(place).collect();
            for place in &places {
                client.host.emit(GroupEvent::Asks { place: place.clone(), group: group.clone() });
            }
            let found = cluster.committed(&group, &places, UNREADABLE).await;
            match found {
                Some(found) => found.into_iter().for_each(|(place, offset)| {
                    client.host.emit(GroupEvent::Found { place, group: group.clone(), offset });
                }),
                None => places.into_iter().for_each(|place| {
                    client.host.emit(GroupEvent::Unread { place, group: group.clone() });
                }),
            }
        })
    }

    fn read_back_timeout(&self) -> Duration {
        UNREADABLE
    }

    fn untested(&self) -> Option<String> {
        let why = self.progress.unread(&self.params.topic.0)?;
        Some(format!("the group `{}` {why}", self.params.group.0))
    }
}
