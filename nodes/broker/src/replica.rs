//! One partition of this broker at work: its log, its state and who waits for it, bound together.
//! Whatever happens to one of them is told to the state under one lock, and what follows from it happens
//! before the lock is let go: facts are recorded in the order in which they hold, and nobody who waits is
//! overlooked.
//!
//! A gate stands between roles: producers append beside each other, while a change of the role, and
//! whatever a follower does to its log, have the log to themselves. So no batch of an epoch that has
//! ended comes to lie behind another leader's. Left out: who sends and who asks (`serve`, `follow`).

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

/// Pause after a controller that could not say yes or no.
const PAUSE: Duration = Duration::from_millis(100);

struct State {
    partition: Partition,
    waits: Waits,
}

/// What the replicas of a broker share.
pub(crate) struct Common {
    pub(crate) host: Host,
    pub(crate) members: Members,
    pub(crate) control: Control,
    pub(crate) rules: Rules,
    pub(crate) hot: HotLog,
    /// The memory for recent batches of all logs.
    pub(crate) recent: Recent,
    /// Where the controller is asked, and logs' news are heard.
    pub(crate) thread: Thread,
    /// Why the first log failed that did, and who is told.
    pub(crate) failed: Mutex<Option<io::Error>>,
    pub(crate) fails: Notify,
    pub(crate) retention: Retention,
}

/// A partition that this broker keeps a copy of.
pub(crate) struct Replica {
    pub(crate) place: Place,
    pub(crate) log: Log,
    common: Arc<Common>,
    me: Weak<Replica>,
    state: Mutex<State>,
    limits: Mutex<Limits>,
    gate: RwLock<()>,
    /// The log of a replica begins elsewhere.
    begun: Notify,
}

/// A batch that is in the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entered {
    pub(crate) epoch: i32,
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) repeated: bool,
}

/// What a fetch finds.
#[derive(Debug)]
pub(crate) enum Found {
    /// Nothing, for this reason.
    Error(Kafka),
    /// The follower's log parts from this one's there: the largest epoch that both may have, and its end.
    Diverging(i32, i64),
    /// Whatever lies before `before`, which may be nothing.
    Records { before: i64, watermark: i64, epoch: i32 },
}

impl Replica {
    /// Opens the log of a partition. What it says becomes known to nobody before the metadata do.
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
        // Now it is heard what holds.
        replica.log.govern(replica.log.policy());
        Ok(replica)
    }

    fn rules(&self) -> &Rules {
        &self.common.rules
    }

    /// Lets something happen to the partition, and what follows from it.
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

    /// Asks the controller for other in-sync replicas until it has said yes or no, or nobody wants it.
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
                // The metadata are about to say something newer.
                return;
            }
            host.clock().sleep(PAUSE).await;
        }
    }

    /// The metadata say something about the partition.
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
            // Under the lock: what becomes durable later is told to whoever leads then.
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

    /// This broker is about to end: it neither leads nor follows.
    pub(crate) async fn retire(&self) {
        let _alone = self.gate.write().await;
        self.happens(Partition::retire);
    }

    /// The topic is deleted: nobody is served any more, and the log takes nothing more.
    pub(crate) async fn remove(&self) {
        {
            let _alone = self.gate.write().await;
            self.happens(Partition::remove);
        }
        self.log.close().await;
    }

    /// The topic's settings are these now.
    pub(crate) fn govern(&self, settings: &Settings, own: &Own) {
        let min_isr = settings.in_force("min.insync.replicas", own);
        self.state.lock().partition.need(usize::try_from(min_isr).unwrap_or(1));
        let most = u64::try_from(settings.in_force("max.message.bytes", own)).unwrap_or(0);
        *self.limits.lock() = Limits::new(most, own.request_max.0);
        // What is negative has no limit.
        let limit = |name| u64::try_from(settings.in_force(name, own)).ok();
        self.log.govern(Policy {
            retention: limit("retention.ms").map(Duration::from_millis),
            retention_bytes: limit("retention.bytes"),
            segment: limit("segment.bytes").unwrap_or(own.segment.0),
        });
    }

    /// How much producers may send.
    pub(crate) fn limits(&self) -> Limits {
        *self.limits.lock()
    }

    /// Whether a replica lags for too long.
    pub(crate) fn look(&self) {
        let now = self.common.host.now();
        let mut state = self.state.lock();
        let effects = state.partition.look(now);
        if effects.ask.is_some() {
            self.follows(&mut state, effects);
        }
    }

    // What producers do.

    /// Puts a batch into the log, if this broker leads and enough replicas are in sync.
    pub(crate) async fn append(
        &self,
        thread: &Thread,
        acks: i16,
        batch: Batch,
    ) -> Result<Entered, (Kafka, &'static str)> {
        // Before the gate: who is held back is not to hold up a change of the role.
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

    /// Has a request wait for what it has put into the log; `None` if there is nothing left to wait for.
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

    /// Who waited gives up, because its time is up.
    pub(crate) fn expired(&self, name: Name) {
        self.gone(name);
        self.common.host.emit(Event::WaitExpired { place: self.place.clone(), end: name.0 });
    }

    /// Who waited has gone.
    pub(crate) fn gone(&self, name: Name) {
        self.state.lock().waits.give_up(name);
    }

    /// Tells a producer that its batch is where it was to be, if this broker may still say so.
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

    // What consumers and followers do.

    /// What a consumer, or a follower (`by`) whose last record is of `last_epoch`, finds at an offset.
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
        // A follower's records before the first that this log has may be other ones than there were.
        let doubtful =
            by.is_some() && offset == start && last_epoch >= 0 && !self.log.knows_before();
        if doubtful || !(start..=self.log.end()).contains(&offset) {
            return Found::Error(Kafka::OffsetOutOfRange);
        }
        Found::Records { before, watermark: partition.watermark(), epoch: partition.epoch() }
    }

    /// Before where followers may copy. A leader whose own copy does not count has it on its disk first.
    fn offered(&self) -> i64 {
        if self.rules().two_without_self { self.log.durable() } else { self.log.end() }
    }

    /// A follower whose log agreed with this one in the leader's `epoch` asks for what comes at `offset`;
    /// with the epoch of its registration, which must be the newest. Its log begins at `start`.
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
        // Under the lock: a newer registration is known before its consequences for this partition are.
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

    /// The first offset that a replica has which may lead; waits, for so long at most, until that is `start`.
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

    /// Notifies `signal` once there is more to find.
    pub(crate) fn watch(&self, beyond: i64, follower: bool, signal: &Arc<Notify>, token: u64) {
        let mut state = self.state.lock();
        state.waits.watch(beyond, follower, signal, token);
        let visible = state.partition.visible().unwrap_or(i64::MIN);
        state.waits.moved(self.offered(), visible);
    }

    /// Who had that token no longer watches.
    pub(crate) fn unwatch(&self, token: u64) {
        self.state.lock().waits.unwatch(token);
    }

    /// Looks at the partition.
    pub(crate) fn see<R>(&self, look: impl FnOnce(&Partition) -> R) -> R {
        look(&self.state.lock().partition)
    }

    // What following a leader takes.

    /// The log alone, while a follower changes it.
    pub(crate) async fn alone(&self) -> RwLockWriteGuard<'_, ()> {
        self.gate.write().await
    }

    /// The leader of that epoch has said how far it is visible.
    pub(crate) fn heard(&self, by: (i32, i32), watermark: i64) {
        let end = self.log.end();
        self.happens(|partition| partition.heard(by, watermark, end));
    }

    /// Begins anew at `base`, because the leader has nothing from before. The caller has the log alone.
    pub(crate) async fn begin_anew(&self, base: i64) -> io::Result<()> {
        self.log.begin_anew(base).await?;
        self.state.lock().partition.emptied(base);
        Ok(())
    }

    /// Cuts the log, because the leader's parts from it there. The caller has it alone.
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
