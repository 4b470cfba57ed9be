//! A local replica: a partition's log, replication state and waiting requests. Each state change
//! and its effects are applied under one lock, so events are emitted in order and no wakeup is
//! lost.
//!
//! A read-write lock separates roles. Producers share it while appending. Role changes and a
//! follower's log changes take it exclusively. A batch from an ended epoch can therefore never be
//! appended after another leader's batch. Request handling is in `serve`, and fetching from the
//! leader is in `follow`.

use std::io;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use host::{Host, Members, Mono, Mutex, Thread, Work};
use kafka_protocol::ResponseError as Kafka;
use tokio::sync::{Notify, RwLock, RwLockWriteGuard};

use crate::batch::{Batch, Limits};
use crate::config::Own;
use crate::control::{Control, Image, PartitionState, Settings};
use crate::event::BrokerEvent as Event;
use crate::hot_log::HotLog;
use crate::log::{Log, Policy, Progress, Recent, Refusal};
use crate::partition::{Ask, Effects, Ends, Partition};
use crate::place::Place;
use crate::retention::Retention;
use crate::rules::Rules;
use crate::waits::{Fate, Name, Pending, Until, Waits};

/// Delay before retrying an ISR proposal that the controller neither accepted nor rejected.
const PAUSE: Duration = Duration::from_millis(100);

struct State {
    partition: Partition,
    waits: Waits,
}

/// State shared by all replicas of a broker.
pub(crate) struct Common {
    pub(crate) host: Host,
    pub(crate) members: Members,
    pub(crate) control: Control,
    pub(crate) rules: Rules,
    pub(crate) hot: HotLog,
    /// The cache of recent batches, shared by all logs.
    pub(crate) recent: Recent,
    /// The thread that sends requests to the controller and handles log notifications.
    pub(crate) thread: Thread,
    /// The first log failure. `failure_signal` is notified when it is set.
    pub(crate) failed: Mutex<Option<io::Error>>,
    pub(crate) fails: Notify,
    pub(crate) retention: Retention,
}

/// This broker's replica of a partition.
pub(crate) struct Replica {
    pub(crate) place: Place,
    pub(crate) log: Log,
    common: Arc<Common>,
    me: Weak<Replica>,
    state: Mutex<State>,
    limits: Mutex<Limits>,
    gate: RwLock<()>,
    /// Notified when a follower's log start offset changes.
    begun: Notify,
}

/// The leader epoch and offsets of an appended batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entered {
    pub(crate) epoch: i32,
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) repeated: bool,
}

/// The result of looking up a fetch offset.
#[derive(Debug)]
pub(crate) enum Found {
    /// The fetch fails with this error.
    Error(Kafka),
    /// The follower's log diverges from the leader's. Holds the latest epoch that both may share,
    /// and its end offset.
    Diverging(i32, i64),
    /// Records below offset `before` can be read. There may be none.
    Records { before: i64, watermark: i64, epoch: i32 },
}

impl Replica {
    /// Opens a partition's log. The replica serves no requests until the metadata gives it a role.
    pub(crate) async fn open(
        common: &Arc<Common>,
        own: &Own,
        place: Place,
    ) -> io::Result<Arc<Replica>> {
        let known: Arc<OnceLock<Weak<Replica>>> = Arc::default();
        let hears = known.clone();
        let told = Arc::new(move |progress| {
            if let Some(replica) = hears.get().and_then(Weak::upgrade) {
                replica.progress(progress);
            }
        });
        let log = Log::open(&common.host, &place, own, (&common.hot, &common.recent), told).await?;
        let partition = Partition::new(place.clone(), common.rules, log.start());
        let state = Mutex::new(State { partition, waits: Waits::default() });
        let common = common.clone();
        let gate = RwLock::new(());
        let limits = Mutex::new(Limits::of(own));
        let replica = Arc::new_cyclic(|me: &Weak<Replica>| {
            let me = me.clone();
            let begun = Notify::new();
            Replica { place, log, common, me, state, limits, gate, begun }
        });
        let _ = known.set(Arc::downgrade(&replica));
        // Reapply the policy now that the progress callback can reach the replica.
        replica.log.govern(replica.log.policy());
        Ok(replica)
    }

    fn rules(&self) -> &Rules {
        &self.common.rules
    }

    /// Runs a state change under the lock and applies its effects.
    fn happens(&self, what: impl FnOnce(&mut Partition) -> Effects) {
        let mut state = self.state.lock();
        let effects = what(&mut state.partition);
        self.follows(&mut state, effects);
    }

    fn follows(&self, state: &mut State, effects: Effects) {
        let turned = effects.events.iter().any(|event| {
            matches!(event, Event::LeaderBegins { .. } | Event::FollowerBegins { .. })
        });
        for event in effects.events {
            self.common.host.emit(event);
        }
        if effects.lost && !self.rules().plants.wait_outlives_epoch {
            state.waits.lost();
        }
        if effects.lost || turned {
            state.waits.turned();
        }
        if let Some((from, to, in_sync)) = effects.acknowledged
            && self.rules().register_after
            && state.waits.acknowledged(from, to, in_sync)
        {
            self.common.host.emit(Event::AckUntracked { place: self.place.clone(), end: to });
        }
        let partition = &state.partition;
        state.waits.reached(partition.durable(), partition.replicated());
        state.waits.moved(self.offered(), partition.visible().unwrap_or(i64::MIN));
        if let Some(ask) = effects.ask {
            self.ask(ask);
        }
    }

    fn progress(&self, progress: Progress) {
        match progress {
            Progress::Durable(end) => self.happens(|partition| partition.synced(end)),
            Progress::Governed => Retention::watch(&self.common, &self.me),
            Progress::Failed(kind) => {
                let why = self.log.failure().unwrap_or_else(|| kind.into());
                let mut failed = self.common.failed.lock();
                failed.get_or_insert(why);
                drop(failed);
                self.common.fails.notify_one();
            }
        }
    }

    /// Spawns a task that sends an ISR proposal until the controller accepts or rejects it, or it
    /// becomes obsolete.
    fn ask(&self, ask: Ask) {
        let Some(replica) = self.me.upgrade() else { return };
        drop(self.common.thread.spawn("isr_ask", async move { replica.asking(ask).await }));
    }

    async fn asking(&self, Ask { leader_epoch, partition_epoch, isr }: Ask) {
        let Common { host, control, .. } = &*self.common;
        while self.state.lock().partition.awaits(leader_epoch, partition_epoch) {
            let said =
                control.alter_partition(&self.place, leader_epoch, partition_epoch, &isr).await;
            let code = match said {
                Ok((isr, version)) => {
                    return self.happens(|p| p.agreed(leader_epoch, isr, version));
                }
                Err(error) => error.0,
            };
            let stale =
                [Kafka::InvalidUpdateVersion, Kafka::FencedLeaderEpoch, Kafka::IneligibleReplica];
            if stale.iter().any(|error| error.code() == code) {
                // Newer metadata is on its way.
                return;
            }
            host.clock().sleep(PAUSE).await;
        }
    }

    /// Applies the partition's state from the metadata.
    pub(crate) async fn said(&self, said: &PartitionState, fenced: &[i32]) -> io::Result<()> {
        let changes = {
            let partition = &self.state.lock().partition;
            partition.differs(said.leader, said.leader_epoch)
        };
        let _alone = match changes {
            true => Some(self.gate.write().await),
            false => None,
        };
        let now = self.common.host.now();
        self.happens(|partition| {
            // Read the offsets under the lock, so that any later fsync is reported to the new role.
            let ends = Ends { end: self.log.end(), durable: self.log.durable() };
            partition.update((said, fenced), ends, now)
        });
        if changes && self.rules().plants.truncates_to_watermark {
            let (follows, watermark) = self.see(|p| (p.follows().is_some(), p.watermark()));
            if follows && watermark > self.log.start() {
                self.cut(watermark).await?;
            }
        }
        Ok(())
    }

    /// Stops leading or following before shutdown.
    pub(crate) async fn retire(&self) {
        let _alone = self.gate.write().await;
        self.happens(Partition::retire);
    }

    /// Stops serving requests and closes the log, because the topic was deleted.
    pub(crate) async fn remove(&self) {
        {
            let _alone = self.gate.write().await;
            self.happens(Partition::remove);
        }
        self.log.close().await;
    }

    /// Applies the topic's current settings.
    pub(crate) fn govern(&self, settings: &Settings, own: &Own) {
        let min_isr = settings.in_force("min.insync.replicas", own);
        self.state.lock().partition.need(usize::try_from(min_isr).unwrap_or(1));
        let most = u64::try_from(settings.in_force("max.message.bytes", own)).unwrap_or(0);
        *self.limits.lock() = Limits::new(most, own.request_max.0);
        // A negative value means unlimited.
        let limit = |name| u64::try_from(settings.in_force(name, own)).ok();
        self.log.govern(Policy {
            retention: limit("retention.ms").map(Duration::from_millis),
            retention_bytes: limit("retention.bytes"),
            segment: limit("segment.bytes").unwrap_or(own.segment.0),
        });
    }

    /// The size limits for produced batches.
    pub(crate) fn limits(&self) -> Limits {
        *self.limits.lock()
    }

    /// Proposes an ISR shrink if a follower has lagged for too long.
    pub(crate) fn look(&self) {
        let now = self.common.host.now();
        let mut state = self.state.lock();
        let effects = state.partition.look(now);
        if effects.ask.is_some() {
            self.follows(&mut state, effects);
        }
    }

    // Produce path.

    /// Appends a batch if this broker is the leader and, for acks=all, the ISR is large enough.
    pub(crate) async fn append(
        &self,
        thread: &Thread,
        acks: i16,
        batch: Batch,
    ) -> Result<Entered, (Kafka, &'static str)> {
        // Wait before taking the role lock, so that backpressure on a producer cannot delay a role
        // change.
        self.log.has_room().await;
        let _shared = self.gate.read().await;
        let epoch = {
            let partition = &self.state.lock().partition;
            partition.admits(-1).map_err(|code| (code, "not_leader"))?;
            if acks < 0 && !partition.suffices() {
                return Err((Kafka::NotEnoughReplicas, "not_enough_replicas"));
            }
            partition.epoch()
        };
        let appended = self.log.append(thread, epoch, batch).await.map_err(Refusal::told)?;
        let mut state = self.state.lock();
        let end = self.log.end();
        state.partition.appended(end);
        let visible = state.partition.visible().unwrap_or(i64::MIN);
        state.waits.moved(self.offered(), visible);
        let first = appended.first;
        let last = appended.last;
        let repeated = appended.repeated;
        Ok(Entered { epoch, first, last, repeated })
    }

    /// Registers a produce request as waiting for its appended batch. Returns `None` if there is
    /// nothing left to wait for.
    pub(crate) async fn wait(
        &self,
        thread: &Thread,
        entered: Entered,
        acks: i16,
        (pending, part): (&Arc<Pending>, usize),
    ) -> Option<Name> {
        let end = entered.last + 1;
        let until = if acks < 0 { Until::Replicated } else { Until::Durable };
        let (name, needed) = {
            let mut state = self.state.lock();
            if !state.partition.leads() || state.partition.epoch() != entered.epoch {
                pending.settle(part, Fate::Lost);
                return None;
            }
            let others = state.partition.others();
            if !self.rules().register_after || until == Until::Durable || others.is_none() {
                let durable = state.partition.durable();
                let replicated = state.partition.replicated();
                let name = state.waits.note(end, until, pending, part);
                state.waits.reached(durable, replicated);
                return Some(name);
            }
            (state.waits.expose(end), others.unwrap_or(0))
        };
        let until = Until::Heard { needed, in_sync: !self.rules().two_without_self };
        thread.run(Work { kind: "task_spawn", bytes: 0 }, || ()).await;
        let replica = self.me.upgrade()?;
        let pending = pending.clone();
        let note = async move {
            replica.state.lock().waits.note_exposed(name, until, &pending, part);
        };
        drop(thread.spawn("note_wait", note));
        Some(name)
    }

    /// Removes a waiter that timed out, and emits an event.
    pub(crate) fn expired(&self, name: Name) {
        self.gone(name);
        self.common.host.emit(Event::WaitExpired { place: self.place.clone(), end: name.0 });
    }

    /// Removes a waiter whose request was dropped.
    pub(crate) fn gone(&self, name: Name) {
        self.state.lock().waits.give_up(name);
    }

    /// Emits the acknowledgement of a batch. Fails if leadership was lost or, for acks=all, the ISR
    /// has become too small.
    pub(crate) fn acknowledge(
        &self,
        entered: Entered,
        acks: i16,
    ) -> Result<(), (Kafka, &'static str)> {
        let state = self.state.lock();
        let partition = &state.partition;
        let leads = partition.leads() && partition.epoch() == entered.epoch;
        if !leads && !self.rules().plants.wait_outlives_epoch {
            return Err((Kafka::NotLeaderOrFollower, "leads_no_more"));
        }
        if leads && acks < 0 && !partition.suffices() {
            return Err((Kafka::NotEnoughReplicasAfterAppend, "not_enough_replicas_after_append"));
        }
        let (isr, min_isr) = partition.in_sync();
        self.common.host.emit(Event::Acked {
            place: self.place.clone(),
            epoch: entered.epoch,
            first: entered.first,
            last: entered.last,
            acks,
            isr,
            min_isr,
            repeated: entered.repeated,
        });
        Ok(())
    }

    // Fetch path.

    /// Looks up `offset` for a fetch. `follower_id` is `None` for a consumer. `last_epoch` is the
    /// leader epoch of the follower's last record.
    pub(crate) fn find(&self, by: Option<i32>, epoch: i32, offset: i64, last_epoch: i32) -> Found {
        let state = self.state.lock();
        let partition = &state.partition;
        if let Err(error) = partition.admits(epoch) {
            return Found::Error(error);
        }
        if by.is_some_and(|follower| !partition.is_followed_by(follower)) {
            return Found::Error(Kafka::NotLeaderOrFollower);
        }
        let before = match by {
            Some(_) => self.offered(),
            None => match partition.visible() {
                Ok(visible) => visible,
                Err(error) => return Found::Error(error),
            },
        };
        if last_epoch >= 0 && !self.rules().plants.epoch_unchecked {
            let (shared, end) = self.log.end_of_epoch(last_epoch);
            if shared < last_epoch || end < offset {
                return Found::Diverging(shared, end);
            }
        }
        let start = match by {
            Some(_) => self.log.base(),
            None => self.log.start(),
        };
        // The follower's records before this log's first offset cannot be verified and may have
        // diverged.
        let doubtful =
            by.is_some() && offset == start && last_epoch >= 0 && !self.log.knows_before();
        if doubtful || !(start..=self.log.end()).contains(&offset) {
            return Found::Error(Kafka::OffsetOutOfRange);
        }
        Found::Records { before, watermark: partition.watermark(), epoch: partition.epoch() }
    }

    /// The offset up to which followers may fetch. With `two_without_self`, the leader offers only
    /// durable records.
    fn offered(&self) -> i64 {
        if self.rules().two_without_self { self.log.durable() } else { self.log.end() }
    }

    /// Handles a fetch at `offset` from a follower whose log matched the leader's in `epoch`.
    /// `follower` is its id and broker epoch, which must be current. `start` is its log start
    /// offset.
    pub(crate) fn fetched(
        &self,
        follower: (i32, i64),
        epoch: i32,
        (start, offset): (i64, i64),
    ) -> Result<(), Kafka> {
        let now = self.common.host.now();
        let mut state = self.state.lock();
        state.partition.admits(epoch)?;
        let (id, boot) = follower;
        let known = |image: &Image| image.brokers.get(&id).is_some_and(|b| b.epoch == boot);
        // Check under the lock: a new registration appears in the metadata before its effects reach
        // this partition.
        let unchecked = self.rules().plants.registration_unchecked;
        if !unchecked && !self.common.control.metadata().with(known) {
            return Err(Kafka::StaleBrokerEpoch);
        }
        let effects = state.partition.fetched(follower, offset, now)?;
        if state.partition.begins(id, start) {
            self.begun.notify_waiters();
        }
        self.follows(&mut state, effects);
        Ok(())
    }

    /// Waits until the low watermark reaches `start` or the deadline passes, and returns the low
    /// watermark.
    pub(crate) async fn low_watermark(&self, start: i64, until: Mono) -> Result<i64, Kafka> {
        let clock = self.common.host.clock();
        loop {
            let begun = self.begun.notified();
            let low = self.see(|partition| partition.low_watermark(self.log.start()));
            let low = low.ok_or(Kafka::NotLeaderOrFollower)?;
            let left = until.since(clock.now());
            if low >= start || left.is_zero() {
                return Ok(low);
            }
            let _ = clock.within(left, begun).await;
        }
    }

    /// Notifies `signal` once records past offset `beyond` can be fetched.
    pub(crate) fn watch(&self, beyond: i64, follower: bool, signal: &Arc<Notify>, token: u64) {
        let mut state = self.state.lock();
        state.waits.watch(beyond, follower, signal, token);
        let visible = state.partition.visible().unwrap_or(i64::MIN);
        state.waits.moved(self.offered(), visible);
    }

    /// Removes the watcher registered with `token`.
    pub(crate) fn unwatch(&self, token: u64) {
        self.state.lock().waits.unwatch(token);
    }

    /// Calls `f` with the partition state locked.
    pub(crate) fn see<R>(&self, look: impl FnOnce(&Partition) -> R) -> R {
        look(&self.state.lock().partition)
    }

    // Follower path.

    /// Takes the role lock exclusively, so that a follower can modify the log.
    pub(crate) async fn alone(&self) -> RwLockWriteGuard<'_, ()> {
        self.gate.write().await
    }

    /// Applies a high watermark received from a leader, given as (id, leader epoch).
    pub(crate) fn heard(&self, by: (i32, i32), watermark: i64) {
        let end = self.log.end();
        self.happens(|partition| partition.heard(by, watermark, end));
    }

    /// Empties the log and restarts it at `base`, because the leader has no earlier records. The
    /// caller must hold the exclusive lock.
    pub(crate) async fn begin_anew(&self, base: i64) -> io::Result<()> {
        self.log.begin_anew(base).await?;
        self.state.lock().partition.emptied(base);
        Ok(())
    }

    /// Truncates the log to `end`, where it diverges from the leader's. The caller must hold the
    /// exclusive lock.
    pub(crate) async fn cut(&self, end: i64) -> io::Result<()> {
        if end >= self.log.end() {
            return Ok(());
        }
        self.log.truncate(end).await?;
        let mut state = self.state.lock();
        state.partition.cut(self.log.end());
        let place = self.place.clone();
        let epoch = state.partition.epoch();
        self.common.host.emit(Event::Truncated { place, end: self.log.end(), epoch });
        Ok(())
    }
}
